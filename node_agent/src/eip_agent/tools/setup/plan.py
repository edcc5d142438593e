"""Decide which resources setup changes on this node, and in which order.

This module runs no commands. A plan lists only the changes that the current CIB still needs, so an
interrupted setup continues when the operator runs it again.

Resources are changed in maintenance mode, so that Pacemaker neither stops nor moves them. A node
attribute, the `SetupMarker`, distinguishes this maintenance mode from one that an operator enabled.
Each node sets up only the floating IPs that it currently has. Setup starts resources on the local
node, so setting up another node's IP would move that IP.
"""

from __future__ import annotations

import argparse
import shlex
import xml.etree.ElementTree as ET
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, NamedTuple

from eip_agent.pacemaker.crm_mon import find_assigned_nodes, find_running_nodes, get_base_name
from eip_agent.pacemaker.ip_agents import (
    STOCK_AGENTS,
    get_local_id,
)
from eip_agent.pacemaker.promotion_order import LOOP_REMEDIATION, MissingOrder, find_missing_orders
from eip_agent.tools.setup.add_resources import (
    NO_SERVICE,
    add_resources,
    check_followed_resources,
    check_stock_agents,
    create_alert,
    create_demotion_orders,
    create_promotion_orders,
    detect_service,
    list_differences,
    mark_standalone,
    needs_placement,
    predict_missing_orders,
    resolve_service,
    split_local_orders,
    update_group_blocking,
)
from eip_agent.tools.setup.configuration import (
    MAINTENANCE_MODE_XPATH,
    Configuration,
    OtherNodeError,
    SetupError,
    is_in_maintenance_mode,
)
from eip_agent.tools.setup.interfaces import (
    add_stock_interface,
    change_interface,
    expand_for_probe,
    needs_interface_change,
    start_local_resource,
)
from eip_agent.tools.setup.private_ips import check_private_ips, describe_private_ips
from eip_agent.tools.setup.remove_resources import (
    NO_AGENT,
    build_replacement,
    delete_settings,
    describe_lost_orders,
    remove_resources,
)
from eip_agent.tools.setup.resource_xml import ARBITER_AGENT, ID_PREFIX, is_promotable
from eip_agent.tools.setup.shell import (
    Command,
    build_delete_command,
    build_maintenance_command,
)
from eip_agent.tools.setup.unknown_agents import describe_refusal, find_unknown_movers

_UNSET_MAINTENANCE_MODE = ["crm_attribute", "--name", "maintenance-mode", "--delete"]
_WAIT_UNTIL_IDLE = ["crm_resource", "--wait", "--timeout=120s"]
_UNMANAGED_OVERLAY_NOTE = "Overlay IPs will stay on this node's interface only until it reboots."

_MARKER_ATTRIBUTE = "eip-agent-setup"
_MARKER_XPATH = f'//nvpair[@name="{_MARKER_ATTRIBUTE}"]'
_MARKER_LEAVE = "-"
"""The value that `--leave` stores in `SetupMarker.service` instead of a resource ID."""
_MARKER_INTERFACE = "+"
"""The value of `SetupMarker.service` while setup only changes the interface of overlay IPs."""
_MARKER_MAX_AGE_SECONDS = 3600
"""The age limit for resuming an interrupted setup with `--yes`. An older setup needs a prompt."""


@dataclass(frozen=True)
class Plan:
    """The commands that remain to be run on this node.

    Attributes:
        maintenance_commands: Commands that enable maintenance mode and change the resources.
        final_commands: Commands that run afterward. If there are maintenance commands, the
            scheduler must first confirm that ending maintenance mode disrupts no resource.
        running_resources: The floating IP resources that must already be running when maintenance
            mode ends.
        replacements: Only for `--leave`: the stock agents' definitions that will
            replace running resources. Setup probes with each definition before any command runs.
        preamble: Text to print before the commands.
        differences: The ways in which the cluster will depart from the operator's settings.
        remaining_nodes: The other nodes on which the operator must still run setup, because they
            have some of the floating IPs.
        is_adjustment: The plan changes a completed setup, so `--leave` is not its rollback.
    """

    maintenance_commands: list[Command] = field(default_factory=list)
    final_commands: list[Command] = field(default_factory=list)
    running_resources: list[str] = field(default_factory=list)
    replacements: list[ET.Element] = field(default_factory=list, compare=False)
    preamble: str = ""
    differences: list[str] = field(default_factory=list)
    remaining_nodes: list[str] = field(default_factory=list)
    is_adjustment: bool = False

    @property
    def commands(self) -> list[Command]:
        """All commands, in the order in which they run."""
        return self.maintenance_commands + self.final_commands


class SetupMarker(NamedTuple):
    """A node attribute that records an unfinished setup, so that a later run can resume it.

    The attribute's value has the format `STARTED_AT[,PREVIOUS_MODE] SERVICE [RESOURCE...]`.

    Attributes:
        node: The node on which the setup started, and which has the attribute.
        started_at: The start time in seconds since the epoch, or 0 if the value is invalid.
        service: The ID of the resource that needs the floating IPs, or `NO_SERVICE` if there is
            none. A run with `--leave` stores `_MARKER_LEAVE` instead. "" means that the attribute
            lacks this field.
        running_resources: The IP resources that must be running when maintenance mode ends.
        previous_mode: The value that the `maintenance-mode` property had before the setup, such as
            "false", or "" if the property was not set.
    """

    node: str
    started_at: int
    service: str
    running_resources: list[str]
    previous_mode: str


@dataclass(frozen=True)
class Planner:
    """Creates the plan for one node from a snapshot of the cluster.

    Attributes:
        config: The configuration, with all IP resources.
        crm_mon: The parsed XML output of `crm_mon`.
        agent_status: The eip-agent daemon's status response. It is empty if the daemon is
            unavailable, which only `--leave` allows.
        local_node: The Pacemaker name of this node.
        now: The time in seconds since the epoch.
        arguments: The parsed command line. The planner reads `service` (the value of `--with`),
            `force`, `leave` and `yes`.
    """

    config: Configuration
    crm_mon: ET.Element
    agent_status: Mapping[str, Any]
    local_node: str
    now: int
    arguments: argparse.Namespace

    def plan_join(self) -> Plan:
        """Return the plan that puts this node's floating IPs under the arbiter's control.

        Each floating IP gets an `ocf:eip-arbiter:eip` resource. If an earlier setup was
        interrupted, the plan resumes it from the `SetupMarker` that it left in the CIB.

        Raises:
            OtherNodeError: Setup must run on another node first.
            SetupError: The configuration or the state of the cluster prevents the setup.
        """
        config = self.config
        marker = self._find_marker_to_resume()
        if marker and (lost := sorted(set(marker.running_resources) - set(config.resources))):
            raise SetupError(
                f"An unfinished setup includes {lost[0]}, which no longer has a floating IP.\n"
                "Add it to the agent's `resources` setting again, then run this command again."
            )
        movers = list(find_unknown_movers(config))
        # An interrupted setup has passed this check, and must be able to end maintenance mode.
        if movers and not marker and not self.arguments.force:
            raise SetupError(describe_refusal(config, movers[0]))
        if marker and marker.service == _MARKER_INTERFACE:
            return self._plan_interface_change(marker)
        check_followed_resources(config, self.arguments.service or NO_SERVICE)
        service = self._choose_service(marker)
        check_stock_agents(config)
        check_private_ips(config)
        pending = [name for name in config.resources if self._needs_setup(name, service)]
        if not pending and not marker:
            if any(needs_interface_change(config, name) for name in config.resources):
                return self._plan_interface_change(None)
            return self._plan_missing_settings()

        # Find the node of each pending resource. A resumed setup skips this step, because its
        # marker already records the node and the resources.
        nodes = {} if marker else {name: self._find_active_node(name, service) for name in pending}
        # The selection is empty only if a resumed setup's marker lists no running resources. In
        # that case, set up all IP resources.
        selected = self._select_resources(marker, nodes) or list(config.resources)
        # `running` lists the IP resources that must be running before maintenance mode ends.
        if marker:
            running = marker.running_resources
        elif service != NO_SERVICE or any(map(self._is_ip_in_use, selected)):
            running = selected
        else:
            running = []  # Pacemaker starts the resources itself after maintenance mode ends.

        # Start the resources outside of Pacemaker, so that its probes find them running. Include
        # the "local" IPaddr2 resources, which add overlay IPs to the network interface.
        to_start = running + [get_local_id(n) for n in running if config.needs_local_resource(n)]
        selection = replace(config, resources=selected)
        # An IP resource that needs no other change can get its missing settings from any node.
        complete = [name for name in config.resources if name not in (*pending, *selected)]
        changes = list(add_resources(selection, service, complete))
        changes += mark_standalone(selection, self.arguments.service)
        other_orders = find_missing_orders(config.cib, complete)
        changes += create_promotion_orders(config, other_orders)
        notes = map(_describe_order, [*predict_missing_orders(selection, service), *other_orders])
        changes += [["crm_resource", "--force-start", "--resource", name] for name in running]
        for name in filter(config.needs_local_resource, running):
            changes += start_local_resource(config, name)
        plan = self._wrap_in_maintenance_mode(marker, service, running, changes, to_probe=to_start)
        if not running:
            plan.final_commands.append(["crm_resource", "--wait"])
        warnings = [f"Warning: {mover.describe()}." for mover in movers]
        return replace(
            plan,
            preamble="\n".join(
                [
                    self._describe_placement(selected, service),
                    *describe_private_ips(selection),
                    *notes,
                    *warnings,
                ]
            ),
            differences=list(list_differences(selection, service)),
            remaining_nodes=sorted(set(nodes.values()) - {self.local_node}),
        )

    def plan_leave(self, node_cleanup: list[Command]) -> Plan:
        """Return the plan that replaces or deletes this node's `ocf:eip-arbiter:eip` resources.

        Args:
            node_cleanup: Commands that disable the eip-agent daemon. The plan omits them while
                another node still runs an `ocf:eip-arbiter:eip` resource.

        Raises:
            OtherNodeError: Setup must run on another node first.
            SetupError: A resource has no usable replacement, or maintenance mode may have been
                enabled by an operator.
        """
        config = self.config
        marker = self._find_marker_to_resume()
        pending = [name for name in config.resources if config.get_type(name) == ARBITER_AGENT]
        pending += filter(config.owns_local_resource, config.resources)
        node_cleanup = [*add_stock_interface(config, self.local_node), *node_cleanup]
        if not pending and not marker:
            return Plan(
                final_commands=[*delete_settings(config), *self._delete_markers(), *node_cleanup]
            )

        # A running resource must be changed on the node that runs it. A stopped resource can be
        # changed from any node, so it is assigned to this node.
        nodes = {name: min(self._find_nodes(name), default=self.local_node) for name in pending}
        selected = self._select_resources(marker, nodes)
        running = marker.running_resources if marker else list(filter(self._find_nodes, selected))

        # The resource agent to switch to. With "", each resource gets its original agent back.
        target_agent = self.arguments.leave or ""
        # Running `--leave` after an interrupted `eip-agent setup` rolls that setup back.
        is_rollback = marker is not None and marker.service not in (
            _MARKER_LEAVE,
            _MARKER_INTERFACE,
        )
        if not target_agent and is_rollback and all(map(config.is_new, selected)):
            # Setup created these resources, so there is no original agent to restore. Delete them.
            target_agent = NO_AGENT

        # An interrupted run may have deleted a resource but left its operation history. Refresh
        # such a resource too, or Pacemaker would stop it as an orphan.
        with_history = {get_base_name(entry) for entry in config.cib.iter("lrm_resource")}
        affected = [*selected, *map(get_local_id, selected)]
        to_probe = [name for name in affected if name in with_history or config.exists(name)]
        changes = list(remove_resources(replace(config, resources=selected), target_agent))
        plan = self._wrap_in_maintenance_mode(marker, _MARKER_LEAVE, running, changes, to_probe)

        remaining_nodes = sorted({node for name, node in nodes.items() if name not in selected})
        if not remaining_nodes:
            plan.final_commands.extend([*delete_settings(config), *node_cleanup])
        lost_orders = [text for name in selected for text in describe_lost_orders(config, name)]
        has_local = any(map(config.owns_local_resource, running))
        replacements = (build_replacement(config, name, target_agent) for name in running)
        return replace(
            plan,
            replacements=[
                expand_for_probe(config, each) for each in replacements if each is not None
            ],
            preamble=_UNMANAGED_OVERLAY_NOTE if has_local and target_agent == NO_AGENT else "",
            differences=[] if target_agent == NO_AGENT else lost_orders,
            remaining_nodes=remaining_nodes,
        )

    def _plan_interface_change(self, marker: SetupMarker | None) -> Plan:
        """Return the plan that applies `--option nic` to the existing local resources.

        Pacemaker restarts a resource whose parameters differ from those in its history. The probe
        in maintenance mode replaces that history.
        """
        config = self.config
        pending = (
            [] if marker else [n for n in config.resources if needs_interface_change(config, n)]
        )
        for name in pending:
            if not self._find_nodes(local_id := get_local_id(name)):
                # `crm_resource --set-parameter` cannot replace values that rules select.
                update = shlex.join(next(change_interface(config, name)))
                raise SetupError(
                    f"Resource {local_id} is not running, so change its interface directly. "
                    "Pacemaker then starts it, and might move the service.\n"
                    f"Run: {update} && crm_resource --cleanup --resource {local_id}"
                )
        nodes = {name: self._find_active_node(name, NO_SERVICE) for name in pending}
        selected = self._select_resources(marker, nodes)
        changes = [command for name in selected for command in change_interface(config, name)]
        to_probe = list(map(get_local_id, selected))
        plan = self._wrap_in_maintenance_mode(
            marker, _MARKER_INTERFACE, selected, changes, to_probe
        )
        remaining_nodes = sorted(set(nodes.values()) - {self.local_node})
        return replace(plan, remaining_nodes=remaining_nodes, is_adjustment=True)

    def _plan_missing_settings(self) -> Plan:
        """Return the plan for a cluster whose IP resources are already set up.

        These changes affect no running resource, so they need no maintenance mode.
        """
        config = self.config
        orders = find_missing_orders(config.cib, config.resources)
        commands = [
            *create_promotion_orders(config, orders),
            *create_demotion_orders(config.cib, config.resources),
            *update_group_blocking(config),
            *split_local_orders(config),
            *mark_standalone(config, self.arguments.service),
        ]
        if commands:
            # A change to the CIB would abort a move that is in progress.
            commands.insert(0, _WAIT_UNTIL_IDLE)
        return Plan(
            final_commands=[*commands, *create_alert(config), *self._delete_markers()],
            preamble="\n".join(map(_describe_order, orders)),
        )

    def _find_marker_to_resume(self) -> SetupMarker | None:
        """Return the marker that an interrupted setup left, or None if there is nothing to resume.

        A marker is ignored once maintenance mode has ended. With `--yes`, an old marker raises
        `SetupError`, because an operator may have enabled maintenance mode since then.
        """
        markers = self._read_markers()
        if not markers or not is_in_maintenance_mode(self.config.cib):
            return None
        marker = markers[0]
        if self.arguments.yes and self.now - marker.started_at > _MARKER_MAX_AGE_SECONDS:
            raise SetupError(
                "An unfinished setup started more than an hour ago, so the cluster may now be in "
                "maintenance mode for another reason.\n"
                f"If maintenance mode can end, run this command on {marker.node} without --yes."
            )
        return marker

    def _choose_service(self, marker: SetupMarker | None) -> str:
        """Return the ID of the resource that needs the floating IPs, or `NO_SERVICE`.

        `--with` takes precedence, followed by the choice of an interrupted setup (`marker`).
        Otherwise, the service is detected from the CIB.
        """
        if self.arguments.service:
            return resolve_service(self.config, self.arguments.service)
        # A marker names no service if it is incomplete or was written by `--leave`.
        if marker and marker.service not in ("", _MARKER_LEAVE):
            return resolve_service(self.config, marker.service)
        if all(map(self.config.exists, self.config.resources)):
            return NO_SERVICE  # Existing resources keep their groups and constraints.
        return detect_service(self.config)

    def _needs_setup(self, name: str, service: str) -> bool:
        """Return True if setup must still change a floating IP's resource.

        The resource may be missing, may still use a stock agent, or may lack the
        group or constraint that keeps it with `service`.
        """
        resource_type = self.config.get_type(name)
        if resource_type == ARBITER_AGENT:
            config = replace(self.config, resources=[name])
            return service != NO_SERVICE and needs_placement(config, service)
        # An empty type means that the resource does not exist yet.
        return not resource_type or resource_type in STOCK_AGENTS

    def _find_active_node(self, name: str, service: str) -> str:
        """Return the node on which an IP resource can be set up without moving anything.

        An existing resource must be set up on the node that runs it. A resource that setup creates
        must be set up on the node that runs `service`. If neither rule applies, the result is the
        node that has the floating IP. If no node has the IP, the result is this node.

        Raises:
            SetupError: The resource or the service is stopped, or they run on several nodes.
        """
        resources = [name] if self.config.exists(name) else []
        element = self.config.resolve(service) if self.config.is_new(name) else None
        # A clone without a promoted role runs on several nodes, so it does not determine a node.
        is_cloned = (
            element is not None
            and element.tag in ("clone", "bundle")
            and not is_promotable(element)
        )
        if element is not None and not is_cloned:
            resources.append(service)
        for resource in resources:
            if not self._find_nodes(resource):
                raise SetupError(
                    f"Resource {resource} is not running.\nStart it, then run this command again."
                )
        nodes = sorted({node for resource in resources for node in self._find_nodes(resource)})
        if len(nodes) > 1:
            raise SetupError(
                f"Found {' and '.join(resources)} on several nodes: {', '.join(nodes)}.\n"
                "Move the resources to one node, then run this command again."
            )
        instance_id = self.config.addresses[name]["active_node"]
        node = (
            nodes[0]
            if nodes
            else str(self.agent_status["node_names"].get(instance_id) or self.local_node)
        )
        if is_cloned and node not in self._find_nodes(service):
            raise SetupError(
                f"Resource {service} is not running on {node}, where {name} would start.\n"
                "Start it there, or move the IP to a node that runs it. "
                "Then run this command again."
            )
        return node

    def _find_nodes(self, name: str) -> frozenset[str]:
        """Return the nodes that run a resource, not counting unpromoted clone instances."""
        # The containers of a bundle are also active on the nodes of its unpromoted replicas.
        if self.crm_mon.find(f"resources/bundle[@id='{name}']") is not None:
            return find_running_nodes(self.crm_mon, name)
        return find_assigned_nodes(self.crm_mon, name)

    def _select_resources(self, marker: SetupMarker | None, nodes: Mapping[str, str]) -> list[str]:
        """Return the IP resources to change on this node, in the configured order.

        Args:
            marker: The marker of the setup that is being resumed, if any.
            nodes: The active node of each resource that needs a change.

        Raises:
            OtherNodeError: The operator must run setup on another node first. An interrupted setup
                must resume on the node where it started. A new setup must start on a node that has
                at least one of the resources to change.
        """
        selected = {name for name, node in nodes.items() if node == self.local_node}
        if marker:
            selected.update(marker.running_resources)
            next_node = marker.node
        else:
            next_node = self.local_node if selected else min(nodes.values())
        if next_node != self.local_node:
            raise OtherNodeError(
                f"{next_node} is the active node.\nRun this command on {next_node} first."
            )
        return [name for name in self.config.resources if name in selected]

    def _is_ip_in_use(self, name: str) -> bool:
        """Return True if clients may already be using a resource's floating IP.

        Setup assumes so if a node has the IP, or if the resource existed before setup first ran.
        """
        return bool(self.config.addresses[name]["active_node"]) or not self.config.is_new(name)

    def _wrap_in_maintenance_mode(
        self,
        marker: SetupMarker | None,
        service: str,
        running: list[str],
        changes: list[Command],
        to_probe: list[str],
    ) -> Plan:
        """Return a plan that makes the changes in maintenance mode.

        Args:
            marker: The record of the interrupted setup to resume. If it is None, the plan first
                writes a new marker and enables maintenance mode.
            service: The value for `SetupMarker.service` in a new marker.
            running: The IP resources that must already be running when maintenance mode ends.
            changes: The commands that change the resources.
            to_probe: The resources whose state Pacemaker must detect again after the changes.

        Raises:
            SetupError: The cluster is in a maintenance mode that setup did not enable.
        """
        set_mode = partial(build_maintenance_command, self.config.cluster_shell)
        nvpair = self.config.cib.find(MAINTENANCE_MODE_XPATH)
        current_mode = "" if nvpair is None else nvpair.get("value", "")
        previous_mode = marker.previous_mode if marker else current_mode
        disable = set_mode(value=previous_mode) if previous_mode else _UNSET_MAINTENANCE_MODE
        commands = []
        if not marker:
            if is_in_maintenance_mode(self.config.cib):
                raise SetupError(
                    "The cluster is in maintenance mode, which setup did not enable.\n"
                    f"When the maintenance is complete, run: {shlex.join(set_mode(value='false'))}"
                )
            marker_value = " ".join([f"{self.now},{previous_mode}".rstrip(","), service, *running])
            create_marker = _build_marker_command(self.local_node, marker_value)
            commands = [*self._delete_markers(), create_marker, set_mode(value="true")]
        probes = []
        for name in to_probe:
            # A refresh unregisters the resource from each node's executor. If a controller has
            # accepted a probe but has not started it yet, the probe fails with "No such device",
            # and the controller of Pacemaker 2.1.5 exits. Both creating and refreshing a resource
            # cause probes, so wait until none is due.
            probes.append(_WAIT_UNTIL_IDLE)
            probes.append(["crm_resource", "--refresh", "--force", "--resource", name])
        return Plan(
            maintenance_commands=commands + changes + probes,
            final_commands=[disable, build_delete_command(_MARKER_XPATH)],
            running_resources=running,
        )

    def _describe_placement(self, resources: list[str], service: str) -> str:
        """Return a message about where the IP resources will run."""
        names = ", ".join(filter(self.config.is_new, resources))
        if not names:
            return "Existing IP resources keep their groups and constraints, regardless of --with."
        if service == NO_SERVICE:
            return (
                f"{names} will not be colocated with a service. "
                "To add a service later, run: eip-agent setup --with RESOURCE"
            )
        return f"{names} will run on the same node as {service}."

    def _delete_markers(self) -> list[Command]:
        """Return the commands that delete the `SetupMarker` node attributes of earlier runs."""
        return [build_delete_command(_MARKER_XPATH)] if self._read_markers() else []

    def _read_markers(self) -> list[SetupMarker]:
        """Return every `SetupMarker` in the CIB, even if it has missing or invalid fields."""
        markers = []
        for node in self.config.cib.iterfind("configuration/nodes/node"):
            for nvpair in node.iterfind(f"instance_attributes/nvpair[@name='{_MARKER_ATTRIBUTE}']"):
                fields = nvpair.get("value", "").split() or [""]
                seconds, _, previous_mode = fields[0].partition(",")
                started_at = int(seconds) if seconds.isdecimal() else 0
                service = fields[1] if len(fields) > 1 else ""
                name = node.get("uname", "")
                markers.append(SetupMarker(name, started_at, service, fields[2:], previous_mode))
        return markers


def _describe_order(order: MissingOrder) -> str:
    """Return a message that explains why setup adds a promotion order, or why it cannot."""
    if order.would_loop:
        return f"Warning: {order.describe()}. {LOOP_REMEDIATION}"
    return (
        f"{order.resource} will start after {order.clone} is promoted, "
        "because a failed start before the promotion can lose data."
    )


def _build_marker_command(node: str, value: str) -> Command:
    """Return the command that writes a node's `SetupMarker` to an attribute set of its own."""
    options = ["--name", _MARKER_ATTRIBUTE, "--update", value, "--set-name", ID_PREFIX + node]
    return ["crm_attribute", "--node", node, *options]
