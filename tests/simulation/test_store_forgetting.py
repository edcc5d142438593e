"""Either store: who is forgotten, and what is known of them afterwards."""

from __future__ import annotations

from dataclasses import replace

import builders
from eip_arbiter.decision.snapshot import (
    Phase,
    Snapshot,
)
from eip_arbiter.ports import (
    Committed,
    LostRace,
    Unregistered,
)

from simulation.both_stores import (
    NOW,
    Subject,
    granted,
    read,
    report,
)


def test_a_node_that_is_forgotten_leaves_nothing_but_what_others_said(
    subject: Subject, cluster_id: str, known: Snapshot
) -> None:
    subject.store.record_report(report(cluster_id, seq=2, lost=("n2",)), NOW)
    subject.store.record_instance_state(builders.N1, "terminated", NOW)
    before = read(subject, cluster_id)
    outcome = subject.store.forget(before, (builders.N1,))
    assert isinstance(outcome, Committed)
    assert outcome.snapshot == read(subject, cluster_id)
    assert outcome.snapshot.version == before.version + 1
    assert set(outcome.snapshot.nodes) == set(known.nodes) - {builders.N1}
    assert outcome.snapshot.addresses == before.addresses
    late = report(cluster_id, seq=3)
    assert isinstance(subject.store.record_report(late, NOW), Unregistered)
    assert isinstance(subject.store.forget(before, (builders.N2,)), LostRace)


def test_nobody_is_forgotten_who_has_said_more_meanwhile(
    subject: Subject, cluster_id: str, known: Snapshot
) -> None:
    subject.store.record_report(report(cluster_id, seq=2), NOW)
    assert isinstance(subject.store.forget(known, (builders.N1,)), LostRace)


def test_what_a_forgotten_node_held_is_with_nobody(
    subject: Subject, cluster_id: str, known: Snapshot
) -> None:
    committed = subject.store.commit(known, granted(known), ())
    assert isinstance(committed, Committed)
    held = committed.snapshot.addresses["eip"]
    outcome = subject.store.forget(committed.snapshot, (builders.N1,))
    assert isinstance(outcome, Committed)
    assert outcome.snapshot == read(subject, cluster_id)
    after = outcome.snapshot.addresses
    assert after["eip"] == replace(held, holder=None, phase=Phase.SETTLED)
    assert after["vip"] == known.addresses["vip"]
    # A move to it that ends now has nothing to settle.
    assert isinstance(subject.store.settle(committed.snapshot, held), LostRace)
