"""One suite for both stores: what the memory store promises is what DynamoDB does.

The simulation rests on the memory store; here it is held to the shipped store on the embedded AWS.
The other `test_store_*` modules do the same.
"""

from __future__ import annotations

import random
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
    unheld,
)
from simulation.product import (
    ClusterState,
    Committed,
    Conflict,
    FailoverRequest,
    Membership,
    Phase,
    StaleReport,
    Unregistered,
)
from support import builders
from support.builders import refused
from support.writes import write_address, write_pause


def test_an_unknown_cluster_is_not_there(subject: Subject, cluster_id: str) -> None:
    assert subject.store.read(cluster_id) is None
    assert subject.status(cluster_id) is None
    assert isinstance(subject.store.record_report(report(cluster_id), NOW), Unregistered)
    assert subject.store.record_instance_state(builders.instance_id(77), "stopped", NOW) is None


@pytest.mark.usefixtures("known")
def test_a_node_that_is_not_registered_is_told_so(subject: Subject, cluster_id: str) -> None:
    outcome = subject.store.record_report(report(cluster_id, 3), NOW)
    assert isinstance(outcome, Unregistered)


@pytest.mark.parametrize(
    ("incarnation", "seq", "taken"),
    [(1, 2, True), (2, 0, True), (1, 1, False), (1, 0, False), (0, 9, False)],
)
@pytest.mark.usefixtures("known")
def test_only_a_newer_report_is_taken(
    subject: Subject, cluster_id: str, incarnation: int, seq: int, taken: bool
) -> None:
    outcome = subject.store.record_report(
        report(cluster_id, incarnation=incarnation, seq=seq), NOW + 5
    )
    if taken:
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


@pytest.mark.parametrize("late_ms", [0, 43_210])
@pytest.mark.usefixtures("known")
def test_it_is_kept_how_late_a_report_came(subject: Subject, cluster_id: str, late_ms: int) -> None:
    outcome = subject.store.record_report(report(cluster_id, seq=2), NOW + 5, late_ms)
    read = subject.store.read(cluster_id)
    assert isinstance(outcome, Committed)
    assert read is not None
    for snapshot in (outcome.state, read):
        newest = snapshot.nodes[builders.N1].report
        assert newest is not None
        assert (newest.delay_ms, newest.sent_at_ms) == (late_ms, NOW + 5 - late_ms)


@pytest.mark.usefixtures("known")
def test_an_alarm_begins_once_and_ends(subject: Subject, cluster_id: str) -> None:
    begins = []
    for seq, lost in ((2, ("n2",)), (3, ("n2",)), (4, ()), (5, ("n2",))):
        subject.store.record_report(report(cluster_id, seq=seq, lost=lost), NOW + seq)
        begins.append(read(subject, cluster_id).nodes[builders.N1].challenge_since_ms)
    assert begins == [NOW + 2, NOW + 2, None, NOW + 5]


def test_a_report_changes_no_version_and_a_commit_does(
    subject: Subject, cluster_id: str, known: ClusterState
) -> None:
    subject.store.record_report(report(cluster_id, seq=2), NOW)
    assert read(subject, cluster_id).version == known.version
    outcome = write_address(subject.store, known, granted(known))
    assert isinstance(outcome, Committed)
    assert outcome.state.version == known.version + 1
    assert outcome.state.addresses["eip"] == granted(known)
    assert outcome.state.addresses["vip"] == known.addresses["vip"]


def test_a_commit_is_lost_to_another_commit(subject: Subject, known: ClusterState) -> None:
    write_address(subject.store, known, granted(known, "vip"))
    assert isinstance(write_address(subject.store, known, granted(known), seen(known)), Conflict)


def test_a_commit_is_lost_to_a_newer_report_it_rested_on(
    subject: Subject, cluster_id: str, known: ClusterState
) -> None:
    subject.store.record_report(report(cluster_id, 2, seq=2), NOW)
    assert isinstance(write_address(subject.store, known, granted(known), seen(known)), Conflict)
    on_the_other = tuple(s for s in seen(known) if s.instance_id == builders.N1)
    assert isinstance(write_address(subject.store, known, granted(known), on_the_other), Committed)


def test_a_settlement_keeps_an_order_that_came_meanwhile(
    subject: Subject, known: ClusterState
) -> None:
    moving = write_address(subject.store, known, granted(known))
    assert isinstance(moving, Committed)
    order = FailoverRequest("o-1", builders.N2, force=True, issued_at_ms=NOW, until_ms=NOW + 9)
    address = moving.state.addresses["eip"]
    ordered = write_address(subject.store, moving.state, replace(address, request=order))
    assert isinstance(ordered, Committed)
    settled = replace(
        address,
        phase=Phase.SETTLED,
        association_id="eipassoc-1",
        interface_id="eni-1",
        changed_at_ms=NOW + 3,
    )
    outcome = subject.store.confirm_move(moving.state, settled)
    assert isinstance(outcome, Committed)
    assert outcome.state.addresses["eip"] == replace(settled, request=order)
    assert isinstance(subject.store.confirm_move(moving.state, settled), Conflict)


def test_a_settlement_of_a_move_that_somebody_else_has_taken_over_is_lost(
    subject: Subject, known: ClusterState
) -> None:
    moving = write_address(subject.store, known, granted(known))
    assert isinstance(moving, Committed)
    address = moving.state.addresses["eip"]
    later = replace(address, deadline_ms=address.deadline_ms + 1)
    resumed = write_address(subject.store, moving.state, later)
    assert isinstance(resumed, Committed)
    settled = replace(address, phase=Phase.SETTLED, changed_at_ms=NOW + 3)
    assert isinstance(subject.store.confirm_move(moving.state, settled), Conflict)
    assert isinstance(subject.store.confirm_move(resumed.state, settled), Committed)


def test_a_settlement_ends_the_throttling(subject: Subject, known: ClusterState) -> None:
    waits = replace(granted(known), throttled=True)
    outcome = write_address(subject.store, known, waits)
    assert isinstance(outcome, Committed)
    assert outcome.state.addresses["eip"].throttled
    settled = replace(waits, phase=Phase.SETTLED, throttled=False)
    after = subject.store.confirm_move(outcome.state, settled)
    assert isinstance(after, Committed)
    assert after.state.addresses["eip"].throttled is False


def test_a_settlement_of_a_former_term_or_move_is_lost(
    subject: Subject, known: ClusterState
) -> None:
    first = write_address(subject.store, known, granted(known))
    assert isinstance(first, Committed)
    address = first.state.addresses["eip"]
    second = write_address(subject.store, first.state, replace(address, term=2))
    assert isinstance(second, Committed)
    settled = replace(address, phase=Phase.SETTLED)
    assert isinstance(subject.store.confirm_move(first.state, settled), Conflict)
    # A move for a changed tag keeps the term, so the time of the change tells the two apart.
    later = replace(address, term=2, changed_at_ms=NOW + 1)
    write_address(subject.store, second.state, later)
    assert isinstance(subject.store.confirm_move(second.state, replace(settled, term=2)), Conflict)


def test_a_node_that_registers_again_keeps_its_reports_and_the_grant(
    subject: Subject, cluster_id: str, known: ClusterState
) -> None:
    write_address(subject.store, known, granted(known))
    before = read(subject, cluster_id)
    node = replace(builders.node(1, None), interface_id="eni-new", priority=5, nofailover=True)
    subject.store.register(cluster_id, node, (unheld(), unheld("third", 2)))
    after = read(subject, cluster_id)
    assert after.version == before.version + 1
    assert after.addresses == before.addresses, "of two that register first, one names them"
    assert after.nodes[builders.N1] == replace(node, report=before.nodes[builders.N1].report)


@pytest.mark.usefixtures("known")
def test_ec2s_newest_word_stands(subject: Subject, cluster_id: str) -> None:
    said = (("stopping", 2), ("pending", 1), ("stopped", 2), ("stopping", 2))  # in one second
    for state, after_ms in said:
        subject.store.record_instance_state(builders.N1, state, NOW + after_ms)
    # Both stores in one table: another test's cluster may have this instance by now.
    snapshot = subject.store.record_instance_state(builders.N1, "late", NOW)
    assert snapshot is not None
    evidence = snapshot.nodes[builders.N1].ec2_event
    assert evidence is not None
    assert (evidence.state, evidence.at_ms, evidence.incarnation) == ("stopped", NOW + 2, 1)
    assert cluster_id


def test_a_pause_is_lost_to_a_commit_and_kept_by_what_follows(
    subject: Subject, cluster_id: str, known: ClusterState
) -> None:
    paused = write_pause(subject.store, known, NOW + 60_000)
    assert isinstance(paused, Committed)
    assert isinstance(write_pause(subject.store, known, 0), Conflict)
    write_address(subject.store, paused.state, granted(paused.state))
    subject.store.record_report(report(cluster_id, seq=9), NOW)
    assert read(subject, cluster_id).paused_until_ms == NOW + 60_000


def test_what_is_said_of_a_pause_lasts_as_long_as_it_and_no_longer(
    subject: Subject, cluster_id: str, known: ClusterState
) -> None:
    def said() -> tuple[str, str]:
        now = read(subject, cluster_id)
        return now.paused_by, now.replaced_pause

    subject.store.write(known, known.with_pause(NOW + 1, "by alice: kernel", "until noon"))
    assert said() == ("by alice: kernel", "until noon")
    paused = read(subject, cluster_id)
    subject.store.write(paused, paused.with_pause(NOW + 2, "by bob"))
    assert said() == ("by bob", "")
    write_pause(subject.store, read(subject, cluster_id), 0)
    assert said() == ("", "")


def test_nodes_read_the_same_of_both(
    subject: Subject, cluster_id: str, known: ClusterState
) -> None:
    address = granted(
        known,
        request=FailoverRequest(
            "o-1", builders.N2, force=False, issued_at_ms=NOW, until_ms=NOW + 9
        ),
        replies=refused(builders.N2, NOW),
    )
    write_address(subject.store, known, address)
    status = subject.status(cluster_id)
    assert status is not None
    found = status.addresses["eip"]
    assert (found.holder, found.term, found.phase) == (builders.N1, 1, "moving")
    assert (found.request_id, found.request_target, found.request_until_ms) == (
        "o-1",
        builders.N2,
        NOW + 9,
    )
    assert found.replies == refused(builders.N2, NOW)
    reports = {i: (node.name, node.last_report) for i, node in status.nodes.items()}
    assert reports == {builders.N1: ("n1", (1, 1)), builders.N2: ("n2", (1, 1))}


@pytest.mark.parametrize("count", [2, 10])
def test_of_racing_commits_one_wins(
    subject: Subject, cluster_id: str, known: ClusterState, count: int
) -> None:
    outcomes: list[Any] = []

    def commit(number: int) -> Callable[[], None]:
        address = granted(known, rule=f"R{number:03d}")
        return lambda: outcomes.append(
            (address, write_address(subject.store, known, address, seen(known)))
        )

    subject.at_once([commit(number) for number in range(count)])
    won = [address for address, outcome in outcomes if isinstance(outcome, Committed)]
    assert len(won) == 1
    assert len(outcomes) == count
    assert read(subject, cluster_id).addresses["eip"] == won[0]


@pytest.mark.parametrize("count", [2, 10])
@pytest.mark.usefixtures("known")
def test_of_racing_reports_the_newest_stays(subject: Subject, cluster_id: str, count: int) -> None:
    order = random.Random(count).sample(range(2, 2 + count), count)  # noqa: S311 - no secret
    subject.at_once(
        [
            lambda seq=seq: subject.store.record_report(report(cluster_id, seq=seq), NOW + seq)  # type: ignore[misc]
            for seq in order
        ]
    )
    newest = read(subject, cluster_id).nodes[builders.N1].report
    assert newest is not None
    assert newest.seq == max(order)


def test_addresses_are_written_anew_all_at_once_unless_somebody_was_faster(
    subject: Subject, cluster_id: str, known: ClusterState
) -> None:
    renamed = {"other": replace(known.addresses["eip"], resource="other", term=4)}
    outcome = subject.store.write(known, replace(known, addresses=renamed))
    assert isinstance(outcome, Committed)
    assert outcome.state == read(subject, cluster_id)
    assert outcome.state.addresses == renamed
    assert outcome.state.nodes == known.nodes
    assert isinstance(subject.store.write(known, known), Conflict)
    old = subject.store.confirm_move(known, replace(known.addresses["eip"], phase=Phase.SETTLED))
    assert isinstance(old, Conflict)


def test_a_registration_says_where_the_instance_was_before(
    subject: Subject, cluster_id: str
) -> None:
    node = replace(builders.node(1, None), instance_id=f"i-{abs(hash(cluster_id)):x}")
    first = subject.store.register(cluster_id, node, (unheld(),))
    assert first is None
    assert subject.store.register(cluster_id, node, ()) == cluster_id
    assert subject.store.register(f"{cluster_id}-b", node, (unheld(),)) == cluster_id


def test_write_without_a_difference_raises_the_version(
    subject: Subject, known: ClusterState
) -> None:
    assert subject.store.write(known, known) == Committed(replace(known, version=known.version + 1))


def test_write_keeps_changes_that_did_not_raise_the_version(
    subject: Subject, cluster_id: str, known: ClusterState
) -> None:
    subject.store.write(known, known, entry=line(known))
    before = read(subject, cluster_id)
    subject.store.record_report(report(cluster_id, seq=2, lost=("n2",)), NOW)
    subject.store.record_instance_state(builders.N1, "stopping", NOW)
    subject.store.remove_from_outbox(cluster_id, [before.version])
    meanwhile = read(subject, cluster_id)
    assert meanwhile.nodes[builders.N1].ec2_event is not None

    outcome = subject.store.write(before, before.with_pause(NOW), entry=line(before))

    expected = replace(meanwhile, version=before.version + 1, outbox=(line(before),))
    assert outcome == Committed(expected.with_pause(NOW))


def test_write_removes_only_the_flushed_outbox_entries(
    subject: Subject, cluster_id: str, known: ClusterState
) -> None:
    subject.store.write(known, known, entry=line(known))
    first = read(subject, cluster_id)
    subject.store.write(first, first, entry=line(first))
    second = read(subject, cluster_id)
    subject.store.write(second, second.without_entries([first.version]))
    assert read(subject, cluster_id).outbox == (line(first),)


def test_resource_name_with_dots_is_granted_confirmed_and_removed(
    subject: Subject, cluster_id: str
) -> None:
    name = "web.example.com"
    subject.store.register(cluster_id, builders.node(1, None), (unheld(name), unheld("web", 1)))
    known = read(subject, cluster_id)
    moving = write_address(subject.store, known, granted(known, name))
    assert isinstance(moving, Committed)
    settled = replace(granted(known, name), phase=Phase.SETTLED, changed_at_ms=NOW + 1)
    confirmed = subject.retried(lambda: subject.store.confirm_move(moving.state, settled), nothing)
    assert isinstance(confirmed, Committed)
    assert confirmed.state.addresses == {name: settled, "web": unheld("web", 1)}
    others = {"web": unheld("web", 1)}
    subject.store.write(confirmed.state, replace(confirmed.state, addresses=others))
    assert read(subject, cluster_id).addresses == others


def test_cleared_cluster_keeps_its_version_and_gets_a_new_table_id(
    subject: Subject, cluster_id: str, known: ClusterState
) -> None:
    members = Membership(members=(builders.N1,))
    subject.store.write(known, replace(known.with_pause(NOW, "by bob"), membership=members))
    before = read(subject, cluster_id)
    subject.store.record_report(report(cluster_id, seq=2, lost=("n2",)), NOW)
    node = builders.node(1, None)

    outcome = subject.retried(
        lambda: subject.store.write(before, before.cleared("new")),
        lambda: subject.store.register(cluster_id, node, ()),
    )

    # The node that registered between the two attempts has none of its earlier records.
    assert outcome == Committed(ClusterState(cluster_id, before.version + 2, {builders.N1: node}))
    assert read(subject, cluster_id).table_id == "new"
