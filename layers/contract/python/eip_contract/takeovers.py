"""The record of takeovers, which the reconciler writes and `eip-agent doctor` also reads.

A *takeover* means that a node got a floating IP from another node, and was then seen running the
whole service. The reconciler checks once a minute, so it can miss a shorter takeover. The record is
part of a cluster's *check item*, which is rarely written, and no decision depends on it.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from eip_contract.records import from_map
from eip_contract.state_item import from_attribute

CHECK_SORT_KEY = "check"
"""The sort key of the check item."""

Takeovers = Mapping[str, Mapping[str, int]]
"""When each node last took over, in milliseconds since the epoch, by followed resource and then by
instance ID. A node without a recorded takeover has no entry."""


@dataclass(frozen=True)
class _CheckResult:
    """The part of the check item's attribute `result` that the agent reads."""

    takeovers: Takeovers = field(default_factory=dict)


def parse_takeovers(item: Mapping[str, Mapping[str, Any]]) -> Takeovers:
    """Return the takeovers in a check item in DynamoDB's JSON format. The item may be empty.

    Raises:
        LookupError, TypeError, ValueError, AttributeError: The item is malformed.
    """
    result = from_attribute(item["result"]) if "result" in item else {}
    return from_map(_CheckResult, result).takeovers
