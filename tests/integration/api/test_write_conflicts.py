"""Tests for API actions whose write conflicts with a concurrent write, such as a node's report."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.api.requests import MAX_ATTEMPTS, RefusedError

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter


class ConflictingStore:
    """Wraps the real store and runs a concurrent write before each of the next few writes."""

    def __init__(self, local: LocalArbiter, cluster: Cluster, conflicts: int) -> None:
        self._store, self._cluster, self.conflicts = local.arbiter.store, cluster.id, conflicts
        self.concurrent_write: Callable[[], object] = self._report

    def __getattr__(self, name: str) -> Any:
        attribute = getattr(self._store, name)
        if name != "write":
            return attribute

        def write_after_conflict(*args: Any, **kwargs: Any) -> Any:
            if self.conflicts:
                self.conflicts -= 1
                self.concurrent_write()
            return attribute(*args, **kwargs)

        return write_after_conflict

    def _report(self) -> None:
        state = self._store.read(self._cluster)
        assert state is not None
        self._store.write(state, state)


def dispatch_with_conflicts(
    local: LocalArbiter, cluster: Cluster, conflicts: int, request: dict[str, Any]
) -> dict[str, Any]:
    local.settle_on_n1(cluster)
    local.wait(1)
    store = ConflictingStore(local, cluster, conflicts)
    arbiter = replace(local.arbiter, store=store)
    return local.dispatch({"cluster": cluster.id, **request}, arbiter=arbiter)


@pytest.mark.slow_after_first
@pytest.mark.parametrize(
    ("request_", "outcome"),
    [
        ({"action": "switchover", "active_node": "n1", "target": "n2"}, "accepted"),
        ({"action": "remove-node", "node": "n2"}, "removed"),
    ],
    ids=lambda value: value["action"] if isinstance(value, dict) else "",
)
def test_action_is_applied_once_despite_write_conflicts(
    cluster: Cluster, local: LocalArbiter, request_: dict[str, Any], outcome: str
) -> None:
    assert dispatch_with_conflicts(local, cluster, 3, request_)["outcome"] == outcome
    rules = [entry["rule"]["S"] for entry in cluster.history("update")]
    assert rules.count(request_["action"]) == 1


def test_action_is_refused_when_every_attempt_conflicts(
    cluster: Cluster, local: LocalArbiter
) -> None:
    with pytest.raises(RefusedError, match="the state changed concurrently and nothing was done"):
        dispatch_with_conflicts(
            local, cluster, MAX_ATTEMPTS, {"action": "failover", "target": "n2"}
        )
    assert cluster.holder == "n1"


@pytest.mark.slow
def test_report_that_arrives_during_the_removal_of_its_node_does_not_keep_the_node(
    cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    local.deliver(cluster.runs("n1", peers=(cluster.instance("n2"),)))
    local.deliver(cluster.stands_by("n2", peers=(cluster.instance("n1"),)))
    late_report = cluster.stands_by("n2")
    store = ConflictingStore(local, cluster, conflicts=1)
    store.concurrent_write = lambda: local.arbiter.store.record_report(late_report, local.now_ms)

    request = {"action": "remove-node", "node": "n2"}
    arbiter = replace(local.arbiter, store=store)
    local.dispatch({"cluster": cluster.id, **request}, arbiter=arbiter)

    assert late_report.instance_id not in cluster.snapshot.nodes
    local.arbiter.on_report(late_report, local.now_ms)  # The copy from the other transport.
    assert late_report.instance_id not in cluster.snapshot.verified_nodes
