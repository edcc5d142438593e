"""Tests when the agent requests a probe of a local resource."""

from __future__ import annotations

import dataclasses
from typing import Any

import pytest
from eip_agent.node_state import LastAction, NodeState
from eip_agent.pacemaker.actions.cleanup import Reprobe, StaleProbeCleanup

from tests.support.agent.builders import (
    ME,
    PEER,
    FakePacemaker,
    failed_start_state,
    status,
    with_view,
)
from tests.support.agent.records import with_fields


def lost_grant_state(term: int = 3, holder: str = PEER, **changes: Any) -> NodeState:
    """Return a state in which n1 runs the resource, but the unreachable n2 has the grant."""
    started = {"eip": LastAction("started", 1.0, term=2, public_ip="203.0.113.7")}
    changes = {"corosync__links": {2: False}, **changes}
    return failed_start_state(
        20.0, last_actions=started, arbiter__status=status(holder, term=term), **changes
    )


def build_reprobe() -> tuple[FakePacemaker, Reprobe]:
    pacemaker = FakePacemaker()
    return pacemaker, Reprobe(pacemaker.writer)


def test_probe_waits_for_the_recurring_monitor_during_a_partition() -> None:
    pacemaker, reprobe = build_reprobe()
    for now in range(20, 51):
        assert bool(pacemaker.calls) == (now > 40)
        reprobe.step(with_fields(lost_grant_state(), now=float(now), arbiter__read_at=float(now)))
    assert pacemaker.calls == ["--refresh --resource eip --node n1"] * 2


@pytest.mark.parametrize(
    "snapshot",
    [
        lost_grant_state(term=2),
        lost_grant_state(holder=ME),
        lost_grant_state(corosync__links={2: True}),
        lost_grant_state(pacemaker=with_view(state="unknown")),
        with_fields(lost_grant_state(), arbiter__status=status(None, term=3)),
        with_fields(lost_grant_state(), arbiter__read_at=1.0),
        dataclasses.replace(lost_grant_state(), last_actions={"eip": LastAction("started", 1.0)}),
        dataclasses.replace(
            lost_grant_state(), last_actions={"eip": LastAction("stopped", 1.0, term=2)}
        ),
    ],
    ids=[
        "same term as the local grant",
        "this node is the holder",
        "holder is reachable",
        "Pacemaker is unreadable",
        "no holder",
        "a read from before the start",
        "no recorded grant",
        "already stopped",
    ],
)
def test_no_probe_is_requested_without_a_newer_grant_to_an_unreachable_node(
    snapshot: NodeState,
) -> None:
    pacemaker, reprobe = build_reprobe()
    reprobe.step(snapshot)
    reprobe.step(
        with_fields(
            snapshot,
            arbiter__read_at=snapshot.arbiter.read_at + 30.0 * (snapshot.arbiter.read_at > 1.0),
        )
    )
    assert not pacemaker.calls


def test_no_probe_is_requested_if_address_returned_between_reads() -> None:
    pacemaker, reprobe = build_reprobe()
    for read_at, snapshot in (
        (20.0, lost_grant_state()),
        (41.0, lost_grant_state(holder=ME, term=4)),
        (42.0, lost_grant_state(term=5)),
    ):
        reprobe.step(with_fields(snapshot, arbiter__read_at=read_at))
    assert not pacemaker.calls


def run_stale_probe_cleanup(*, is_polling: bool = True, **view: Any) -> list[str]:
    """Return the commands of ten minutes in which a "not installed" result never disappears."""
    pacemaker = FakePacemaker()
    cleanup = StaleProbeCleanup(pacemaker.writer)
    stale = with_view(resources__not_installed=frozenset({"eip"}), **view)
    state = failed_start_state(0.0).replace(pacemaker=stale)
    for now in range(0, 600, 10):
        cleanup.step(with_fields(state, now=now, poll__read_at=now if is_polling else 0))
    return pacemaker.calls


def test_stale_probe_is_refreshed_at_most_three_times() -> None:
    assert run_stale_probe_cleanup() == ["--refresh --force --resource eip --node n1"] * 3


@pytest.mark.parametrize(
    "condition",
    [
        {"resources__is_operation_pending": True},
        {"is_in_transition": True},
        {"state": "maintenance"},
        {"state": "pending"},
        {"is_polling": False},
    ],
    ids=str,
)
def test_stale_probe_is_kept_unless_pacemaker_is_idle(condition: dict[str, Any]) -> None:
    assert not run_stale_probe_cleanup(**condition)
