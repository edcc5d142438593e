"""Refuses a swap that would restart or move a resource. This module runs no commands."""

from __future__ import annotations

import xml.etree.ElementTree as ET

from eip_agent.cluster import Cluster
from eip_agent.pacemaker.cib import (
    FALSE_VALUES,
    Configuration,
    get_property,
    parse_score,
)
from eip_agent.setup import NotReadyError, SetupError


def check_swappable(
    configuration: Configuration, old: ET.Element, new: ET.Element, node: str
) -> None:
    """Raise `SetupError` unless Pacemaker would find and place a resource as before its swap."""
    cib, name = configuration.cib, old.attrib["id"]
    advice = "Nothing was changed. Remove it, and run this command again."
    unprobed = f"keeps Pacemaker from finding {name} after the change of its agent. {advice}"
    if get_property(cib, "enable-startup-probes").lower() in FALSE_VALUES:
        raise SetupError(f"The property enable-startup-probes=false {unprobed}")
    path = "configuration/constraints/rsc_location[@resource-discovery='never']"
    for location in cib.iterfind(path):
        # A rule that bans the resource cannot apply to the node that runs it.
        is_ban = all(parse_score(each.get("score", "")) < 0 for each in location.iter("rule"))
        is_here = location.get("node") == node or not is_ban
        if is_here and name in configuration.expand(location.get("rsc", "")):
            raise SetupError(f"resource-discovery=never in {location.get('id')} {unprobed}")
    for section in cib.iterfind("configuration/rsc_defaults/meta_attributes"):
        for expression in section.iter("rsc_expression"):
            if _matches(expression, old) != _matches(expression, new):
                raise SetupError(
                    f"The resource default {section.get('id')} selects resources by their agent, "
                    f"so {name} could move when its agent changes. Nothing was changed. Set that "
                    "default's values on the resources themselves, and remove it."
                )


def _matches(expression: ET.Element, primitive: ET.Element) -> bool:
    keys = "class", "provider", "type"
    return all(expression.get(key, primitive.get(key)) == primitive.get(key) for key in keys)


def check_membership(cluster: Cluster) -> None:
    """Raise `NotReadyError` if another partition might still run the old resource agent."""
    if absent := ", ".join(sorted(cluster.lost | cluster.unclean)):
        raise NotReadyError(f"The cluster has lost contact with {absent}. Run: crm_mon -1")
    if not cluster.quorate:
        raise NotReadyError("This node has no quorum. Run: crm_mon -1")
