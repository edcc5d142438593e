"""Invalid variants of a valid report event, and what the arbiter must do with each of them."""

from __future__ import annotations

import json
from typing import Any, NamedTuple

from eip_contract.report import INVALID_TEXT, REPORT_VERSION

from tests import ROOT

ABSENT = object()
"""As a value, removes the key."""
_VALID_EVENT = ROOT / "events/accepted/heartbeat-from-active-node.json"
_EIP = "detail/resources/eip"
_STOPPED = {"state": "stopped", "for_ms": 0}


class Mutation(NamedTuple):
    """One change to the valid event.

    Attributes:
        path: The keys that lead to the changed value, separated by slashes.
        value: The new value.
        result: The reason for which the event is rejected, or the value that the arbiter reads.
    """

    path: str
    value: Any
    result: Any

    def apply(self) -> dict[str, Any]:
        """Return a new copy of the valid event with this change."""
        event: dict[str, Any] = json.loads(_VALID_EVENT.read_text())
        *parents, key = self.path.split("/")
        parent = event
        for name in parents:
            parent = parent[name]
        if self.value is ABSENT:
            parent.pop(key, None)
        else:
            parent[key] = self.value
        return event

    def __str__(self) -> str:
        return f"{self.path}={'absent' if self.value is ABSENT else ascii(self.value)[:30]}"


# The schema describes only the report, and it cannot compare two values.
REJECTED_BY_PARSER_ONLY = (
    Mutation("detail-type", "Node Rumor", "malformed"),
    Mutation("account", "210987654321", "identity"),
    Mutation("source", "eip-arbiter.node/me", "identity"),
    Mutation("detail/instance_id", "i-0bbbbbbbbbbbbbbb2", "identity"),
    Mutation("detail/pending_claims", ["db"], "malformed"),
)

REJECTED_BY_SCHEMA = (
    Mutation("detail", ABSENT, "malformed"),
    Mutation("detail", "{not json", "malformed"),
    Mutation("detail/schema_version", ABSENT, "schema_version"),
    Mutation("detail/schema_version", True, "schema_version"),
    Mutation("detail/schema_version", REPORT_VERSION - 1, "schema_version"),
    Mutation("detail/schema_version", REPORT_VERSION + 1, "schema_version"),
    Mutation("detail/instance_id", "i-web", "malformed"),
    Mutation("detail/node_name", "n" * 65, "malformed"),
    Mutation("detail/node_name", "n1\nERROR all is lost", "malformed"),
    Mutation("detail/node_name", "<b>n1</b>", "malformed"),
    Mutation("detail/incarnation", 2**53, "malformed"),
    Mutation("detail/seq", 41.5, "malformed"),
    Mutation("detail/seq", -1, "malformed"),
    Mutation("detail/seq", "41", "malformed"),
    Mutation("detail/seq", True, "malformed"),
    Mutation("detail/next_report_within_ms", 0, "malformed"),
    Mutation("detail/next_report_within_ms", 86_400_000, "malformed"),
    Mutation("detail/pacemaker_state", "fine", "malformed"),
    Mutation("detail/quorate", ABSENT, "malformed"),
    Mutation("detail/members", ["n1", "\x1b[31mn2"], "malformed"),
    Mutation("detail/members", [f"n{number}" for number in range(17)], "malformed"),
    Mutation("detail/suspects", {"\x1b[31mn2": 5}, "malformed"),
    Mutation("detail/public_ips", ["203.0.113.256"], "malformed"),
    Mutation("detail/resources", ABSENT, "malformed"),
    Mutation("detail/resources", {f"eip{number}": _STOPPED for number in range(9)}, "malformed"),
    Mutation(f"{_EIP}/state", "Master", "malformed"),
    Mutation(f"{_EIP}/group", "web\x1b[2J", "malformed"),
    Mutation(f"{_EIP}/fallback_moved_at_ms", -1, "malformed"),
)

REJECTED = (*REJECTED_BY_PARSER_ONLY, *REJECTED_BY_SCHEMA)

# These values only inform, or come from a later version, so the arbiter keeps the report.
TOLERATED = (
    Mutation("detail/later_field", {"any": ["value"]}, ABSENT),
    Mutation(f"{_EIP}/later_field", 1.5, ABSENT),
    Mutation("detail/agent_version", "0.6.0\x1b[2J", ABSENT),
    Mutation("detail/corosync_cluster", ["web"], ABSENT),
    Mutation("detail/fallback_error", "denied\x1b[2J", INVALID_TEXT),
    Mutation("detail/health_failures", ["nginx \u202edliaf", "disk"], [INVALID_TEXT, "disk"]),
    Mutation("detail/health_failures", "disk", [INVALID_TEXT]),
    Mutation("detail/fencing", {"n2": "later-code", "n3": "clean"}, {"n3": "clean"}),
    Mutation(f"{_EIP}/could_run", "yes", ABSENT),
    Mutation(f"{_EIP}/failed_resource", "$(reboot)", ABSENT),
    Mutation(f"{_EIP}/service/resources", ["eip", "a b"], ["eip"]),
    Mutation(
        f"{_EIP}/service/instances",
        [{"node": "n1", "state": "later-code"}, {"node": "n2"}, {"state": "running"}],
        [{"node": "n1", "state": "unknown"}, {"node": "n2", "state": "unknown"}],
    ),
)
