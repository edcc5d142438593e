"""Determines what `setup --leave` still has to do. This module changes nothing.

The agent stops only after the swap is complete, so the cluster can fail over if the swap is undone.
"""

from __future__ import annotations

import xml.etree.ElementTree as ET
from collections.abc import Collection, Mapping
from typing import Any

from eip_agent.cluster import Cluster
from eip_agent.pacemaker.constraints import MOVE_PREFIX, PREFERENCE_PREFIX
from eip_agent.pacemaker.risks import ACCEPT_PREFIX
from eip_agent.pacemaker.services import ClusterView
from eip_agent.setup import NoFailoverError, OtherNodeError, SetupError
from eip_agent.setup.leave import restoring
from eip_agent.setup.swap import edits, matching, merges
from eip_agent.setup.swap.definitions import (
    ORIGINAL_ATTRIBUTE,
    ORIGINAL_PATH,
    REPLACEMENT_TYPES,
    find_primitives,
    is_replacement,
)
from eip_agent.setup.swap.edits import ALERT_ID, Patch, Plan, Probe
from eip_agent.setup.swap.swaps import plan_swap

_ALERT_PATH = f"configuration/alerts/alert[@id='{ALERT_ID}']"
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
    resources: Mapping[str, Any],
    *,
    is_agent_enabled: bool,
    allow_no_failover: bool = False,
    no_restore: bool = False,
    removed: Collection[str] = (),
) -> Plan:
    """Return the plan for `setup --leave`. It needs no agent or arbiter.

    `resources` has the status of each followed resource, as far as a running agent knows it.
    `removed` has the resources whose IPs `eip-arbiter remove-ip` has removed.

    Raises:
        SetupError: The plan cannot run. Without `allow_no_failover` or `no_restore`, a plan is also
            refused if no resource agent would move a floating IP after its changes.
    """
    cib, plan = view.configuration.cib, Plan()
    movers = {
        mover: name
        for name in cluster.services
        for mover in _list_movers(cluster, name, matching.get_ip(resources.get(name, {})), view)
    }
    if no_restore:
        undone = _plan_undo(plan, cib, cluster)
        plan.followed = {name: movers[name] for name in movers if name not in undone}
        # A mover that runs here could still stop the service when the fallback's policy goes.
        running = [name for name in plan.followed if view.is_active(name, cluster.node_name)]
        plan.probes = {name: Probe(find_primitives(cib)[name], ()) for name in running}
    else:
        _plan_restore(plan, view, cluster, resources, movers)
        _plan_forgetting(plan, view, removed)
    if is_agent_enabled:
        # This precedes the removal, because a running agent would write its preference again.
        change = "Stop and disable eip-agent on this node."
        plan.add(change, ("systemctl", "disable", "--now", "eip-agent"))
    if not plan.other_nodes:
        _plan_removal(plan, cib)
    stranded = [name for name in cluster.services if name not in plan.followed.values()]
    if stranded and plan.changes and not (allow_no_failover or no_restore):
        raise NoFailoverError(_NO_FAILOVER_ERROR.format(names=", ".join(stranded)))
    plan.warnings += [
        f"No resource agent is restored for {name}. Afterward, nothing moves its floating IP, "
        "which stays on its current node even after a failover."
        for name in stranded
    ]
    return plan


def list_resources_with_mover(view: ClusterView, cluster: Cluster) -> list[str]:
    """Return the followed resources whose floating IP a resource agent seems to move."""
    return [name for name in cluster.services if _list_movers(cluster, name, "", view)]


def _list_movers(cluster: Cluster, name: str, ip: str, view: ClusterView) -> list[str]:
    """Return the movers in a followed resource's service that might be for its floating IP."""
    if name in view.movers:
        return [name]
    # A mover that is another followed resource moves only the IP of that resource.
    parts = set(cluster.services[name].all_parts).intersection(view.movers) - set(cluster.services)
    return sorted(
        each for each in parts if not ip or not view.movers[each] or ip in view.movers[each]
    )


def _plan_undo(plan: Plan, cib: ET.Element, cluster: Cluster) -> Collection[str]:
    """Plan to take back an unfinished swap, and return its resources."""
    if deletions := edits.list_marker_deletions(cib):
        plan.add("Delete the record of an interrupted setup.", *deletions)
    if not (marker := edits.find_marker(cib)):
        return ()
    if marker.node != cluster.node_name and marker.node in cluster.members:
        plan.first_node = marker.node
    plan.needs_undo = True
    names = ", ".join(marker.resources)
    plan.changes.append(f"Undo the interrupted change of {names}, and end its maintenance mode.")
    return marker.resources


def _plan_restore(
    plan: Plan,
    view: ClusterView,
    cluster: Cluster,
    resources: Mapping[str, Any],
    movers: Mapping[str, str],
) -> None:
    """Plan the swaps, and the test of each mover that the cluster has after them."""
    cib = view.configuration.cib
    primitives = find_primitives(cib)
    replaced = matching.assign_replacements(
        view.configuration, cluster, resources, set(movers.values())
    )
    plan.followed = {**movers, **replaced}
    restored = {
        name: restoring.build_restored(plan, cib, primitives[name], resources.get(followed, {}))
        for name, followed in replaced.items()
    }
    try:
        plan_swap(plan, view, cluster, list(restored), lambda old: restored[old.attrib["id"]])
    except OtherNodeError as error:
        plan.first_node = error.node
    for name, followed in plan.followed.items():
        patch = Patch(cib)
        patch.replace(primitives[name], new := restored.get(name, primitives[name]))
        nodes = {node for node in cluster.members if view.is_active(name, node)}
        # After an interruption, Pacemaker might not have found the resource again.
        is_running = cluster.node_name in nodes or bool(plan.marker and name in plan.marker.running)
        plan.probes[name] = Probe(
            new,
            patch.to_command() if name in restored else (),
            is_running=is_running,
            is_running_elsewhere=bool(nodes) and not is_running,
            allocation_id=(resources.get(followed, {}).get("ec2_settings") or {}).get(
                "allocation_id", ""
            ),
        )


def _plan_forgetting(plan: Plan, view: ClusterView, removed: Collection[str]) -> None:
    """Plan to delete the saved definitions of the removed IPs.

    Raises:
        SetupError: A saved definition is neither restored nor known to be for a removed IP.
    """
    configuration = view.configuration
    # A replacement is the followed resource or, if that is not a Dummy, a part of its service.
    primitives, obsolete = find_primitives(configuration.cib), set(removed)
    for name in removed:
        if name not in primitives or primitives[name].get("type") not in REPLACEMENT_TYPES:
            obsolete.update(configuration.find_colocated(name))
    for name, primitive in primitives.items():
        if not is_replacement(primitive) or name in plan.followed:
            continue
        if name not in obsolete:
            raise SetupError(
                f"{name} has a saved definition, but the setting `resources` names no resource for "
                "its floating IP. Nothing was changed. If the IP is still in the cluster, correct "
                "that setting on each node, as `eip-arbiter join` does. Otherwise, run: "
                f"crm_resource --meta --delete-parameter {ORIGINAL_ATTRIBUTE} --resource {name}"
            )
        plan.add(
            f"Delete the saved definition of {name} without restoring it, because its floating IP "
            "is no longer in the cluster.",
            edits.build_deletion(f"//primitive[@id='{name}']/{ORIGINAL_PATH}"),
        )


def _plan_removal(plan: Plan, cib: ET.Element) -> None:
    """Plan to delete what setup and the agents have added to the configuration."""
    if cib.find(_ALERT_PATH) is not None:
        plan.add(f"Delete the alert {ALERT_ID}.", edits.build_deletion(f"/cib/{_ALERT_PATH}"))
    merges.plan_removal(plan, cib)
    if any(each.get("name", "").startswith(ACCEPT_PREFIX) for each in cib.iter("nvpair")):
        is_mark = f"starts-with(@name,'{ACCEPT_PREFIX}')"
        xpath = f"//nvpair[{is_mark}]|//meta_attributes[*[{is_mark}]][not(*[not({is_mark})])]"
        command = "cibadmin", "--delete-all", "--force", "--xpath", xpath
        plan.add("Delete the marks that accept the agent's findings.", command)
    prefixes = MOVE_PREFIX, PREFERENCE_PREFIX
    if any(each.attrib["id"].startswith(prefixes) for each in cib.iter("rsc_location")):
        condition = " or ".join(f"starts-with(@id,'{prefix}')" for prefix in prefixes)
        deletion = edits.build_deletion(f"//rsc_location[{condition}]")
        plan.add("Delete the agent's location constraints.", deletion)
