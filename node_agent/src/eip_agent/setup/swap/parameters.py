"""Compares a mover's parameters, as they apply to each node, with what the arbiter would do."""

from __future__ import annotations

import copy
import os
import tempfile
import xml.etree.ElementTree as ET
from collections.abc import Iterator, Mapping
from typing import Any

from eip_contract.report import ResourceState
from eip_contract.tags import TAG_PRIVATE_IP_PREFIX

from eip_agent.pacemaker import runner
from eip_agent.pacemaker.movers import STOCK_AGENTS, identify_agent
from eip_agent.setup import NotReadyError, SetupError
from eip_agent.setup.swap.definitions import (
    SAVED_DEFINITION_SECTION,
    build_original,
    find_primitives,
    is_replacement,
)
from eip_agent.setup.swap.edits import ID_PREFIX


def read_parameters(cib: ET.Element, primitive: ET.Element, node: str) -> dict[str, str]:
    """Return the parameters that Pacemaker would pass to a definition's agent on a node.

    The definition need not be in the CIB.

    Raises:
        ClusterError: Pacemaker does not know the node, or rejects the definition.
    """
    cib = copy.deepcopy(cib)
    # A primitive inherits the parameters of its group.
    path = f"configuration/resources//group/primitive[@id='{primitive.get('id')}']/.."
    group = ET.Element("group", id=f"{ID_PREFIX}group")
    group.extend([*cib.iterfind(f"{path}/instance_attributes"), primitive])
    for tag in ("resources", "constraints", "tags", "fencing-topology"):
        for section in cib.iterfind(f"configuration/{tag}"):
            section[:] = [group] if tag == "resources" else []
    for state in cib.iterfind("status/node_state"):
        state[:] = state.findall("transient_attributes")
    cib.set("validate-with", "none")  # The rest of the CIB can refer to the removed elements.
    with tempfile.TemporaryDirectory(prefix="eip-agent-") as folder:
        path = os.path.join(folder, "cib.xml")
        ET.ElementTree(cib).write(path, encoding="utf-8")
        query = "--digests", "--resource", primitive.attrib["id"], "--node", node, "--output-as=xml"
        output = runner.run("crm_resource", *query, environment={"CIB_file": path})
    results = runner.parse_xml(output, "crm_resource").iterfind(".//digest[@type='all']/parameters")
    return {key: value for each in results for key, value in each.items() if value}


def compare(
    cib: ET.Element, followed: Mapping[str, str], resources: Mapping[str, Any], node: str
) -> list[str]:
    """Compare each mover with the arbiter, and return the warnings about the replaced movers.

    Args:
        cib: The cluster's CIB.
        followed: The followed resource of each mover, and of each earlier replacement.
        resources: The agent's status, by followed resource.
        node: This node's name.

    Raises:
        SetupError: The arbiter would move an IP differently than its mover does.
    """
    primitives, warnings = find_primitives(cib), list[str]()
    for name, resource in followed.items():
        primitive, status = primitives[name], resources.get(resource, {})
        if not status.get("ip"):
            continue
        if is_replacement(primitive):
            warnings += _list_saved_mismatches(cib, build_original(primitive), resource, status)
        elif mismatches := dict.fromkeys(_list_mismatches(cib, primitive, resource, status, node)):
            raise SetupError("\n".join(mismatches))
    return warnings


def _list_mismatches(
    cib: ET.Element, mover: ET.Element, followed: str, status: Mapping[str, Any], this_node: str
) -> Iterator[str]:
    name, ip = mover.attrib["id"], status["ip"].partition("/")[0]
    tables = (status.get("ec2_settings") or {}).get("route_tables")
    # The active node has a secondary private IP only if an operator has moved the IP or set a tag.
    active = (
        this_node if status.get("state") == ResourceState.STARTED else status.get("active_node")
    )
    in_use = (status.get("private_ips") or {}).get(active)
    is_overruled = active and (not in_use or in_use["chosen"] != in_use["primary"])
    has_default = identify_agent(mover) in STOCK_AGENTS and not is_overruled
    for node, values in read_on_all_nodes(cib, mover).items():
        keys = STOCK_AGENTS.get(identify_agent(mover), ())
        if (named := next((values[key] for key in keys if key in values), ip)) != ip:
            yield f"{name} moves {named} on {node}, but the arbiter has {ip} for all nodes."
        listed = values.get("routing_table", "").replace(",", " ").split()
        if tables is not None and (unknown := sorted(set(listed) - set(tables.split(",")))):
            options = " ".join(f"--route-table {each}" for each in unknown)
            yield (
                f"{name} changes the route in {', '.join(unknown)}, but the arbiter does not. Run "
                f"`eip-arbiter join` with --address {ip} {options}, and wait a minute."
            )
        if problem := _compare_private_ip(node, values, followed, status, has_default=has_default):
            yield f"{name} {problem}"


def _list_saved_mismatches(
    cib: ET.Element, original: ET.Element, followed: str, status: Mapping[str, Any]
) -> Iterator[str]:
    """Yield each private IP that a replaced mover named, and that the arbiter does not use.

    The other parameters can have changed on purpose since setup, and `setup --leave` updates them.
    """
    for node, values in read_on_all_nodes(cib, original).items():
        if node in (status.get("private_ips") or {}) and (
            problem := _compare_private_ip(node, values, followed, status, has_default=False)
        ):
            yield (
                f"If the saved definition of {original.get('id')} is outdated, see "
                f"{SAVED_DEFINITION_SECTION}. That definition {problem}"
            )


def read_on_all_nodes(cib: ET.Element, primitive: ET.Element) -> dict[str, dict[str, str]]:
    """Return the result of `read_parameters` for each node, by the node's name."""
    nodes = (
        each for each in cib.iterfind("configuration/nodes/node") if each.get("type") != "remote"
    )
    names = sorted(each.attrib["uname"] for each in nodes)
    return {name: read_parameters(cib, primitive, name) for name in names}


def _compare_private_ip(
    node: str,
    values: Mapping[str, str],
    followed: str,
    status: Mapping[str, Any],
    *,
    has_default: bool,
) -> str:
    """Return how a mover's private IP on a node differs from the arbiter's, or "".

    With `has_default`, a mover without the parameter uses the primary private IP.
    """
    named, known = values.get("private_ip_address"), (status.get("private_ips") or {}).get(node)
    if known is None:
        if named:
            raise NotReadyError(
                f"The arbiter has no report from {node}, so setup cannot compare the private IP "
                f"{named} with the arbiter's. Run on {node}: eip-agent doctor"
            )
        return ""
    wanted = named or (known["primary"] if has_default else known["chosen"] or known["primary"])
    if wanted == known["chosen"]:
        return ""
    return (
        f"maps the Elastic IP to {wanted} on {node}, but the arbiter uses "
        f"{known['chosen'] or 'no private IP'}. If that is right, set private_ip_address as in "
        "CHANGING A PARAMETER in man eip-agent. Otherwise, set a tag, which takes effect within a "
        "minute. Run on your "
        f"workstation, with ec2:CreateTags: aws ec2 create-tags --resources {known['instance_id']} "
        f"--tags Key={TAG_PRIVATE_IP_PREFIX}{followed},Value={wanted}"
    )
