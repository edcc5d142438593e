"""Determines what `setup` and `setup --leave` still have to do. This module runs no commands.

A plan lists only the changes that the CIB lacks, so a second run finishes an interrupted one.
"""

from __future__ import annotations

import re
import xml.etree.ElementTree as ET
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from eip_contract.service import ServiceState

from eip_agent.cluster import Cluster
from eip_agent.pacemaker.cib import Configuration, get_property
from eip_agent.pacemaker.constraints import MOVE_PREFIX, PREFERENCE_PREFIX
from eip_agent.pacemaker.services import ClusterView
from eip_agent.pacemaker.setup import NotReadyError, OtherNodeError, SetupError, checks, edits
from eip_agent.pacemaker.setup.definitions import (
    build_original,
    build_replacement,
    find_primitives,
    get_agent,
    is_replacement,
)
from eip_agent.pacemaker.setup.edits import ID_PREFIX, Command, Marker, Patch

ALERT_ID = "eip-agent"
ALERT_AGENT = "/usr/lib/eip-agent/eip-agent-alert"
WAIT_UNTIL_IDLE = ("crm_resource", "--wait", "--timeout=120s")

_ALERT_PATH = f"configuration/alerts/alert[@id='{ALERT_ID}']"
_STOP_UNEXPECTED = "stop_unexpected"
_STOP_UNEXPECTED_VERSION = [2, 1, 3]
_MULTIPLE_ACTIVE_PATH = "meta_attributes/nvpair[@name='multiple-active']"


@dataclass
class Plan:
    """The remaining work on this node.

    Attributes:
        changes: A sentence for each change.
        notes: What else the operator must know or do.
        warnings: The risks that remain after the changes.
        commands: The commands to run first. A swap leaves the cluster in maintenance mode.
        marker: The swap that must prove complete before the final commands run, if there is one.
        final_commands: The commands that end maintenance mode and make the other changes.
        probes: The commands that put the new agents of running resources into a copy of the CIB,
            by resource. Each agent must find its resource running before anything is changed.
        other_nodes: The nodes that run resources whose agents must still be swapped.
    """

    changes: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    commands: list[Command] = field(default_factory=list)
    marker: Marker | None = None
    final_commands: list[Command] = field(default_factory=list)
    probes: dict[str, Command] = field(default_factory=dict)
    other_nodes: list[str] = field(default_factory=list)

    def add(self, change: str, *commands: Command) -> None:
        """Add a change that needs no maintenance mode."""
        self.changes.append(change)
        self.final_commands += commands


def plan_setup(
    view: ClusterView, cluster: Cluster, ips: Mapping[str, str], pipe: str, *, allow_dummy: bool
) -> Plan:
    """Return the plan for `setup`.

    Args:
        view: The current reading of the cluster.
        cluster: That reading from this node's perspective, with the followed resources' services.
        ips: The floating IP of each followed resource, as far as the running agent knows it.
        pipe: The path of the agent's alert pipe.
        allow_dummy: Whether a Dummy may replace a stock agent that waits for a promotion.

    Raises:
        SetupError: The cluster cannot be set up as it is.
    """
    configuration, plan = view.configuration, Plan()
    cib = configuration.cib
    primitives, marker = find_primitives(cib), edits.find_marker(cib)
    for service in cluster.services.values():
        if service.error:
            raise SetupError(f"Cannot set up the cluster: {service.error}. Run: crm_mon -1r")
    # Ending maintenance mode after a finished swap must not depend on the agent or on AWS.
    is_swapped = marker and all(is_replacement(primitives[name]) for name in marker.resources)
    if not is_swapped and (unknown := ", ".join(sorted(cluster.services.keys() - ips.keys()))):
        raise NotReadyError(
            f"The agent is not running, or knows no floating IP for {unknown}. "
            "Run: eip-agent doctor"
        )
    checks.check_no_unknown_mover(configuration, set(ips.values()))
    stock = checks.find_stock_resources(configuration, cluster, ips)
    for name in stock:
        checks.check_convertible(cib, primitives[name])
        if not allow_dummy:
            _check_dummy(configuration, cluster, primitives[name])
    if stock and len(cluster.instance_ids) < len(cluster.members):
        raise NotReadyError(
            "The agent has not started on every node. Wait a minute, and try again. "
            "If this error persists, run on each node: eip-agent doctor"
        )
    _plan_swap(plan, view, cluster, stock, build_replacement)
    _plan_alert(plan, cib, pipe)
    if not cluster.has_fencing:
        _plan_multiple_active(plan, configuration, cluster)
    return plan


def plan_leave(view: ClusterView, cluster: Cluster, *, is_agent_enabled: bool) -> Plan:
    """Return the plan for `setup --leave`, or raise `SetupError`. It needs no agent or arbiter."""
    cib, plan = view.configuration.cib, Plan()
    if is_agent_enabled:
        # This comes first, because a running agent would write its preference again.
        plan.changes.append("Stop and disable eip-agent on this node.")
        plan.commands.append(("systemctl", "disable", "--now", "eip-agent"))
    replaced = [name for name, each in find_primitives(cib).items() if is_replacement(each)]
    _plan_swap(plan, view, cluster, replaced, build_original)
    movers = {*replaced, *view.configuration.find_stock_agents()}
    for name, service in cluster.services.items():
        if movers.isdisjoint(service.parts):
            plan.warnings.append(
                f"There is no resource agent to restore for {name}. Afterward, nothing "
                "moves its floating IP, which stays on its current node even after a failover."
            )
    if plan.other_nodes:
        return plan
    if cib.find(_ALERT_PATH) is not None:
        plan.add(f"Delete the alert {ALERT_ID}.", edits.build_deletion(f"/cib/{_ALERT_PATH}"))
    own_path = f"{_MULTIPLE_ACTIVE_PATH}[@value='{_STOP_UNEXPECTED}']"
    if any(each.get("id", "").startswith(ID_PREFIX) for each in cib.iterfind(f".//{own_path}")):
        deletion = edits.build_deletion(f"//{own_path}[starts-with(@id,'{ID_PREFIX}')]")
        plan.add("Remove the values of multiple-active that setup has set.", deletion)
    prefixes = MOVE_PREFIX, PREFERENCE_PREFIX
    if any(each.attrib["id"].startswith(prefixes) for each in cib.iter("rsc_location")):
        condition = " or ".join(f"starts-with(@id,'{prefix}')" for prefix in prefixes)
        deletion = edits.build_deletion(f"//rsc_location[{condition}]")
        plan.add("Delete the agent's location constraints.", deletion)
    return plan


def _check_dummy(configuration: Configuration, cluster: Cluster, stock: ET.Element) -> None:
    """Raise `SetupError` if a swap would let clients reach an instance before its promotion."""
    name, primitives = stock.attrib["id"], find_primitives(configuration.cib)
    has_ipaddr2 = any(
        name in service.parts
        and followed in primitives
        and primitives[followed].get("type") == "IPaddr2"
        and checks.is_started_after_promotion(configuration, followed)
        for followed, service in cluster.services.items()
    )
    is_dummy = build_replacement(stock).get("type") == "Dummy"
    if is_dummy and checks.is_started_after_promotion(configuration, name) and not has_ipaddr2:
        raise SetupError(
            f"{name} starts after a promotion, and keeps clients out until then. The Dummy that "
            "would replace it does not, so clients can reach an instance that is not promoted. "
            "Redis, for example, accepts writes while it starts, and then loses them.\n"
            'To keep clients out, use the IPaddr2 recipe in "Databases and fencing" in the '
            "documentation. If unpromoted instances refuse writes, as in PostgreSQL, run: "
            "eip-agent setup --allow-dummy"
        )


def _plan_swap(
    plan: Plan,
    view: ClusterView,
    cluster: Cluster,
    names: Sequence[str],
    convert: Callable[[ET.Element], ET.Element],
) -> None:
    """Plan the swaps that this node can make, or the rest of an interrupted swap."""
    cib, node = view.configuration.cib, cluster.node_name
    if deletions := edits.list_marker_deletions(cib):
        plan.changes.append("Delete the record of an interrupted setup.")
        plan.commands += deletions
    unfinished = edits.find_marker(cib)
    if not names and not unfinished:
        return
    checks.check_membership(cluster)
    others = [name for name in names if not unfinished or name not in unfinished.resources]
    nodes = {name: _find_node(view, node, name) for name in others}
    marker = unfinished or Marker(
        node=node,
        resources=[name for name in names if nodes[name] in (node, "")],
        running=[name for name in names if nodes[name] == node],
        previous_mode=get_property(cib, edits.MAINTENANCE_MODE),
    )
    plan.other_nodes = sorted(set(nodes.values()) - {node, ""})
    # A Dummy's state is a file, which only the node that runs the resource can create or delete.
    if marker.node != node or not marker.resources:
        first = marker.node if unfinished else plan.other_nodes[0]
        raise OtherNodeError(f"Run this command on the active node, {first}, first.")
    begin, end = edits.build_maintenance_commands(cib, marker)
    if not unfinished:
        plan.commands += [begin, WAIT_UNTIL_IDLE]
    for name in marker.resources:
        old = find_primitives(cib)[name]
        new = convert(old) if name in names else old
        _plan_resource_swap(plan, cib, old, new, is_running=name in marker.running)
    plan.marker = marker
    plan.final_commands.append(end)
    plan.notes.append("Nothing restarts. During the change, maintenance mode prevents failovers.")


def _find_node(view: ClusterView, node_name: str, name: str) -> str:
    """Return the node that runs a primitive, or "" if it is stopped."""
    states = view.build_cluster(node_name, [name]).services[name].resource_states
    if list(states.values()) not in ([], [ServiceState.RUNNING]):
        details = ", ".join(f"{state} on {node}" for node, state in states.items())
        raise NotReadyError(f"{name} is {details}. Run: crm_mon -1r")
    return next(iter(states), "")


def _plan_resource_swap(
    plan: Plan, cib: ET.Element, old: ET.Element, new: ET.Element, *, is_running: bool
) -> None:
    name = old.attrib["id"]
    resource = ("--resource", name)
    if new is old:
        plan.changes.append(f"Finish the interrupted change of {name}, and its maintenance mode.")
    else:
        plan.changes.append(
            f"Change the agent of {name} from {get_agent(old)} to {get_agent(new)}."
        )
        patch = Patch(cib)
        patch.replace(old, new)
        if old.get("type") == "Dummy":  # Its state file would mislead a later setup.
            plan.commands.append(("crm_resource", "--force-stop", *resource))
        plan.commands.append(patch.to_command())
        # Outside of the cluster, `crm_resource` does not evaluate the rules for a node.
        if (
            is_running
            and new.get("type") != "Dummy"
            and new.find("instance_attributes/rule") is None
        ):
            plan.probes[name] = patch.to_command()
    if is_running and new.get("type") == "Dummy":
        plan.commands.append(("crm_resource", "--force-start", *resource))
    # Pacemaker restarts a resource whose history names another agent, so erase that history. With
    # `--force`, the rest of the group keeps its history. A refresh while a probe is due can make
    # the controller of Pacemaker 2.1.5 exit, so wait first.
    plan.commands += [WAIT_UNTIL_IDLE, ("crm_resource", "--refresh", "--force", *resource)]


def check_swap_complete(view: ClusterView, marker: Marker) -> None:
    """Raise `NotReadyError` unless the new agents have found the resources where they ran."""
    cib = view.configuration.cib
    cluster = view.build_cluster(marker.node, marker.resources)
    checks.check_membership(cluster)
    for name in marker.resources:
        agent = find_primitives(cib)[name].get("type")
        for node in cluster.members:
            histories = cib.iterfind(f"status/*[@uname='{node}']//lrm_resource[@id='{name}']")
            if any(history.get("type") != agent for history in histories):
                raise NotReadyError(f"Pacemaker has not probed {name} on {node}. Run: crm_mon -1r")
        if _find_node(view, marker.node, name) != marker.node and name in marker.running:
            raise NotReadyError(f"{agent} has not found {name} on this node. Run: crm_mon -1r")


def has_alert(cib: ET.Element, pipe: str) -> bool:
    """Return True if Pacemaker runs the alert agent for the agent's pipe."""
    recipients = cib.iterfind(f"configuration/alerts/alert[@path='{ALERT_AGENT}']/recipient")
    return any(recipient.get("value") == pipe for recipient in recipients)


def _plan_alert(plan: Plan, cib: ET.Element, pipe: str) -> None:
    if has_alert(cib, pipe):
        return
    alerts = ET.Element("alerts")
    alert = ET.SubElement(alerts, "alert", id=ALERT_ID, path=ALERT_AGENT)
    ET.SubElement(alert, "recipient", id=f"{ID_PREFIX}recipient", value=pipe)
    xml = f"<configuration>{ET.tostring(alerts, 'unicode')}</configuration>"
    command = "cibadmin", "--modify", "--scope", "configuration", "--xml-text", xml
    plan.add(f"Add the alert {ALERT_ID}, which notifies the agent of changes.", command)


def supports_stop_unexpected(cib: ET.Element) -> bool:
    """Return True if the DC, which is the node with the oldest Pacemaker, knows that value."""
    numbers = re.findall("[0-9]+", get_property(cib, "dc-version"))
    return [int(number) for number in numbers[:3]] >= _STOP_UNEXPECTED_VERSION


def _plan_multiple_active(plan: Plan, configuration: Configuration, cluster: Cluster) -> None:
    """Make a merge of partitions stop only the extra instance of each service."""
    cib = configuration.cib
    if not supports_stop_unexpected(cib):
        plan.warnings.append(
            "Without fencing, Pacemaker before 2.1.3 restarts the service when partitions merge."
        )
        return
    parts = (part for service in cluster.services.values() for part in service.parts)
    top_levels = {configuration.top_levels[part] for part in parts}
    names, patch = [], Patch(cib)
    for resource in cib.iterfind("configuration/resources/*"):
        name = resource.attrib["id"]
        # A clone is meant to be active on several nodes. A group's members inherit its value.
        if name not in top_levels or resource.tag not in ("primitive", "group"):
            continue
        inherited = _list_multiple_active(
            cib, [resource, *cib.iterfind("configuration/rsc_defaults")]
        )
        if not inherited:
            values = {"multiple-active": _STOP_UNEXPECTED}
            patch.add(
                resource,
                edits.build_attribute_set("meta_attributes", f"{ID_PREFIX}{name}-merge", values),
            )
            names.append(name)
        chosen = {*inherited[:1], *_list_multiple_active(cib, resource.findall("primitive"))}
        plan.warnings += [
            f"Setup keeps your multiple-active={value} in {name}. With that value, the "
            "service can restart or stop when partitions merge."
            for value in sorted(chosen - {_STOP_UNEXPECTED})
        ]
    if names:
        plan.add(
            f"Set multiple-active={_STOP_UNEXPECTED} on {', '.join(names)}, so that the service "
            "keeps running when partitions merge.",
            patch.to_command(),
        )


def _list_multiple_active(cib: ET.Element, owners: Sequence[ET.Element]) -> list[str]:
    """Return the values of `multiple-active` in some elements, their templates and shared sets."""
    by_id = {each.attrib["id"]: each for each in cib.iterfind("configuration//*[@id]")}
    return [
        pair.get("value", "")
        for owner in owners
        for section in (*owner, *by_id.get(owner.get("template", ""), ()))
        if section.tag == "meta_attributes"
        for pair in by_id.get(section.get("id-ref", ""), section)
        if pair.get("name") == "multiple-active"
    ]
