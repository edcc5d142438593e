"""Compares a mover's parameters, as they apply to each node, with what the arbiter would do."""

from __future__ import annotations

import copy
import os
import tempfile
import xml.etree.ElementTree as ET
from collections.abc import Iterator, Mapping

from eip_contract.report import ResourceState
from eip_contract.tags import TAG_PRIVATE_IP_PREFIX

from eip_agent.finding import Finding
from eip_agent.ipc.status import FollowedStatus, PrivateIps
from eip_agent.pacemaker import runner
from eip_agent.pacemaker.movers import STOCK_AGENTS, identify_agent
from eip_agent.setup.swap.definitions import (
    SAVED_DEFINITION_SECTION,
    build_original,
    find_primitives,
    is_replacement,
)
from eip_agent.setup.swap.edits import ID_PREFIX
from eip_agent.setup.swap.plans import (
    refuse,
    wait_for,
    warn,
)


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
    cib: ET.Element, followed: Mapping[str, str], resources: Mapping[str, FollowedStatus], node: str
) -> Iterator[Finding]:
    """Yield each way in which the arbiter would move an IP differently than its mover does or did.

    Args:
        cib: The cluster's CIB.
        followed: The followed resource of each mover, and of each earlier replacement.
        resources: The agent's status, by followed resource.
        node: This node's name.
    """
    primitives = find_primitives(cib)
    for name, resource in followed.items():
        primitive, status = primitives[name], resources[resource]
        if status.ip and is_replacement(primitive):
            yield from _list_saved_mismatches(cib, build_original(primitive), resource, status)
        elif status.ip:
            yield from _list_mismatches(cib, primitive, resource, status, node)


def _list_mismatches(
    cib: ET.Element, mover: ET.Element, followed: str, status: FollowedStatus, this_node: str
) -> Iterator[Finding]:
    name, ip, tables = mover.attrib["id"], status.address, status.ec2_settings.get("route_tables")
    # The active node has a secondary private IP only if an operator has moved the IP or set a tag.
    active = this_node if status.state == ResourceState.STARTED else status.active_node
    in_use = status.private_ips.get(active or "")
    is_overruled = active and (not in_use or in_use.chosen != in_use.primary)
    has_default = identify_agent(mover) in STOCK_AGENTS and not is_overruled
    for node, values in read_on_all_nodes(cib, mover).items():
        keys = STOCK_AGENTS.get(identify_agent(mover), ())
        if (named := next((values[key] for key in keys if key in values), ip)) != ip:
            message = f"{name} moves {named} on {node}, but the arbiter has {ip} for all nodes."
            yield refuse("Floating IP", message)
        listed = values.get("routing_table", "").replace(",", " ").split()
        if tables is not None and (unknown := sorted(set(listed) - set(tables.split(",")))):
            options = " ".join(f"--route-table {each}" for each in unknown)
            yield refuse(
                "Route tables",
                f"{name} changes the route in {', '.join(unknown)}, but the arbiter does not.",
                f"Run `eip-arbiter join` with --address {ip} {options}, and wait a minute.",
            )
        wanted, known = values.get("private_ip_address", ""), status.private_ips.get(node)
        if known:
            wanted = wanted or (known.primary if has_default else "")
            for problem, advice in _compare_private_ip(node, wanted, followed, known):
                yield refuse("Private IP", f"{name} {problem}", advice)
        elif wanted:
            yield wait_for(
                "Private IP",
                f"The arbiter has no report from {node}, so setup cannot compare the private IP "
                f"{wanted} with the arbiter's.",
                f"Run on {node}: eip-agent doctor",
            )


def _list_saved_mismatches(
    cib: ET.Element, original: ET.Element, followed: str, status: FollowedStatus
) -> Iterator[Finding]:
    """Yield each private IP that a replaced mover named, and that the arbiter does not use.

    The other parameters can have changed on purpose since setup, and `setup --leave` updates them.
    """
    doubt = (
        f"If the saved definition of {original.get('id')} is outdated, see "
        f"{SAVED_DEFINITION_SECTION}. That definition"
    )
    for node, values in read_on_all_nodes(cib, original).items():
        if known := status.private_ips.get(node):
            wanted = values.get("private_ip_address", "")
            for problem, advice in _compare_private_ip(node, wanted, followed, known):
                yield warn("Private IP", f"{doubt} {problem}", advice)


def read_on_all_nodes(cib: ET.Element, primitive: ET.Element) -> dict[str, dict[str, str]]:
    """Return the result of `read_parameters` for each node, by the node's name."""
    nodes = (
        each for each in cib.iterfind("configuration/nodes/node") if each.get("type") != "remote"
    )
    names = sorted(each.attrib["uname"] for each in nodes)
    return {name: read_parameters(cib, primitive, name) for name in names}


def _compare_private_ip(
    node: str, wanted: str, followed: str, known: PrivateIps
) -> Iterator[tuple[str, str]]:
    """Yield a phrase and a remediation if a mover's private IP differs from the arbiter's.

    If `wanted` is "", any private IP will do.
    """
    wanted = wanted or known.chosen or known.primary
    if wanted != known.chosen:
        problem = (
            f"maps the Elastic IP to {wanted} on {node}, but the arbiter uses "
            f"{known.chosen or 'no private IP'}. If that is right, set private_ip_address as in "
            "CHANGING A PARAMETER in man eip-agent. Otherwise, set a tag, which takes effect "
            "within a minute."
        )
        advice = (
            "Run on your workstation, with ec2:CreateTags: aws ec2 create-tags --resources "
            f"{known.instance_id} --tags Key={TAG_PRIVATE_IP_PREFIX}{followed},Value={wanted}"
        )
        yield problem, advice
