"""The status tracker keeps the newest status from table reads and function URL responses."""

from __future__ import annotations

import dataclasses
from types import SimpleNamespace
from typing import Any

import pytest
from eip_agent.arbiter_client import StatusTracker
from eip_agent.config import Settings
from eip_agent.state_store import StateStore
from eip_contract.state import NodeStatus

from tests.support.agent.builders import ME, PEER, status


@pytest.mark.parametrize(
    ("version", "table", "requested_at", "holder", "status_at"),
    [
        (6, "t", 9.0, ME, 10.0),
        (5, "t", 12.0, ME, 12.0),
        (5, "t", 9.0, PEER, 10.0),
        (4, "t", 12.0, PEER, 10.0),
        (1, "another", 12.0, ME, 12.0),
    ],
    ids=["newer, earlier", "the same, later", "the same, earlier", "older", "another table"],
)
def test_response_is_applied_only_if_it_is_newer(
    version: int, table: str, requested_at: float, holder: str, status_at: float
) -> None:
    runtime_files: Any = SimpleNamespace(load=lambda _now: {}, clear_flag=lambda *_: False)
    store = StateStore("n1", ME, runtime_files)
    tracker = StatusTracker(store, Settings(cluster_id="web"))
    tracker.apply_status(dataclasses.replace(status(PEER), version=5, table_id="t"), 10.0)
    response = dataclasses.replace(status(ME), version=version, table_id=table)
    tracker.apply_response(response, requested_at)
    snapshot = store.snapshot()
    assert snapshot.arbiter.status is not None
    assert (snapshot.arbiter.status.addresses["eip"].holder, snapshot.arbiter.read_at) == (
        holder,
        status_at,
    )


def test_new_failover_request_wakes_the_action_thread_once() -> None:
    """A request can end within a second, so the next regular poll would be too late."""
    runtime_files: Any = SimpleNamespace(load=lambda _now: {}, clear_flag=lambda *_: False)
    store = StateStore("n1", ME, runtime_files)
    tracker = StatusTracker(store, Settings(cluster_id="web"))
    tracker.apply_status(status(ME), 1.0)
    assert not store.action_wake.is_set()
    requested = dataclasses.replace(
        status(ME).addresses["eip"], request_id="order-1", request_target=ME
    )
    for requested_at in (2.0, 3.0):
        tracker.apply_status(
            dataclasses.replace(status(ME), addresses={"eip": requested}), requested_at
        )
        assert store.action_wake.is_set() == (requested_at == 2.0)
        store.action_wake.clear()


@pytest.mark.parametrize(("late", "seen_at"), [(frozenset(), 20.0), (frozenset({PEER}), 10.0)])
def test_late_report_does_not_prove_that_a_node_is_alive(
    late: frozenset[str], seen_at: float
) -> None:
    runtime_files: Any = SimpleNamespace(load=lambda _now: {})
    store = StateStore("n1", ME, runtime_files)
    tracker = StatusTracker(store, Settings(cluster_id="web"))
    tracker.apply_status(status(), 10.0)
    peer = NodeStatus("n2", (1, 6), is_late=PEER in late)
    tracker.apply_status(dataclasses.replace(status(), nodes={PEER: peer}), 20.0)
    assert store.snapshot().arbiter.report_seen_at[PEER] == seen_at
