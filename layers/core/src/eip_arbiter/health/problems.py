"""Detection of the problems of a cluster.

A fault keeps one problem key while its symptoms change. For example, a standby node that loses
contact, stops reporting, shuts down and boots has the same `node` problem throughout. A problem
that is caused by another problem is called an *effect*. An effect refers to its cause, so that it
gets no alert of its own. The effect stays in the list, because a problem that disappears from the
list would be reported as resolved.

Terms:

- The *holder* is the node that the arbiter has assigned a floating IP to. Users know it as the
  active node. Every other node is a *standby node*.
- A *failover request* is an operator's request to move the service to a specific node.
- An *unverified* instance has the cluster's tag but has never joined the cluster in Corosync.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any

from eip_contract.service import DISABLED, INTERRUPTED_STATES, RUNNING, UNMANAGED

from eip_arbiter.decision import liveness
from eip_arbiter.decision.context import RuleContext
from eip_arbiter.decision.models import HOUR_MS, ClusterState, FailoverRequest, Node
from eip_arbiter.health import outages, readiness
from eip_arbiter.health.fallback import list_fallback_faults
from eip_arbiter.health.models import (
    CRITICAL,
    INFO,
    OUTAGE_GRACE_MS,
    PLANNED_KINDS,
    PROBLEM_KINDS,
    SEVERITIES,
    WARNING,
    CheckResult,
    Ec2Findings,
    Problem,
)
from eip_arbiter.health.move_warnings import list_power_off_warnings
from eip_arbiter.health.outages import Outage
from eip_arbiter.health.readiness import is_excluded_on_purpose, unreachable_reason
from eip_arbiter.health.remediation import (
    Repair,
    build_node_diagnosis,
    build_split_brain_repair,
    explain_outage,
    find_failed_resources,
    find_outage_repair,
    find_outage_wait,
    find_repair,
    suggest_remediation,
)
from eip_arbiter.health.serving import (
    Observation,
    find_node_with_ip,
    is_disabled,
    is_recovering,
    is_resource_deleted,
    list_possible_group,
    list_service_resources,
    observe_service,
)
from eip_arbiter.health.waits import describe_stuck_fencing, find_wait
from eip_arbiter.text import build_command, format_age, format_deadline, join_names, sanitize

URGENT_GRACE_MS = 20_000
"""How long an urgent warning must last before it is alerted. A normal failover takes less time."""
RECOVERY_GRACE_MS = 100_000
"""How long an outage must last before it is alerted if recovery is already in progress.

Pacemaker usually needs less time than this to stop a service and start it on another node. The
alert is due within 120 s, which leaves one report interval to detect the outage and one to send it.
"""
SWITCHOVER_MS = 120_000
"""How long an interruption by an operator's request is planned work, and not an outage."""
SAME_FAULT_WINDOW_MS = 300_000
"""How much later than another problem a problem can begin and still stem from the same fault."""
_EFFECTS_BY_CAUSE = {
    "down": ("node", "failover", "split-brain", "maintenance"),
    "split-brain": ("node", "failover"),
    "failover-pending": ("node", "failover"),
    "maintenance": ("node", "failover"),
}
"""For each kind of problem, the kinds of problems that it can cause.

If a problem has several possible causes, the cause that is listed first here is used.
"""


@dataclass(frozen=True)
class AddressHealth:
    """The health of one floating IP at one point in time.

    Attributes:
        context: The floating IP, the state of its cluster and the current time.
        findings: The results of the last periodic check of the IP in EC2.
        had_outage: Whether the last check found an outage of the IP's service.
    """

    context: RuleContext
    findings: Ec2Findings
    had_outage: bool = False

    @cached_property
    def readiness(self) -> readiness.Readiness:
        """Return whether a standby node is ready to take over the IP."""
        return readiness.check_readiness(self.context, self.findings)

    @cached_property
    def observation(self) -> Observation:
        """Return the state of the service on the node that has the IP."""
        node = find_node_with_ip(self.context)
        return observe_service(self.context, node) if node else Observation()

    @cached_property
    def interruption(self) -> Outage | None:
        """Return why the current reports show the IP as not served, even if that is intended."""
        return outages.find_outage(self.context, self.findings)

    @property
    def serving(self) -> str:
        """Return "yes", "no" or "unknown", as `health.serving` defines them."""
        if self.interruption:
            return "no" if self.interruption.is_confirmed else "unknown"
        return {RUNNING: "yes", DISABLED: "no"}.get(self.observation.state, "unknown")

    @property
    def service_resources(self) -> tuple[str, ...]:
        """Return the names of the service's resources, as far as they are known."""
        return list_service_resources(self.context) or (self.context.address.resource,)

    @cached_property
    def outage(self) -> Outage | None:
        """Return the outage that makes the cluster DOWN, or None.

        An interruption is not an outage if an operator has asked for it. Once an outage has begun,
        it lasts until the service is seen running, or until an operator takes it out of use.
        """
        if self.out_of_use_reason or self._is_in_switchover:
            return None
        if self.had_outage and not self.interruption and self.serving == "unknown":
            return Outage(
                "no node has seen the service run since it went down", 0, is_confirmed=False
            )
        return self.interruption

    @property
    def _is_in_switchover(self) -> bool:
        """Return True if the service was running until an operator's recent request moved it."""
        request, interruption = self.context.request_address.request, self.interruption
        if not (request and interruption) or request.is_failback or self.had_outage:
            return False
        is_earlier = 0 < interruption.since_ms < request.issued_at_ms
        return not is_earlier and self.context.now_ms - request.issued_at_ms < SWITCHOVER_MS

    @cached_property
    def disabled_resource(self) -> str | None:
        """Return the name of a resource of the service that an operator has stopped, or None."""
        if self.observation.state == DISABLED and not self.interruption:
            return self.observation.resource or "a resource of the service"
        return self.context.address.resource if self.is_stopped_on_purpose else None

    @property
    def out_of_use_reason(self) -> str | None:
        """Return how an operator has taken the service out of use, or None if it should run."""
        if self.serving == "yes":
            return None
        if self.disabled_resource:
            return f"{self.disabled_resource} was disabled in Pacemaker"
        if is_resource_deleted(self.context) and not self.interruption:
            return f"{self.context.address.resource} was deleted from Pacemaker"
        return None

    @property
    def is_stopped_on_purpose(self) -> bool:
        """Return True if the IP's resource is stopped because its service is disabled."""
        return self.serving != "yes" and is_disabled(self.context)

    def describe_role(self, node: Node) -> str:
        """Return a node's role in this IP's service, for display.

        The role is "active" for a node that runs the whole service, and "standby" for a node that
        could take over. Other nodes are "not reporting", "not ready", "not serving" their IP,
        "running without IP" or in "standby mode", or have a state and a resource as their role, as
        in "failed: nginx" or "starting: eip".
        """
        context, reported = self.context, readiness.get_reported_resource(self.context, node)
        if node.report is None or unreachable_reason(context, node):
            return "not reporting"
        observed = observe_service(context, node)
        if observed.state == RUNNING:
            return "active" if node is find_node_with_ip(context) else "running without IP"
        if failed := readiness.get_current_failure(context, node):
            return sanitize(f"failed: {failed}")
        if self.is_stopped_on_purpose:
            observed = Observation(DISABLED, self.disabled_resource or "")
        if observed.state == DISABLED or reported.state in ("started", "starting", "failed"):
            return f"{observed.state}: {observed.resource or context.address.resource}"
        if readiness.not_ready_reason(context, node, self.findings):
            return "standby mode" if node.report.pacemaker_state == "standby" else "not ready"
        return "not serving" if node is context.holder else "standby"

    @property
    def failover(self) -> str:
        """Return whether a standby node is ready to take over: "yes", "no" or "unknown"."""
        if self.outage or self.interruption or describe_stuck_fencing(self.context):
            return "no"
        # `could_run` is unreliable while an operator's failover request is moving the service.
        if self.context.request_address.request:
            return "unknown"
        return self.readiness.verdict


def find_problems(
    state: ClusterState,
    addresses: list[AddressHealth],
    last_check: CheckResult,
    now_ms: int,
    cli_options: str = "",
) -> tuple[Problem, ...]:
    """Return a cluster's problems, worst first, with each cause followed by its effects.

    Silenced problems come last. `cli_options` is appended to each problem's suggested command.
    """
    by_key = dict[str, Problem]()
    for detected in _ProblemFinder(state, addresses, last_check, cli_options).find_all(now_ms):
        # A problem that already existed at the last check keeps its earliest known start time. A
        # start time of 0 means unknown. If both start times are unknown, the current time is used.
        alert = last_check.alerts.get(detected.key)
        previous_since_ms = alert.problem.since_ms if alert and not alert.cleared_at_ms else 0
        silenced_until_ms = last_check.silences.get(detected.key, 0)
        # The cluster's silence never covers an outage, and planned problems have no alerts.
        if detected.severity != CRITICAL and detected.kind not in PLANNED_KINDS:
            silenced_until_ms = max(silenced_until_ms, last_check.silences.get(state.cluster_id, 0))
        command = detected.command or build_command(
            state.cluster_id, detected.remediation, cli_options
        )
        problem = replace(
            detected,
            command=command,
            since_ms=min(filter(None, (detected.since_ms, previous_since_ms)), default=now_ms),
            silenced_until_ms=silenced_until_ms if silenced_until_ms > now_ms else 0,
        )
        # Several IPs can yield problems with the same key, so keep only the worst problem. In a
        # tie, a problem without a cause wins, because its `cause` is "", which sorts first.
        duplicates = by_key.get(problem.key, problem), problem
        by_key[problem.key] = min(
            duplicates, key=lambda other: (_get_rank(other), other.cause, other.is_unconfirmed)
        )
    # An outage counts as a general cause of other problems only if every IP is down. Otherwise, the
    # outage of one IP would hide the problems that put the remaining IPs at risk.
    is_all_down = all(health.outage for health in addresses)
    cause_kinds = [kind for kind in _EFFECTS_BY_CAUSE if kind != "down" or is_all_down]
    problems = [
        replace(problem, cause=_find_root_cause(problem, by_key, cause_kinds))
        for problem in by_key.values()
    ]
    return tuple(sorted(problems, key=lambda problem: _get_sort_key(problem, by_key)))


def _get_rank(problem: Problem) -> tuple[int, int, str]:
    """Return a key that sorts problems by severity (worst first), then by kind and subject."""
    kind_rank = PROBLEM_KINDS.index(problem.kind)
    return SEVERITIES.index(problem.severity), kind_rank, problem.subject


def _get_sort_key(problem: Problem, by_key: Mapping[str, Problem]) -> tuple[object, ...]:
    """Return a key that sorts each cause together with its effects.

    A problem without a cause counts as its own cause. The first two elements order the causes:
    silenced causes come last, and otherwise the worst comes first. The third element puts a cause
    before its effects. The fourth element orders the effects.
    """
    cause = by_key.get(problem.cause, problem)
    return bool(cause.silenced_until_ms), _get_rank(cause), bool(problem.cause), _get_rank(problem)


def _find_root_cause(problem: Problem, by_key: dict[str, Problem], cause_kinds: list[str]) -> str:
    """Return the key of the problem that ultimately caused `problem`, or "" if there is none.

    `by_key` contains all of the cluster's problems. The first candidates are the problems whose
    kind is in `cause_kinds` and, according to `_EFFECTS_BY_CAUSE`, can cause `problem`. The last
    candidate is the problem that `problem.cause` already names.
    """
    kinds = [kind for kind in cause_kinds if problem.kind in _EFFECTS_BY_CAUSE[kind]]
    candidates = (other for kind in kinds for other in by_key.values() if other.kind == kind)
    for cause in filter(None, (*candidates, by_key.get(problem.cause))):
        # An effect gets no alert of its own, so a wrong cause would hide a new problem. Accept a
        # candidate unless it is much older than `problem` and is either a node problem or silenced.
        is_much_older = problem.since_ms - cause.since_ms > SAME_FAULT_WINDOW_MS
        if not (is_much_older and (cause.kind == "node" or cause.silenced_until_ms)):
            return _find_root_cause(cause, by_key, cause_kinds) or cause.key
    return ""


def describe_progress(context: RuleContext, request: FailoverRequest) -> str:
    """Return a message that describes the progress of an operator's pending failover request."""
    target, resource = context.state.nodes.get(request.target), context.address.resource
    progress = target.report.request if target and target.report else None
    target_name = context.node_name(request.target)
    if progress is None:
        return f"{target_name} has not seen the request yet"
    # In the "seen" state, the target knows of the request but has not started the move yet.
    if progress.state == "seen":
        return f"{target_name} is waiting until Pacemaker is ready to move {resource}"
    nodes = context.state.verified_nodes.values()
    resource_states = sorted((node.name, context.resource_state(node)) for node in nodes)
    summary = join_names(f"{status} on {name}" for name, status in resource_states)
    return f"Pacemaker is moving the service to {target_name}: {resource} is {summary}"


def get_service_name(context: RuleContext) -> str:
    """Return the resource name that identifies the floating IP's service in problem keys.

    The IPs in a Pacemaker resource group form one service and need the same name. The name of the
    group's alphabetically first resource is used.
    """
    return min(address.resource for address in context.group)


def get_outage_key(context: RuleContext) -> str:
    """Return the problem key that an outage of the floating IP's service has."""
    return f"{context.state.cluster_id}/{get_service_name(context)}/down"


def _choose_outage_grace_ms(health: AddressHealth, remediation: Mapping[str, Any]) -> int:
    """Return how long an outage must last before it is alerted. A recovery gets more time."""
    context, address = health.context, health.context.address
    request = context.request_address.request
    # A request alone is no recovery, and a switchover that has taken this long is overdue.
    if request and (
        not is_recovering(context) or context.now_ms - request.issued_at_ms >= SWITCHOVER_MS
    ):
        return OUTAGE_GRACE_MS
    # Corosync's timeout and fencing can take minutes, and the recovery only begins after them.
    if find_outage_wait(context, health.findings) and not request:
        return OUTAGE_GRACE_MS
    move_age_ms = context.now_ms - address.changed_at_ms
    is_in_progress = (
        # The suggested action is "status" only if recovery is already in progress.
        remediation["action"] == "status"
        # A move is part of the recovery too, until its first attempt has timed out.
        or (context.is_moving and move_age_ms < context.policy.move_timeout_ms)
        # An IP that was never assigned belongs to a cluster that is still starting up.
        or not (address.rule or address.holder)
    )
    return RECOVERY_GRACE_MS if is_in_progress else OUTAGE_GRACE_MS


@dataclass(frozen=True)
class _ProblemFinder:
    """Detects the individual problems of a cluster.

    The results might contain the same key more than once. `find_problems` merges and sorts them.

    Attributes:
        state: The cluster's state. Unlike the contexts' state, it lists the joining instances.
        addresses: The health of each floating IP that is still in use.
        last_check: The stored result of the last periodic check of the cluster.
        cli_options: The options that select this deployment. They end with `--region REGION`.
    """

    state: ClusterState
    addresses: list[AddressHealth]
    last_check: CheckResult
    cli_options: str

    def find_all(self, now_ms: int) -> Iterator[Problem]:
        """Yield all problems of the cluster, its floating IPs and its nodes."""
        tag_errors = [sanitize(error) for error in self.last_check.tag_errors]
        members = readiness.keep_confirmed_members(self.state).verified_nodes.values()
        reports = [node.report for node in members if node.report]
        is_in_use = any(now_ms - report.sent_at_ms < HOUR_MS for report in reports)
        # A missing floating IP is a problem only if a node has reported within the last hour.
        if is_in_use and not self.state.addresses:
            message = "the cluster has no floating IP"
            reason = f"no usable address is tagged eip-arbiter:cluster={self.state.cluster_id}"
            yield self._build("tags", "", message, reason, *tag_errors, severity=WARNING)
        for health in self.addresses:
            yield from self._check_service(health)
            yield from self._check_split_brain(health)
            # During an outage, node problems are reported as effects of the outage.
            outage_key = get_outage_key(health.context) if health.outage else ""
            for problem in (*self._check_holder(health), *self._check_standbys(health)):
                yield replace(problem, cause=outage_key or problem.cause)
        # Cluster-wide checks need a context, but any IP's context gives the same result.
        if self.addresses:
            yield from self._check_cluster_wide(self.addresses[0].context)
        # Until an IP is set up, no failover is expected to work.
        if set_up := [ip.context for ip in self.addresses if readiness.is_set_up(ip.context)]:
            yield from self._check_fallback(set_up[0])
        # This condition uses `state.addresses`, which also includes IPs that are no longer in use.
        # Such an IP keeps its resource name, so tagging a new IP with that name causes a tag error.
        if self.state.addresses and tag_errors:
            yield self._build("tags", "", "an address tag was not applied", *tag_errors)

    def _check_service(self, health: AddressHealth) -> Iterator[Problem]:
        """Yield problems for an outage and a pending failover request."""
        context, address = health.context, health.context.address
        service = get_service_name(context)
        if readiness.is_resource_unknown(context):
            message = f"Pacemaker has no resource named {address.resource}"
            advice = (
                "create it, or run eip-arbiter join again with --address and the right --resource"
            )
            problem = self._build("setup", address.resource, message, advice)
            yield replace(problem, remediation={"action": "setup"}, command="eip-agent doctor")
        elif readiness.is_externally_managed(context):
            message = f"joined, but {address.resource} is not set up yet"
            advice = "run eip-agent setup as root on the node that runs the service"
            problem = self._build("setup", address.resource, message, advice)
            yield replace(problem, remediation={"action": "setup"}, command="eip-agent setup")
        observed = health.observation
        if health.disabled_resource or observed.state == UNMANAGED:
            name = health.disabled_resource or observed.resource or address.resource
            state = DISABLED if health.disabled_resource else UNMANAGED
            message = f"part of the service is not running on {context.node_name(address.holder)}"
            cause = f"the resource {name} is {state} in Pacemaker"
            yield self._build("service-disabled", service, message, cause)
        if health.outage:
            yield self._build_for_outage(health, health.outage)
        if request := address.request:
            target = context.node_name(request.target)
            message = f"the service is being moved to {target} at an operator's request"
            if request.is_failback:
                message = f"the service is being moved back to {target}, because EC2 denied a move"
            # The request needs to name the resource only if the cluster has several IPs.
            selector = {"resource": address.resource} if len(self.state.addresses) > 1 else {}
            remediation = {"action": "cancel", **selector}
            progress = describe_progress(context, request)
            expiry = f"the request expires at {format_deadline(request.until_ms, context.now_ms)}"
            problem = self._build("failover-pending", service, message, progress, expiry)
            yield replace(problem, since_ms=request.issued_at_ms, remediation=remediation)

    def _build_for_outage(self, health: AddressHealth, outage: Outage) -> Problem:
        """Build the problem that shows a cluster as DOWN."""
        context = health.context
        # IPs that might belong to one service share the alert of the first one that is down.
        group = list_possible_group(context)
        down = [ip.context for ip in self.addresses if ip.outage and ip.context.address in group]
        first_key = get_outage_key(min([context, *down], key=get_service_name))
        ips = dict.fromkeys(member.ip for each in (context, *down) for member in each.group)
        label = f"{self.state.cluster_id} ({join_names(ips)})"
        message = f"DOWN: no node is serving {label}"
        if not outage.is_confirmed:
            message = f"DOWN (unconfirmed): no node is known to be serving {label}"
            if not readiness.list_reachable_reports(context):
                message = f"DOWN (unconfirmed): no node in {label} is reporting"
        remediation = suggest_remediation(context, health.findings)
        warnings = list_power_off_warnings(context) if remediation.get("force") else []
        wait = find_outage_wait(context, health.findings)
        return self._build(
            "down",
            get_service_name(context),
            message,
            *explain_outage(context, health.findings, outage, health.readiness),
            *(warning.message for warning in warnings),
            wait_stage=wait.stage if wait else "",
            severity=CRITICAL,
            cause="" if first_key == get_outage_key(context) else first_key,
            remediation=remediation,
            repair=find_outage_repair(context, health.findings, remediation),
            since_ms=outage.since_ms,
            is_unconfirmed=not outage.is_confirmed,
            grace_ms=_choose_outage_grace_ms(health, remediation),
        )

    def _check_split_brain(self, health: AddressHealth) -> Iterator[Problem]:
        """Yield a problem if the holder runs the service and standby nodes cannot reach it."""
        context, holder = health.context, health.context.holder
        if holder is None or unreachable_reason(context, holder) or not context.is_claiming(holder):
            return
        standbys = readiness.list_standby_nodes(context)
        nodes = [node for node in standbys if readiness.is_split_from_holder(context, node)]
        if not nodes:
            return
        wait = find_wait(context)
        impact = "the service can run on both sides for as long as the partition lasts"
        loss_times_ms = (
            report.sent_at_ms - report.suspects[holder.name]
            for node in nodes
            if (report := node.report) and holder.name in report.suspects
        )
        yield self._build(
            "split-brain",
            "",
            f"split-brain, {join_names(node.name for node in nodes)} cannot reach {holder.name}",
            f"{holder.name} has the floating IP",
            wait.message if wait else impact,
            severity=WARNING,
            repair=build_split_brain_repair(context, holder, is_served=health.serving == "yes"),
            since_ms=min(loss_times_ms, default=0),
            grace_ms=URGENT_GRACE_MS,
            wait_stage=wait.stage if wait else "",
        )

    def _check_holder(self, health: AddressHealth) -> Iterator[Problem]:
        """Yield a problem if the IP's holder is unhealthy or is not running the service."""
        context, node = health.context, health.context.holder
        if node is None or health.is_stopped_on_purpose:
            return
        resource = context.address.resource
        reported = readiness.get_reported_resource(context, node)
        # During an outage, or while a move waits for its target to run the service, another problem
        # already shows that the service is not running. This method then does not repeat that.
        is_explained = health.interruption or context.move_blocked_by
        is_interrupted = observe_service(context, node).state in INTERRUPTED_STATES
        # Below, `could_run` is False if Pacemaker would not run the resource on this node, and None
        # if that is unknown. False is expected while a failover request is moving the service away.
        reason = unreachable_reason(context, node) or context.unavailable_reason(node)
        if (index := context.address.private_ip_index) is not None:
            reason = reason or node.interface_problem(index)
        if reason is None and reported.state == "unknown":
            advice = "Check the resources setting of its agent"
            reason = f"does not report the state of {resource}. {advice}"
        elif reason is None and reported.is_missing:
            reason = f"has no Pacemaker resource named {resource}"
        elif reason is None and reported.could_run is False and not context.request_address.request:
            reason = f"has the floating IP, but {readiness.cannot_run_reason(context, node)}"
        elif reason is None and is_interrupted and not is_explained:
            reason = f"is not running {resource}"
        elif reason is None and health.serving == "unknown" and not is_explained:
            is_unmanaged = health.observation.state == UNMANAGED  # That has its own problem.
            reason = None if is_unmanaged else f"is not known to run the service of {resource}"
        if reason:
            message = f"active node {node.name} is degraded"
            yield self._build_for_node(health, node, message, reason, severity=WARNING)

    def _check_standbys(self, health: AddressHealth) -> Iterator[Problem]:
        """Yield problems for standby nodes that cannot take over and for a blocked failover."""
        context, result = health.context, health.readiness
        is_planned = context.request_address.request is not None or health.is_stopped_on_purpose
        # Before setup, no failover is expected to work unless another agent runs the resource.
        is_planned |= context.holder is None and not readiness.is_set_up(context)
        # Faulty nodes are sorted before nodes that are excluded on purpose. The loop records the
        # first warning in `first_warning_key`, and later problems can name that warning as their
        # cause. The key is "" until there is a warning.
        standbys = readiness.list_standby_nodes(context)
        standbys.sort(key=lambda node: is_excluded_on_purpose(context, node, health.findings))
        first_warning_key = ""
        for node in standbys:
            reason = result.node_reasons.get(node.instance_id)
            is_intended = is_excluded_on_purpose(context, node, health.findings)
            # A node gets a warning if it blocks the failover. An unreachable or partitioned node
            # gets a warning even if another node can still take over.
            is_serious = (
                node.instance_id in result.blocking_nodes
                or unreachable_reason(context, node)
                or readiness.partitioned_reason(context, node)
            )
            # A faulty node is always a problem. A node that is excluded on purpose is a problem
            # only if it blocks a failover, and neither a pending failover request nor a disabled
            # service could be the reason for the exclusion.
            if reason and (not is_intended or (is_serious and not is_planned)):
                message, severity = f"{node.name} cannot take over", WARNING if is_serious else INFO
                problem = self._build_for_node(health, node, message, reason, severity=severity)
                yield replace(problem, cause=first_warning_key if is_intended else "")
                if is_serious and not first_warning_key:
                    first_warning_key = problem.key
            elif not reason and (fault := context.unavailable_reason(node)):
                message = f"{node.name} is unhealthy, but Pacemaker would let it take over"
                yield self._build_for_node(health, node, message, fault, severity=WARNING)
        if result.reason and not result.blocking_nodes and not is_planned:
            message = "a failover would not work"
            if result.verdict != "no":
                message = "it is unknown whether a failover would work"
            service = get_service_name(context)
            yield self._build("failover", service, message, result.reason, severity=WARNING)

    def _check_cluster_wide(self, context: RuleContext) -> Iterator[Problem]:
        """Yield the problems that do not depend on a specific floating IP."""
        state = context.state
        reachable = [
            (node, node.report)
            for node in state.verified_nodes.values()
            if node.report and not unreachable_reason(context, node)
        ]
        if reachable and all(report.pacemaker_state == "maintenance" for _, report in reachable):
            message = "Pacemaker is in maintenance mode and will not fail over"
            repair = build_node_diagnosis(reachable[0][0])
            yield self._build("maintenance", "", message, severity=WARNING, repair=repair)
        # A node reports `public_ips` as None if the instance metadata service did not respond.
        for node in (node for node, report in reachable if report.public_ips is None):
            message = f"{node.name} cannot read its instance metadata"
            impact = "the node cannot detect that a floating IP was manually moved away from it"
            yield self._build("metadata", node.instance_id, message, impact)
        for instance_id, node in state.nodes.items():
            if instance_id not in state.verified_nodes and not liveness.shutdown_state(node):
                yield self._build_for_unverified(context, node)
            elif node.tag_errors:
                message = f"{node.name} has an invalid tag"
                yield self._build("tags", instance_id, message, sanitize(node.tag_errors))

    def _check_fallback(self, context: RuleContext) -> Iterator[Problem]:
        """Yield a problem for each node on which the cluster's fallback is not known to work."""
        for node, reason in list_fallback_faults(context):
            yield self._build(
                "fallback",
                node.instance_id,
                f"the fallback is not known to work on {node.name}",
                f"{node.name} {reason}",
                "a failover to that node might fail while the arbiter is down",
                severity=WARNING,
                repair=build_node_diagnosis(node),
            )

    def _build_for_node(
        self, health: AddressHealth, node: Node, message: str, reason: str, **fields: Any
    ) -> Problem:
        """Build a problem of kind "node", with advice that suits the node's condition.

        `reason` is a phrase that follows the node's name. `fields` are other `Problem` attributes.
        """
        context = health.context
        repair = find_repair(context, node, health.findings)
        advice = ""
        if unreachable_reason(context, node):
            fields["zone"] = node.zone
            fields["since_ms"] = node.report.sent_at_ms if node.report else 0
            advice = f"check that {node.instance_id} and its agent are running"
        elif readiness.partitioned_reason(context, node):
            fields["zone"] = node.zone
        if liveness.shutdown_state(node) == "terminated" and node is not context.holder:
            fields["remediation"] = {"action": "remove-node", "node": node.instance_id}
            advice = "replace the instance"
        details = [f"{node.name} {reason}"]
        if wait := find_wait(context, node):
            details.append(wait.message)
            fields["wait_stage"] = wait.stage
        elif advice and not repair:
            details.append(advice)
        elif not (
            context.unsuitable_reason(node) or node.instance_id in health.findings.dry_run_errors
        ):
            # The fault is on the node. For a fault in EC2, the command is `eip-arbiter doctor`.
            repair = repair or build_node_diagnosis(node)
        return self._build("node", node.instance_id, message, *details, repair=repair, **fields)

    def _build_for_unverified(self, context: RuleContext, node: Node) -> Problem:
        """Build the problem for an instance that has the cluster's tag but never joined it."""
        instance_id, cluster_id = node.instance_id, self.state.cluster_id
        corosync_cluster = sanitize(self.state.membership.unverified.get(instance_id, "unknown"))
        message = f"{instance_id} is tagged for {cluster_id} but never joined it in Corosync"
        status = f"it is in the Corosync cluster {corosync_cluster}"
        if node.report:
            status += f" and last reported {format_age(context.now_ms - node.report.sent_at_ms)}"
        impact = "it cannot get the floating IP"
        advice = "if it is a copy of a node, stop its agent and remove its eip-arbiter:cluster tag"
        if instance_id in self.state.membership.joining:
            message = f"{instance_id} reports that it joined, but no member has confirmed that"
            status = "its reports do not count toward the cluster's status"
            impact = "it can get the floating IP only if no standby node is available"
        elif instance_id in self.state.membership.removed:
            message = f"{instance_id} was removed from {cluster_id} but still has its tag"
            advice = "unless it will rejoin, stop its agent and remove its eip-arbiter:cluster tag"
        return self._build("unverified", instance_id, message, status, impact, advice)

    def _build(
        self,
        kind: str,
        subject: str,
        message: str,
        *details: str,
        severity: str = INFO,
        repair: Repair | None = None,
        **fields: Any,
    ) -> Problem:
        """Build a problem from sentence fragments.

        Args:
            kind: The kind of problem, which is one of `PROBLEM_KINDS`.
            subject: The affected resource name or instance ID, or "" for the whole cluster.
            message: The summary, without a period. The cluster's name is added as a prefix,
                unless the severity is critical.
            *details: Explanations and advice. Each is capitalized and ended with a period.
            severity: One of `SEVERITIES`.
            repair: The fix for the cause, if the cause is known.
            **fields: Other `Problem` attributes.
        """
        if repair:
            details += (repair.advice,)
            region = self.cli_options.split()[-2:] if repair.needs_region else []
            fields |= {"command": " ".join([repair.command, *region]), "is_repair": True}
        cluster = self.state.cluster_id
        prefix = {CRITICAL: "", WARNING: f"{cluster} is at risk: ", INFO: f"{cluster}: "}[severity]
        # A detail is not capitalized if it starts with a node name, a resource name or an instance
        # ID, because capitalizing would change the name.
        node_names = (node.name for node in self.state.nodes.values())
        failures = (find_failed_resources(health.context) for health in self.addresses)
        failed_names = (f"{name} failed" for each in failures for name in each.values())
        names = (*node_names, *failed_names, *self.state.addresses, *self.state.nodes)
        texts = (text if text.startswith(names) else text[0].upper() + text[1:] for text in details)
        paragraph = " ".join(f"{text}." for text in texts)
        return Problem(cluster, subject, kind, severity, f"{prefix}{message}.", paragraph, **fields)
