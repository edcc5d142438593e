"""Determines what `setup --leave` still has to do. This module changes nothing.

The agent stops only after the swap is complete, so the cluster can fail over if the swap is undone.
"""

from __future__ import annotations

import xml.etree.ElementTree as ET
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace

from eip_agent.cluster import Cluster
from eip_agent.ipc.status import FollowedStatus
from eip_agent.pacemaker.constraints import MOVE_PREFIX, PREFERENCE_PREFIX
from eip_agent.pacemaker.risks import ACCEPT_PREFIX
from eip_agent.pacemaker.services import ClusterView
from eip_agent.setup.leave import restoring
from eip_agent.setup.swap import edits, matching, merges
from eip_agent.setup.swap.definitions import (
    ORIGINAL_ATTRIBUTE,
    ORIGINAL_PATH,
    REPLACEMENT_TYPES,
    find_primitives,
    is_replacement,
)
from eip_agent.setup.swap.edits import ALERT_ID, Probe
from eip_agent.setup.swap.plans import (
    Change,
    Plan,
    Step,
    Swap,
    refuse,
    warn,
)
from eip_agent.setup.swap.swaps import plan_swap

FAILOVER_CHECK = "Failover"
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


@dataclass(frozen=True)
class LeavePlan(Plan):
    """The plan of `setup --leave`.

    Attributes:
        needs_undo: An unfinished swap must be taken back before the commands run.
    """

    needs_undo: bool = False


def plan_leave(
    view: ClusterView,
    cluster: Cluster,
    resources: Mapping[str, FollowedStatus],
    *,
    is_agent_enabled: bool,
    allow_no_failover: bool = False,
    no_restore: bool = False,
    removed: Collection[str] = (),
) -> LeavePlan:
    """Return the plan for `setup --leave`. It needs no agent or arbiter.

    `resources` has the status of each followed resource, as far as a running agent knows it.
    `removed` has the resources whose IPs `eip-arbiter remove-ip` has removed. Without
    `allow_no_failover` or `no_restore`, each floating IP must have a resource agent afterward.

    Raises:
        SetupError: A saved definition is unreadable, or cannot be matched with an IP.
    """
    movers = {
        mover: name
        for name in cluster.services
        for mover in _list_movers(cluster, name, resources[name].address, view)
    }
    if no_restore:
        plan = _plan_without_restoring(view, cluster, movers)
    else:
        plan = _plan_restore(view, cluster, resources, movers)
        plan = plan.extend(_plan_forgetting(view, plan.followed, removed))
    if is_agent_enabled:
        # This precedes the removal, because a running agent would write its preference again.
        command = "systemctl", "disable", "--now", "eip-agent"
        plan = plan.extend([Change("Stop and disable eip-agent on this node.", (command,))])
    if not plan.swap.other_nodes:
        plan = plan.extend(_plan_removal(view.configuration.cib))
    stranded = [name for name in cluster.services if name not in plan.followed.values()]
    if stranded and plan.changes and not (allow_no_failover or no_restore):
        causes = "".join(f"{x}.\n" for name in stranded if (x := cluster.services[name].error))
        message = causes + _NO_FAILOVER_ERROR.format(names=", ".join(stranded))
        return plan.extend([refuse(FAILOVER_CHECK, message)])
    return plan.extend(
        warn(
            FAILOVER_CHECK,
            f"No resource agent is restored for {name}. Afterward, nothing moves its floating IP, "
            "which stays on its current node even after a failover.",
        )
        for name in stranded
    )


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


def _plan_without_restoring(
    view: ClusterView, cluster: Cluster, movers: Mapping[str, str]
) -> LeavePlan:
    """Plan to take back an unfinished swap, and to test the movers that remain."""
    cib, steps, first_node = view.configuration.cib, list[Step](), ""
    if deletions := edits.list_marker_deletions(cib):
        steps.append(Change("Delete the record of an interrupted setup.", tuple(deletions)))
    if marker := edits.find_marker(cib):
        if marker.node != cluster.node_name and marker.node in cluster.members:
            first_node = marker.node
        text = f"Undo the interrupted change of {', '.join(marker.resources)}"
        steps.append(Change(f"{text}, and end its maintenance mode."))
        movers = {name: movers[name] for name in movers if name not in marker.resources}
    # A mover that runs here could still stop the service when the fallback's policy goes.
    running = [name for name in movers if view.is_active(name, cluster.node_name)]
    probes = {name: Probe(find_primitives(cib)[name], ()) for name in running}
    swap = Swap(probes=probes, first_node=first_node)
    return LeavePlan(tuple(steps), swap, movers, needs_undo=bool(marker))


def _plan_restore(
    view: ClusterView,
    cluster: Cluster,
    resources: Mapping[str, FollowedStatus],
    movers: Mapping[str, str],
) -> LeavePlan:
    """Plan the swaps, and the test of each mover that the cluster has after them."""
    cib, steps, restored, probes = view.configuration.cib, list[Step](), {}, {}
    primitives = find_primitives(cib)
    replaced = matching.assign_replacements(
        view.configuration, cluster, resources, set(movers.values())
    )
    for name, followed in replaced.items():
        restored[name], updates = restoring.build_restored(
            cib, primitives[name], resources[followed]
        )
        steps += updates
    plan, all_followed = plan_swap(view, cluster, restored), {**movers, **replaced}
    for name, followed in all_followed.items():
        old, marker = primitives[name], plan.swap.marker
        nodes = {node for node in cluster.members if view.is_active(name, node)}
        # After an interruption, Pacemaker might not have found the resource again.
        is_running = cluster.node_name in nodes or bool(marker and name in marker.running)
        probes[name] = Probe(
            restored.get(name, old),
            edits.build_replacement_command(cib, old, restored[name]) if name in restored else (),
            is_running=is_running,
            is_running_elsewhere=bool(nodes) and not is_running,
            allocation_id=resources[followed].ec2_settings.get("allocation_id", ""),
        )
    return LeavePlan((*steps, *plan.steps), replace(plan.swap, probes=probes), all_followed)


def _plan_forgetting(
    view: ClusterView, restored: Collection[str], removed: Collection[str]
) -> Iterator[Step]:
    """Plan to delete the saved definitions of the removed IPs. Any other one is an obstacle."""
    configuration = view.configuration
    # A replacement is the followed resource or, if that is not a Dummy, a part of its service.
    primitives, obsolete = find_primitives(configuration.cib), set(removed)
    for name in removed:
        if name not in primitives or primitives[name].get("type") not in REPLACEMENT_TYPES:
            obsolete.update(configuration.find_colocated(name))
    for name, primitive in primitives.items():
        if not is_replacement(primitive) or name in restored:
            continue
        if name not in obsolete:
            yield refuse(
                "Definition",
                f"{name} has a saved definition, but the setting `resources` names no resource for "
                "its floating IP. Nothing was changed. If the IP is still in the cluster, correct "
                "that setting on each node, as `eip-arbiter join` does. Otherwise, run: "
                f"crm_resource --meta --delete-parameter {ORIGINAL_ATTRIBUTE} --resource {name}",
            )
            continue
        yield Change(
            f"Delete the saved definition of {name} without restoring it, because its floating IP "
            "is no longer in the cluster.",
            (edits.build_deletion(f"//primitive[@id='{name}']/{ORIGINAL_PATH}"),),
        )


def _plan_removal(cib: ET.Element) -> Iterator[Step]:
    """Plan to delete what setup and the agents have added to the configuration."""
    if cib.find(_ALERT_PATH) is not None:
        yield Change(
            f"Delete the alert {ALERT_ID}.", (edits.build_deletion(f"/cib/{_ALERT_PATH}"),)
        )
    yield from merges.plan_removal(cib)
    if any(each.get("name", "").startswith(ACCEPT_PREFIX) for each in cib.iter("nvpair")):
        is_mark = f"starts-with(@name,'{ACCEPT_PREFIX}')"
        xpath = f"//nvpair[{is_mark}]|//meta_attributes[*[{is_mark}]][not(*[not({is_mark})])]"
        command = "cibadmin", "--delete-all", "--force", "--xpath", xpath
        yield Change("Delete the marks that accept the agent's findings.", (command,))
    prefixes = MOVE_PREFIX, PREFERENCE_PREFIX
    if any(each.attrib["id"].startswith(prefixes) for each in cib.iter("rsc_location")):
        condition = " or ".join(f"starts-with(@id,'{prefix}')" for prefix in prefixes)
        deletion = edits.build_deletion(f"//rsc_location[{condition}]")
        yield Change("Delete the agent's location constraints.", (deletion,))
