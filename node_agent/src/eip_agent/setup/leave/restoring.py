"""Brings the saved definitions up to date that `setup --leave` restores."""

from __future__ import annotations

import re
import xml.etree.ElementTree as ET
from collections.abc import Mapping

from eip_agent.ipc.status import FollowedStatus, PrivateIps
from eip_agent.pacemaker.movers import STOCK_AGENTS, identify_agent
from eip_agent.setup.swap import parameters
from eip_agent.setup.swap.definitions import (
    SAVED_DEFINITION_SECTION,
    build_original,
    get_agent,
)
from eip_agent.setup.swap.edits import build_attribute_set
from eip_agent.setup.swap.plans import (
    Change,
    Step,
    refuse,
)

_PRIVATE_IP = "private_ip_address"
_SETTING_BY_PARAMETER = {
    "elastic_ip": "elastic_ip",
    "allocation_id": "allocation_id",
    "routing_table": "route_tables",
}
"""The parameters of the stock agents that can become outdated, and their keys in `ec2_settings`."""
_SCHEMA_WITH_RULE_SCORES = re.compile(r"pacemaker-[123]\.")


def build_restored(
    cib: ET.Element, replacement: ET.Element, status: FollowedStatus
) -> tuple[ET.Element, list[Step]]:
    """Return a saved definition with the IP's current settings, and the updates or an obstacle.

    The Elastic IP, its private IPs and the route tables can all have changed since setup. The
    meaning of a home-made agent's parameters is unknown, so they stay as they are.

    Raises:
        SetupError: The definition is unreadable.
    """
    original, name = build_original(replacement), replacement.attrib["id"]
    agent, settings = identify_agent(original), status.ec2_settings
    steps: list[Step] = []
    for parameter, key in _SETTING_BY_PARAMETER.items():
        if agent not in STOCK_AGENTS or not (value := settings.get(key)):
            continue
        pairs = original.findall(f"instance_attributes/nvpair[@name='{parameter}']")
        if any(set(each.get("value", "").split(",")) != set(value.split(",")) for each in pairs):
            steps.append(Change(f"Update {parameter} of {name} to {value}."))
            for each in pairs:
                each.set("value", value)
    if agent == "awseip" and status.private_ips:
        steps += _update_private_ips(cib, original, status.private_ips)
    elif agent == "heartbeat:eip" and "secondary_private_ip" in settings:
        message = (
            f"The Elastic IP uses the secondary private IP {settings['secondary_private_ip']}, but "
            f"{get_agent(original)} would move it to a primary private IP. Nothing was changed. To "
            f"restore awseip instead, see {SAVED_DEFINITION_SECTION}."
        )
        steps.append(refuse("Private IP", message))
    return original, steps


def _update_private_ips(
    cib: ET.Element, original: ET.Element, known: Mapping[str, PrivateIps]
) -> list[Change]:
    """Give `awseip` the arbiter's private IP on each node, unless it has all of them already."""
    name, nodes = original.attrib["id"], parameters.read_on_all_nodes(cib, original)
    ips = {node: values.get(_PRIVATE_IP, "") for node, values in nodes.items()}
    chosen = {node: known[node].chosen for node in ips if node in known and known[node].chosen}
    if all((ips[node] or known[node].primary) == ip for node, ip in chosen.items()):
        return []
    for section in original.findall(f"instance_attributes/nvpair[@name='{_PRIVATE_IP}']/.."):
        section[:] = [each for each in section if each.get("name") != _PRIVATE_IP]
        if section.find("nvpair") is None:
            original.remove(section)
    ips = {node: ip for node, ip in {**ips, **chosen}.items() if ip}
    for node, ip in ips.items():
        set_id = f"{name}-on-{ip}"
        section = build_attribute_set("instance_attributes", set_id, {_PRIVATE_IP: ip})
        rule = ET.Element("rule", id=f"{set_id}-rule")
        if _SCHEMA_WITH_RULE_SCORES.match(cib.get("validate-with", "")):
            rule.set("score", "INFINITY")
        condition = {"attribute": "#uname", "operation": "eq", "value": node}
        ET.SubElement(rule, "expression", condition, id=f"{set_id}-node")
        section.insert(0, rule)
        original.append(section)
    places = ", ".join(f"{ip} on {node}" for node, ip in ips.items())
    return [Change(f"Update {_PRIVATE_IP} of {name} to {places}.")]
