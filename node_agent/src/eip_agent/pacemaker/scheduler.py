"""Predicts where Pacemaker would run a resource after a node failure.

For each resource that the agent watches, `predict_placements` determines whether the resource could
run on this node (`could_run`), and which node would take over (`next_node`) from the *holder*, the
node that has the resource's floating IP. The agent reports both predictions to the arbiter, the
service on AWS that moves IPs.

A `could_run` of False does not make a node ineligible for automatic failover. The arbiter's rules
assign the IP to a node on which Pacemaker really starts the resource, and ignore predictions. To
exclude a node, use a Pacemaker constraint or the `nofailover` tag (see the arbiter's
`RuleContext.ineligible_reason`). The arbiter uses a `could_run` of False to:

- Show the node as not ready or degraded in status and alerts, detect outages, and choose the advice
  for operators. It also skips its EC2 dry runs for a standby node that is not ready.
- Predict the outcome of a node failure for an operator, if `next_node` names no node.
- Refuse an operator's failover request to the node. A forced request is still accepted. So is a
  request that would lift a ban, if the arbiter caused that ban by refusing a start.
- Decide whether another node could serve after EC2 has denied a move. Only then does the arbiter
  fail the start on the move's target, so that Pacemaker tries another node.
- Decide whether to recall its vote from the node, when the arbiter is the quorum device of a
  partitioned two-node cluster.

Pacemaker's own scheduler evaluates the rules, scores, fail counts and constraints on a copy of the
CIB. Its simulation assumes that all starts and fencing actions succeed, so this module checks those
separately. The scheduler does not explain its decisions, so the most likely reason is taken from
`status`, the parsed output of `crm_mon`. If a command fails, the prediction is unknown (None).
"""

from __future__ import annotations

import dataclasses
import itertools
import re
import xml.etree.ElementTree as ET
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import NamedTuple, Optional

from eip_contract.report import MissingService, ReasonCode
from eip_contract.validation import NAME_PATTERN

from eip_agent.pacemaker.cib import (
    Cib,
    ClusterTooLargeError,
    Scenario,
    Simulation,
    SimulationResult,
    check_cib_complete,
    find_remote_nodes,
    parse_xml,
)
from eip_agent.pacemaker.constraints import (
    INFINITY,
    PROMOTED_ROLES,
    UNPROMOTED_ROLES,
    expand,
    find_reachable,
    is_mandatory_order,
    is_symmetrical_order,
    list_pairs,
    parse_score,
)
from eip_agent.pacemaker.corosync import is_quorate_without
from eip_agent.pacemaker.crm_mon import (
    find_assigned_nodes,
    find_duplicates,
    find_failed_resources,
    find_failed_starts,
    find_group_or_self,
    find_not_installed,
    find_primitives,
    find_running_nodes,
    find_top_level,
    find_unpromoted,
    get_base_name,
    get_cluster_options,
    is_unpromoted,
    parse_crm_mon,
)
from eip_agent.report import to_report_text
from eip_agent.state import NodeState, Placement
from eip_agent.system import CommandError, check_command

_MAX_FAILED_STARTS_TESTED = 4
"""Limits the extra simulations that identify which failed start blocks a resource."""
_MAX_FENCING_DEVICES = 8
"""Limits the devices that are checked for a node, because each can take several commands."""
_FENCER_TIMEOUT_SECONDS = 12
"""Allows time for Pacemaker's fencer daemon to ask a device which nodes it can fence."""
_STONITH_ADMIN_TIMEOUT_SECONDS = _FENCER_TIMEOUT_SECONDS + 3.0

_WATCHDOG_DEVICE = "watchdog"
_ZERO_OR_UNSET_DURATION = re.compile(r"0*[a-z]*\Z")
_LIST_SEPARATOR = re.compile(r"[\s,;]+")
_RESOURCE_TAGS = ("resource", "group", "clone", "bundle")
_COMMAND_CONSTRAINT_PREFIXES = ("cli-ban-", "cli-prefer-")
"""Pacemaker's prefixes for the IDs of the constraints that `crm_resource` creates."""
_REASON_BY_CLUSTER_OPTION = {
    "maintenance-mode": ReasonCode.MAINTENANCE_MODE,
    "stop-all-resources": ReasonCode.STOP_ALL_RESOURCES,
}
_REASON_BY_NODE_STATE = {
    "standby_onfail": ReasonCode.NODE_STANDBY,
    "standby": ReasonCode.NODE_STANDBY,
    "maintenance": ReasonCode.NODE_MAINTENANCE,
    "shutdown": ReasonCode.NODE_SHUTDOWN,
}
_NO_NODE = ""
"""The value of `Placement.next_node` if no node would take over. None means unknown."""


class Reason(NamedTuple):
    """Why a resource would not run, or why the prediction is unknown.

    Attributes:
        code: The reason, for programs.
        message: The reason, for display.
        subject: The resource or constraint that is responsible, or "".
    """

    code: ReasonCode
    message: str
    subject: str = ""


FenceResult = tuple[Optional[bool], Optional[Reason]]
"""A pair (can_fence, reason). `can_fence` is True if fencing would succeed, False if it would fail,
and None if the outcome is unknown. `reason` explains a result of False or None."""

_PROMOTION_UNKNOWN = Reason(
    ReasonCode.PROMOTION_UNKNOWN,
    "the clone would start, but its promotion depends on its resource agent",
)
_LEFT_STOPPED = Reason(ReasonCode.LEFT_STOPPED, "Pacemaker's scheduler would leave it stopped")


def predict_placements(cib: Cib, holders: Mapping[str, str]) -> dict[str, Placement]:
    """Predict for each watched resource whether it could run here, and where it would fail over.

    Args:
        cib: A copy of the live CIB. `cib.settings.resources` lists the watched resources.
        holders: By resource, the node that has its floating IP. Missing or "" if there is none.

    Raises:
        CommandError: A tool failed, or the CIB is incomplete or too large.
        OSError: A copy of the CIB could not be read or written.
    """
    check_cib_complete(cib.root)
    forecast = _PlacementForecast(cib, holders)
    return {name: forecast.predict(name) for name in cib.settings.resources}


def build_unknown_placements(resources: Iterable[str], error: Exception) -> dict[str, Placement]:
    """Return a `Placement` for each resource stating that `error` prevented a prediction."""
    is_too_large = isinstance(error, ClusterTooLargeError)
    code = ReasonCode.CLUSTER_TOO_LARGE if is_too_large else ReasonCode.SCHEDULER_UNAVAILABLE
    return dict.fromkeys(resources, Placement(reason=to_report_text(str(error)), reason_code=code))


class _PlacementForecast:
    """Predicts the placement of resources from one copy of the CIB.

    Attributes:
        _holders: By resource, the node that has its floating IP. Missing or "" if there is none.
        _status: The parsed output of `crm_mon` before any simulated failure.
        _membership: The current quorum and nodes. Its `members` are the nodes in this partition.
        _required: Maps each watched resource to all resources that its service needs on one node.
    """

    def __init__(self, cib: Cib, holders: Mapping[str, str]) -> None:
        settings = cib.settings
        self._cib = cib
        self._holders = holders
        self._status = cib.status
        view = parse_crm_mon(cib.crm_mon, settings.node_name, settings.resources)
        if view.state in ("offline", "unknown"):
            raise CommandError(f"crm_mon does not show the state of {settings.node_name}")
        self._membership = view.membership
        self._graph = ServiceGraph(cib)
        self._required = {name: self._find_required_resources(name) for name in settings.resources}
        self._simulation = Simulation(cib, self._status, set().union(*self._required.values()))
        self._fencing = FencingForecast(self._simulation)
        # Without quorum, the tool exits with a nonzero status, but its output is still valid.
        self._quorum_output = check_command(
            "corosync-quorumtool", "-s", success_statuses=(0, 1, 2)
        ).output

    def predict(self, name: str) -> Placement:
        """Predict whether a resource could run on this node, and where it would fail over."""
        could_run, local_reason = self._predict_could_run(name)
        next_node, failover_reason = self._predict_next_node(name)
        code, message, subject = local_reason or failover_reason or (None, "", "")
        # If `subject` is a constraint's ID, the alert advises the operator to delete the
        # constraint. Keep the ID only for a constraint that names a node. A rule-based constraint
        # reacts to a fault, such as lost connectivity, which the operator should fix instead.
        node_constraints = self._cib.root.iterfind(".//rsc_location[@node]")
        node_constraint_ids = (constraint.get("id") for constraint in node_constraints)
        if code is ReasonCode.BANNED_BY_CONSTRAINT and subject not in node_constraint_ids:
            subject = ""
        result = Placement(
            could_run, next_node, to_report_text(message), code, reason_subject=subject
        )
        return dataclasses.replace(result, service=self._graph.find_service(name))

    def _find_required_resources(self, name: str) -> tuple[str, ...]:
        """Return the resources that a node must be able to run to take over the resource `name`.

        These are `name` itself and the following parts of its service (see `ServiceGraph`):

        - The members of its group, unless they are disabled.
        - The parts that now run on the same node as `name`, unless they are disabled.
        - The parts that `name` depends on, even if they are disabled or stopped.
        """
        graph, status = self._graph, self._status
        nodes, service = find_running_nodes(status, name), graph.find_service(name)
        running = [part for part in service if nodes & find_running_nodes(status, part)]
        members = graph.expand(find_group_or_self(status, name))
        enabled = [part for part in (*members, *running) if not graph.find_disabled(part)]
        prerequisites = [part for part in graph.find_prerequisites(name) if part in service]
        return tuple(dict.fromkeys((name, *enabled, *prerequisites)))

    def _predict_could_run(self, name: str) -> tuple[bool | None, Reason | None]:
        """Predict whether this node could take over a resource.

        Two scenarios are tried: all other nodes fail, or only the node with the floating IP (the
        holder) fails. Both assume quorum and successful fencing, which `_predict_next_node` checks.

        Returns:
            (True, None) if the resource would run on this node in at least one scenario.
            (False, reason) if it would run on this node in neither scenario.
            (None, reason) if the outcome depends on a promotion or on the retry of a failed start.
        """
        node = self._cib.settings.node_name
        required = self._required[name]
        peers = frozenset(self._membership.members) - {node}
        # Remote and guest nodes are put in standby mode, so that they cannot take the resource.
        peers_fail = Scenario(peers, quorate=True, standby_nodes=find_remote_nodes(self._status))
        nodes_to_fail, _ = self._select_nodes_to_fail(name)
        holder_fails = dataclasses.replace(peers_fail, failed=nodes_to_fail - {node})
        for scenario in (peers_fail, holder_fails):
            if self._would_all_run(required, scenario, node):
                reason = self._check_failed_starts(required, scenario, node)
                return (None, reason) if reason else (True, None)

        # Neither scenario runs all required resources on this node. Find out why.
        result = self._simulation.run(peers_fail)
        if all(node in result.running_if_promoted[resource] for resource in required):
            return None, _PROMOTION_UNKNOWN
        stopped = [resource for resource in required if node not in result.running[resource]]
        reasons = {resource: _explain_stopped(self._status, resource, node) for resource in stopped}
        # Prefer a specific reason to the generic LEFT_STOPPED. In `min`, False sorts before True.
        cause = min(stopped, key=lambda resource: reasons[resource].code is ReasonCode.LEFT_STOPPED)
        top_level = find_top_level(self._status, cause)
        if top_level is None or top_level is find_top_level(self._status, name):
            return False, reasons[cause]
        # The cause is a colocated resource outside the group, so the reason names that resource.
        code, message, subject = reasons[cause]
        if code is ReasonCode.BANNED_BY_COMMAND:
            code = ReasonCode.DEPENDENCY_BANNED_BY_COMMAND
        message = f"colocated resource {get_base_name(top_level)}: {message}"
        return False, Reason(code, message, subject)

    def _predict_next_node(self, name: str) -> tuple[str | None, Reason | None]:
        """Predict which node would run a resource if the node with its floating IP failed.

        Returns:
            (node name, None) if that node would take over.
            (`_NO_NODE`, reason) if no node would take over.
            (None, reason) if the outcome cannot be predicted.
        """
        failed, reason = self._select_nodes_to_fail(name)
        if reason:
            return None, reason
        quorate: bool | None = self._membership.quorate
        if failed:
            failed_ids = [self._membership.node_ids.get(node, 0) for node in failed]
            quorate = is_quorate_without(self._quorum_output, failed_ids)
        # If quorum cannot be predicted, simulate both cases. They may have the same result.
        quorum_cases = (True, False) if quorate is None else (quorate,)
        results = [self._simulate_failover(name, Scenario(failed, case)) for case in quorum_cases]
        prefix = f"without {' and '.join(sorted(failed))}, " if failed else ""
        if len({node for node, _ in results}) > 1:
            message = f"{prefix}failover depends on the quorum, which cannot be predicted"
            return None, Reason(ReasonCode.QUORUM_UNKNOWN, message)
        next_node, reason = results[0]
        if quorate is False and reason and reason.code is ReasonCode.LEFT_STOPPED:
            message = f"{prefix}the cluster would not be quorate"
            return _NO_NODE, Reason(ReasonCode.NO_QUORUM, message)
        return next_node, reason

    def _select_nodes_to_fail(self, name: str) -> tuple[frozenset[str], Reason | None]:
        """Select the node whose failure to simulate for a resource.

        This is the node that has the floating IP (the holder). If no cluster node is known to have
        the IP, it is the node on which the resource is active.

        Returns:
            ({node}, None) if a node was selected.
            (empty set, None) if there is no such node, or if it is already down.
            (empty set, reason) if the choice is ambiguous: the resource is active on several nodes.
        """
        members = frozenset(self._membership.members)
        holder = self._holders.get(name, "")
        # `node_ids` has an entry for every configured node, even one that is down.
        if holder in self._membership.node_ids:
            return members & {holder}, None
        nodes = find_running_nodes(self._status, name) or find_assigned_nodes(self._status, name)
        nodes &= members
        if len(nodes) > 1:
            node_list = " and ".join(sorted(nodes))
            message = f"the resource is active on {node_list}, and the IP's location is unknown"
            return frozenset(), Reason(ReasonCode.ACTIVE_NODE_UNKNOWN, message)
        return nodes, None

    def _simulate_failover(self, name: str, scenario: Scenario) -> tuple[str | None, Reason | None]:
        """Predict which node would run a resource in one scenario.

        Returns:
            (node name, None) if that node would run the resource.
            (`_NO_NODE`, reason) if the resource would stay stopped, or if fencing would fail.
            (None, reason) if the outcome cannot be predicted.
        """
        result = self._simulation.run(scenario)
        if not result.running[name]:
            if result.running_if_promoted[name]:
                return None, _PROMOTION_UNKNOWN
            return _NO_NODE, _LEFT_STOPPED
        # A clone can run on several nodes. Report the first by name.
        node = min(result.running[name])
        # A report to the arbiter can contain only names that match this pattern.
        if not NAME_PATTERN.match(node):
            message = "the resource would run on a node whose name is not supported"
            return None, Reason(ReasonCode.NODE_NAME_UNSUPPORTED, message)
        can_fence, reason = self._fencing.predict(scenario)
        if not can_fence:
            return (None if can_fence is None else _NO_NODE), reason
        reason = self._check_failed_starts((name,), scenario, node)
        return (None, reason) if reason else (node, None)

    def _check_failed_starts(
        self, resources: Collection[str], scenario: Scenario, node: str
    ) -> Reason | None:
        """Check whether `resources` can run on `node` only if a failed start succeeds on retry.

        Return a reason that names the failed start, or None if no retry is needed. In
        `crm_simulate`, every retry succeeds, so this method simulates the failures as permanent.
        """

        def is_blocked_by(*failures: tuple[str, str]) -> bool:
            with_bans = dataclasses.replace(scenario, banned=frozenset(failures))
            return not self._would_all_run(resources, with_bans, node)

        # Each failure is a (resource, node) pair. Failures on `node` sort first.
        failures = sorted(
            find_failed_starts(self._status), key=lambda pair: (pair[1] != node, pair)
        )
        if not failures or not is_blocked_by(*failures):
            return None
        # Prefer to report a failure that blocks the resources by itself.
        cause = next(filter(is_blocked_by, failures[:_MAX_FAILED_STARTS_TESTED]), failures[0])
        return _explain_failed_start(self._status, *cause)

    def _would_all_run(self, resources: Iterable[str], scenario: Scenario, node: str) -> bool:
        """Return True if all the resources would run on `node` at the end of the scenario."""
        result = self._simulation.run(scenario)
        return all(node in result.running[name] for name in resources)


class FencingForecast:
    """Predicts whether the surviving nodes could fence a failed node.

    If they cannot, Pacemaker never recovers that node's resources. The prediction has two sources.
    The local fencer (`pacemaker-fenced`) lists the devices that can fence a node. The simulation
    shows which devices would still run, because they are not disabled, banned or failed.
    """

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self._cib = simulation.cib
        self._devices_by_target: dict[str, frozenset[str]] = {}
        self._fencer_error = ""

    def predict(self, scenario: Scenario, *extra_targets: str) -> FenceResult:
        """Predict whether all fencing that a scenario requires would succeed.

        `extra_targets` are nodes to check even if the simulation does not fence them.

        Returns:
            (True, None) if every target could be fenced.
            (False, reason) if a target could not be fenced.
            (None, reason) if the outcome is unknown. For example, Pacemaker may be retrying the
            failed start of a required device.
        """
        status = self._simulation.initial_status
        result = self._simulation.run(scenario)
        targets = result.fenced.union(extra_targets)
        can_fence, reason = self._check_targets(targets, result)
        failures = frozenset(
            (name, node) for name, node in find_failed_starts(status) if name in result.devices
        )
        if can_fence and targets and failures:
            # A simulated retry always succeeds. Check again with these failures made permanent.
            with_bans = self._simulation.run(dataclasses.replace(scenario, banned=failures))
            can_still_fence, _ = self._check_targets(targets, with_bans)
            if not can_still_fence:
                return None, _explain_failed_start(status, *min(failures))
        return can_fence, reason

    def _check_targets(self, targets: Iterable[str], result: SimulationResult) -> FenceResult:
        """Predict whether all the nodes in `targets` could be fenced.

        Return (False, reason) if any target could not be fenced. Otherwise, return (None, reason)
        if the outcome for any target is unknown, and (True, None) if all could be fenced.
        """
        # Map each fencing device to the surviving nodes on which it would run.
        devices = {name: nodes - result.fenced for name, nodes in result.devices.items()}
        results = [self._check_target(target, devices) for target in sorted(targets)]
        for worst in (False, None):
            for can_fence, reason in results:
                if can_fence is worst:
                    return can_fence, reason
        return True, None

    def _check_target(self, target: str, devices: Mapping[str, frozenset[str]]) -> FenceResult:
        """Predict whether the node `target` could be fenced.

        `devices` maps each fencing device to the nodes on which it would run. The first item of the
        result is True (fencing would succeed), False (it would fail) or None (unknown).
        """
        # A device counts only if it would run on a node other than the one to be fenced.
        running = {name: nodes - {target} for name, nodes in devices.items() if nodes - {target}}
        # The devices that this node's fencer lists for the target, or None if the query failed.
        local_devices = self._query_fencer(target) if running else frozenset()
        # By device, whether it can fence the target. None means unknown.
        can_fence: dict[str, bool | None] = {}
        for name, nodes in sorted(running.items())[:_MAX_FENCING_DEVICES]:
            if local_devices and name in local_devices:
                can_fence[name] = True
            elif nodes == {self._cib.settings.node_name}:
                # The device would run only on this node, whose fencer did not list it.
                can_fence[name] = False
            else:
                # The device would run on another node, so rely on its configured host list.
                can_fence[name] = self._is_configured_for(name, target)
        usable = {name for name in can_fence if can_fence[name]}
        if local_devices is not None and self._has_enough_devices(target, usable):
            return True, None
        if self._has_watchdog(target, devices):
            return True, None
        if local_devices is None:
            message = f"whether {target} can be fenced is not known: {self._fencer_error}"
            return None, Reason(ReasonCode.FENCING_UNKNOWN, message)
        if unknown := [name for name in can_fence if can_fence[name] is None]:
            message = (
                f"only another node can check whether {' and '.join(unknown)} can fence {target}"
            )
            return None, Reason(ReasonCode.FENCING_UNKNOWN, message)
        if running:
            message = f"nothing could fence {target}: no device or fencing level for it is usable"
        else:
            message = f"nothing could fence {target}: no fencing device would run"
        return False, Reason(ReasonCode.NO_FENCING, message)

    def _has_enough_devices(self, target: str, usable: set[str]) -> bool:
        """Return True if the `usable` fencing devices are enough to fence the node `target`.

        If the node has fencing levels, all devices of one level must be usable. Otherwise, one
        usable device is enough.
        """
        levels: dict[str, set[str]] = {}
        for level in self._find_fencing_levels(target):
            devices = _LIST_SEPARATOR.split(level.get("devices", "").strip())
            levels.setdefault(level.get("index", ""), set()).update(devices)
        if levels:
            return any(devices <= usable for devices in levels.values())
        return bool(usable)

    def _find_fencing_levels(self, target: str) -> list[ET.Element]:
        """Return the `<fencing-level>` elements that apply to the node `target`.

        Levels that name the node take precedence over levels that match by pattern or attribute.
        """
        cib = self._cib.root
        levels = cib.findall("configuration/fencing-topology/fencing-level")
        by_name = [level for level in levels if level.get("target", "").lower() == target.lower()]
        pairs = cib.iterfind(
            f"configuration/nodes/node[@uname='{target}']/instance_attributes/nvpair"
        )
        attributes = {(pair.get("name"), pair.get("value")) for pair in pairs}
        return by_name or [
            level
            for level in levels
            if _matches_target_pattern(level.get("target-pattern", ""), target)
            or (level.get("target-attribute"), level.get("target-value")) in attributes
        ]

    def _query_fencer(self, target: str) -> frozenset[str] | None:
        """Ask the local fencer which devices can fence a node. Results are cached.

        Return None if the fencer cannot be queried. `_fencer_error` then has the error message.
        """
        # After one failure, skip further queries to avoid waiting for another timeout.
        if target not in self._devices_by_target and not self._fencer_error:
            query = "--list", target, f"--timeout={_FENCER_TIMEOUT_SECONDS}", "--output-as=xml"
            try:
                result = check_command(
                    "stonith_admin", *query, timeout_seconds=_STONITH_ADMIN_TIMEOUT_SECONDS
                )
                items = parse_xml(result.output, "stonith_admin").iter("item")
                devices = frozenset((item.text or "").strip() for item in items)
                self._devices_by_target[target] = devices
            except CommandError as error:
                self._fencer_error = str(error)
        return self._devices_by_target.get(target)

    def _is_configured_for(self, device: str, target: str) -> bool | None:
        """Return whether a fencing device's parameters allow it to fence the node `target`.

        Return None if the device uses no static host list. Only querying the device could then
        show which nodes it can fence.
        """
        host_check = self._cib.get_parameter(device, "pcmk_host_check")
        # With `none`, Pacemaker assumes that the device can fence every node.
        if host_check == "none":
            return True
        hosts = _LIST_SEPARATOR.split(self._cib.get_parameter(device, "pcmk_host_list"))
        mappings = _LIST_SEPARATOR.split(self._cib.get_parameter(device, "pcmk_host_map"))
        hosts += [re.split("[:=]", mapping)[0] for mapping in mappings]
        if host_check in ("", "static-list") and any(hosts):
            return target.lower() in {host.lower() for host in hosts}
        return None

    def _has_watchdog(self, target: str, devices: Collection[str]) -> bool:
        """Return True if watchdog self-fencing (SBD) is enabled for the node `target`.

        `devices` holds the names of all configured fencing devices.
        """
        timeout = self._cib.get_option("stonith-watchdog-timeout")
        if (
            _ZERO_OR_UNSET_DURATION.match(timeout)
            or self._cib.get_option("have-watchdog") != "true"
        ):
            return False
        if _WATCHDOG_DEVICE not in devices:
            return True
        # A device named `watchdog` can restrict self-fencing to a list of nodes. False means that
        # the list omits the target. None means that there is no list, so every node is covered.
        return self._is_configured_for(_WATCHDOG_DEVICE, target) is not False


def _matches_target_pattern(pattern: str, node: str) -> bool:
    """Return True if a fencing level's `target-pattern` ("" if it has none) selects a node."""
    try:
        return bool(pattern) and re.search(pattern, node) is not None
    except re.error:
        return True  # Pacemaker may accept a pattern that Python rejects, so assume a match.


def find_followed_resources(cib: Cib) -> dict[str, tuple[str, ...]]:
    """Map each watched resource to the resources that determine its node through colocation.

    For example, an IP that is colocated with a database follows that database. Direct colocations
    come before indirect ones. A failover request must move these resources too.
    """
    graph = ServiceGraph(cib)
    return {name: graph.find_followed(name) for name in cib.settings.resources}


def find_services(cib: Cib) -> dict[str, list[str]]:
    """Map each watched resource to all parts of its service, nearest first."""
    graph = ServiceGraph(cib)
    return {name: graph.find_service(name) for name in cib.settings.resources}


def find_enabled_parts(cib: Cib) -> dict[str, list[str]]:
    """Map each watched resource to the parts of its service whose absence here would be a fault."""
    graph = ServiceGraph(cib)
    return {
        name: [p for p in graph.find_service(name) if _explain_missing(cib, graph, p).is_fault]
        for name in cib.settings.resources
    }


def find_missing_services(cib: Cib) -> dict[str, MissingService]:
    """Find the watched resources that run on this node without a part of their service.

    The result names one part for each such resource. A fault takes precedence over a resource that
    an operator disabled, and a cause over the resources that are stopped because of it. The result
    also covers a watched resource that cannot run because another resource is disabled.
    """
    graph, node = ServiceGraph(cib), cib.settings.node_name
    result = {}
    for name in cib.settings.resources:
        parts = graph.find_service(name) if node in find_assigned_nodes(cib.status, name) else []
        stopped = [part for part in parts if node not in find_running_nodes(cib.status, part)]
        # A resource has fewer prerequisites than the resources that depend on it.
        stopped.sort(key=lambda part: len(graph.find_prerequisites(part)))
        # A resource that runs nowhere matters more than one that runs on another node.
        stopped.sort(key=lambda part: bool(find_running_nodes(cib.status, part)))
        if missing := [_explain_missing(cib, graph, part) for part in stopped]:
            result[name] = max(missing, key=lambda part: part.is_fault)
        # An IP that is colocated with its service stops when an operator disables that service.
        if (disabled := graph.find_disabled(name)) and disabled not in graph.expand(name):
            result[name] = MissingService(to_report_text(disabled), "disabled")
    return result


def _explain_missing(cib: Cib, graph: ServiceGraph, name: str) -> MissingService:
    """Return the state of a resource that is not running on this node.

    If it waits for a prerequisite that is disabled or unmanaged, return that resource's state.
    """
    status, node = cib.status, cib.settings.node_name
    if disabled := graph.find_disabled(name):
        return MissingService(to_report_text(disabled), "disabled")
    for part in graph.find_prerequisites(name):
        for instance in find_primitives(status, part):
            # Pacemaker also shows a resource as unmanaged if it is blocked after a failure.
            is_unmanaged = instance.get("managed") == "false" and instance.get("blocked") != "true"
            if is_unmanaged and node not in find_running_nodes(status, part):
                return MissingService(to_report_text(part), "unmanaged")
    state = "unpromoted" if (name, node) in find_unpromoted(status) else "stopped"
    code, _, subject = _explain_stopped(status, name, node)
    has_failed = code is ReasonCode.RESOURCE_FAILED and subject == name
    has_failed |= (name, node) in find_failed_starts(status)
    return MissingService(to_report_text(name), "failed" if has_failed else state)


class ServiceGraph:
    """The dependencies between resources that follow from groups and constraints.

    The *service* of an IP consists of its group, everything that is colocated with it at INFINITY
    (in either direction, also indirectly), and the promoted instances that these resources follow.
    For a promoted instance, any positive score counts, because an IP is useless without the
    database behind it.

    All results are names of primitives and bundles. The constraints are read from the CIB, because
    `crm_resource --stack` follows each chain in only one direction and omits order constraints.

    Attributes:
        _together: Pairs (a, b) in which b belongs on the node that runs a.
        _needs: Pairs (a, b) in which Pacemaker does not run a without b.
        _restarts: Pairs (a, b) in which Pacemaker restarts a whenever it starts b.
        _follows: Pairs (a, b) in which b must move for a to move.
    """

    def __init__(self, cib: Cib) -> None:
        self._cib = cib
        self._together: list[tuple[str, str]] = []
        self._needs: list[tuple[str, str]] = []
        for group in cib.root.iterfind("configuration/resources//group"):
            members = self.expand(group.get("id", ""))
            self._needs += zip(members[1:], members)
            self._together += (*zip(members[1:], members), *zip(members, members[1:]))
        self._restarts = list(self._needs)
        for rule in cib.root.iterfind("configuration/constraints/rsc_order"):
            if is_mandatory_order(rule) and rule.get("first-action") not in ("stop", "demote"):
                pairs = [(a, b) for (a, _), (b, _), _ in list_pairs(cib.root, rule)]
                self._needs += pairs
                self._restarts += pairs if is_symmetrical_order(rule) else []
        self._follows = list(self._together)
        self._add_colocations()

    def find_service(self, name: str) -> list[str]:
        """Return a resource and the rest of its service, nearest first."""
        return find_reachable(self.expand(name), self._together)

    def find_prerequisites(self, name: str) -> list[str]:
        """Return a resource and everything without which Pacemaker does not run it."""
        return find_reachable(self.expand(name), self._needs)

    def find_restart_causes(self, name: str) -> list[str]:
        """Return a resource and everything whose start makes Pacemaker restart it."""
        return find_reachable(self.expand(name), self._restarts)

    def find_disabled(self, name: str) -> str | None:
        """Return the resource, or a prerequisite of it, that an operator has stopped or demoted."""
        status = self._cib.status
        disabled = {
            get_base_name(part)
            for part in (*status.iter("resource"), *status.iter("bundle"))
            for instance in part.iter("resource")
            if instance.get("target_role", "").capitalize() in ("Stopped", *UNPROMOTED_ROLES)
        }
        prerequisites = self.find_prerequisites(name) if disabled else ()
        return next((part for part in prerequisites if part in disabled), None)

    def find_followed(self, name: str) -> tuple[str, ...]:
        """Return the other top-level resources that determine a resource's node, nearest first."""
        parts = find_reachable(self.expand(name), self._follows)
        elements = dict.fromkeys(find_top_level(self._cib.status, part) for part in parts)
        return tuple(get_base_name(element) for element in elements if element is not None)[1:]

    def _add_colocations(self) -> None:
        """Record the colocations that place resources on the same node."""
        colocations = [
            (score >= INFINITY, *dependent, *primary)
            for rule in self._cib.root.iterfind("configuration/constraints/rsc_colocation")
            # With another attribute, the resources only share a site or a similar set of nodes.
            if rule.get("node-attribute", "#uname") == "#uname"
            for dependent, primary, score in list_pairs(self._cib.root, rule)
            if score > 0
        ]
        status = self._cib.status
        cloned = set(map(get_base_name, status.iterfind("resources/clone//resource")))
        duplicates = find_duplicates(status)
        # A read-only IP prefers a replica, and uses the promoted instance only as a fallback.
        readers = {name for _, name, _, _, role in colocations if role in UNPROMOTED_ROLES}
        for is_mandatory, dependent, dependent_role, primary, role in colocations:
            if is_mandatory:
                self._needs.append((dependent, primary))
            follows_promoted = role in PROMOTED_ROLES and dependent not in readers
            if self._allows_replica(primary, role) or not (is_mandatory or follows_promoted):
                continue
            self._together.append((dependent, primary))
            # Resources that depend on the same clone can use different instances of it.
            is_shared = len(find_running_nodes(status, primary)) > 1 and primary not in duplicates
            is_shared |= primary in cloned and role not in PROMOTED_ROLES
            if not is_shared:
                self._follows.append((dependent, primary))
            if is_mandatory and not (is_shared or self._allows_replica(dependent, dependent_role)):
                self._together.append((primary, dependent))

    def _allows_replica(self, name: str, role: str) -> bool:
        """Return True if an unpromoted instance can satisfy a constraint that names this role."""
        promotable = self._cib.status.iterfind("resources/clone[@multi_state='true']//resource")
        # `crm_mon` does not mark a bundle as promotable, so check the roles of its replicas.
        replicas = self._cib.status.iterfind(f"resources/bundle[@id='{name}']//resource")
        is_promotable = name in map(get_base_name, promotable) or any(map(is_unpromoted, replicas))
        return is_promotable and role not in PROMOTED_ROLES

    def expand(self, name: str) -> list[str]:
        """Return the primitives and bundles that a resource, a tag or a template stands for."""
        return expand(self._cib.root, name)


def _explain_failed_start(status: ET.Element, name: str, node: str) -> Reason:
    """Return a reason stating that Pacemaker is retrying a failed start or promotion on a node."""
    histories = status.iterfind(f"node_history/node[@name='{node}']/resource_history")
    counts = (entry.get("fail-count", "") for entry in histories if get_base_name(entry) == name)
    count_text = next((f" (fail count {count})" for count in counts if count), "")
    message = f"a start or promotion of {name} failed on {node}{count_text} and is being retried"
    return Reason(ReasonCode.START_RETRYING, message)


def find_stop_reasons(snapshot: NodeState, crm_mon_xml: str) -> dict[str, tuple[ReasonCode, str]]:
    """Return `ClusterPoll.stop_reasons`: the shutdown, failure or ban that moves each service away.

    The forecast finds the same reasons, but only after the IP has moved, because it waits until
    Pacemaker is idle. Standby mode and node health are omitted, because a report has other fields
    for them.
    """
    node, result = snapshot.node_name, dict[str, tuple[ReasonCode, str]]()
    for name, placement in snapshot.readiness.placements.items():
        address = snapshot.get_address(name)
        if not (placement.service and address and address.holder == snapshot.instance_id):
            continue
        status = parse_xml(crm_mon_xml, "crm_mon")
        reasons = list(_find_node_reasons(status, node))
        for top_level in dict.fromkeys(find_top_level(status, part) for part in placement.service):
            reasons += () if top_level is None else _find_resource_reasons(status, top_level, node)
        for code, message, subject in reasons:
            if subject or code is ReasonCode.NODE_SHUTDOWN:  # Failures and bans have a subject.
                result.setdefault(name, (code, to_report_text(message)))
    return result


def _explain_stopped(status: ET.Element, name: str, node: str) -> Reason:
    """Return the most likely reason why the scheduler would not run a resource on a node."""
    top_level = find_top_level(status, name)
    if top_level is None:
        return Reason(ReasonCode.RESOURCE_MISSING, f"Pacemaker has no resource {name}")
    reasons = itertools.chain(
        _find_node_reasons(status, node),
        _find_resource_reasons(status, top_level, node),
        _find_promotion_reasons(top_level, node),
    )
    default = Reason(ReasonCode.LEFT_STOPPED, "the scheduler leaves it stopped: see `pcs status`")
    return next(reasons, default)


def _find_node_reasons(status: ET.Element, node: str) -> Iterator[Reason]:
    """Yield the reasons why a node would start no resources at all, cluster-wide reasons first."""
    for option, code in _REASON_BY_CLUSTER_OPTION.items():
        if get_cluster_options(status).get(option) == "true":
            yield Reason(code, f"{option} is true")
    for element in status.iterfind(f"nodes/node[@name='{node}']"):
        if element.get("standby_onfail") == "true":
            for name in sorted(find_failed_resources(status, node)):
                yield Reason(ReasonCode.RESOURCE_FAILED, f"{name} has failed", name)
        for state, code in _REASON_BY_NODE_STATE.items():
            if element.get(state) == "true":
                yield Reason(code, f"the node is in {state}")
        if (health := element.get("health")) in ("red", "yellow"):
            yield Reason(ReasonCode.NODE_UNHEALTHY, f"Pacemaker node health is {health}")


def _find_resource_reasons(
    status: ET.Element, top_level: ET.Element, node: str
) -> Iterator[Reason]:
    """Yield the reasons why a top-level resource or one of its members cannot run on a node."""
    parts = [part for part in top_level.iter() if part.tag in _RESOURCE_TAGS]
    for part in parts:
        name = get_base_name(part)
        if part.get("target_role", "").lower() == "stopped":
            yield Reason(ReasonCode.RESOURCE_DISABLED, f"target-role of {name} is Stopped")
        # Check `blocked` first, because Pacemaker also shows a blocked resource as unmanaged.
        if part.get("blocked") == "true":
            message = f"{name} is blocked: it failed to stop or is active on multiple nodes"
            yield Reason(ReasonCode.RESOURCE_BLOCKED, message)
        elif part.get("managed") == "false":
            yield Reason(ReasonCode.RESOURCE_UNMANAGED, f"{name} is not managed")
    names = set(map(get_base_name, parts))
    for history in status.iterfind(f"node_history/node[@name='{node}']/resource_history"):
        name = get_base_name(history)
        count = history.get("fail-count", "0")
        threshold = history.get("migration-threshold") or "INFINITY"
        if name in names and parse_score(count) >= parse_score(threshold):
            message = f"{name} has failed (fail count {count})"
            yield Reason(ReasonCode.RESOURCE_FAILED, message, name)
    for ban in status.iterfind(f"bans/ban[@node='{node}']"):
        if ban.get("resource") in names:
            is_manual = ban.get("id", "").startswith(_COMMAND_CONSTRAINT_PREFIXES)
            code = ReasonCode.BANNED_BY_COMMAND if is_manual else ReasonCode.BANNED_BY_CONSTRAINT
            subject = ban.get("resource" if is_manual else "id", "")
            yield Reason(code, f"constraint {ban.get('id')} bans {ban.get('resource')}", subject)
    for name in sorted(names & find_not_installed(status, node)):
        message = f"Pacemaker has recorded {name} as not installed"
        yield Reason(ReasonCode.RESOURCE_FAILED, message, name)


def _find_promotion_reasons(top_level: ET.Element, node: str) -> Iterator[Reason]:
    """Yield a reason for each clone instance that runs on a node in the unpromoted role."""
    for instance in top_level.iter("resource"):
        if is_unpromoted(instance) and instance.find(f"node[@name='{node}']") is not None:
            yield Reason(
                ReasonCode.NOT_PROMOTED, f"{get_base_name(instance)} would not be promoted"
            )
