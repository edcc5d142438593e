"""Contract tests that the memory store and the DynamoDB store must both pass.

The simulation depends on the memory store, so these tests check that it behaves like the shipped
store on the AWS emulator. The other `test_store_*` modules do the same.
"""

from __future__ import annotations

import itertools
import random
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.ports import Committed, Conflict, StaleReport, Unregistered
from eip_contract.address import FailoverRequest, Phase
from eip_contract.state import ClusterState, Membership

from tests.integration.store.both_stores import (
    NOW,
    Subject,
    build_grant,
    build_history_entry,
    build_unheld_address,
    do_nothing,
    read,
    report,
)
from tests.support import builders
from tests.support.writes import write_address, write_members


def test_unknown_cluster_has_no_state(subject: Subject, cluster_id: str) -> None:
    assert subject.store.read(cluster_id) is None
    assert subject.status(cluster_id) is None
    assert isinstance(subject.store.record_report(report(cluster_id), NOW), Unregistered)
    assert subject.store.record_instance_state(builders.instance_id(77), "stopped", NOW) is None


@pytest.mark.usefixtures("stored_state")
def test_report_from_an_unregistered_node_returns_unregistered(
    subject: Subject, cluster_id: str
) -> None:
    outcome = subject.store.record_report(report(cluster_id, 3), NOW)
    assert isinstance(outcome, Unregistered)


@pytest.mark.parametrize(
    ("incarnation", "seq", "accepted"),
    [(1, 2, True), (2, 0, True), (1, 1, False), (1, 0, False), (0, 9, False)],
)
@pytest.mark.usefixtures("stored_state")
def test_only_a_newer_report_is_accepted(
    subject: Subject, cluster_id: str, incarnation: int, seq: int, accepted: bool
) -> None:
    outcome = subject.store.record_report(
        report(cluster_id, incarnation=incarnation, seq=seq), NOW + 5
    )
    if accepted:
        assert isinstance(outcome, Committed)
        newest = outcome.state.nodes[builders.N1].report
        assert newest is not None
        assert (newest.incarnation, newest.seq, newest.received_at_ms) == (
            incarnation,
            seq,
            NOW + 5,
        )
    else:
        assert outcome == StaleReport(1, 1)


@pytest.mark.parametrize("delay_ms", [0, 43_210])
@pytest.mark.usefixtures("stored_state")
def test_report_delay_is_stored(subject: Subject, cluster_id: str, delay_ms: int) -> None:
    outcome = subject.store.record_report(report(cluster_id, seq=2), NOW + 5, delay_ms)
    read = subject.store.read(cluster_id)
    assert isinstance(outcome, Committed)
    assert read is not None
    for cluster_state in (outcome.state, read):
        newest = cluster_state.nodes[builders.N1].report
        assert newest is not None
        assert (newest.delay_ms, newest.sent_at_ms) == (delay_ms, NOW + 5 - delay_ms)


@pytest.mark.usefixtures("stored_state")
def test_challenge_keeps_its_start_time_until_it_ends(subject: Subject, cluster_id: str) -> None:
    start_times = []
    for seq, lost in ((2, ("n2",)), (3, ("n2",)), (4, ()), (5, ("n2",))):
        subject.store.record_report(report(cluster_id, seq=seq, lost=lost), NOW + seq)
        start_times.append(read(subject, cluster_id).nodes[builders.N1].challenge_since_ms)
    assert start_times == [NOW + 2, NOW + 2, None, NOW + 5]


def test_gap_in_a_challenge_is_recorded_once_until_the_holder_reports_again(
    subject: Subject, cluster_id: str, stored_state: ClusterState
) -> None:
    write_address(subject.store, stored_state, build_grant(stored_state))
    seqs = itertools.count(2)

    def record(number: int, after_ms: int, **changes: Any) -> Mapping[str, int]:
        sent = report(cluster_id, number, seq=next(seqs), **changes)
        outcome = subject.store.record_report(sent, NOW + after_ms)
        assert isinstance(outcome, Committed)
        return outcome.state.gap_ended_at_ms

    assert record(2, 10_000, lost=("n1",)) == {}, "the challenge has only just begun"
    assert record(2, 12_000, lost=("n1",)) == {}, "2 s is not a gap"
    assert record(2, 14_001, lost=("n1",)) == {"eip": NOW + 14_001}
    assert record(2, 20_000, lost=("n1",)) == {"eip": NOW + 14_001}
    record(1, 21_000, state="started")
    assert record(2, 25_000, lost=("n1",)) == {"eip": NOW + 25_000}


def test_resumption_is_recorded_after_the_whole_cluster_was_silent(
    subject: Subject, cluster_id: str, stored_state: ClusterState
) -> None:
    seqs = itertools.count(2)

    def record(number: int, after_ms: int) -> int:
        sent = report(cluster_id, number, seq=next(seqs))
        outcome = subject.store.record_report(sent, NOW + after_ms)
        assert isinstance(outcome, Committed)
        return outcome.state.resumed_at_ms

    assert record(1, 12_000) == 0, "12 s is not a gap"
    assert record(2, 20_000) == 0, "the other node has been reporting"
    assert record(1, 32_001) == NOW + 32_001
    assert record(2, 33_000) == NOW + 32_001
    write_address(subject.store, stored_state, build_grant(stored_state))
    assert read(subject, cluster_id).resumed_at_ms == NOW + 32_001


def test_commit_raises_the_version_and_a_report_does_not(
    subject: Subject, cluster_id: str, stored_state: ClusterState
) -> None:
    subject.store.record_report(report(cluster_id, seq=2), NOW)
    assert read(subject, cluster_id).version == stored_state.version
    outcome = write_address(subject.store, stored_state, build_grant(stored_state))
    assert isinstance(outcome, Committed)
    assert outcome.state.version == stored_state.version + 1
    assert outcome.state.addresses["eip"] == build_grant(stored_state)
    assert outcome.state.addresses["vip"] == stored_state.addresses["vip"]


def test_commit_conflicts_with_another_commit(subject: Subject, stored_state: ClusterState) -> None:
    write_address(subject.store, stored_state, build_grant(stored_state, "vip"))
    assert isinstance(
        write_address(subject.store, stored_state, build_grant(stored_state)),
        Conflict,
    )


def test_commit_succeeds_although_a_newer_report_has_arrived(
    subject: Subject, cluster_id: str, stored_state: ClusterState
) -> None:
    """Otherwise, a claimant's frequent reports would cancel every slow write of its grant."""
    subject.store.record_report(report(cluster_id, seq=2), NOW)
    outcome = write_address(subject.store, stored_state, build_grant(stored_state))
    assert isinstance(outcome, Committed)


def test_repeated_registration_keeps_the_report_and_the_grant(
    subject: Subject, cluster_id: str, stored_state: ClusterState
) -> None:
    write_address(subject.store, stored_state, build_grant(stored_state))
    before = read(subject, cluster_id)
    node = replace(builders.node(1, None), interface_id="eni-new", zone="eu-central-1c")
    subject.store.register(
        cluster_id, node, (build_unheld_address(), build_unheld_address("third", 2))
    )
    after = read(subject, cluster_id)
    assert after.version == before.version + 1
    assert after.addresses == before.addresses, "only the first registration sets the addresses"
    assert after.nodes[builders.N1] == replace(node, report=before.nodes[builders.N1].report)


@pytest.mark.usefixtures("stored_state")
def test_newest_instance_state_event_is_kept(subject: Subject, cluster_id: str) -> None:
    # All events occur within one second.
    events = (("stopping", 2), ("pending", 1), ("stopped", 2), ("stopping", 2))
    for state, after_ms in events:
        subject.store.record_instance_state(builders.N1, state, NOW + after_ms)
    # The tests share one table, so this instance may belong to another test's cluster by now.
    cluster_state = subject.store.record_instance_state(builders.N1, "late", NOW)
    assert cluster_state is not None
    event = cluster_state.nodes[builders.N1].ec2_event
    assert event is not None
    assert (event.state, event.at_ms, event.incarnation) == ("stopped", NOW + 2, 1)
    assert cluster_id


def test_membership_write_conflicts_with_another_commit_and_survives_later_writes(
    subject: Subject, cluster_id: str, stored_state: ClusterState
) -> None:
    verified = write_members(subject.store, stored_state, builders.N1)
    assert isinstance(verified, Committed)
    assert isinstance(write_members(subject.store, stored_state), Conflict)
    write_address(subject.store, verified.state, build_grant(verified.state))
    subject.store.record_report(report(cluster_id, seq=9), NOW)
    assert read(subject, cluster_id).membership.members == (builders.N1,)


def test_status_for_nodes_shows_the_grant_request_split_brain_and_reports(
    subject: Subject, cluster_id: str, stored_state: ClusterState
) -> None:
    address = build_grant(
        stored_state,
        request=FailoverRequest(
            "o-1", builders.N2, force=False, issued_at_ms=NOW, until_ms=NOW + 9
        ),
        split_brain_claimant=builders.N2,
    )
    write_address(subject.store, stored_state, address)
    status = subject.status(cluster_id)
    assert status is not None
    assert status.addresses == {**stored_state.addresses, "eip": address}
    reports = {
        i: (node.name, node.report and node.report.number) for i, node in status.nodes.items()
    }
    assert reports == {builders.N1: ("n1", (1, 1)), builders.N2: ("n2", (1, 1))}


@pytest.mark.parametrize("count", [2, 10])
def test_exactly_one_concurrent_commit_succeeds(
    subject: Subject, cluster_id: str, stored_state: ClusterState, count: int
) -> None:
    outcomes: list[Any] = []

    def commit(number: int) -> Callable[[], None]:
        address = build_grant(stored_state, rule=f"reason-{number}")
        return lambda: outcomes.append(
            (
                address,
                write_address(subject.store, stored_state, address),
            )
        )

    subject.run_concurrently([commit(number) for number in range(count)])
    winners = [address for address, outcome in outcomes if isinstance(outcome, Committed)]
    assert len(winners) == 1
    assert len(outcomes) == count
    assert read(subject, cluster_id).addresses["eip"] == winners[0]


@pytest.mark.parametrize("count", [2, 10])
@pytest.mark.usefixtures("stored_state")
def test_newest_of_concurrent_reports_is_kept(
    subject: Subject, cluster_id: str, count: int
) -> None:
    seqs = random.Random(count).sample(range(2, 2 + count), count)  # noqa: S311 - not a secret
    subject.run_concurrently(
        [
            lambda seq=seq: subject.store.record_report(report(cluster_id, seq=seq), NOW + seq)  # type: ignore[misc]
            for seq in seqs
        ]
    )
    newest = read(subject, cluster_id).nodes[builders.N1].report
    assert newest is not None
    assert newest.seq == max(seqs)


def test_write_replaces_all_addresses_unless_the_version_changed(
    subject: Subject, cluster_id: str, stored_state: ClusterState
) -> None:
    renamed = {
        "other": replace(stored_state.addresses["eip"], resource="other").with_decision(term=4)
    }
    outcome = subject.store.write(stored_state, replace(stored_state, addresses=renamed))
    assert isinstance(outcome, Committed)
    assert outcome.state == read(subject, cluster_id)
    assert outcome.state.addresses == renamed
    assert outcome.state.nodes == stored_state.nodes
    assert isinstance(subject.store.write(stored_state, stored_state), Conflict)


def test_registration_returns_the_previous_cluster_of_the_instance(
    subject: Subject, cluster_id: str
) -> None:
    node = replace(builders.node(1, None), instance_id=f"i-{abs(hash(cluster_id)):x}")
    first = subject.store.register(cluster_id, node, (build_unheld_address(),))
    assert first is None
    assert subject.store.register(cluster_id, node, ()) == cluster_id
    assert subject.store.register(f"{cluster_id}-b", node, (build_unheld_address(),)) == cluster_id


def test_write_without_a_difference_raises_the_version(
    subject: Subject, stored_state: ClusterState
) -> None:
    assert subject.store.write(stored_state, stored_state) == Committed(
        replace(stored_state, version=stored_state.version + 1)
    )


def test_write_keeps_changes_that_did_not_raise_the_version(
    subject: Subject, cluster_id: str, stored_state: ClusterState
) -> None:
    subject.store.write(stored_state, stored_state, entry=build_history_entry(stored_state))
    before = read(subject, cluster_id)
    subject.store.record_report(report(cluster_id, seq=2, lost=("n2",)), NOW)
    subject.store.record_instance_state(builders.N1, "stopping", NOW)
    subject.store.remove_from_outbox(cluster_id, [before.version])
    meanwhile = read(subject, cluster_id)
    assert meanwhile.nodes[builders.N1].ec2_event is not None

    outcome = write_members(subject.store, before, builders.N1, entry=build_history_entry(before))

    expected = replace(meanwhile, version=before.version + 1, outbox=(build_history_entry(before),))
    assert outcome == Committed(replace(expected, membership=Membership(members=(builders.N1,))))


def test_resource_name_with_dots_is_granted_confirmed_and_removed(
    subject: Subject, cluster_id: str
) -> None:
    name = "web.example.com"
    subject.store.register(
        cluster_id,
        builders.node(1, None),
        (build_unheld_address(name), build_unheld_address("web", 1)),
    )
    stored_state = read(subject, cluster_id)
    moving = write_address(subject.store, stored_state, build_grant(stored_state, name))
    assert isinstance(moving, Committed)
    settled = build_grant(stored_state, name).with_decision(
        phase=Phase.SETTLED, changed_at_ms=NOW + 1
    )
    confirmed = subject.run_with_retry(
        lambda: write_address(subject.store, moving.state, settled), do_nothing
    )
    assert isinstance(confirmed, Committed)
    assert confirmed.state.addresses == {name: settled, "web": build_unheld_address("web", 1)}
    others = {"web": build_unheld_address("web", 1)}
    subject.store.write(confirmed.state, replace(confirmed.state, addresses=others))
    assert read(subject, cluster_id).addresses == others


def test_cleared_cluster_keeps_its_version_and_gets_a_new_table_id(
    subject: Subject, cluster_id: str, stored_state: ClusterState
) -> None:
    members = Membership(members=(builders.N1,))
    subject.store.write(stored_state, replace(stored_state, membership=members))
    before = read(subject, cluster_id)
    subject.store.record_report(report(cluster_id, seq=2, lost=("n2",)), NOW)
    node = builders.node(1, None)

    outcome = subject.run_with_retry(
        lambda: subject.store.write(before, before.cleared("new")),
        lambda: subject.store.register(cluster_id, node, ()),
    )

    # The node that registered between the two attempts has none of its earlier records.
    assert outcome == Committed(ClusterState(cluster_id, before.version + 2, {builders.N1: node}))
    assert read(subject, cluster_id).table_id == "new"
