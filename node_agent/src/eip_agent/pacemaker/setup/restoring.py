"""Determines which saved definitions `setup --leave` restores, and brings them up to date."""

from __future__ import annotations

import re
import xml.etree.ElementTree as ET
from collections.abc import Collection, Mapping
from typing import Any

from eip_agent.cluster import Cluster
from eip_agent.pacemaker.cib import Configuration
from eip_agent.pacemaker.movers import STOCK_AGENTS, identify_agent
from eip_agent.pacemaker.setup import SetupError, parameters
from eip_agent.pacemaker.setup.definitions import (
    ORIGINAL_ATTRIBUTE,
    SAVED_DEFINITION_SECTION,
    build_original,
    find_primitives,
    get_agent,
    is_replacement,
)
from eip_agent.pacemaker.setup.edits import Plan, build_attribute_set

_PRIVATE_IP = "private_ip_address"
_SETTING_BY_PARAMETER = {
    "elastic_ip": "elastic_ip",
    "allocation_id": "allocation_id",
    "routing_table": "route_tables",
}
"""The parameters of the stock agents that can become outdated, and their keys in `ec2_settings`."""
_SCHEMA_WITH_RULE_SCORES = re.compile(r"pacemaker-[123]\.")


def get_ip(status: Mapping[str, Any]) -> str:
    """Return the floating IP in the agent's status of a followed resource, or ""."""
    return str(status.get("ip") or "").partition("/")[0]


def assign_replacements(
    configuration: Configuration,
    cluster: Cluster,
    resources: Mapping[str, Any],
    taken: Collection[str],
) -> dict[str, str]:
    """Return the followed resource of each replacement whose IP is still in the cluster.

    Args:
        configuration: The cluster's resources.
        cluster: The cluster, with the services of the followed resources.
        resources: The running agent's status by followed resource, as far as it is known.
        taken: The followed resources whose IPs have a mover already.

    Raises:
        SetupError: A replacement could belong to a current IP or to a removed one.
    """
    primitives = find_primitives(configuration.cib)
    replaced = {name for name, each in primitives.items() if is_replacement(each)}
    found = {name: name for name in cluster.services if name in replaced}
    for must_name_ip in (True, False):
        for followed in sorted(cluster.services.keys() - {*taken, *found.values()}):
            status = resources.get(followed, {})
            names = replaced.intersection(cluster.services[followed].all_parts) - found.keys()
            saved = {name: build_original(primitives[name]) for name in sorted(names)}
            if must_name_ip:
                matches = [name for name in saved if _names_ip(saved[name], status)]
            else:
                matches = _match_outdated(saved, followed, primitives.get(followed), status)
            found.update(dict.fromkeys(matches[:1], followed))
    return found


def _names_ip(original: ET.Element, status: Mapping[str, Any]) -> bool:
    keys = {get_ip(status), (status.get("ec2_settings") or {}).get("allocation_id")} - {""}
    pairs = original.iterfind("instance_attributes/nvpair")
    return any(pair.get("value", "") in keys for pair in pairs)


def _match_outdated(
    saved: Mapping[str, ET.Element],
    followed: str,
    primitive: ET.Element | None,
    status: Mapping[str, Any],
) -> list[str]:
    """Return the replacement for a followed resource whose IP no saved definition names, if any."""
    # A followed Dummy is the resource of an IP that was added without a resource agent.
    is_dummy = primitive is not None and primitive.get("type") == "Dummy"
    # Setup replaces a home-made agent only in a followed resource.
    names = [name for name in saved if identify_agent(saved[name]) in STOCK_AGENTS]
    if get_ip(status):
        # Only an Elastic IP can have been replaced since setup.
        if is_dummy or "route_tables" in (status.get("ec2_settings") or {}):
            return []
        names = [name for name in names if identify_agent(saved[name]) != "aws-vpc-move-ip"]
    if len(names) > 1 or (names and is_dummy):
        advice = f"see {SAVED_DEFINITION_SECTION}" if get_ip(status) else "start eip-agent"
        raise SetupError(
            f"Setup cannot tell whether {' or '.join(names)} moved the floating IP of {followed}. "
            f"Nothing was changed. If it did, {advice}. For a resource whose IP was removed, run: "
            f"crm_resource --meta --delete-parameter {ORIGINAL_ATTRIBUTE} --resource NAME"
        )
    return names


def build_restored(
    plan: Plan, cib: ET.Element, replacement: ET.Element, status: Mapping[str, Any]
) -> ET.Element:
    """Return a saved definition with the IP's current settings, and add each update to a plan.

    The Elastic IP, its private IPs and the route tables can all have changed since setup. The
    meaning of a home-made agent's parameters is unknown, so they stay as they are.

    Raises:
        SetupError: The definition is unreadable, or its agent cannot use the current private IP.
    """
    original, name = build_original(replacement), replacement.attrib["id"]
    agent, settings = identify_agent(original), status.get("ec2_settings") or {}
    for parameter, key in _SETTING_BY_PARAMETER.items():
        if agent not in STOCK_AGENTS or not (value := settings.get(key)):
            continue
        pairs = original.findall(f"instance_attributes/nvpair[@name='{parameter}']")
        if any(set(each.get("value", "").split(",")) != set(value.split(",")) for each in pairs):
            plan.changes.append(f"Update {parameter} of {name} to {value}.")
            for each in pairs:
                each.set("value", value)
    if agent == "awseip" and status.get("private_ips"):
        _update_private_ips(plan, cib, original, status["private_ips"])
    elif agent == "heartbeat:eip" and "secondary_private_ip" in settings:
        raise SetupError(
            f"The Elastic IP uses the secondary private IP {settings['secondary_private_ip']}, but "
            f"{get_agent(original)} would move it to a primary private IP. Nothing was changed. To "
            f"restore awseip instead, see {SAVED_DEFINITION_SECTION}."
        )
    return original


def _update_private_ips(
    plan: Plan, cib: ET.Element, original: ET.Element, known: Mapping[str, Mapping[str, str]]
) -> None:
    """Give `awseip` the arbiter's private IP on each node, unless it has all of them already."""
    name, nodes = original.attrib["id"], parameters.read_on_all_nodes(cib, original)
    ips = {node: values.get(_PRIVATE_IP, "") for node, values in nodes.items()}
    chosen = {node: known[node]["chosen"] for node in ips if known.get(node, {}).get("chosen")}
    if all((ips[node] or known[node]["primary"]) == ip for node, ip in chosen.items()):
        return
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
    plan.changes.append(f"Update {_PRIVATE_IP} of {name} to {places}.")
