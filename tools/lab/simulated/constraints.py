"""Interprets the `cibadmin` commands with which an agent creates and deletes its bans."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from xml.etree import ElementTree as ET

MergeBans = dict[tuple[str, str], float]
"""By resource and banned node, the end of a merge ban in seconds since the epoch."""

_MERGE_BAN_PREFIX = "eip-arbiter-merge-"


@dataclass(frozen=True)
class Ban:
    """A constraint that bans a resource from all nodes except one.

    Attributes:
        rule_id: The ID that `crm_mon` shows.
        request_id: The ID of the failover request.
        target: The only node that may run the resource.
        expires_at: The end of the ban, in seconds since the epoch.
    """

    rule_id: str
    request_id: str
    target: str
    expires_at: float


def update_move_bans(bans: Mapping[str, Ban], arguments: Sequence[str]) -> dict[str, Ban]:
    """Return the bans, by top-level resource, after `cibadmin --patch` or `--delete-all`."""
    if "--delete-all" in arguments:
        request_ids = re.findall(r"concat\(@id,'\.(.+)'\)", arguments[-1])
        return {name: ban for name, ban in bans.items() if ban.request_id not in request_ids}
    result = dict(bans)
    for location in ET.fromstring(arguments[-1]).iter("rsc_location"):  # noqa: S314 - our agent's
        if location.attrib["id"].startswith(_MERGE_BAN_PREFIX):
            continue
        (rule,) = location
        node_expression, date_expression = rule
        result[location.attrib["rsc"]] = Ban(
            rule_id=rule.attrib["id"],
            request_id=rule.attrib["id"].removeprefix(location.attrib["id"] + "."),
            target=node_expression.attrib["value"],
            expires_at=datetime.fromisoformat(date_expression.attrib["end"]).timestamp(),
        )
    return result


def get_merge_ban_id(resource: str, node: str) -> str:
    """Return the ID of the constraint that bans a resource from a node after a merge."""
    return f"{_MERGE_BAN_PREFIX}{resource}-on-{node}"


def update_merge_bans(bans: MergeBans, arguments: Sequence[str]) -> MergeBans:
    """Return the merge bans after `cibadmin --patch` or `--delete-all`.

    Raises:
        ValueError: A new constraint already exists, or does not ban the node that its ID names.
    """
    deleted = re.findall(r"rsc_location\[@id='([^']+)'\]", arguments[-1])
    result = {key: end for key, end in bans.items() if get_merge_ban_id(*key) not in deleted}
    if "--delete-all" in arguments:
        return result
    for location in ET.fromstring(arguments[-1]).iter("rsc_location"):  # noqa: S314 - our agent's
        if not location.attrib["id"].startswith(_MERGE_BAN_PREFIX):
            continue
        (rule,) = location
        condition, date_expression = rule
        key = location.attrib["rsc"], condition.attrib["value"]
        is_ban = (rule.get("score"), condition.get("operation")) == ("-INFINITY", "eq")
        if key in result or not is_ban or location.attrib["id"] != get_merge_ban_id(*key):
            raise ValueError(f"Invalid merge ban: {arguments[-1]}")
        result[key] = datetime.fromisoformat(date_expression.attrib["end"]).timestamp()
    return result
