"""Determines what `setup --leave` still has to do. This module runs no commands."""

from __future__ import annotations

import xml.etree.ElementTree as ET
from collections.abc import Collection, Mapping
from functools import partial

from eip_agent.cluster import Cluster
from eip_agent.pacemaker.constraints import MOVE_PREFIX, PREFERENCE_PREFIX
from eip_agent.pacemaker.movers import STOCK_AGENTS, identify_agent
from eip_agent.pacemaker.services import ClusterView
from eip_agent.pacemaker.setup import (
    SetupError,
    edits,
    merges,
)
from eip_agent.pacemaker.setup.definitions import (
    SAVED_DEFINITION_SECTION,
    build_original,
    find_primitives,
    is_replacement,
)
from eip_agent.pacemaker.setup.edits import Plan
from eip_agent.pacemaker.setup.plan import ALERT_ID
from eip_agent.pacemaker.setup.swaps import plan_swap

_ALERT_PATH = f"configuration/alerts/alert[@id='{ALERT_ID}']"
_PARAMETER_PATH = "instance_attributes/nvpair[@name='{}']"
_SETTING_BY_PARAMETER = {
    "elastic_ip": "elastic_ip",
    "allocation_id": "allocation_id",
    "routing_table": "route_tables",
}
"""The parameters of the stock agents that can become outdated, and their keys in `ec2_settings`."""
_NO_FAILOVER_ERROR = (
    "There is no resource agent to restore for {names}, so the floating IP would stay on its "
    "current node even after a failover. Nothing was changed.\n"
    "If a tool such as ha_cluster manages the configuration, first restore the old resource agent "
    "with that tool. If the cluster has never had one, first add one, such as awseip, to the "
    "service. Either change can restart the service.\n"
    "To leave without failover, set eip_agent_allow_no_failover in Ansible, or run: "
    "eip-agent setup --leave --allow-no-failover"
)


def plan_leave(
    view: ClusterView,
    cluster: Cluster,
    ips: Mapping[str, str],
    *,
    ec2_settings: Mapping[str, Mapping[str, str]],
    is_agent_enabled: bool,
    allow_no_failover: bool = False,
) -> Plan:
    """Return the plan for `setup --leave`. It needs no agent or arbiter.

    `ips` has the floating IP of each followed resource, as far as a running agent knows it.
    `ec2_settings` has the field of that name from the agent's status, likewise.

    Raises:
        SetupError: The plan cannot run here. Without `allow_no_failover`, a plan is also refused if
            no resource agent would move a floating IP after its changes.
    """
    cib, plan = view.configuration.cib, Plan()
    if is_agent_enabled:
        # This comes first, because a running agent would write its preference again.
        plan.changes.append("Stop and disable eip-agent on this node.")
        plan.commands.append(("systemctl", "disable", "--now", "eip-agent"))
    replaced = [name for name, each in find_primitives(cib).items() if is_replacement(each)]
    plan_swap(plan, view, cluster, replaced, partial(_restore, plan, ec2_settings))
    if not plan.other_nodes:
        _plan_removal(plan, cib)
    movers = {**dict.fromkeys(replaced, ()), **view.movers}
    stranded = [name for name in cluster.services if not _has_mover(cluster, name, ips, movers)]
    if stranded and plan.changes and not allow_no_failover:
        raise SetupError(_NO_FAILOVER_ERROR.format(names=", ".join(stranded)))
    plan.warnings += [
        f"There is no resource agent to restore for {name}. Afterward, nothing "
        "moves its floating IP, which stays on its current node even after a failover."
        for name in stranded
    ]
    return plan


def list_resources_with_mover(view: ClusterView, cluster: Cluster) -> list[str]:
    """Return the followed resources whose floating IP a resource agent seems to move."""
    return [name for name in cluster.services if _has_mover(cluster, name, {}, view.movers)]


def _restore(
    plan: Plan, ec2_settings: Mapping[str, Mapping[str, str]], replacement: ET.Element
) -> ET.Element:
    """Return the saved definition with the IP's current settings, or warn that it may be outdated.

    The Elastic IP, its private IP and the route tables can all have changed since setup.
    """
    original, name = build_original(replacement), replacement.attrib["id"]
    settings = ec2_settings.get(name, {}) if identify_agent(original) in STOCK_AGENTS else {}
    # A rule can give each node other parameters, and a shared set can belong to another resource.
    sections = original.findall("instance_attributes")
    is_plain = all(each.find("rule") is None and "id-ref" not in each.attrib for each in sections)
    if not (settings and is_plain):
        plan.notes.append(
            f"Note: Setup cannot check that all saved parameters of {name} are current. If the IP, "
            f"its route tables or the nodes have changed, see {SAVED_DEFINITION_SECTION}."
        )
    for parameter, key in _SETTING_BY_PARAMETER.items():
        pairs, value = original.findall(_PARAMETER_PATH.format(parameter)), settings.get(key)
        if len(pairs) != 1 or value is None:
            continue
        if set(pairs[0].get("value", "").split(",")) != set(value.split(",")):
            plan.changes.append(f"Update {parameter} of {name} to {value}.")
            pairs[0].set("value", value)
    has_private_ip = original.findall(_PARAMETER_PATH.format("private_ip_address"))
    if "secondary_private_ip" in settings and not has_private_ip:
        plan.warnings.append(
            f"The Elastic IP uses the secondary private IP {settings['secondary_private_ip']}, but "
            f"{name} would move it to a primary private IP, and displace any Elastic IP there. "
            f"Before you continue, see {SAVED_DEFINITION_SECTION}."
        )
    return original


def _has_mover(
    cluster: Cluster, name: str, ips: Mapping[str, str], movers: Mapping[str, Collection[str]]
) -> bool:
    """Return True if a followed resource's service has a mover that might be for its floating IP.

    `movers` has the IPs that each mover names, as far as they are known.
    """
    # A mover that is another followed resource moves only the IP of that resource.
    candidates = set(cluster.services[name].all_parts).intersection(movers) - set(cluster.services)
    return name in movers or any(
        name not in ips or not movers[each] or ips[name] in movers[each] for each in candidates
    )


def _plan_removal(plan: Plan, cib: ET.Element) -> None:
    """Plan to delete what setup and the agents have added to the configuration."""
    if cib.find(_ALERT_PATH) is not None:
        plan.add(f"Delete the alert {ALERT_ID}.", edits.build_deletion(f"/cib/{_ALERT_PATH}"))
    merges.plan_removal(plan, cib)
    prefixes = MOVE_PREFIX, PREFERENCE_PREFIX
    if any(each.attrib["id"].startswith(prefixes) for each in cib.iter("rsc_location")):
        condition = " or ".join(f"starts-with(@id,'{prefix}')" for prefix in prefixes)
        deletion = edits.build_deletion(f"//rsc_location[{condition}]")
        plan.add("Delete the agent's location constraints.", deletion)
