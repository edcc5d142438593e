"""Compute the commands that add the arbiter's resources to Pacemaker, or that remove them.

This module runs no commands. A plan lists only the changes that the current CIB still needs, so an
interrupted setup continues when the operator runs it again.

Resources are changed in maintenance mode, so that Pacemaker neither stops nor moves them. A node
attribute, the `SetupMarker`, distinguishes this maintenance mode from one that an operator enabled.
Each node sets up only the floating IPs that it currently has. Setup starts resources on the local
node, so setting up another node's IP would move that IP.

`Planner` decides which resources this node changes, and in which order. `CommandBuilder` builds
the commands for those resources. Both use these terms:

- IP resource: a resource that is listed in the `resources` setting and moves a floating IP.
- Arbiter resource: an IP resource that uses the resource agent `ocf:eip-arbiter:eip`.
- Stock agent: `awseip` or `aws-vpc-move-ip` from the resource-agents package.
- Local resource: the `IPaddr2` resource that adds an overlay IP to the node's network interface.
- Service: the resource, group or clone that needs the floating IP.
- Floating IP: an Elastic IP, or an overlay IP (a private IP that moves through VPC route tables).
- Convert: change a resource from a stock agent to the arbiter's resource agent, keeping its ID.
- New resource: an IP resource that setup creates, or created earlier, instead of converting it.
- Place: add the group membership or the constraints that keep resources on the same node.
- Promotion order: see `eip_agent.pacemaker.promotion_order`.
"""

from __future__ import annotations

import argparse
import base64
import copy
import shlex
import xml.etree.ElementTree as ET
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, NamedTuple

from eip_contract.validation import NAME_PATTERN

from eip_agent.pacemaker import multiple_active
from eip_agent.pacemaker.constraints import is_symmetrical_order
from eip_agent.pacemaker.crm_mon import (
    MERGE_BAN_PREFIX,
    find_assigned_nodes,
    find_running_nodes,
    get_base_name,
)
from eip_agent.pacemaker.promotion_order import (
    LOOP_REMEDIATION,
    MissingOrder,
    find_missing_orders,
    get_local_id,
)
from eip_agent.tools.doctor.resources import ALERT_AGENT, TRUE_VALUES
from eip_agent.tools.setup.draft import Edit, NewConstraint, NewGroup, NewMember, build_draft

Command = list[str]

MAINTENANCE_MODE_XPATH = "configuration/crm_config//nvpair[@name='maintenance-mode']"
_UNSET_MAINTENANCE_MODE = ["crm_attribute", "--name", "maintenance-mode", "--delete"]
_WAIT_UNTIL_IDLE = ["crm_resource", "--wait", "--timeout=120s"]

_AWSEIP = "awseip"
_AWS_VPC_MOVE_IP = "aws-vpc-move-ip"
_STOCK_AGENTS = (_AWSEIP, _AWS_VPC_MOVE_IP)
_ARBITER_AGENT = "ocf:eip-arbiter:eip"

_NO_SERVICE = "none"
"""The value of `--with` for floating IPs that are not colocated with any service."""
_NO_AGENT = "nothing"
"""The value of `--leave` that deletes the arbiter resources without replacing them."""
_UNMANAGED_OVERLAY_NOTE = "Overlay IPs will stay on this node's interface only until it reboots."
_DEFAULT_GROUP = "service"
"""The group that keeps several new resources together if there is no service."""
_DEFAULT_RESOURCE_IDS = ("eip", "vip")
"""The IDs that `eip-arbiter join` chooses if the operator does not name the resource."""
_RESOURCE_TAGS = ("primitive", "group", "clone", "master", "bundle")
_KEPT_TAGS = ("meta_attributes", "utilization")
"""The sections of a resource's definition that do not depend on its resource agent."""

_MARKER_ATTRIBUTE = "eip-agent-setup"
_MARKER_XPATH = f'//nvpair[@name="{_MARKER_ATTRIBUTE}"]'
_MARKER_LEAVE = "-"
"""The value that `--leave` stores in `SetupMarker.service` instead of a resource ID."""
_MARKER_MAX_AGE_SECONDS = 3600
"""The age limit for resuming an interrupted setup with `--yes`. An older setup needs a prompt."""

_ORIGINAL_ATTRIBUTE = "eip-agent-replaced"
"""The meta attribute in which an arbiter resource stores the definition that it replaced.

The value is Base64-encoded XML. It is stored in the CIB so that any node can restore it.
"""

_CREATED_ATTRIBUTE = "eip-agent-created"
"""The meta attribute that marks a local resource as setup's own, which `--leave` may delete."""

_ID_PREFIX = "eip-agent-"
"""The start of the ID of each attribute, attribute set or order that setup adds to resources.

The prefix lets `--leave` distinguish them from identical settings that the operator made.
"""
_PROMOTION_ORDER_PREFIX = f"{_ID_PREFIX}promote-"

# Neither the arbiter's resource agent nor IPaddr2 supports live migration, which a resource could
# otherwise inherit from its group or from the resource defaults.
_ARBITER_META = {"multiple-active": "block", "allow-migrate": "false"}
# Pacemaker adds up the stickiness of grouped and colocated resources. If an added resource
# inherited the default stickiness, the sum could outweigh the operator's finite scores. A new IP
# resource still needs 1, because with 0, load balancing moves the service to a node that returns.
_NEW_RESOURCE_META = {**_ARBITER_META, "resource-stickiness": "1"}
_LOCAL_META = {"allow-migrate": "false", "resource-stickiness": "0", _CREATED_ATTRIBUTE: "true"}

# The interval and the timeout of each operation.
_ARBITER_OPERATIONS = {"start": ("0s", "60s"), "stop": ("0s", "20s"), "monitor": ("10s", "20s")}
_STOCK_OPERATIONS = {"start": ("0s", "180s"), "stop": ("0s", "180s"), "monitor": ("60s", "120s")}


class SetupError(Exception):
    """Setup cannot continue. The message gives the reason, then the remediation on a new line."""


class OtherNodeError(SetupError):
    """The operator must run setup on another node next."""


@dataclass(frozen=True)
class Plan:
    """The commands that remain to be run on this node.

    Attributes:
        maintenance_commands: Commands that enable maintenance mode and change the resources.
        final_commands: Commands that run afterward. If there are maintenance commands, the
            scheduler must first confirm that ending maintenance mode disrupts no resource.
        running_resources: The floating IP resources that must already be running when maintenance
            mode ends.
        replacements: Only for `--leave`: the `awseip` or `aws-vpc-move-ip` definitions that will
            replace running resources. Setup probes with each definition before any command runs.
        preamble: Text to print before the commands.
        remaining_nodes: The other nodes on which the operator must still run setup, because they
            have some of the floating IPs.
    """

    maintenance_commands: list[Command] = field(default_factory=list)
    final_commands: list[Command] = field(default_factory=list)
    running_resources: list[str] = field(default_factory=list)
    replacements: list[ET.Element] = field(default_factory=list, compare=False)
    preamble: str = ""
    remaining_nodes: list[str] = field(default_factory=list)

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
        service: The ID of the resource that needs the floating IPs, or `_NO_SERVICE` if there is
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
        builder: The command builder for all IP resources.
        crm_mon: The parsed XML output of `crm_mon`.
        agent_status: The eip-agent daemon's status response. It is empty if the daemon is
            unavailable, which only `--leave` allows.
        local_node: The Pacemaker name of this node.
        now: The time in seconds since the epoch.
        arguments: The parsed command line. The planner reads `service` (the value of `--with`),
            `leave` and `yes`.
    """

    builder: CommandBuilder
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
        builder = self.builder
        marker = self._find_marker_to_resume()
        if marker and (lost := sorted(set(marker.running_resources) - set(builder.resources))):
            raise SetupError(
                f"An unfinished setup includes {lost[0]}, which no longer has a floating IP.\n"
                "Add it to the agent's `resources` setting again, then run this command again."
            )
        builder.check_followed_resources(self.arguments.service or _NO_SERVICE)
        service = self._choose_service(marker)
        builder.check_stock_agents()
        pending = [name for name in builder.resources if self._needs_setup(name, service)]
        if not pending and not marker:
            return self._plan_missing_settings()

        # Find the node of each pending resource. A resumed setup skips this step, because its
        # marker already records the node and the resources.
        nodes = {} if marker else {name: self._find_active_node(name, service) for name in pending}
        # The selection is empty only if a resumed setup's marker lists no running resources. In
        # that case, set up all IP resources.
        selected = self._select_resources(marker, nodes) or list(builder.resources)
        # `running` lists the IP resources that must be running before maintenance mode ends.
        if marker:
            running = marker.running_resources
        elif service != _NO_SERVICE or any(map(self._is_ip_in_use, selected)):
            running = selected
        else:
            running = []  # Pacemaker starts the resources itself after maintenance mode ends.

        # Start the resources outside of Pacemaker, so that its probes find them running. Include
        # the "local" IPaddr2 resources, which add overlay IPs to the network interface.
        to_start = running + [get_local_id(n) for n in running if builder.needs_local_resource(n)]
        # `dataclasses.replace` returns a copy of the builder for only the selected resources.
        selection = replace(builder, resources=selected)
        # An IP resource that needs no other change can get its missing settings from any node.
        complete = [name for name in builder.resources if name not in (*pending, *selected)]
        changes = list(selection.add_resources(service, complete))
        other_orders = find_missing_orders(builder.cib, complete)
        changes += builder.create_promotion_orders(other_orders)
        notes = map(_describe_order, [*selection.predict_missing_orders(service), *other_orders])
        changes += [["crm_resource", "--force-start", "--resource", name] for name in to_start]
        plan = self._wrap_in_maintenance_mode(marker, service, running, changes, to_probe=to_start)
        if not running:
            plan.final_commands.append(["crm_resource", "--wait"])
        return replace(
            plan,
            preamble="\n".join([self._describe_placement(selected, service), *notes]),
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
        builder = self.builder
        marker = self._find_marker_to_resume()
        pending = [name for name in builder.resources if builder.get_type(name) == _ARBITER_AGENT]
        pending += filter(builder.owns_local_resource, builder.resources)
        if not pending and not marker:
            return Plan(
                final_commands=[*builder.delete_settings(), *self._delete_markers(), *node_cleanup]
            )

        # A running resource must be changed on the node that runs it. A stopped resource can be
        # changed from any node, so it is assigned to this node.
        nodes = {name: min(self._find_nodes(name), default=self.local_node) for name in pending}
        selected = self._select_resources(marker, nodes)
        running = marker.running_resources if marker else list(filter(self._find_nodes, selected))

        # The resource agent to switch to. With "", each resource gets its original agent back.
        target_agent = self.arguments.leave or ""
        # Running `--leave` after an interrupted `eip-agent setup` rolls that setup back.
        is_rollback = marker is not None and marker.service != _MARKER_LEAVE
        if not target_agent and is_rollback and all(map(builder.is_new, selected)):
            # Setup created these resources, so there is no original agent to restore. Delete them.
            target_agent = _NO_AGENT

        # An interrupted run may have deleted a resource but left its operation history. Refresh
        # such a resource too, or Pacemaker would stop it as an orphan.
        with_history = {get_base_name(entry) for entry in builder.cib.iter("lrm_resource")}
        affected = [*selected, *map(get_local_id, selected)]
        to_probe = [name for name in affected if name in with_history or builder.exists(name)]
        # `dataclasses.replace` returns a copy of the builder for only the selected resources.
        changes = list(replace(builder, resources=selected).remove_resources(target_agent))
        plan = self._wrap_in_maintenance_mode(marker, _MARKER_LEAVE, running, changes, to_probe)

        remaining_nodes = sorted({node for name, node in nodes.items() if name not in selected})
        if not remaining_nodes:
            plan.final_commands.extend([*builder.delete_settings(), *node_cleanup])
        has_local = any(map(builder.owns_local_resource, running))
        replacements = (builder.build_replacement(name, target_agent) for name in running)
        return replace(
            plan,
            replacements=[builder.expand(each) for each in replacements if each is not None],
            preamble=_UNMANAGED_OVERLAY_NOTE if has_local and target_agent == _NO_AGENT else "",
            remaining_nodes=remaining_nodes,
        )

    def _plan_missing_settings(self) -> Plan:
        """Return the plan for a cluster whose IP resources are already set up.

        These changes affect no running resource, so they need no maintenance mode.
        """
        builder = self.builder
        orders = find_missing_orders(builder.cib, builder.resources)
        commands = [
            *builder.create_promotion_orders(orders),
            *builder.update_group_blocking(),
            *builder.split_local_orders(),
        ]
        if commands:
            # A change to the CIB would abort a move that is in progress.
            commands.insert(0, _WAIT_UNTIL_IDLE)
        return Plan(
            final_commands=[*commands, *builder.create_alert(), *self._delete_markers()],
            preamble="\n".join(map(_describe_order, orders)),
        )

    def _find_marker_to_resume(self) -> SetupMarker | None:
        """Return the marker that an interrupted setup left, or None if there is nothing to resume.

        A marker is ignored once maintenance mode has ended. With `--yes`, an old marker raises
        `SetupError`, because an operator may have enabled maintenance mode since then.
        """
        markers = self._read_markers()
        if not markers or not is_in_maintenance_mode(self.builder.cib):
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
        """Return the ID of the resource that needs the floating IPs, or `_NO_SERVICE`.

        `--with` takes precedence, followed by the choice of an interrupted setup (`marker`).
        Otherwise, the service is detected from the CIB.
        """
        if self.arguments.service:
            return self.builder.resolve_service(self.arguments.service)
        # A marker names no service if it is incomplete or was written by `--leave`.
        if marker and marker.service not in ("", _MARKER_LEAVE):
            return self.builder.resolve_service(marker.service)
        if all(map(self.builder.exists, self.builder.resources)):
            return _NO_SERVICE  # Existing resources keep their groups and constraints.
        return self.builder.detect_service()

    def _needs_setup(self, name: str, service: str) -> bool:
        """Return True if setup must still change a floating IP's resource.

        The resource may be missing, may still use `awseip` or `aws-vpc-move-ip`, or may lack the
        group or constraint that keeps it with `service`.
        """
        resource_type = self.builder.get_type(name)
        if resource_type == _ARBITER_AGENT:
            # `dataclasses.replace` returns a copy of the builder for only this resource.
            builder = replace(self.builder, resources=[name])
            return service != _NO_SERVICE and builder.needs_placement(service)
        # An empty type means that the resource does not exist yet.
        return not resource_type or resource_type in _STOCK_AGENTS

    def _find_active_node(self, name: str, service: str) -> str:
        """Return the node on which an IP resource can be set up without moving anything.

        An existing resource must be set up on the node that runs it. A resource that setup creates
        must be set up on the node that runs `service`. If neither rule applies, the result is the
        node that has the floating IP. If no node has the IP, the result is this node.

        Raises:
            SetupError: The resource or the service is stopped, or they run on several nodes.
        """
        resources = [name] if self.builder.exists(name) else []
        element = self.builder.resolve(service) if self.builder.is_new(name) else None
        # A clone without a promoted role runs on several nodes, so it does not determine a node.
        if element is not None and (element.tag != "clone" or _is_promotable(element)):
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
        if nodes:
            return nodes[0]
        instance_id = self.builder.addresses[name]["active_node"]
        return str(self.agent_status["node_names"].get(instance_id) or self.local_node)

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
        return [name for name in self.builder.resources if name in selected]

    def _is_ip_in_use(self, name: str) -> bool:
        """Return True if clients may already be using a resource's floating IP.

        Setup assumes so if a node has the IP, or if the resource existed before setup first ran.
        """
        return bool(self.builder.addresses[name]["active_node"]) or not self.builder.is_new(name)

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
        set_mode = partial(build_shell_command, self.builder.cluster_shell, "set_maintenance_mode")
        nvpair = self.builder.cib.find(MAINTENANCE_MODE_XPATH)
        current_mode = "" if nvpair is None else nvpair.get("value", "")
        previous_mode = marker.previous_mode if marker else current_mode
        disable = set_mode(value=previous_mode) if previous_mode else _UNSET_MAINTENANCE_MODE
        commands = []
        if not marker:
            if is_in_maintenance_mode(self.builder.cib):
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
            final_commands=[disable, _build_delete_command(_MARKER_XPATH)],
            running_resources=running,
        )

    def _describe_placement(self, resources: list[str], service: str) -> str:
        """Return a message about where the IP resources will run."""
        names = ", ".join(filter(self.builder.is_new, resources))
        if not names:
            return "Existing IP resources keep their groups and constraints, regardless of --with."
        if service == _NO_SERVICE:
            return (
                f"{names} will not be colocated with a service. "
                "To add a service later, run: eip-agent setup --with RESOURCE"
            )
        return f"{names} will run on the same node as {service}."

    def _delete_markers(self) -> list[Command]:
        """Return the commands that delete the `SetupMarker` node attributes of earlier runs."""
        return [_build_delete_command(_MARKER_XPATH)] if self._read_markers() else []

    def _read_markers(self) -> list[SetupMarker]:
        """Return every `SetupMarker` in the CIB, even if it has missing or invalid fields."""
        markers = []
        for node in self.builder.cib.iterfind("configuration/nodes/node"):
            for nvpair in node.iterfind(f"instance_attributes/nvpair[@name='{_MARKER_ATTRIBUTE}']"):
                fields = nvpair.get("value", "").split() or [""]
                seconds, _, previous_mode = fields[0].partition(",")
                started_at = int(seconds) if seconds.isdecimal() else 0
                service = fields[1] if len(fields) > 1 else ""
                name = node.get("uname", "")
                markers.append(SetupMarker(name, started_at, service, fields[2:], previous_mode))
        return markers


@dataclass(frozen=True)
class CommandBuilder:
    """Builds the commands that add or remove the Pacemaker resources of floating IPs.

    The builder only reads the CIB, and omits commands whose changes the CIB already has.

    Attributes:
        cib: The root element of the CIB.
        resources: The IDs of the floating IP resources to build commands for.
        addresses: The floating IP of each resource, from the eip-agent daemon's status response.
            Each entry has these keys:
            - `address`: The IP.
            - `allocation_id`: An Elastic IP's allocation ID, or an overlay IP's routes.
            - `private_ip_index`: Which private IP an Elastic IP uses; 0 is the primary.
            - `active_node`: The ID of the instance that has the IP, if any.
        cluster_shell: `pcs` or `crm`.
        default_nic: The network interface of this node's default route, or "" if there is none.
        options: The resource parameters from `--option`. They apply to new `IPaddr2` resources or,
            with `--leave`, to the `awseip` and `aws-vpc-move-ip` resources.
        cluster_id: The arbiter's name for the cluster, for use in messages.
    """

    cib: ET.Element
    resources: Sequence[str]
    addresses: Mapping[str, Mapping[str, Any]]
    cluster_shell: str
    default_nic: str = ""
    options: Mapping[str, str] = field(default_factory=dict)
    cluster_id: str = ""

    # Adding arbiter resources

    def detect_service(self) -> str:
        """Return the ID of the service, which is the resource that needs the floating IPs.

        The candidates are the top-level primitives, groups and promotable clones. Fencing devices
        and the floating IPs' own resources do not count. Without a candidate, return `_NO_SERVICE`.

        Raises:
            SetupError: Several resources could be the service.
        """
        excluded = {*self.resources, *map(get_local_id, self.resources)}
        candidates = [
            resource.get("id", "")
            for resource in self._resolve_all("resources/*")
            if resource.get("class") != "stonith" and resource.get("id") not in excluded
            if resource.tag in ("primitive", "group") or _is_promotable(resource)
        ]
        if len(candidates) > 1:
            raise SetupError(
                f"Several resources could need the floating IP: {', '.join(candidates)}.\n"
                "Choose one, or pass --with none. "
                f"For example, run: eip-agent setup --with {candidates[0]}"
            )
        return candidates[0] if candidates else _NO_SERVICE

    def resolve_service(self, name: str) -> str:
        """Return the ID that constraints must use for the service that `--with` names.

        For a resource inside a clone or a bundle, that is the ID of the clone or bundle.

        Raises:
            SetupError: There is no such resource.
        """
        if name == _NO_SERVICE:
            return name
        for top in self.cib.iterfind("configuration/resources/*"):
            if any(inner.get("id") == name and inner.tag in _RESOURCE_TAGS for inner in top.iter()):
                return name if top.tag == "group" else top.get("id", "")
        raise SetupError(f"Pacemaker has no resource named {name}.\nRun: crm_mon -1")

    def check_followed_resources(self, service: str) -> None:
        """Raise `SetupError` if an unrelated resource seems to have a floating IP's ID by accident.

        A floating IP may follow any resource, which setup leaves unchanged. That is probably not
        intended if the ID is a default, or if `service` (the value of `--with`) has no effect.
        """
        is_service_unused = service != _NO_SERVICE and not any(map(self.is_new, self.resources))
        for name in self.resources:
            if name == service or self.get_type(name) in ("", _ARBITER_AGENT, *_STOCK_AGENTS):
                continue
            if name in _DEFAULT_RESOURCE_IDS or is_service_unused:
                raise SetupError(
                    f"The ID {name} is already in use ({self.get_type(name)}).\n"
                    "To give the floating IP its own resource, run `eip-arbiter join` again with "
                    "a different --resource.\n"
                    f"To make the IP follow {name} instead, run: eip-agent setup --with {name}"
                )

    def check_stock_agents(self) -> None:
        """Check the `awseip` and `aws-vpc-move-ip` resources against the arbiter's configuration.

        If the ID of such a resource is in `self.resources`, setup will convert the resource to
        `ocf:eip-arbiter:eip`. Setup leaves the other resources unchanged.

        Raises:
            SetupError: A resource does not match, or several resources manage one floating IP.
        """
        stock_resources = {
            primitive.get("id", ""): get_parameters(primitive)
            for primitive in self._resolve_all("resources//primitive")
            if primitive.get("type") in _STOCK_AGENTS
        }
        # awseip has the IP in `elastic_ip`, and aws-vpc-move-ip in `ip` or `address`.
        stock_ips = {
            name: parameters.get("elastic_ip") or parameters.get("ip") or parameters.get("address")
            for name, parameters in stock_resources.items()
        }
        for stock_id, stock_ip in stock_ips.items():
            duplicates = [name for name, ip in stock_ips.items() if ip == stock_ip]
            routing_table = stock_resources[stock_id].get("routing_table", "")
            stock_tables = routing_table.replace(",", " ").split()  # The agent accepts both.
            for name in self.resources:
                ip = self.addresses[name]["address"]
                tables = _get_route_tables(self.addresses[name])
                if stock_ip == ip and len(duplicates) > 1:
                    raise SetupError(
                        f"Resources {' and '.join(duplicates)} manage the same IP, {ip}.\n"
                        "Merge them into one resource, then run this command again."
                    )
                if stock_id == name:
                    # Setup will convert this resource, so the arbiter must manage the same IP and
                    # every route table that the resource updates today.
                    is_conflict = stock_ip != ip or not set(stock_tables) <= set(tables)
                else:
                    # This is a different resource from `name`. If it manages the same IP, it would
                    # compete with the arbiter for that IP.
                    is_conflict = stock_ip == ip
                if is_conflict:
                    table_options = "".join(f" --route-table {table}" for table in stock_tables)
                    raise SetupError(
                        f"Pacemaker resource {stock_id} ({stock_ip}) does not match the arbiter's "
                        f"configuration for {name} ({', '.join([ip, *tables])}).\n"
                        f"On your workstation, run: eip-arbiter join {self.cluster_id} "
                        f"--address {stock_ip} --resource {stock_id}{table_options}"
                    )

    def add_resources(self, service: str, complete: Sequence[str] = ()) -> Iterator[Command]:
        """Yield the commands that give each floating IP an `ocf:eip-arbiter:eip` resource.

        An existing `awseip` or `aws-vpc-move-ip` resource is converted in place. A missing resource
        is created, and is grouped or colocated with `service`. An overlay IP also gets a "local"
        `IPaddr2` resource, which adds the IP to the network interface. `complete` lists other IP
        resources that are already set up, but whose groups may lack `multiple-active` settings.

        Raises:
            SetupError: An ID is taken, a resource cannot be converted, or a local resource lacks
                a parameter.
        """
        yield from self.create_alert()
        for name in self.resources:
            primitive, local_id = self.find(name), get_local_id(name)
            if primitive is None:
                meta = self._format_meta(_NEW_RESOURCE_META)
                yield self._build("create_arbiter_resource", id=name, meta=meta)
            if self.needs_local_resource(name) and not self._has_local_resource(name):
                self._check_id_unused(local_id)
                parameters = self._build_local_parameters(name)
                meta = self._format_meta(_LOCAL_META)
                yield self._build(
                    "create_local_resource", id=local_id, parameters=parameters, meta=meta
                )
            if primitive is not None and self.get_type(name) in _STOCK_AGENTS:
                self._check_convertible(primitive)
                yield _build_replace_command(_convert_to_arbiter_resource(primitive, self.cib))
        yield from self._allow_on_cluster_nodes()
        placement, groups = self._place_resources(service)
        yield from map(self._build_edit_command, placement)
        yield from self.split_local_orders(placement)
        yield from self.create_promotion_orders(self.predict_missing_orders(service))
        draft = build_draft(self.cib, placement)
        ip_resources = self._select_arbiter_resources([*self.resources, *complete])
        blocking = multiple_active.plan_blocking(draft, ip_resources)
        for setting in dict.fromkeys([*self._plan_stop_unexpected(groups), *blocking]):
            yield self._set_multiple_active(setting)

    def split_local_orders(self, edits: Sequence[Edit] = ()) -> Iterator[Command]:
        """Yield the commands that split each order of a local resource into a start and a stop.

        Without fencing, the standby node starts an ungrouped local resource during a partition.
        With a symmetrical order, stopping that duplicate also restarts the IP resource and the
        service on the node that has the IP. Two asymmetrical orders keep the sequence without that.

        Args:
            edits: The constraints that this plan creates before these commands run.
        """
        if multiple_active.is_fencing_enabled(self.cib):
            return
        orders = self.cib.iterfind("configuration/constraints/rsc_order")
        unsplit = {order.get("id") for order in orders if is_symmetrical_order(order)}
        unsplit |= {edit.id for edit in edits if isinstance(edit, NewConstraint)}
        for name in self.resources:
            local_id = get_local_id(name)
            if (order_id := f"{local_id}-then-{name}") in unsplit:
                update = (
                    f'<constraints><rsc_order id="{order_id}" symmetrical="false"/>'
                    f'<rsc_order id="{_ID_PREFIX}stop-{local_id}" symmetrical="false" '
                    f'first="{name}" first-action="stop" then="{local_id}" then-action="stop"/>'
                    "</constraints>"
                )
                yield ["cibadmin", "--modify", "--xml-text", update]

    def update_group_blocking(self) -> Iterator[Command]:
        """Yield the commands that block the IP resources' groups, or unblock them with fencing."""
        if multiple_active.is_fencing_enabled(self.cib):
            yield from self._delete_multiple_active("group")
        ip_resources = self._select_arbiter_resources(self.resources)
        for setting in multiple_active.plan_blocking(self.cib, ip_resources):
            yield self._set_multiple_active(setting)

    def predict_missing_orders(self, service: str) -> list[MissingOrder]:
        """Return the promotion orders that the resources need once they run with `service`."""
        placement, _ = self._place_resources(service)
        return find_missing_orders(build_draft(self.cib, placement), self.resources)

    def create_promotion_orders(self, orders: Sequence[MissingOrder]) -> Iterator[Command]:
        """Yield the commands that create the orders, except for those that would form a loop."""
        for clone, name, would_loop in orders:
            if not would_loop:
                order_id = f"{_PROMOTION_ORDER_PREFIX}{clone}-then-{name}"
                self._check_id_unused(order_id)
                yield self._build("start_after_promotion", id=order_id, clone=clone, resource=name)

    def create_alert(self) -> Iterator[Command]:
        """Yield the command that registers the alert agent, unless it is already registered.

        Pacemaker runs that script on cluster events, to make eip-agent poll immediately.
        """
        if not self._find_alerts():
            self._check_id_unused("eip-agent")
            yield self._build("create_alert", path=ALERT_AGENT)

    def needs_local_resource(self, name: str) -> bool:
        """Return True if setup is responsible for a floating IP's `IPaddr2` resource.

        An overlay IP needs this "local" resource to add the IP to the network interface. Setup is
        responsible unless the operator has configured their own. The result does not depend on
        whether setup has already created the resource. For an Elastic IP, the result is False.
        """
        address = self.addresses[name]
        configured_ips = {
            get_parameters(primitive).get("ip")
            for primitive in self._resolve_all("resources//primitive")
            if primitive.get("type") == "IPaddr2"
            if primitive.get("id") != get_local_id(name) or not self.owns_local_resource(name)
        }
        # Setup creates a missing resource (type "") and converts an aws-vpc-move-ip resource.
        will_use_arbiter = self.get_type(name) in ("", _ARBITER_AGENT, _AWS_VPC_MOVE_IP)
        is_overlay = bool(_get_route_tables(address))
        return will_use_arbiter and is_overlay and address["address"] not in configured_ips

    def needs_placement(self, service: str) -> bool:
        """Return True if a resource lacks the group or constraint that keeps it with `service`."""
        placement, _ = self._place_resources(service)
        return bool(placement)

    def _has_local_resource(self, name: str) -> bool:
        """Return True if the local resource exists, and is not another resource with its ID."""
        local_id, address = get_local_id(name), self.addresses[name]["address"]
        ip = get_parameters(self.resolve(local_id)).get("ip")
        # If the route's destination is a prefix list, only the operator knows the IP.
        is_same_ip = ip == self.options.get("ip", address) or address.startswith("pl-")
        return self.get_type(local_id) == "IPaddr2" and is_same_ip

    def _check_convertible(self, primitive: ET.Element) -> None:
        """Raise `SetupError` if the CIB depends on a part of a resource that conversion removes."""
        name, template = primitive.get("id"), primitive.get("template", "")
        for kind in ("location", "colocation", "order", "ticket"):
            if constraints := self._find_constraints(kind, template):
                raise SetupError(
                    f"Constraint {min(constraints)} refers to the template {template}, which "
                    f"{name} can no longer use after setup.\n"
                    "Make the constraint refer to the resources, then run this command again."
                )
        removed = [part for top in primitive if top.tag not in _KEPT_TAGS for part in top.iter()]
        if shared := _find_referenced_ids(removed, self.cib):
            raise SetupError(
                f"Another resource refers to {min(shared)}, which setup must remove from {name}.\n"
                "Replace that id-ref with a copy, then run this command again."
            )

    def _check_id_unused(self, element_id: str) -> None:
        """Raise `SetupError` if the CIB already has an ID that setup needs for a new element."""
        if self.exists(element_id):
            raise SetupError(
                f"The ID {element_id} is already in use ({self.get_type(element_id)}).\n"
                "Setup needs this ID. Rename that CIB element, then run this command again."
            )

    def _format_meta(self, meta: Mapping[str, str]) -> list[str]:
        """Return the `NAME=VALUE` meta attributes for a resource that setup creates."""
        # Set the role only if necessary, because it overrides a later `target-role` of the group.
        if self._get_setting("rsc_defaults", "target-role") == "stopped":
            meta = {**meta, "target-role": "Started"}
        return [f"{key}={value}" for key, value in meta.items()]

    def _allow_on_cluster_nodes(self) -> Iterator[Command]:
        """Yield the commands that let the resources that setup creates run in an opt-in cluster.

        With `symmetric-cluster=false`, a resource runs only where a location constraint allows it.
        The rule also matches cluster nodes that are added later. It does not match remote or guest
        nodes, and its score of 0 leaves the operator's preferences unchanged.
        """
        if self._get_setting("crm_config", "symmetric-cluster") in ("", *TRUE_VALUES):
            return
        local_ids = map(get_local_id, filter(self.needs_local_resource, self.resources))
        for name in (*filter(self.is_new, self.resources), *local_ids):
            constraint_id = f"{name}-on-cluster-nodes"
            if self.cib.find(f".//rsc_location[@id='{constraint_id}'][@rsc='{name}']") is None:
                self._check_id_unused(constraint_id)
                yield self._build("allow_on_cluster_nodes", id=constraint_id, resource=name)

    def _build_local_parameters(self, name: str) -> list[str]:
        """Return the `NAME=VALUE` parameters for the `IPaddr2` resource of an overlay IP.

        `name` is the resource that moves the IP. If that resource still uses `aws-vpc-move-ip`, its
        interface and label are kept.
        """
        primitive = self.resolve(name) if self.get_type(name) == _AWS_VPC_MOVE_IP else None
        stock = get_parameters(primitive)
        if primitive is not None and primitive.findall("*[rule]/nvpair[@name='interface']"):
            stock["interface"] = ""  # The interface depends on a rule, so the operator must choose.
        ip = self.addresses[name]["address"]
        parameters = {
            "ip": ip,
            "cidr_netmask": "128" if ":" in ip else "32",
            # The default interface of aws-vpc-move-ip is eth0.
            "nic": stock.get("interface", "eth0") if stock else self.default_nic,
            "iflabel": stock.get("iflabel", ""),
            **self.options,
        }
        # A route's destination can be the ID of a VPC prefix list, but IPaddr2 needs an IP.
        is_prefix_list = parameters["ip"].startswith("pl-")
        if is_prefix_list or not parameters["nic"]:
            raise SetupError(
                f"Cannot determine the IP address or the network interface for {name}.\n"
                "Pass them as options, for example: --option nic=ens5 --option ip=10.99.0.10"
            )
        return [f"{key}={value}" for key, value in parameters.items() if value]

    def _place_resources(self, service: str) -> tuple[list[Edit], dict[str, str]]:
        """Plan the groups and constraints that keep related resources on the same node.

        Each floating IP resource that setup creates must run with `service`. Each `IPaddr2`
        ("local") resource must run with the resource that moves its overlay IP.

        Returns:
            The edits, and a mapping from each IP resource to the group that it will then be in.
            The group is "" for an ungrouped resource.
        """
        service_element = self.resolve(service)
        groups = {name: self._get_group(name) for name in self.resources}
        new_resources = [name for name in self.resources if self.is_new(name)]
        ungrouped = [name for name in new_resources if not groups[name]]
        edits: list[Edit] = []
        if service_element is not None:
            # If a resource is already in a group, constrain the group instead of the resource.
            for name in dict.fromkeys(groups[resource] or resource for resource in new_resources):
                if name == service or service in self._get_members(name):
                    continue  # This group is the service, or already contains the service.
                if name in ungrouped and self._can_prepend_to_group(service):
                    first_member = self._get_members(service)[0]
                    edits.append(NewMember(service, name, "before", first_member))
                    groups[name] = service
                else:
                    edits.extend(self._constrain_to_service(name, service_element))
        elif len(ungrouped) > 1 or any(map(self.needs_local_resource, ungrouped)):
            # There is no service, so a new group keeps the IP and local resources together.
            group = f"{ungrouped[0]}-group" if self.exists(_DEFAULT_GROUP) else _DEFAULT_GROUP
            self._check_id_unused(group)
            edits.append(NewGroup(group, ungrouped))
            groups.update(dict.fromkeys(ungrouped, group))
        for name in filter(self.needs_local_resource, self.resources):
            edits.extend(self._place_local_resource(name, groups[name]))
        return edits, groups

    def _can_prepend_to_group(self, service: str) -> bool:
        """Return True if the service is a group that can take an IP resource as its first member.

        All members follow the first one. A member that is also colocated with another resource
        would stop as soon as that resource moved without the IP.
        """
        members = self._get_members(service)
        return bool(members) and not any(self._find_constraints("colocation", m) for m in members)

    def _constrain_to_service(self, name: str, service: ET.Element) -> Iterator[Edit]:
        """Yield the missing constraints that keep `name` with the service.

        `name` is the ID of a floating IP's resource, or of the group that contains that resource.

        The IP follows the service. The reverse colocation would stop a service that must also run
        with another resource, because Pacemaker would place that resource and the IP independently.
        The order constraint keeps the service off the side of a split-brain that lacks the IP.
        """
        service_id = service.get("id", "")
        if service.tag == "group" and not self._can_prepend_to_group(service_id):
            # Pacemaker does not pass a ban of the IP through a group to the colocations of its
            # members, so the group would stop instead of moving. Follow the first member instead.
            service_id = next(iter(self._get_members(service_id)), service_id)
        action = "colocate_with_promoted" if _is_promotable(service) else "colocate"
        yield from self._create_constraint(action, name, service_id)
        if service.tag in ("group", "primitive"):
            yield from self._create_constraint("start_before", name, service_id)

    def _place_local_resource(self, name: str, group: str) -> Iterator[Edit]:
        """Yield the edits that keep an IP resource and its `IPaddr2` resource on one node.

        The two can start in either order, but both must start before the resources that use the IP.

        Args:
            name: The ID of the IP resource.
            group: The group of the IP resource, or "" if it is not in a group.
        """
        local_id = get_local_id(name)
        if not group or self._get_group(local_id) not in ("", group):
            # Without a shared group, other resources wait only for the IP resource.
            # Starting the local resource before the IP resource makes them wait for both.
            yield from self._create_constraint("colocate", local_id, name)
            yield from self._create_constraint("start_before", local_id, name)
        elif not self._get_group(local_id):
            # A group starts its members in order. With the local resource directly after the IP
            # resource, all later members wait for both.
            yield NewMember(group, local_id, "after", name)

    def _build_edit_command(self, edit: Edit) -> Command:
        """Return the command that creates a constraint or a group, or that extends a group."""
        if isinstance(edit, NewConstraint):
            return self._build(edit.action, id=edit.id, first=edit.first, second=edit.second)
        if isinstance(edit, NewGroup):
            return self._build("create_group", id=edit.id, members=edit.members)
        position = [edit.side, edit.neighbor]
        return self._build("add_to_group", group=edit.group, id=edit.id, position=position)

    def _create_constraint(self, action: str, first: str, second: str) -> Iterator[Edit]:
        """Yield a constraint between two resources, unless it exists.

        `action` is "start_before", "colocate" or "colocate_with_promoted". The resource `first`
        starts before `second`, or is colocated with `second`.

        If the operator already has such a constraint between the two resources, it takes
        precedence. A second one would be rejected as a duplicate, or would form a loop.
        """
        kind, relation = ("order", "then") if action == "start_before" else ("colocation", "with")
        constraint_id = f"{first}-{relation}-{second}"
        if not self._find_constraints(kind, first) & self._find_constraints(kind, second):
            self._check_id_unused(constraint_id)
            yield NewConstraint(action, constraint_id, first, second)

    def _select_arbiter_resources(self, names: Sequence[str]) -> list[str]:
        """Return the IP resources that use `ocf:eip-arbiter:eip` once setup is complete."""
        types = ("", _ARBITER_AGENT, *_STOCK_AGENTS)
        return [name for name in names if self.get_type(name) in types]

    def _plan_stop_unexpected(self, groups: Mapping[str, str]) -> list[multiple_active.Setting]:
        """Return the missing `multiple-active=stop_unexpected` settings, regardless of fencing.

        They apply to setup's `IPaddr2` resources, and to each resource that shares a group with a
        floating IP resource. They do not apply to the floating IP resources themselves.

        Args:
            groups: The group of each IP resource ("" for no group).
        """
        members = [member for group in groups.values() for member in self._get_members(group)]
        names = [member for member in members if member not in self.resources]
        names += [get_local_id(name) for name in self.resources if self.needs_local_resource(name)]
        return multiple_active.plan_stop_unexpected(self.cib, names)

    def _set_multiple_active(self, setting: multiple_active.Setting) -> Command:
        """Return the command that sets `multiple-active`, with an ID that `--leave` recognizes."""
        name, resource = setting.resource, self.find(setting.resource)
        if resource is None:  # This plan has yet to create the local resource or the group.
            if name in map(get_local_id, self.resources):
                return self._build("set_multiple_active", id=name, value=setting.value)
            resource = ET.Element("group")
        # Prefer the resource's first set, because `pcs` edits only that set.
        usable_ids = (
            section.attrib["id"]
            for section in resource.iterfind("meta_attributes[@id]")
            if section.find("rule") is None and not _find_referenced_ids([section], self.cib)
        )
        set_id = next(usable_ids, f"{_ID_PREFIX}meta-{name}")
        update = ET.Element(resource.tag, id=name)
        section = ET.SubElement(update, "meta_attributes", id=set_id)
        attributes = {"name": multiple_active.ATTRIBUTE, "value": setting.value}
        ET.SubElement(section, "nvpair", attributes, id=setting.nvpair_id)
        return ["cibadmin", "--modify", "--xml-text", ET.tostring(update, "unicode")]

    # Removing arbiter resources

    def remove_resources(self, target_agent: str) -> Iterator[Command]:
        """Yield the commands that replace or delete the `ocf:eip-arbiter:eip` resources.

        Args:
            target_agent: The value of `--leave`. `_NO_AGENT` deletes the resources. With any other
                value, `build_replacement` provides the definition that replaces each resource.
        """
        for name in self.resources:
            replacement = self.build_replacement(name, target_agent)
            if replacement is not None:
                yield _build_replace_command(replacement)
            elif self.get_type(name) == _ARBITER_AGENT:
                # Both shells also delete the resource's constraints, and its group if that is left
                # empty.
                yield self._build("delete_resource", id=name)
            # Deleting the local resource in maintenance mode leaves the overlay IP on the network
            # interface. aws-vpc-move-ip takes it over from there. Without an IP resource to follow,
            # a local resource could move away from the node that the routes point to.
            if self.owns_local_resource(name):
                yield self._build("delete_resource", id=get_local_id(name))

    def owns_local_resource(self, name: str) -> bool:
        """Return True if an IP resource has a local resource that setup created."""
        xpath = f".//primitive[@id='{get_local_id(name)}']/*/nvpair[@name='{_CREATED_ATTRIBUTE}']"
        return self.cib.find(xpath) is not None

    def delete_settings(self) -> Iterator[Command]:
        """Yield the commands that delete setup's alert, promotion orders and resource settings.

        A setting whose value the operator has changed now belongs to the operator, and stays.
        The commands also delete the bans that the agents created after partitions merged.
        """
        if self._find_alerts():
            yield _build_delete_command(f'//alert[@path="{ALERT_AGENT}"]')
        for constraint in self.cib.iterfind("configuration/constraints/*"):
            constraint_id = constraint.get("id", "")
            if constraint_id.startswith((_PROMOTION_ORDER_PREFIX, MERGE_BAN_PREFIX)):
                yield _build_delete_command(f'//{constraint.tag}[@id="{constraint_id}"]')
        # Groups come first, so that their members never inherit `block`.
        yield from self._delete_multiple_active("group")
        yield from self._delete_multiple_active("primitive")

    def _delete_multiple_active(self, tag: str) -> Iterator[Command]:
        """Yield the commands that delete setup's setting from each "group" or "primitive"."""
        for setting in multiple_active.find_setup_settings(self.cib, tag):
            yield _build_delete_command(f'//nvpair[@id="{setting.nvpair_id}"]')

    def build_replacement(self, name: str, target_agent: str) -> ET.Element | None:
        """Return the `awseip` or `aws-vpc-move-ip` definition that `--leave` gives a resource.

        If the resource existed before setup, it gets its original definition back. Otherwise, this
        method builds a new definition. Both include the changes that the operator has made since.

        Args:
            name: The ID of the IP resource.
            target_agent: The value of `--leave`: "awseip", "aws-vpc-move-ip", `_NO_AGENT`, or "" if
                the operator gave no value.

        Returns:
            A `primitive` element, or None if no replacement is needed. That is the case if the
            resource is to be deleted (`_NO_AGENT`) or does not use `ocf:eip-arbiter:eip`.

        Raises:
            SetupError: There is no original definition, and `target_agent` is missing or cannot
                manage the floating IP.
        """
        current = copy.deepcopy(self.find(name))
        if current is None or self.get_type(name) != _ARBITER_AGENT or target_agent == _NO_AGENT:
            return None
        # The parameters of the arbiter's resource agent mean nothing to another agent.
        ignored_tags = {"instance_attributes"}
        primitive = self.read_original_definition(name)
        if primitive is None:
            self._check_target_agent(name, target_agent)
            nic = get_parameters(self.find(get_local_id(name))).get("nic", self.default_nic)
            primitive = _create_stock_resource(name, self.addresses[name], nic)
            # The cluster shell chose some of the operations, so a difference need not be a change.
            ignored_tags.add("operations")
        # Any difference from the definition that setup writes is a change by the operator.
        converted = _convert_to_arbiter_resource(primitive, self.cib)
        for definition in (converted, current):
            definition[:] = [section for section in definition if section.tag not in ignored_tags]
        _apply_changes(converted, current, primitive)

        # Route tables may have been added or removed since the original definition was stored.
        tables = _get_route_tables(self.addresses[name]) if name in self.addresses else []
        stored = get_parameters(self.expand(primitive)).get("routing_table", "")
        if tables and set(tables) != set(stored.replace(",", " ").split()):
            _set_attributes(primitive, "instance_attributes", {"routing_table": ",".join(tables)})
        if self.options:
            _set_attributes(primitive, "instance_attributes", self.options)
        return primitive

    def read_original_definition(self, name: str) -> ET.Element | None:
        """Return the definition that a resource had before setup converted it to use the arbiter.

        Setup saves that definition in a meta attribute. Return None if it is missing or invalid.

        A valid definition has the same resource ID and uses `awseip` or `aws-vpc-move-ip` from a
        provider whose name is not a path. Without this check, permission to write meta attributes
        would be enough to make setup run any resource agent as root.
        """
        encoded = _get_values(self.find(name), "meta_attributes").get(_ORIGINAL_ATTRIBUTE, "")
        try:
            original = ET.fromstring(base64.b64decode(encoded))  # noqa: S314 - from the CIB
            expanded = self.expand(original)
        except (ValueError, SyntaxError):  # Invalid XML and invalid references are syntax errors.
            return None
        is_valid = (
            (original.tag, original.get("id"), expanded.get("class")) == ("primitive", name, "ocf")
            and NAME_PATTERN.fullmatch(expanded.get("provider", ""))
            and expanded.get("type") in _STOCK_AGENTS
        )
        return original if is_valid else None

    def _check_target_agent(self, name: str, target_agent: str) -> None:
        """Raise `SetupError` unless a resource can switch to `awseip` or `aws-vpc-move-ip`.

        `target_agent` is the resource agent that the operator passed to `--leave`, or "" if none.
        """
        if not target_agent:
            raise SetupError(
                f"Resource {name} has no previous resource agent to restore.\n"
                f"To keep failover, pass --leave {_AWSEIP} or --leave {_AWS_VPC_MOVE_IP}.\n"
                "To leave the floating IP on this node permanently, run: "
                f"eip-agent setup --leave {_NO_AGENT}"
            )
        # `--leave` takes only one resource agent, but a cluster can have both Elastic IPs and
        # overlay IPs. Either value is then accepted, and each IP gets the agent that can move it.
        usable_agents = set(map(_choose_stock_agent, self.addresses.values()))
        address = self.addresses.get(name)
        if address is None or target_agent not in usable_agents:
            raise SetupError(
                f"eip-agent reports no floating IP for {name} that {target_agent} can move.\n"
                "Run: eip-agent status"
            )
        # Check for an Elastic IP (no route tables) on a secondary private IP (index above 0).
        is_secondary = not _get_route_tables(address) and address["private_ip_index"]
        if is_secondary and "private_ip_address" not in self.options:
            raise SetupError(
                f"Resource {name} uses a secondary private IP, which awseip needs as a parameter.\n"
                "Run this command again with: --option private_ip_address=ADDRESS"
            )

    # Reading the CIB

    def find(self, name: str) -> ET.Element | None:
        """Return the resource or constraint with this ID, or None."""
        return self.cib.find(f"configuration//*[@id='{name}']")

    def resolve(self, name: str) -> ET.Element | None:
        """Like `find`, but return a copy in which references are expanded; see `expand`."""
        element = self.find(name)
        return None if element is None else self.expand(element)

    def _resolve_all(self, xpath: str) -> Iterator[ET.Element]:
        """Return expanded copies of the elements at a path below `configuration`."""
        return map(self.expand, self.cib.iterfind(f"configuration/{xpath}"))

    def expand(self, element: ET.Element) -> ET.Element:
        """Return a copy of an element that includes what its `template` and `id-ref`s refer to.

        Attribute sets are sorted by precedence, so the last value of a name is the effective one.
        Rules are not evaluated. The copy repeats IDs, so it must not be written to the CIB.
        """
        reference = element.get("template") or element.get("id-ref")
        base = self.find(reference) if reference else None
        if base is None:
            base = ET.Element(element.tag)
        expanded = ET.Element(element.tag, {**base.attrib, **element.attrib})
        children = map(self.expand, [*base, *element])
        expanded[:] = sorted(children, key=lambda child: float(child.get("score", "0")))
        return expanded

    def _get_setting(self, section: str, name: str) -> str:
        """Return a value from `crm_config` or `rsc_defaults` in lowercase, or "" if it is unset."""
        return _get_values(next(self._resolve_all(section), None), "*").get(name, "").lower()

    def _find_constraints(self, kind: str, name: str) -> set[str]:
        """Return the IDs of the "colocation", "order" or other constraints on a resource.

        A constraint can refer to the resource directly, or through a set, a template or a tag.
        """
        names = {name, *(e.get("template", name) for e in self._resolve_all(f"/*[@id='{name}']"))}
        tags = self.cib.iterfind("configuration/tags/tag")
        names |= {tag.get("id", "") for tag in tags if any(ref.get("id") in names for ref in tag)}
        return {
            constraint.get("id", "")
            for constraint in self._resolve_all(f"constraints/rsc_{kind}")
            for element in constraint.iter()
            if names.intersection(map(element.get, ("id", "rsc", "with-rsc", "first", "then")))
        }

    def exists(self, name: str) -> bool:
        """Return True if the CIB has a resource or constraint with this ID."""
        return self.find(name) is not None

    def get_type(self, name: str) -> str:
        """Return the type of a resource, or "" if the resource does not exist.

        The type is `_ARBITER_AGENT`, the name of another agent such as "awseip", or else an XML tag
        such as "group".
        """
        element = self.resolve(name)
        if element is None:
            return ""
        if element.get("provider") == "eip-arbiter":
            return _ARBITER_AGENT
        return element.get("type", element.tag)

    def is_new(self, name: str) -> bool:
        """Return True if setup has created this floating IP resource, or has yet to create it.

        The result is False for a resource that setup converts from `awseip` or `aws-vpc-move-ip`. A
        converted resource keeps its group and constraints, whereas setup must add them for a new
        resource.
        """
        if self.get_type(name) == _ARBITER_AGENT:
            return self.read_original_definition(name) is None
        return not self.exists(name)

    def _get_group(self, name: str) -> str:
        """Return the ID of the group that contains a resource, or "" if there is none."""
        group = self.cib.find(f"configuration/resources//group/primitive[@id='{name}']/..")
        return "" if group is None else group.get("id", "")

    def _get_members(self, group: str) -> list[str]:
        """Return the IDs of a group's members, or an empty list if there is no such group."""
        members = self.cib.iterfind(f"configuration/resources//group[@id='{group}']/primitive")
        return [member.get("id", "") for member in members]

    def _find_alerts(self) -> list[ET.Element]:
        return self.cib.findall(f"configuration/alerts/alert[@path='{ALERT_AGENT}']")

    def _build(self, action: str, **fields: str | list[str]) -> Command:
        return build_shell_command(self.cluster_shell, action, **fields)


def _describe_order(order: MissingOrder) -> str:
    """Return a message that explains why setup adds a promotion order, or why it cannot."""
    if order.would_loop:
        return f"Warning: {order.describe()}. {LOOP_REMEDIATION}"
    return (
        f"{order.resource} will start after {order.clone} is promoted, "
        "because a failed start before the promotion can lose data."
    )


# Properties of the cluster, of resources and of floating IPs


def is_in_maintenance_mode(cib: ET.Element) -> bool:
    """Return True if the whole cluster is in maintenance mode."""
    nvpairs = cib.iterfind(MAINTENANCE_MODE_XPATH)
    return any(nvpair.get("value", "").lower() in TRUE_VALUES for nvpair in nvpairs)


def get_parameters(primitive: ET.Element | None) -> dict[str, str]:
    """Return the parameters that are set directly on a resource, by name."""
    return _get_values(primitive, "instance_attributes")


def _get_values(element: ET.Element | None, tag: str) -> dict[str, str]:
    """Return the values in an element's attribute sets of one kind. Later values win."""
    nvpairs = () if element is None else element.iterfind(f"{tag}/nvpair")
    return {nvpair.get("name", ""): nvpair.get("value", "") for nvpair in nvpairs}


def _is_promotable(resource: ET.Element) -> bool:
    """Return True for a promotable clone or bundle, including the legacy names of both."""
    if resource.tag == "bundle":
        return any(part.get("promoted-max", part.get("masters", "0")) != "0" for part in resource)
    promotable = _get_values(resource, "meta_attributes").get("promotable", "").lower()
    return resource.tag == "master" or (resource.tag == "clone" and promotable in TRUE_VALUES)


def _get_route_tables(address: Mapping[str, Any]) -> list[str]:
    """Return the route table IDs of an overlay IP, or an empty list for an Elastic IP.

    An overlay IP has no EC2 allocation ID, so its `allocation_id` field holds its route tables and
    destination instead: `rtb-1,rtb-2:10.99.0.10/32`.
    """
    tables = str(address["allocation_id"]).partition(":")[0]
    return tables.split(",") if tables.startswith("rtb-") else []


def _choose_stock_agent(address: Mapping[str, Any]) -> str:
    """Return "aws-vpc-move-ip" for an overlay IP, or "awseip" for an Elastic IP."""
    return _AWS_VPC_MOVE_IP if _get_route_tables(address) else _AWSEIP


# Resource definitions as XML


def _convert_to_arbiter_resource(primitive: ET.Element, cib: ET.Element) -> ET.Element:
    """Return an `ocf:eip-arbiter:eip` definition that replaces `primitive`.

    The original definition is saved in a meta attribute, so that `--leave` can restore it.

    The ID, the meta attributes and the utilization are kept, so that constraints and other
    references to the resource remain valid. A resource cannot override its template's resource
    agent, so it gets copies of the template's meta attributes and utilization from `cib` instead.
    """
    original = copy.deepcopy(primitive)
    for element in original.iter():
        element.text = element.tail = None  # Remove the indentation.
    converted = _create_primitive(original.get("id", ""), "eip-arbiter", "eip", _ARBITER_OPERATIONS)
    converted.extend(copy.deepcopy(section) for section in original if section.tag in _KEPT_TAGS)
    encoded = base64.b64encode(ET.tostring(original)).decode()
    attributes = {**_ARBITER_META, _ORIGINAL_ATTRIBUTE: encoded}
    prefix = f"{_ID_PREFIX}{original.get('id')}"
    if _has_simple_meta_attributes(original, cib):
        _set_attributes(converted, "meta_attributes", attributes)
    else:
        overrides = ET.SubElement(
            converted, "meta_attributes", id=f"{prefix}-meta", score="INFINITY"
        )
        for name, value in attributes.items():
            ET.SubElement(overrides, "nvpair", id=f"{prefix}-{name}", name=name, value=value)
    inherited = cib.iterfind(f".//template[@id='{original.get('template', '')}']/*")
    for section in (copy.deepcopy(section) for section in inherited if section.tag in _KEPT_TAGS):
        for element in section.iter():
            if "id" in element.attrib:
                element.set("id", f"{prefix}-from-{element.get('id')}")
                section.attrib.setdefault("score", "-1")  # The resource's own sets take precedence.
        converted.append(section)
    return converted


def _has_simple_meta_attributes(primitive: ET.Element, cib: ET.Element) -> bool:
    """Return True if a value in the first `meta_attributes` set always applies, and only here.

    That is not the case with several sets, with rules, or with sets that other resources share.
    """
    parts = [part for section in primitive.iterfind("meta_attributes") for part in section.iter()]
    return (
        sum(part.tag != "nvpair" for part in parts) <= 1
        and not any(part.get("id-ref") for part in parts)
        and not _find_referenced_ids(parts, cib)
    )


def _find_referenced_ids(elements: Sequence[ET.Element], cib: ET.Element) -> set[str]:
    """Return the IDs of those elements that an `id-ref` in the CIB refers to."""
    references = {element.get("id-ref", "") for element in cib.iterfind(".//*[@id-ref]")}
    return references.intersection(element.get("id") for element in elements)


def _apply_changes(before: ET.Element, after: ET.Element, target: ET.Element) -> None:
    """Change `target` in the same way in which `before` was changed to `after` (a three-way merge).

    IDs are not compared, because the cluster shells generate new IDs when they edit an element.
    """
    changed = {key: value for key, value in after.items() if before.get(key) != value}
    target.attrib.update({key: value for key, value in changed.items() if key != "id"})
    old, new, kept = map(_index_children, (before, after, target))
    for key in (old.keys() - new.keys()) & kept.keys():
        target.remove(kept[key])
    new.pop((_ORIGINAL_ATTRIBUTE, 0), None)
    for key, child in new.items():
        merged = kept.get(key, ET.Element(child.tag))
        _apply_changes(old.get(key, ET.Element(child.tag)), child, merged)
        # An element that `target` lacks is added only if the element is new or contains a change.
        if key not in kept and (key not in old or merged.attrib or len(merged)):
            merged.attrib.update(child.attrib)
            target.append(merged)


def _index_children(parent: ET.Element) -> dict[tuple[str, int], ET.Element]:
    """Return an element's children by their name or tag, and by their position among namesakes."""
    names = [child.get("name") or child.get("id-ref") or child.tag for child in parent]
    return {(name, names[:index].count(name)): parent[index] for index, name in enumerate(names)}


def _create_stock_resource(name: str, address: Mapping[str, Any], nic: str) -> ET.Element:
    """Return a new `awseip` or `aws-vpc-move-ip` definition for a floating IP.

    For `aws-vpc-move-ip`, the caller must add the `routing_table` parameter.
    """
    agent = _choose_stock_agent(address)
    if agent == _AWS_VPC_MOVE_IP:
        parameters = {"ip": address["address"], "interface": nic}
    else:
        parameters = {"elastic_ip": address["address"], "allocation_id": address["allocation_id"]}
    primitive = _create_primitive(name, "heartbeat", agent, _STOCK_OPERATIONS)
    _set_attributes(primitive, "instance_attributes", parameters)
    return primitive


def _create_primitive(
    name: str, provider: str, agent: str, operations: Mapping[str, tuple[str, str]]
) -> ET.Element:
    """Return an OCF `primitive` element. `operations` maps names to (interval, timeout)."""
    attributes = {"id": name, "class": "ocf", "provider": provider, "type": agent}
    primitive = ET.Element("primitive", attributes)
    section = ET.SubElement(primitive, "operations")
    for operation, (interval, timeout) in operations.items():
        op_id = f"{name}-{operation}-interval-{interval}"
        ET.SubElement(section, "op", id=op_id, name=operation, interval=interval, timeout=timeout)
    return primitive


def _set_attributes(primitive: ET.Element, tag: str, values: Mapping[str, str]) -> None:
    """Add or replace values in a resource's `instance_attributes` or `meta_attributes`."""
    section = primitive.find(tag)
    if section is None:
        section = ET.SubElement(primitive, tag, id=f"{primitive.get('id')}-{tag}")
    section[:] = [nvpair for nvpair in section if nvpair.get("name") not in values]
    for name, value in values.items():
        ET.SubElement(section, "nvpair", id=f"{section.get('id')}-{name}", name=name, value=value)


# Command syntax

_SHELL_TEMPLATES = {
    "pcs": {
        "set_maintenance_mode": "property set maintenance-mode={value}",
        "create_alert": "alert create id=eip-agent path={path}",
        "create_arbiter_resource": "resource create {id} ocf:eip-arbiter:eip "
        "op start timeout=60s monitor interval=10s meta {meta}",
        "create_local_resource": "resource create {id} ocf:heartbeat:IPaddr2 "
        "{parameters} op monitor interval=10s meta {meta}",
        # Without --force, both shells would stop the resource first.
        "delete_resource": "resource delete --force {id}",
        "set_multiple_active": "resource meta {id} multiple-active={value}",
        "create_group": "resource group add {id} {members}",
        "add_to_group": "resource group add {group} {id} --{position}",
        "colocate": "constraint colocation add {first} with {second} id={id}",
        "colocate_with_promoted": "constraint colocation add {first} "
        "with Promoted {second} id={id}",
        "start_before": "constraint order {first} then {second} id={id}",
        "start_after_promotion": "constraint order promote {clone} then start {resource} "
        "symmetrical=false kind=Optional id={id}",
        "allow_on_cluster_nodes": "constraint location {resource} "
        "rule constraint-id={id} score=0 #kind eq cluster",
        "sync_corosync_conf": "cluster sync corosync",
    },
    "crm": {
        "set_maintenance_mode": "configure property maintenance-mode={value}",
        "create_alert": "configure alert eip-agent {path}",
        "create_arbiter_resource": "configure primitive {id} ocf:eip-arbiter:eip "
        "op start timeout=60s interval=0 op monitor interval=10s meta {meta}",
        "create_local_resource": "configure primitive {id} ocf:heartbeat:IPaddr2 "
        "params {parameters} op monitor interval=10s meta {meta}",
        "delete_resource": "--force configure delete {id}",
        "set_multiple_active": "resource meta {id} set multiple-active {value}",
        "create_group": "configure group {id} {members}",
        "add_to_group": "configure modgroup {group} add {id} {position}",
        "colocate": "configure colocation {id} inf: {first} {second}",
        "colocate_with_promoted": "configure colocation {id} inf: {first} {second}:Promoted",
        "start_before": "configure order {id} Mandatory: {first} {second}",
        "start_after_promotion": "configure order {id} Optional: {clone}:promote {resource}:start "
        "symmetrical=false",
        "allow_on_cluster_nodes": "configure location {id} {resource} rule 0: #kind eq cluster",
        "sync_corosync_conf": "corosync push",
    },
}


def build_shell_command(shell: str, action: str, **fields: str | list[str]) -> Command:
    """Return the command for an action in the syntax of a cluster shell.

    Args:
        shell: `pcs` or `crm`.
        action: The name of a template in `_SHELL_TEMPLATES`.
        **fields: The values of the template's fields. A list expands to several arguments.
    """
    quoted = {
        name: shlex.quote(value) if isinstance(value, str) else shlex.join(value)
        for name, value in fields.items()
    }
    return [shell, *shlex.split(_SHELL_TEMPLATES[shell][action].format(**quoted))]


def _build_replace_command(primitive: ET.Element) -> Command:
    """Return the `cibadmin` command that replaces the definition of a resource.

    Neither `pcs` nor `crm` can change the agent of a resource. They would have to delete the
    resource, which also deletes its constraints.
    """
    xml = ET.tostring(primitive, "unicode")
    return ["cibadmin", "--replace", "--scope", "resources", "--xml-text", xml]


def _build_marker_command(node: str, value: str) -> Command:
    """Return the command that writes a node's `SetupMarker` to an attribute set of its own."""
    options = ["--name", _MARKER_ATTRIBUTE, "--update", value, "--set-name", _ID_PREFIX + node]
    return ["crm_attribute", "--node", node, *options]


def _build_delete_command(xpath: str) -> Command:
    """Return the command that deletes the matching elements and the containers that they needed.

    `pcs`, `crm` and `crm_attribute` would leave an empty container behind. An attribute set is
    deleted only if setup created it and the operator has added nothing to it.
    """
    container = f'parent::*[count(*)=1][self::alerts or starts-with(@id,"{_ID_PREFIX}")]'
    return ["cibadmin", "--delete-all", "--force", "--xpath", f"{xpath}|{xpath}/{container}"]
