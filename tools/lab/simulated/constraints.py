"""Interprets the `cibadmin` commands with which an agent begins and ends a move."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from xml.etree import ElementTree as ET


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


def apply_cibadmin(bans: Mapping[str, Ban], arguments: Sequence[str]) -> dict[str, Ban]:
    """Return the bans, by top-level resource, after `cibadmin --patch` or `--delete-all`."""
    if "--delete-all" in arguments:
        request_ids = re.findall(r"concat\(@id,'\.(.+)'\)", arguments[-1])
        return {name: ban for name, ban in bans.items() if ban.request_id not in request_ids}
    result = dict(bans)
    for location in ET.fromstring(arguments[-1]).iter("rsc_location"):  # noqa: S314 - our agent's
        (rule,) = location
        node_expression, date_expression = rule
        result[location.attrib["rsc"]] = Ban(
            rule_id=rule.attrib["id"],
            request_id=rule.attrib["id"].removeprefix(location.attrib["id"] + "."),
            target=node_expression.attrib["value"],
            expires_at=datetime.fromisoformat(date_expression.attrib["end"]).timestamp(),
        )
    return result
