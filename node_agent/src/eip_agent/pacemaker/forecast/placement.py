"""Predicts where Pacemaker would run a resource after a node failure.

For each resource that the agent watches, `predict_placements` determines whether the resource could
run on this node (`could_run`), and which node would take over (`next_node`) from the *holder*, the
node that has the resource's floating IP. The agent reports both predictions to the arbiter, the
service on AWS that moves IPs.

A `could_run` of False does not make a node ineligible for automatic failover. The arbiter's rules
assign the IP to a node on which Pacemaker really starts the resource, and ignore predictions. To
exclude a node, use a location constraint. The arbiter uses a `could_run` of False to:

- Show the node as not ready or degraded in status and alerts, and choose the advice for
  operators. It also skips its EC2 dry runs for a standby node that is not ready.
- Predict the outcome of a node failure for an operator, if `next_node` names no node.
- Refuse an operator's failover request to the node. A forced request is still accepted. So is a
  request that would lift a ban, if the arbiter caused that ban by refusing a start.
- Decide whether another node could serve after EC2 has denied a move. Only then does the arbiter
  fail the start on the move's target, so that Pacemaker tries another node.

Pacemaker's own scheduler evaluates the rules, scores, fail counts and constraints on a copy of the
CIB. Its simulation assumes that all starts and fencing actions succeed, so this module checks those
separately. The scheduler does not explain its decisions, so the most likely reason is taken from
`status`, the parsed output of `crm_mon`. If a command fails, the prediction is unknown (None).
"""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Iterable, Mapping

from eip_contract.report import ReasonCode
from eip_contract.validation import NAME_PATTERN

from eip_agent.node_state import Placement, Reason
from eip_agent.pacemaker.cib import Cib, ClusterTooLargeError, check_cib_complete, find_remote_nodes
from eip_agent.pacemaker.corosync import is_quorate_without
from eip_agent.pacemaker.crm_mon import (
    find_assigned_nodes,
    find_failed_starts,
    find_group_or_self,
    find_running_nodes,
    find_top_level,
    get_base_name,
    parse_crm_mon,
)
from eip_agent.pacemaker.forecast.fencing import FencingForecast
from eip_agent.pacemaker.forecast.requirements import explain_unmet, find_unmet, list_requirements
from eip_agent.pacemaker.forecast.simulation import Scenario, Simulation
from eip_agent.pacemaker.reasons import explain_failed_start, explain_stopped, find_permanent_ban
from eip_agent.pacemaker.service_graph import ServiceGraph
from eip_agent.report_rules import to_report_text
from eip_agent.system import CommandError, check_command

_MAX_FAILED_STARTS_TESTED = 4
"""Limits the extra simulations that identify which failed start blocks a resource."""
_CLEARED_BY_FORCE = (
    ReasonCode.NODE_STANDBY,
    ReasonCode.RESOURCE_FAILED,
    ReasonCode.BANNED_BY_COMMAND,
)
"""These reasons must not hide a permanent ban, on which a forced failover would then fail."""
_TEMPORARY_OBSTACLES = (ReasonCode.NODE_STANDBY, ReasonCode.RESOURCE_FAILED)
"""These reasons must not hide an unmet requirement, because alerts advise operators to end them."""
_NO_NODE = ""
"""The value of `Placement.next_node` if no node would take over. None means unknown."""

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


def build_unknown_placements(
    resources: Iterable[str], error: Exception | str
) -> dict[str, Placement]:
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
        self._graph = ServiceGraph(cib.root, cib.status)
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
        required = self._required[name]
        requirements = list_requirements(self._cib, required)
        is_temporary = local_reason and local_reason.code in _TEMPORARY_OBSTACLES
        if (could_run is not False or is_temporary) and (
            unmet := explain_unmet(self._cib, self._graph, required, find_unmet(requirements))
        ):
            could_run, local_reason = False, unmet
        next_node, failover_reason = self._predict_next_node(name)
        code, message, subject = local_reason or failover_reason or (None, "", "")
        # If `subject` is a constraint's ID, the alert advises the operator to delete the
        # constraint. Keep the ID only for a constraint that names a node. A rule-based constraint
        # reacts to a fault, such as lost connectivity, which the operator should fix instead.
        node_constraints = self._cib.root.iterfind(".//rsc_location[@node]")
        node_constraint_ids = (constraint.get("id") for constraint in node_constraints)
        if code is ReasonCode.BANNED_BY_CONSTRAINT and subject not in node_constraint_ids:
            subject = ""
        return Placement(could_run, next_node, to_report_text(message), code, subject, requirements)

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
        if reason := self._graph.find_inactive_reason(name):
            return False, reason
        result = self._simulation.run(peers_fail)
        if all(node in result.running_if_promoted[resource] for resource in required):
            return None, _PROMOTION_UNKNOWN
        stopped = [resource for resource in required if node not in result.running[resource]]
        reasons = {resource: explain_stopped(self._status, resource, node) for resource in stopped}
        # Prefer a specific reason to the generic LEFT_STOPPED. In `min`, False sorts before True.
        cause = min(stopped, key=lambda resource: reasons[resource].code is ReasonCode.LEFT_STOPPED)
        for resource in stopped if reasons[cause].code in _CLEARED_BY_FORCE else ():
            if ban := find_permanent_ban(self._cib.root, self._status, resource, node):
                cause, reasons[resource] = resource, ban
                break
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
        return explain_failed_start(self._status, *cause)

    def _would_all_run(self, resources: Iterable[str], scenario: Scenario, node: str) -> bool:
        """Return True if all the resources would run on `node` at the end of the scenario."""
        result = self._simulation.run(scenario)
        return all(node in result.running[name] for name in resources)
