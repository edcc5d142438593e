"""What stays of nodes that are forgotten, and of the addresses that they hold. Pure."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace

from eip_arbiter.decision.snapshot import (
    MAX_INCARNATION_AHEAD_SECONDS,
    Address,
    ClusterState,
    Phase,
    Tombstone,
)

MAX_TOMBSTONES = 4
"""An item stays small; nobody keeps back the reports of so many lost nodes at once."""


def build_tombstones(snapshot: ClusterState, instance_ids: Collection[str]) -> dict[str, Tombstone]:
    """What is kept of forgotten nodes once these are forgotten too, the oldest first.

    Not a number that no clock chose: an operator forgets such a node so that it is heard again.
    """
    leaving = {i: snapshot.nodes[i].report for i in instance_ids if i in snapshot.nodes}
    back = {node.instance_id for node in snapshot.nodes.values() if node.report}
    kept = {i: former for i, former in snapshot.tombstones.items() if i not in back}
    kept |= {
        instance: Tombstone(report.incarnation, report.seq, report.received_at_ms)
        for instance, report in leaving.items()
        if report is not None
        and report.incarnation - report.sent_at_ms // 1000 <= MAX_INCARNATION_AHEAD_SECONDS
    }
    newest = sorted(kept.items(), key=lambda entry: (entry[1].received_at_ms, entry[0]))
    return dict(newest[-MAX_TOMBSTONES:])


def release_addresses(snapshot: ClusterState, instance_ids: Collection[str]) -> tuple[Address, ...]:
    """The addresses that these instances hold, as they are once the instances are forgotten.

    With nobody, and where EC2 was last known to have them: a move to one of them ends.
    """
    return tuple(
        replace(address, holder=None, phase=Phase.SETTLED)
        for address in snapshot.addresses.values()
        if address.holder in instance_ids
    )
