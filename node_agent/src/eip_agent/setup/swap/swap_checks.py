"""Refuses a swap that would restart or move a resource. This module runs no commands."""

from __future__ import annotations

import xml.etree.ElementTree as ET
from collections.abc import Iterator

from eip_contract.service import ServiceState

from eip_agent.cluster import Cluster
from eip_agent.finding import Finding
from eip_agent.pacemaker.cib import (
    FALSE_VALUES,
    Configuration,
    get_property,
    parse_score,
)
from eip_agent.pacemaker.services import ClusterView
from eip_agent.setup.swap.plans import (
    refuse,
    wait_for,
)


def check_probes(configuration: Configuration, name: str, node: str) -> Iterator[Finding]:
    """Yield what would keep Pacemaker from finding a resource on its node after a swap."""
    cib = configuration.cib
    unprobed = f"keeps Pacemaker from finding {name} after the change of its agent."
    if get_property(cib, "enable-startup-probes").lower() in FALSE_VALUES:
        advice = "Run: crm_attribute --name enable-startup-probes --delete"
        yield refuse("Swap", f"The property enable-startup-probes=false {unprobed}", advice)
    path = "configuration/constraints/rsc_location[@resource-discovery='never']"
    for location in cib.iterfind(path):
        # A rule that bans the resource cannot apply to the node that runs it.
        is_ban = all(parse_score(each.get("score", "")) < 0 for each in location.iter("rule"))
        is_here = location.get("node") == node or not is_ban
        if is_here and name in configuration.expand(location.get("rsc", "")):
            message = f"resource-discovery=never in {location.get('id')} {unprobed}"
            yield refuse("Swap", message, "Remove that option from the constraint.")


def check_defaults(cib: ET.Element, old: ET.Element, new: ET.Element) -> Iterator[Finding]:
    """Yield each default that would make Pacemaker place a resource differently after a swap."""
    for section in cib.iterfind("configuration/rsc_defaults/meta_attributes"):
        for expression in section.iter("rsc_expression"):
            if _matches(expression, old) != _matches(expression, new):
                yield refuse(
                    "Swap",
                    f"The resource default {section.get('id')} selects resources by their agent, "
                    f"so {old.get('id')} could move when its agent changes.",
                    "Set that default's values on the resources themselves, and remove it.",
                )


def _matches(expression: ET.Element, primitive: ET.Element) -> bool:
    keys = "class", "provider", "type"
    return all(expression.get(key, primitive.get(key)) == primitive.get(key) for key in keys)


def check_membership(cluster: Cluster) -> Iterator[Finding]:
    """Yield a finding if another partition might still run the old resource agent."""
    if absent := ", ".join(sorted(cluster.lost | cluster.unclean)):
        yield wait_for("Membership", f"The cluster has lost contact with {absent}. Run: crm_mon -1")
    elif not cluster.quorate:
        yield wait_for("Membership", "This node has no quorum. Run: crm_mon -1")


def check_placement(view: ClusterView, node_name: str, name: str) -> Iterator[Finding]:
    """Yield a finding unless a primitive is stopped, or runs on one member."""
    states = view.build_cluster(node_name, [name]).services[name].resource_states
    # A resource that runs on no member is not necessarily stopped.
    if any(view.is_active(name, node) for node in view.remote_nodes):
        yield refuse("Swap", f"{name} runs on a remote node, where setup cannot change its agent.")
    elif list(states.values()) not in ([], [ServiceState.RUNNING]):
        details = ", ".join(f"{state} on {node}" for node, state in states.items())
        yield wait_for("Swap", f"{name} is {details}.", "Run: crm_mon -1r")
