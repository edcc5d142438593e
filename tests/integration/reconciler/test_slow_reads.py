"""A cluster is evaluated as of its read, however long the calls after that read take."""

import pytest

DELAY_MS = 40_000
"""Enough for every report of a read to expire, and for the grace period of DOWN to end."""


def delay_after(monkeypatch, local, owner, name):
    """Let time pass when a method has returned, without any report."""
    original = getattr(type(owner), name)

    def call(*arguments):
        result = original(*arguments)
        result = list(result) if name == "read_clusters" else result
        local.now_ms += DELAY_MS
        return result

    monkeypatch.setattr(type(owner), name, call)


def test_slow_run_sends_no_down_for_a_served_cluster(local_reconciler, monkeypatch):
    """In a zone failure, the checks of the other clusters of a batch can take this long."""
    local_reconciler.send_heartbeats()
    local, store = local_reconciler.local, local_reconciler.reconciler.fleet_store
    delay_after(monkeypatch, local, store, "read_clusters")
    monkeypatch.setattr("eip_arbiter.reconciler.loop.RUN_TIME_LIMIT_MS", 2 * DELAY_MS)
    assert local_reconciler.run_once(0) == {"clusters": 1, "not_ready": 0}
    assert local_reconciler.gauges[-1] == {"Down": 0, "AtRisk": 0, "Unchecked": 0}
    assert local_reconciler.last_check.alerts == {}


@pytest.mark.parametrize("action", ["status", "doctor"])
def test_slow_command_shows_no_problem_for_a_served_cluster(local_reconciler, monkeypatch, action):
    local_reconciler.send_heartbeats()
    local, store = local_reconciler.local, local_reconciler.reconciler.fleet_store
    delay_after(monkeypatch, local, store, "read_last_check")
    response = local.call_api({"action": action, "cluster": local_reconciler.cluster.id})
    assert response["problems"] == []
