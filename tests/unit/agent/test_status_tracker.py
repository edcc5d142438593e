"""The state comes by reads of the table and in answers to reports; the newest one counts."""

from __future__ import annotations

import dataclasses
from types import SimpleNamespace
from typing import Any

import pytest
from eip_agent.arbiter import StatusTracker
from eip_agent.config import Settings
from eip_agent.state import StateStore
from eip_contract.state import NodeStatus
from unit.agent.test_report_fields import ME, PEER, status


@pytest.mark.parametrize(
    ("version", "table", "began", "holder", "status_at"),
    [
        (6, "t", 9.0, ME, 10.0),
        (5, "t", 12.0, ME, 12.0),
        (5, "t", 9.0, PEER, 10.0),
        (4, "t", 12.0, PEER, 10.0),
        (1, "another", 12.0, ME, 12.0),
    ],
    ids=["newer, asked before", "the same, later", "the same, earlier", "older", "another table"],
)
def test_an_answer_counts_by_its_version(
    version: int, table: str, began: float, holder: str, status_at: float
) -> None:
    words: Any = SimpleNamespace(load=lambda _now: {}, clear_flag=lambda *_: False)
    board = StateStore("n1", ME, words)
    state = StatusTracker(board, Settings(cluster_id="web"))
    state.apply_status(dataclasses.replace(status(PEER), version=5, table_id="t"), 10.0)
    answer = dataclasses.replace(status(ME), version=version, table_id=table)
    state.apply_response(answer, began)
    seen = board.snapshot()
    assert seen.arbiter.status is not None
    assert (seen.arbiter.status.addresses["eip"].holder, seen.arbiter.read_at) == (
        holder,
        status_at,
    )


def test_a_new_order_is_looked_at_at_once() -> None:
    """It may be over within a second, and Pacemaker has moved the resource by then."""
    words: Any = SimpleNamespace(load=lambda _now: {}, clear_flag=lambda *_: False)
    board = StateStore("n1", ME, words)
    state = StatusTracker(board, Settings(cluster_id="web"))
    state.apply_status(status(ME), 1.0)
    assert not board.action_wake.is_set()
    ordered = dataclasses.replace(
        status(ME).addresses["eip"], request_id="order-1", request_target=ME
    )
    for began in (2.0, 3.0):
        state.apply_status(dataclasses.replace(status(ME), addresses={"eip": ordered}), began)
        assert board.action_wake.is_set() == (began == 2.0)
        board.action_wake.clear()


@pytest.mark.parametrize(("late", "heard_at"), [(frozenset(), 20.0), (frozenset({PEER}), 10.0)])
def test_a_late_report_is_no_sign_of_life(late: frozenset[str], heard_at: float) -> None:
    words: Any = SimpleNamespace(load=lambda _now: {})
    board = StateStore("n1", ME, words)
    state = StatusTracker(board, Settings(cluster_id="web"))
    state.apply_status(status(), 10.0)
    peer = NodeStatus("n2", (1, 6), is_late=PEER in late)
    state.apply_status(dataclasses.replace(status(), nodes={PEER: peer}), 20.0)
    assert board.snapshot().arbiter.report_seen_at[PEER] == heard_at
