"""What is told on the bus, and to people: an address moved, a problem opened or resolved.

It is sent after the state has settled: telling must never hurt a move. `events/notifications/` has
a sample of each kind, and `events/` its schema.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Protocol

from eip_arbiter.decision.models import DRIFT_RULE, Address, ClusterState, Node

SOURCE = "eip-arbiter"
"""The `source` of every announcement; nodes cannot use it, their policy names another one."""
SCHEMA_VERSION = 3
ADDRESS_MOVED, HEARTBEAT = "Address Moved", "Heartbeat"
PROBLEM_OPENED, PROBLEM_RESOLVED = "Problem Opened", "Problem Resolved"
EMAILED_FAILOVER_COUNTS = (3, 10, 100, 1_000, 10_000)
"""Of many moves in a row, people hear of these. The others are `quiet`: on the bus only."""


@dataclass(frozen=True, slots=True)
class Notification:
    """One event: its `detail-type`, and its detail as JSON has it."""

    detail_type: str
    detail: dict[str, Any]


class Notifier(Protocol):
    """Where announcements go. Neither method raises for a service that is out of reach."""

    def enqueue(self, announcement: Notification) -> None:
        """Takes one in; nothing is sent yet."""
        ...

    def flush(self) -> bool:
        """Sends what was taken in since; False if any of it was lost, which is logged."""
        ...


def build_move_notification(
    snapshot: ClusterState, address: Address, came_from: str | None, reason: str
) -> Notification:
    """The address is settled on another node, or on the same one again.

    Args:
        snapshot: the cluster after the settlement.
        address: the address before the settlement, when the grant was committed.
        came_from: the interface on which EC2 was last known to have it.
        reason: why it was granted; empty for a move that was resumed.
    """
    before = next((n for n in snapshot.nodes.values() if n.interface_id == came_from), None)
    holder = snapshot.nodes[address.holder or ""]
    way = f"from {before.name} to" if before else "to"
    way = "back to" if before is holder or address.rule == DRIFT_RULE else way
    reason = reason or "EC2 carried out an earlier decision only now"
    at_ms, count = snapshot.addresses[address.resource].changed_at_ms, address.consecutive_failovers
    often = f" It has moved {count} times in a row." if count >= EMAILED_FAILOVER_COUNTS[0] else ""
    detail = {
        "cluster_id": snapshot.cluster_id,
        "resource": address.resource,
        "address": address.ip,
        "address_kind": address.kind,
        "active_node": _node(holder),
        "from": _node(before),
        "term": address.term,
        "rule": address.rule,
        "at_ms": at_ms,
        "duration_ms": at_ms - address.changed_at_ms,
        "message": f"{snapshot.cluster_id}: {address.ip} moved {way} {holder.name}.",
        "details": f"Reason: {reason}.{often}",
        "runbook": "an-address-moved",
    }
    is_quiet = often and count not in EMAILED_FAILOVER_COUNTS
    return Notification(ADDRESS_MOVED, detail | ({"quiet": True} if is_quiet else {}))


def _node(node: Node | None) -> dict[str, str] | None:
    return {"node": node.name, "instance_id": node.instance_id} if node else None
