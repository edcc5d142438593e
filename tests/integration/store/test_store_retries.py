"""The outbox in both stores, and writes that the client retries."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest
from eip_arbiter.ports import Committed, Conflict, StaleReport
from eip_contract.state import ClusterState

from tests.integration.store.both_stores import (
    NOW,
    Subject,
    build_grant,
    build_history_entry,
    do_nothing,
    read,
    report,
)
from tests.support import builders
from tests.support.writes import remove_nodes, write_address, write_members


def commit_grant(subject: Subject, state: ClusterState) -> Committed:
    """Commit a grant together with its history entry."""
    result = write_address(subject.store, state, build_grant(state), build_history_entry(state))
    assert isinstance(result, Committed)
    return result


def test_entry_stays_in_the_outbox_from_its_commit_until_it_is_flushed(
    subject: Subject, cluster_id: str, stored_state: ClusterState
) -> None:
    moving = commit_grant(subject, stored_state)
    assert moving.state.outbox == (build_history_entry(stored_state),)
    verified = write_members(
        subject.store,
        moving.state,
        builders.N1,
        entry=build_history_entry(moving.state, kind="update"),
    )
    assert isinstance(verified, Committed)
    both = (build_history_entry(stored_state), build_history_entry(moving.state, kind="update"))
    assert verified.state.outbox == both
    subject.store.record_report(report(cluster_id, seq=2), NOW)
    assert read(subject, cluster_id).outbox == both
    subject.store.remove_from_outbox(cluster_id, [both[0].version])
    assert read(subject, cluster_id).outbox == both[1:]
    subject.store.remove_from_outbox(cluster_id, [entry.version for entry in both])
    flushed_state = read(subject, cluster_id)
    assert (flushed_state.outbox, flushed_state.version) == ((), verified.state.version)
    again = commit_grant(subject, flushed_state)
    assert again.state.outbox == (build_history_entry(flushed_state),)
    subject.store.remove_from_outbox(f"{cluster_id}-unknown", [1])


def test_conflicting_write_adds_no_outbox_entry(
    subject: Subject, cluster_id: str, stored_state: ClusterState
) -> None:
    write_members(subject.store, stored_state, builders.N1)
    for write in build_writes(subject, stored_state, with_entry=True).values():
        assert write() == Conflict()
    assert read(subject, cluster_id).outbox == ()


def build_writes(
    subject: Subject, stored_state: ClusterState, *, with_entry: bool
) -> dict[str, Callable[[], Any]]:
    """Return each kind of versioned write by name, with or without a history entry."""
    entry = build_history_entry(stored_state) if with_entry else None
    return {
        "commit": lambda: write_address(
            subject.store,
            stored_state,
            build_grant(stored_state),
            entry,
        ),
        "members": lambda: write_members(subject.store, stored_state, builders.N1, entry=entry),
        "no change": lambda: subject.store.write(stored_state, stored_state, entry=entry),
        "forget": lambda: remove_nodes(subject.store, stored_state, (builders.N2,), entry),
    }


@pytest.mark.parametrize("with_entry", [True, False], ids=["with entry", "without entry"])
@pytest.mark.parametrize("name", ["commit", "members", "no change", "forget"])
class TestClientRetry:
    """The client retries a write whose response was lost, although the write had succeeded."""

    def test_recognizes_its_own_commit(
        self,
        subject: Subject,
        cluster_id: str,
        stored_state: ClusterState,
        name: str,
        with_entry: bool,
    ) -> None:
        outcome = subject.run_with_retry(
            build_writes(subject, stored_state, with_entry=with_entry)[name], do_nothing
        )
        assert isinstance(outcome, Committed)
        assert outcome.state == read(subject, cluster_id)
        assert outcome.state.version == stored_state.version + 1
        assert build_writes(subject, stored_state, with_entry=with_entry)[name]() == Conflict(), (
            "a new call is not a retry"
        )

    @pytest.mark.slow
    def test_recognizes_its_own_commit_after_a_concurrent_report(
        self,
        subject: Subject,
        cluster_id: str,
        stored_state: ClusterState,
        name: str,
        with_entry: bool,
    ) -> None:
        newer = report(cluster_id, 1, seq=9)
        outcome = subject.run_with_retry(
            build_writes(subject, stored_state, with_entry=with_entry)[name],
            lambda: subject.store.record_report(newer, NOW),
        )
        assert isinstance(outcome, Committed)

    def test_outcome_is_uncertain_after_other_writes_unless_its_entry_identifies_it(
        self,
        subject: Subject,
        cluster_id: str,
        stored_state: ClusterState,
        name: str,
        with_entry: bool,
    ) -> None:
        def write_concurrently() -> None:
            state = read(subject, cluster_id)
            address = build_grant(state).with_decision(term=7)
            after = write_address(subject.store, state, address)
            assert isinstance(after, Committed)
            write_members(subject.store, after.state, builders.N2)

        outcome = subject.run_with_retry(
            build_writes(subject, stored_state, with_entry=with_entry)[name], write_concurrently
        )
        identified_by_entry = with_entry and name == "forget"
        if identified_by_entry:
            assert isinstance(outcome, Committed)
        else:
            assert outcome == Conflict(may_have_committed=True)


def test_retry_does_not_mistake_another_write_for_its_own(
    subject: Subject, stored_state: ClusterState
) -> None:
    other = write_members(
        subject.store,
        stored_state,
        builders.N1,
        entry=build_history_entry(stored_state, message="by bob"),
    )
    assert isinstance(other, Committed)
    own_entry = build_history_entry(stored_state, message="by alice")
    outcome = subject.run_with_retry(
        lambda: write_members(subject.store, stored_state, builders.N1, entry=own_entry), do_nothing
    )
    assert outcome == Conflict()


def test_retried_write_without_a_difference_conflicts_with_another_write(
    subject: Subject, stored_state: ClusterState
) -> None:
    write_address(subject.store, stored_state, build_grant(stored_state))
    assert (
        subject.run_with_retry(lambda: subject.store.write(stored_state, stored_state), do_nothing)
        == Conflict()
    )


@pytest.mark.usefixtures("stored_state")
def test_retried_report_is_recorded(subject: Subject, cluster_id: str) -> None:
    node_report = report(cluster_id, seq=2)
    outcome = subject.run_with_retry(
        lambda: subject.store.record_report(node_report, NOW + 5, 7), do_nothing
    )
    assert isinstance(outcome, Committed)
    assert outcome.state == read(subject, cluster_id)
    duplicate = subject.run_with_retry(
        lambda: subject.store.record_report(node_report, NOW + 6, 8), do_nothing
    )
    assert duplicate == StaleReport(1, 2), "a second delivery is a separate write"
