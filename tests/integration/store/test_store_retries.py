"""Either store: lines of history that wait, and writes that the client sends twice."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
from integration.store.both_stores import (
    NOW,
    Subject,
    granted,
    line,
    nothing,
    read,
    report,
    seen,
)
from simulation.product import (
    ClusterState,
    Committed,
    Conflict,
    Phase,
    StaleReport,
)
from support import builders
from support.writes import remove_nodes, write_address, write_pause

pytestmark = pytest.mark.long


def test_a_line_waits_from_its_commit_until_it_was_told(
    subject: Subject, cluster_id: str, known: ClusterState
) -> None:
    moving = write_address(subject.store, known, granted(known), (), line(known))
    assert isinstance(moving, Committed)
    assert moving.state.outbox == (line(known),)
    paused = write_pause(subject.store, moving.state, NOW + 9, line(moving.state, kind="update"))
    assert isinstance(paused, Committed)
    both = (line(known), line(moving.state, kind="update"))
    assert paused.state.outbox == both
    subject.store.record_report(report(cluster_id, seq=2), NOW)
    assert read(subject, cluster_id).outbox == both
    address = replace(granted(known), phase=Phase.SETTLED)
    settled = subject.store.confirm_move(paused.state, address, [known.version + 1])
    assert isinstance(settled, Committed)
    assert settled.state.outbox == both[1:]
    subject.store.remove_from_outbox(cluster_id, [line.version for line in both])
    left = read(subject, cluster_id)
    assert (left.outbox, left.version) == ((), settled.state.version)
    again = write_address(subject.store, left, granted(left), (), line(left))
    assert isinstance(again, Committed)
    assert again.state.outbox == (line(left),)
    subject.store.remove_from_outbox(f"{cluster_id}-unknown", [1])


def test_a_write_that_lost_leaves_no_line(
    subject: Subject, cluster_id: str, known: ClusterState
) -> None:
    write_pause(subject.store, known, NOW)
    for write in writes(subject, known, told=True).values():
        assert write() == Conflict()
    assert read(subject, cluster_id).outbox == ()


def writes(subject: Subject, known: ClusterState, *, told: bool) -> dict[str, Callable[[], Any]]:
    """Every change on a version, with a line of history or without."""
    entry = line(known) if told else None
    return {
        "commit": lambda: write_address(subject.store, known, granted(known), seen(known), entry),
        "pause": lambda: write_pause(subject.store, known, NOW + 60_000, entry),
        "resume": lambda: write_pause(subject.store, known, 0, entry),
        "forget": lambda: remove_nodes(subject.store, known, (builders.N2,), entry),
    }


@pytest.mark.parametrize("told", [True, False], ids=["with a line", "without"])
@pytest.mark.parametrize("name", ["commit", "pause", "resume", "forget"])
class TestTheClientsOwnRetry:
    """A write whose reply was lost is sent again by the client, and meets its own success."""

    def test_finds_that_it_was_done(
        self, subject: Subject, cluster_id: str, known: ClusterState, name: str, told: bool
    ) -> None:
        outcome = subject.retried(writes(subject, known, told=told)[name], nothing)
        assert isinstance(outcome, Committed)
        assert outcome.state == read(subject, cluster_id)
        assert outcome.state.version == known.version + 1
        assert writes(subject, known, told=told)[name]() == Conflict(), "nobody else did it"

    def test_finds_a_report_that_came_meanwhile(
        self, subject: Subject, cluster_id: str, known: ClusterState, name: str, told: bool
    ) -> None:
        newer = report(cluster_id, 1, seq=9)
        outcome = subject.retried(
            writes(subject, known, told=told)[name],
            lambda: subject.store.record_report(newer, NOW),
        )
        assert isinstance(outcome, Committed)

    def test_is_not_sure_once_others_wrote(
        self, subject: Subject, cluster_id: str, known: ClusterState, name: str, told: bool
    ) -> None:
        def others() -> None:
            now = read(subject, cluster_id)
            address = replace(granted(now), term=7)
            after = write_address(subject.store, now, address)
            assert isinstance(after, Committed)
            write_pause(subject.store, after.state, NOW + 77)

        outcome = subject.retried(writes(subject, known, told=told)[name], others)
        known_by_its_line = told and name == "forget"
        if known_by_its_line:
            assert isinstance(outcome, Committed)
        else:
            assert outcome == Conflict(may_have_committed=True)


def test_what_somebody_else_wrote_is_not_taken_for_a_retrys_own(
    subject: Subject, known: ClusterState
) -> None:
    other = write_pause(
        subject.store, known, NOW + 60_000, line(known, rule="pause", message="by bob")
    )
    assert isinstance(other, Committed)
    mine = line(known, rule="pause", message="by alice")
    outcome = subject.retried(
        lambda: write_pause(subject.store, known, NOW + 60_000, mine), nothing
    )
    assert outcome == Conflict()


def test_retried_write_without_a_difference_conflicts_with_another_write(
    subject: Subject, known: ClusterState
) -> None:
    write_address(subject.store, known, granted(known))
    assert subject.retried(lambda: subject.store.write(known, known), nothing) == Conflict()


@pytest.mark.usefixtures("known")
def test_a_report_that_the_client_sends_twice_is_recorded(
    subject: Subject, cluster_id: str
) -> None:
    said = report(cluster_id, seq=2)
    outcome = subject.retried(lambda: subject.store.record_report(said, NOW + 5, 7), nothing)
    assert isinstance(outcome, Committed)
    assert outcome.state == read(subject, cluster_id)
    doubled = subject.retried(lambda: subject.store.record_report(said, NOW + 6, 8), nothing)
    assert doubled == StaleReport(1, 2), "another delivery is another write"


def test_a_settlement_that_the_client_sends_twice_is_done(
    subject: Subject, known: ClusterState
) -> None:
    moving = write_address(subject.store, known, granted(known), (), line(known))
    assert isinstance(moving, Committed)
    settled = replace(
        granted(known), phase=Phase.SETTLED, association_id="eipassoc-1", changed_at_ms=NOW + 3
    )
    told = [known.version + 1]
    outcome = subject.retried(
        lambda: subject.store.confirm_move(moving.state, settled, told), nothing
    )
    assert isinstance(outcome, Committed)
    assert outcome.state.addresses["eip"] == settled
    assert outcome.state.outbox == ()
    later = replace(settled, changed_at_ms=NOW + 4)
    assert (
        subject.retried(lambda: subject.store.confirm_move(moving.state, later), nothing)
        == Conflict()
    )
