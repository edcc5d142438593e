"""Node removal in both stores, and the tombstones that removed nodes leave behind."""

from __future__ import annotations

from dataclasses import replace

import pytest
from eip_arbiter.ports import Committed, Conflict, StaleReport, Unregistered
from eip_contract.address import Phase
from eip_contract.state import MAX_TOMBSTONES, ClusterState, Node

from tests.integration.store.both_stores import (
    NOW,
    Subject,
    build_grant,
    read,
    report,
)
from tests.support import builders
from tests.support.writes import remove_nodes, write_address


def test_removal_deletes_the_node_and_keeps_other_nodes_and_addresses(
    subject: Subject, cluster_id: str, stored_state: ClusterState
) -> None:
    subject.store.record_report(report(cluster_id, seq=2, lost=("n2",)), NOW)
    subject.store.record_instance_state(builders.N1, "terminated", NOW)
    before = read(subject, cluster_id)
    outcome = remove_nodes(subject.store, before, (builders.N1,))
    assert isinstance(outcome, Committed)
    assert outcome.state == read(subject, cluster_id)
    assert outcome.state.version == before.version + 1
    assert set(outcome.state.nodes) == set(stored_state.nodes) - {builders.N1}
    assert outcome.state.addresses == before.addresses
    late = report(cluster_id, seq=3)
    assert isinstance(subject.store.record_report(late, NOW), Unregistered)
    assert isinstance(remove_nodes(subject.store, before, (builders.N2,)), Conflict)


def test_old_report_is_stale_after_a_removed_node_registers_again(
    subject: Subject, cluster_id: str, stored_state: ClusterState
) -> None:
    node = replace(stored_state.nodes[builders.N1], report=None)
    subject.store.record_report(report(cluster_id, seq=5), NOW)
    assert isinstance(
        remove_nodes(subject.store, read(subject, cluster_id), (builders.N1,)), Committed
    )
    subject.store.register(cluster_id, node, ())
    assert read(subject, cluster_id).nodes[builders.N1].report is None
    other_removal = remove_nodes(subject.store, read(subject, cluster_id), (builders.N2,))
    assert isinstance(other_removal, Committed)
    for late in (4, 5):
        outcome = subject.store.record_report(report(cluster_id, seq=late), NOW + 1)
        assert outcome == StaleReport(1, 5)
    newer = subject.store.record_report(report(cluster_id, seq=6), NOW + 1)
    assert isinstance(newer, Committed)
    second_removal = remove_nodes(subject.store, newer.state, (builders.N1,))
    assert isinstance(second_removal, Committed)
    assert second_removal.state.tombstones[builders.N1].seq == 6
    assert second_removal.state == read(subject, cluster_id)


@pytest.mark.usefixtures("stored_state")
def test_only_the_newest_tombstones_are_kept(subject: Subject, cluster_id: str) -> None:
    for number in range(10, 10 + 2 * MAX_TOMBSTONES):
        instance = f"i-{number:017d}"
        subject.store.register(cluster_id, Node(instance, f"eni-{number}", ("10.0.0.9",)), ())
        node_report = replace(report(cluster_id, seq=number), instance_id=instance)
        subject.store.record_report(node_report, NOW + number)
        assert isinstance(
            remove_nodes(subject.store, read(subject, cluster_id), (instance,)), Committed
        )
    last = range(10 + MAX_TOMBSTONES, 10 + 2 * MAX_TOMBSTONES)
    assert [tombstone.seq for tombstone in read(subject, cluster_id).tombstones.values()] == list(
        last
    )


def test_address_has_no_holder_after_its_holder_is_removed(
    subject: Subject, cluster_id: str, stored_state: ClusterState
) -> None:
    committed = write_address(subject.store, stored_state, build_grant(stored_state))
    assert isinstance(committed, Committed)
    held = committed.state.addresses["eip"]
    outcome = remove_nodes(subject.store, committed.state, (builders.N1,))
    assert isinstance(outcome, Committed)
    assert outcome.state == read(subject, cluster_id)
    after = outcome.state.addresses
    assert after["eip"] == held.with_decision(holder=None, phase=Phase.SETTLED)
    assert after["vip"] == stored_state.addresses["vip"]
