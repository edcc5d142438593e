"""The names of the reasons for decisions.

The history, the events, the logs and the status show a name in the field `rule`. Users' programs
match these names, so they must not change. docs/internals/reasons.md has an example of each.
"""

from enum import StrEnum


class Reason(StrEnum):
    """Why a node gets a floating IP, or why the IP stays where it is."""

    # A node has outranked the holder. See `ranking`.
    NO_ACTIVE_NODE = "no-active-node"
    INSTANCE_STOPPED = "instance-stopped"
    RESOURCE_STOPPED = "resource-stopped"
    ACTIVE_NODE_SILENT = "active-node-silent"
    WITNESS = "witness"
    FENCED = "fenced"
    FAILOVER_REQUEST = "failover-request"
    SERVICE_DOWN = "service-down"
    QUORUM = "quorum"
    SIBLING_IP = "sibling-ip"
    ALREADY_MOVED = "already-moved"

    # The IP has moved without the arbiter. See `steps` for this group and the next.
    FALLBACK = "fallback"
    DRIFT = "drift"

    # No node gets a new grant.
    REQUEST_ENDED = "request-ended"
    LOOKUP = "lookup"
    MOVE_DELAYED = "move-delayed"
    WAITING = "waiting"
    SPLIT_BRAIN = "split-brain"
    SPLIT_BRAIN_ENDED = "split-brain-ended"
    UNCHANGED = "unchanged"
