"""Builds the XML of the agent's temporary bans, and the command that applies them.

`crm_resource --ban` is not used, because it would overwrite an operator's ban of the same node.
"""

from __future__ import annotations

import time
import xml.etree.ElementTree as ET
from collections.abc import Iterable, Sequence

from eip_agent.pacemaker.crm_mon import MERGE_BAN_PREFIX

# A ban expires in case no agent is left to remove it. The expiry does not abort a transition.
BAN_LIFETIME_SECONDS = 600
_CONSTRAINTS_PATH = "/cib/configuration/constraints"


def build_ban(
    constraint_id: str,
    resource: str,
    conditions: Iterable[dict[str, str]],
    *,
    now: float,
    label: str = "rule",
    role: str = "",
) -> ET.Element:
    """Return a location constraint that bans a resource from each node that meets all conditions.

    Args:
        constraint_id: The constraint's ID.
        resource: The resource to ban.
        conditions: The XML attributes of each `<expression>` element.
        now: The start of the ban's lifetime, in seconds since the epoch.
        label: The end of the rule's ID, which `crm_mon` shows to all agents.
        role: The only role to ban, or "" for all roles.
    """
    location = ET.Element("rsc_location", id=constraint_id, rsc=resource)
    rule_id = f"{constraint_id}.{label}"
    rule = ET.SubElement(location, "rule", id=rule_id, score="-INFINITY")
    if role:
        rule.set("role", role)  # Pacemaker would ignore a role on the constraint.
    for index, condition in enumerate(conditions):
        ET.SubElement(rule, "expression", condition, id=f"{rule_id}-{index}")
    end = time.strftime("%Y-%m-%d %H:%M:%SZ", time.gmtime(now + BAN_LIFETIME_SECONDS))
    ET.SubElement(rule, "date_expression", id=f"{rule_id}-end", operation="lt", end=end)
    return location


def get_merge_ban_id(resource: str, node: str) -> str:
    """Return the ID of the constraint that keeps a resource off a node after partitions merge."""
    return f"{MERGE_BAN_PREFIX}{resource}-on-{node}"


def build_merge_ban(resource: str, node: str, follows: Sequence[str], *, now: float) -> ET.Element:
    """Return the constraint that keeps a resource off a node after partitions merge.

    It also bans the resources in `follows`, with which the resource is colocated. Pacemaker would
    not pass the ban on to them if the colocation has no influence, as with `critical=false`.
    """
    ban_id = get_merge_ban_id(resource, node)
    is_node = {"attribute": "#uname", "operation": "eq", "value": node}
    location = build_ban(ban_id, resource, [is_node], now=now)
    if follows:
        del location.attrib["rsc"]
        resource_set = ET.Element("resource_set", id=f"{ban_id}.set")
        resource_set.extend([ET.Element("resource_ref", id=name) for name in (resource, *follows)])
        location.insert(0, resource_set)
    return location


def build_patch_command(*, delete: Iterable[str], create: Sequence[ET.Element]) -> list[str]:
    """Return a command that deletes and creates location constraints in one CIB change.

    `delete` lists IDs, which need not exist. A new constraint replaces one with the same ID.
    """
    patch = ET.Element("diff", format="2")
    for constraint_id in (*delete, *(constraint.attrib["id"] for constraint in create)):
        path = f"{_CONSTRAINTS_PATH}/rsc_location[@id='{constraint_id}']"
        ET.SubElement(patch, "change", operation="delete", path=path)
    for constraint in create:
        change = ET.SubElement(
            patch, "change", operation="create", path=_CONSTRAINTS_PATH, position="0"
        )
        change.append(constraint)
    return ["cibadmin", "--patch", "--xml-text", ET.tostring(patch, "unicode")]
