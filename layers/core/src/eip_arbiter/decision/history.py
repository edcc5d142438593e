"""The structured part of a history entry. Programs read these fields and never the message."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Any


class RequestOutcome(Enum):
    """How a failover request ended."""

    COMPLETED = "completed"
    FAILED = "failed"
    TIMED_OUT = "timed_out"
    CANCELED = "canceled"
    REPLACED = "replaced"


class TagChange(Enum):
    """How a change of EC2 tags affected a floating IP."""

    ADDED = "added"
    REMOVED = "left"
    RENAMED = "renamed"
    EXCHANGED = "exchanged"
    REINDEXED = "reindexed"
    START_POLICY_CHANGED = "chosen"
    NODE_REMOVED = "node_removed"


@dataclass(frozen=True, slots=True)
class HistoryFacts:
    """What one step did. A field that does not apply to the step is empty.

    Attributes:
        node: Name of the node that gets, keeps or is to get the IP, or that is removed.
        previous_node: Name of the node that had the IP before the grant or the request.
        claimant: Name of the node whose claim is refused in a split-brain.
        request_id: The failover request that the step accepts or carries out.
        ended_request_id: The failover request that the step ends.
        request_outcome: How that request ended. None if a newer release wrote an unknown value.
        by: The operator who asked for the step.
        until_ms: When a pause ends.
        tag_change: What a change of EC2 tags did.
        previous_resource: The resource's name before it was renamed.
        reason: Why the IP was granted or the request ended. This text is only displayed.
    """

    node: str = ""
    previous_node: str = ""
    claimant: str = ""
    request_id: str = ""
    ended_request_id: str = ""
    request_outcome: RequestOutcome | None = None
    by: str = ""
    until_ms: int = 0
    tag_change: TagChange | None = None
    previous_resource: str = ""
    reason: str = ""

    def to_json(self) -> dict[str, Any]:
        """Return the fields that are set, as the table and the `history` response have them."""
        values = {
            "node": self.node,
            "previous_node": self.previous_node,
            "claimant": self.claimant,
            "request_id": self.request_id,
            "ended_request_id": self.ended_request_id,
            "request_outcome": self.request_outcome and self.request_outcome.value,
            "by": self.by,
            "until_ms": self.until_ms,
            "tag_change": self.tag_change and self.tag_change.value,
            "previous_resource": self.previous_resource,
            "reason": self.reason,
        }
        return {key: value for key, value in values.items() if value}

    @classmethod
    def from_json(cls, raw: Mapping[str, Any]) -> HistoryFacts:
        """Read the output of `to_json`, ignoring keys and values that a newer release added."""
        return cls(
            node=raw.get("node", ""),
            previous_node=raw.get("previous_node", ""),
            claimant=raw.get("claimant", ""),
            request_id=raw.get("request_id", ""),
            ended_request_id=raw.get("ended_request_id", ""),
            request_outcome=_OUTCOMES.get(raw.get("request_outcome", "")),
            by=raw.get("by", ""),
            until_ms=raw.get("until_ms", 0),
            tag_change=_TAG_CHANGES.get(raw.get("tag_change", "")),
            previous_resource=raw.get("previous_resource", ""),
            reason=raw.get("reason", ""),
        )


NO_FACTS = HistoryFacts()
_OUTCOMES = {outcome.value: outcome for outcome in RequestOutcome}
_TAG_CHANGES = {change.value: change for change in TagChange}
