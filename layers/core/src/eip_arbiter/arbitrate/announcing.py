"""What is told on the bus, for people and for programs: six kinds of event.

An announcement is built from the state and its time alone. It is sent after the state has settled:
telling must never hurt a move. `events/announced/` has a sample of each, with its schema beside.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Protocol

from eip_arbiter.decision import members
from eip_arbiter.decision.snapshot import Address, Node, Snapshot

SOURCE = "eip-arbiter"
"""The `source` of every announcement; nodes cannot use it, their policy names another one."""
SCHEMA_VERSION = 1
ADDRESS_MOVED, SPLIT_BRAIN = "Address Moved", "Split Brain"
MOVE_FAILED, STRANGER = "Move Failed", "Stranger"
HOLDER_SILENT, NOT_READY = "Holder Silent", "Not Ready"
LASTING = frozenset({SPLIT_BRAIN, MOVE_FAILED, HOLDER_SILENT, NOT_READY})
"""Kinds that would be told again and again while a condition lasts, or comes and goes."""
TOLD_MOVES = (3, 10, 100, 1_000, 10_000)
"""Of many moves in a row, people hear of these. The template keeps `quiet` events from them."""
RUNBOOK = {
    ADDRESS_MOVED: "an-address-moved",
    SPLIT_BRAIN: "split-brain",
    MOVE_FAILED: "a-move-failed",
    STRANGER: "a-stranger-has-the-tag",
    HOLDER_SILENT: "the-holder-is-silent",
    NOT_READY: "a-failover-would-not-work-now",
}
"""The section of docs/runbook.md that says what to do, by kind."""
_SAFE = dict.fromkeys((*range(32), 127), " ") | {ord('"'): "'", ord("\\"): "/"}
"""For what breaks JSON: the notice's template puts a sentence between quotes, where EventBridge
escapes nothing. Sentences quote EC2's errors and the nodes' own checks.
https://docs.aws.amazon.com/eventbridge/latest/userguide/eb-transform-target-input.html"""


@dataclass(frozen=True, slots=True)
class Announcement:
    """One event: its `detail-type`, and its detail as JSON has it."""

    kind: str
    detail: dict[str, Any]

    @property
    def about(self) -> tuple[str, ...]:
        """What makes two announcements of a lasting condition the same."""
        return self.kind, str(self.detail["cluster_id"]), str(self.detail["resource"])

    def with_left_out(self, count: int) -> Announcement:
        """The same, saying how many like it were not told since the last one that was."""
        sentence = f"{self.detail['sentence']} ({count} more like this in between)"
        return Announcement(self.kind, {**self.detail, "sentence": sentence, "left_out": count})


class Announcer(Protocol):
    """Where announcements go. Neither method raises for a bus that is out of reach."""

    def announce(self, announcement: Announcement) -> bool:
        """Takes one in; nothing is sent yet. False if it is left out, as one like it was told."""
        ...

    def send(self) -> None:
        """Sends what was taken in since; what could not be sent is counted and logged."""
        ...


def address_moved(
    snapshot: Snapshot, address: Address, came_from: str | None, sentence: str
) -> Announcement:
    """The address is settled on another node, or on the same one again.

    Args:
        snapshot: the cluster after the settlement.
        address: the address before the settlement, when the grant was committed.
        came_from: the interface on which EC2 was last known to have it.
        sentence: why.
    """
    before = next((n for n in snapshot.nodes.values() if n.interface_id == came_from), None)
    settled_at_ms = snapshot.addresses[address.resource].changed_at_ms
    more = {
        "from": _node(before),
        "rule": address.rule,
        "duration_ms": settled_at_ms - address.changed_at_ms,
    }
    if (count := address.moves_in_a_row) >= TOLD_MOVES[0]:
        sentence += f". It has moved {count} times in a row; `history` lists further moves"
        more |= {} if count in TOLD_MOVES else {"quiet": True}
    return _about(ADDRESS_MOVED, snapshot, address, settled_at_ms, sentence, **more)


def split_brain(
    snapshot: Snapshot, address: Address, rule: str, sentence: str, at_ms: int
) -> Announcement:
    """Another node claims the address of a holder that answers."""
    claimant = snapshot.nodes.get(address.rival or "")
    more = {"claimant": _node(claimant), "rule": rule}
    return _about(SPLIT_BRAIN, snapshot, address, at_ms, sentence, **more)


def move_failed(
    snapshot: Snapshot, address: Address, code: str, sentence: str, at_ms: int
) -> Announcement:
    """EC2 did not do what was granted; `code` is EC2's. The move is resumed by R031."""
    more = {"code": code, "rule": address.rule}
    return _about(MOVE_FAILED, snapshot, address, at_ms, sentence, **more)


def holder_silent(
    snapshot: Snapshot, address: Address, sentence: str, at_ms: int, silent_for_ms: int
) -> Announcement:
    """The holder has broken its promise of a next report."""
    return _about(HOLDER_SILENT, snapshot, address, at_ms, sentence, silent_for_ms=silent_for_ms)


def not_ready(
    snapshot: Snapshot, address: Address, problems: tuple[str, ...], sentence: str, at_ms: int
) -> Announcement:
    """A failover of this address would not work now."""
    return _about(NOT_READY, snapshot, address, at_ms, sentence, problems=list(problems))


def _about(
    kind: str, snapshot: Snapshot, address: Address, at_ms: int, sentence: str, **more: Any
) -> Announcement:
    detail = {
        "schema_version": SCHEMA_VERSION,
        "cluster_id": snapshot.cluster_id,
        "resource": address.resource,
        "public_ip": address.public_ip,
        "address_kind": address.kind,
        "holder": _node(snapshot.nodes.get(address.holder) if address.holder else None),
        "term": address.term,
        "at_ms": at_ms,
        "sentence": sentence.translate(_SAFE),
        "runbook": RUNBOOK[kind],
        **more,
    }
    return Announcement(kind, detail)


def _node(node: Node | None) -> dict[str, str] | None:
    return {"node": node.name, "instance_id": node.instance_id} if node else None


def stranger(snapshot: Snapshot, address: Address, instance_id: str, at_ms: int) -> Announcement:
    """An instance with the cluster's tag is in another Corosync cluster."""
    sentence = members.warning(snapshot, instance_id)
    return _about(STRANGER, snapshot, address, at_ms, sentence, instance_id=instance_id)
