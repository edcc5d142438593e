"""The notifications that the arbiter publishes via EventBridge and sends to operators by email.

A notification reports that a floating IP has moved, or that a problem has opened or been resolved.
Events are queued and sent after the moves, so that a slow or failed notification can never delay a
move. Only the reconciler sends emails. `events/notifications/` has a sample of each type of event,
and `events/` has the schemas.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Any, Protocol

from eip_arbiter.decision.liveness import release_reason
from eip_arbiter.decision.models import (
    DRIFT_RULE,
    Address,
    ClusterState,
    HistoryFacts,
    Node,
)

SOURCE = "eip-arbiter"
"""The EventBridge `source` of every notification.

The nodes' IAM policy does not allow this source, so a node cannot forge a notification.
"""

SCHEMA_VERSION = 4
"""The version of the format of a notification's `detail`."""

# The values of the EventBridge `detail-type`. The reconciler function sends a heartbeat once a
# minute, so that an external monitor can detect when the heartbeats stop.
ADDRESS_MOVED, HEARTBEAT = "Address Moved", "Heartbeat"
PROBLEM_OPENED, PROBLEM_RESOLVED = "Problem Opened", "Problem Resolved"


@dataclass(frozen=True, slots=True)
class Notification:
    """One EventBridge event.

    Attributes:
        detail_type: The event's `detail-type`, such as `ADDRESS_MOVED`.
        detail: The event's `detail`, which must be serializable as JSON.
    """

    detail_type: str
    detail: dict[str, Any]


class Notifier(Protocol):
    """Queues and sends notifications. No method raises an error if AWS is unreachable."""

    def enqueue(self, notification: Notification, /) -> None:
        """Add a notification to the queue without sending it."""

    def flush(self) -> bool:
        """Send the queued notifications. Log the failure and return False if any were lost."""

    def send(self, notification: Notification, /) -> bool:
        """Send a notification now, and return True if EventBridge accepted it."""


def build_move_notification(
    state: ClusterState, address: Address, old_interface_id: str | None, reason: str
) -> Notification:
    """Return the notification for a floating IP that has moved to a node, or back to its node.

    Args:
        state: The cluster's state after the move was confirmed.
        address: The floating IP as it was stored when the move began. Its `holder` is the instance
            ID of the target node.
        old_interface_id: The network interface that had the IP before, or None if unknown.
        reason: Why the IP was moved. Empty if the move was a retry of an earlier decision.
    """
    previous_node = next(
        (node for node in state.nodes.values() if node.interface_id == old_interface_id), None
    )
    holder = state.nodes[address.holder or ""]
    direction = f"from {previous_node.name} to" if previous_node else "to"
    # The drift rule restores an IP that was moved outside of the arbiter.
    direction = "back to" if previous_node is holder or address.rule == DRIFT_RULE else direction
    if not reason and previous_node and previous_node is not holder:
        # This move is a retry, and the reason for the original decision is not part of `address`.
        # Instead, use the previous node's last report to explain why that node is not serving.
        cause = release_reason(previous_node, address.resource)  # Such as "is not running Corosync"
        reason = f"{previous_node.name} {cause} (move delayed)" if cause else ""
    reason = reason or "an earlier move was delayed and has now completed"
    confirmed_at_ms = state.addresses[address.resource].changed_at_ms
    detail = {
        "cluster_id": state.cluster_id,
        "resource": address.resource,
        "address": address.ip,
        "address_kind": address.kind,
        "active_node": _encode_node(holder),
        "from": _encode_node(previous_node),
        "term": address.term,
        "rule": address.rule,
        "at_ms": confirmed_at_ms,
        "duration_ms": confirmed_at_ms - address.changed_at_ms,
        "message": f"{state.cluster_id}: {address.ip} moved {direction} {holder.name}.",
        "details": f"Reason: {reason}.",
        "runbook": "address-moved",
    }
    return Notification(ADDRESS_MOVED, detail)


def build_fallback_notification(
    state: ClusterState, before: Address, facts: HistoryFacts
) -> Notification:
    """Return the notification for a floating IP that a node has moved to itself.

    Args:
        state: The cluster's state after the move was adopted.
        before: The floating IP as it was stored before that.
        facts: The facts of the adoption's history entry.
    """
    adopted = state.addresses[before.resource]
    moved = build_move_notification(state, adopted, before.interface_id, facts.reason)
    detail = moved.detail | {"fallback_moved_at_ms": facts.fallback_moved_at_ms}
    return replace(moved, detail=detail)


def _encode_node(node: Node | None) -> dict[str, str] | None:
    """Return the JSON object that identifies a node in a notification, or None for no node."""
    return {"node": node.name, "instance_id": node.instance_id} if node else None
