"""The list of a cluster's problems, from its state and the last look at EC2.

One trouble is one problem with one key, however its reasons change: a standby that is lost, then
silent, then stopped and then boots is the same `node` all along. What follows from another problem
stays in the list and names its cause, so that it is neither told twice nor taken for over.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any, Protocol

from eip_arbiter.decision import liveness
from eip_arbiter.decision.context import RuleContext
from eip_arbiter.decision.models import (
    HOUR_MS,
    ClusterState,
    FailoverRequest,
    HistoryEntry,
    Node,
    Policy,
)
from eip_arbiter.health import readiness
from eip_arbiter.health import readiness as outages
from eip_arbiter.health.models import (
    CRITICAL,
    INFO,
    RUNBOOK_SECTIONS,
    SEVERITIES,
    WARNING,
    CheckResult,
    Ec2Findings,
    ProbeResult,
    Problem,
)
from eip_arbiter.health.readiness import (
    get_reported_resource,
    is_excluded_on_purpose,
    partitioned_reason,
    unreachable_reason,
)
from eip_arbiter.text import build_command, format_age, format_deadline, join_names, sanitize

SOON_MS = 20_000
"""Longer than a failover takes."""
AT_WORK_MS = 120_000
"""Longer than Pacemaker takes to stop a service and start it elsewhere, as a rule."""
TOGETHER_MS = 300_000
"""Problems that one fault causes have all been seen so long after it."""
_CAUSES = {
    "down": ("node", "failover", "split-brain", "maintenance"),
    "split-brain": ("node", "failover", "multiple-active"),
    "quorum-device": ("node", "failover"),
    "pause": ("node", "failover", "maintenance"),
    "failover-pending": ("node", "failover"),
    "maintenance": ("node", "failover"),
}
"""By the kind of a cause, the kinds that follow from it. The first cause that is there counts."""


@dataclass(frozen=True)
class AddressHealth:
    """One address at one instant, and EC2's last word about it."""

    context: RuleContext
    findings: Ec2Findings

    @cached_property
    def readiness(self) -> readiness.Readiness:
        """What a failure of its holder would come to."""
        return readiness.check_readiness(self.context, self.findings)

    @cached_property
    def outage(self) -> outages.Outage | None:
        """Why nobody is served by it."""
        return outages.find_outage(self.context, self.findings)

    @cached_property
    def running_nodes(self) -> list[str]:
        """Who runs its resource. A node that died as it ran it has said nothing since the move."""
        case, moved_ms = self.context, self.context.address.changed_at_ms
        return sorted(
            node.name
            for node in case.state.verified_nodes.values()
            if case.resource_state(node) == "started" and not unreachable_reason(case, node)
            if node is case.holder or (node.report and node.report.sent_at_ms > moved_ms)
        )

    @property
    def failover(self) -> str:
        """Whether a failover would work now: yes, no, unknown, or manual."""
        if self.outage or len(self.running_nodes) > 1:
            return "no"
        if self.context.request_address.request:
            return "unknown"
        is_held = self.readiness.verdict == "yes" and self.context.is_paused
        return "manual" if is_held else self.readiness.verdict


def find_problems(
    snapshot: ClusterState,
    addresses: list[AddressHealth],
    seen: CheckResult,
    now_ms: int,
    options: str = "",
) -> tuple[Problem, ...]:
    """The worst first, and consequences after their cause; `options` end each command."""
    found = dict[str, Problem]()
    for each in _Finder(snapshot, addresses, seen).all(now_ms):
        before = seen.alerts.get(each.key)
        known = [
            each.since_ms,
            before.problem.since_ms if before and not before.cleared_at_ms else 0,
        ]
        silenced_ms = seen.silences.get(each.key, 0)
        whole = replace(
            each,
            command=build_command(each.cluster, each.remediation, options),
            since_ms=min(filter(None, known), default=now_ms),
            silenced_until_ms=silenced_ms if silenced_ms > now_ms else 0,
        )
        found[each.key] = min(found.get(each.key, whole), whole, key=lambda p: (_rank(p), p.cause))
    # While one address serves, the outage of another one explains nothing about its standbys.
    is_all_down = all(each.outage for each in addresses)
    kinds = [kind for kind in _CAUSES if kind != "down" or is_all_down]
    caused = [replace(each, cause=_cause(each, found, kinds)) for each in found.values()]
    return tuple(sorted(caused, key=lambda p: (_lead(p, caused), bool(p.cause), _rank(p))))


def _rank(problem: Problem) -> tuple[int, int, str]:
    return (
        SEVERITIES.index(problem.severity),
        list(RUNBOOK_SECTIONS).index(problem.kind),
        problem.subject,
    )


def _lead(problem: Problem, caused: list[Problem]) -> tuple[bool, tuple[int, int, str]]:
    """Where a problem's cause stands: what is silenced comes last."""
    cause = next((each for each in caused if each.key == problem.cause), problem)
    return bool(cause.silenced_until_ms), _rank(cause)


def _cause(problem: Problem, found: dict[str, Problem], kinds: list[str]) -> str:
    """The key of the first cause of all, "" for none."""
    possible = [kind for kind in kinds if problem.kind in _CAUSES[kind]]
    causes = (each for kind in possible for each in found.values() if each.kind == kind)
    for cause in filter(None, (*causes, found.get(problem.cause))):
        # A node that has been gone for days, or what is silenced, is no excuse for what is new.
        is_old = problem.since_ms - cause.since_ms > TOGETHER_MS
        if not (is_old and (cause.kind == "node" or cause.silenced_until_ms)):
            return _cause(cause, found, kinds) or cause.key
    return ""


def describe_progress(case: RuleContext, order: FailoverRequest) -> str:
    """How far an order has come."""
    target, resource = case.state.nodes.get(order.target), case.address.resource
    progress = target.report.request if target and target.report else None
    name = case.node_name(order.target)
    if progress is None:
        return f"{name} has not seen the request yet"
    if progress.state == "seen":
        return f"{name} is checking with Pacemaker whether it can run {resource}"
    states = sorted(
        (node.name, case.resource_state(node)) for node in case.state.verified_nodes.values()
    )
    seen = join_names(f"{state} on {node}" for node, state in states)
    return f"Pacemaker is moving the service to {name}: {resource} is {seen}"


@dataclass(frozen=True)
class _Finder:
    """Finds each problem by itself; of two with one key, the worse one counts."""

    snapshot: ClusterState
    addresses: list[AddressHealth]
    seen: CheckResult

    def all(self, now_ms: int) -> Iterator[Problem]:
        reports = [node.report for node in self.snapshot.verified_nodes.values() if node.report]
        if not self.snapshot.addresses and any(now_ms - r.sent_at_ms < HOUR_MS for r in reports):
            why = f"no usable address is tagged eip-arbiter:cluster={self.snapshot.cluster_id}"
            told = why, *map(sanitize, self.seen.tag_errors)
            yield self._problem(
                "tags", "", "the cluster has no floating IP", *told, severity=WARNING
            )
        for served in self.addresses:
            yield from self._of_the_service(served)
            yield from self._split_brain(served.context)
            lead = min(each.resource for each in served.context.group)
            down = f"{self.snapshot.cluster_id}/{lead}/down" if served.outage else ""
            for each in (*self._of_the_holder(served), *self._of_the_standbys(served)):
                yield replace(each, cause=down or each.cause)
        for served in self.addresses[:1]:
            yield from self._of_the_cluster(served.context)
        # Retired IPs count here, because their resource names still block a new IP.
        if self.snapshot.addresses and self.seen.tag_errors:
            fact = "an address tag was not applied"
            yield self._problem("tags", "", fact, *map(sanitize, self.seen.tag_errors))

    def _problem(
        self, kind: str, about: str, fact: str, *why: str, severity: str = INFO, **more: Any
    ) -> Problem:
        cluster, names = self.snapshot.cluster_id, [n.name for n in self.snapshot.nodes.values()]
        begins = {CRITICAL: "", WARNING: f"{cluster} is at risk: ", INFO: f"{cluster}: "}[severity]
        # A name keeps its spelling at the beginning of a sentence too.
        kept = (*names, *self.snapshot.addresses, *self.snapshot.nodes)
        said = (text if text.startswith(kept) else text[0].upper() + text[1:] for text in why)
        reasons = " ".join(f"{text}." for text in said)
        return Problem(cluster, about, kind, severity, f"{begins}{fact}.", reasons, **more)

    def _of_the_service(self, served: AddressHealth) -> Iterator[Problem]:
        case, address, order = (
            served.context,
            served.context.address,
            served.context.address.request,
        )
        # The addresses of a group are one service.
        lead = min(each.resource for each in case.group)
        if outage := served.outage:
            it = f"{self.snapshot.cluster_id} ({join_names(each.ip for each in case.group)})"
            fact = f"DOWN: no node is serving {it}"
            fact = (
                fact if outage.is_confirmed else f"DOWN (unconfirmed): no node in {it} is reporting"
            )
            request = outages.suggest_remediation(case, served.findings)
            yield self._problem(
                *(
                    "down",
                    lead,
                    fact,
                    outage.reason,
                    *outages.explain_no_takeover(case, served.readiness),
                ),
                severity=CRITICAL,
                remediation=request,
                since_ms=outage.since_ms,
                is_unconfirmed=not outage.is_confirmed,
                grace_ms=AT_WORK_MS if request["action"] == "status" else SOON_MS,
            )
        if len(served.running_nodes) > 1:
            names = join_names(served.running_nodes)
            fact = f"{address.resource} is active on {names} at the same time"
            why = (
                f"{case.node_name(address.holder)} has the floating IP",
                "stop the service on every other node",
            )
            yield self._problem(
                "multiple-active", lead, fact, *why, severity=WARNING, grace_ms=SOON_MS
            )
        if order:
            target = case.node_name(order.target)
            fact = f"the service is being moved to {target} at an operator's request"
            which = {"resource": address.resource} if len(self.snapshot.addresses) > 1 else {}
            more: dict[str, Any] = {"remediation": {"action": "cancel", **which}}
            why = (
                describe_progress(case, order),
                f"the request expires at {format_deadline(order.until_ms, case.now_ms)}",
            )
            yield self._problem(
                "failover-pending", lead, fact, *why, since_ms=order.issued_at_ms, **more
            )

    def _split_brain(self, case: RuleContext) -> Iterator[Problem]:
        holder = case.holder
        if holder is None or unreachable_reason(case, holder) or not case.is_claiming(holder):
            return
        apart = [
            node.name
            for node in readiness.list_standby_nodes(case)
            if readiness.is_split_from_holder(case, node)
        ]
        if apart:
            fact = f"split-brain, {join_names(apart)} cannot reach {holder.name}"
            why = f"{holder.name} keeps the floating IP", "check the network between the nodes"
            rival = case.address.replies.get(case.address.split_brain_claimant or "")
            more: dict[str, Any] = {"since_ms": rival.at_ms if rival else 0, "grace_ms": SOON_MS}
            yield self._problem("split-brain", "", fact, *why, severity=WARNING, **more)

    def _of_the_holder(self, served: AddressHealth) -> Iterator[Problem]:
        case, node = served.context, served.context.holder
        if node is None:
            return
        said, resource = get_reported_resource(case, node), case.address.resource
        why = unreachable_reason(case, node) or case.unavailable_reason(node)
        if why is None and said.state == "unknown":
            why = (
                f"does not report the state of {resource}. Check the resources setting of its agent"
            )
        elif why is None and said.could_run is False and not case.request_address.request:
            details = readiness.format_pacemaker_reason(said)
            why = f"has the floating IP but cannot keep running {resource}{details}"
        elif (
            why is None and said.state != "started" and not (served.outage or case.move_blocked_by)
        ):
            why = f"is not running {resource}"
        if why:
            fact = f"active node {node.name} is degraded"
            yield self._node(case, node, fact, why, severity=WARNING)

    def _of_the_standbys(self, served: AddressHealth) -> Iterator[Problem]:
        case, outlook = served.context, served.readiness
        standbys, ill = readiness.list_standby_nodes(case), ""
        for node in sorted(
            standbys, key=lambda node: is_excluded_on_purpose(case, node, served.findings)
        ):
            why = outlook.node_reasons.get(node.instance_id)
            is_meant = is_excluded_on_purpose(case, node, served.findings)
            # A spare that died is worth a page even while another one is left.
            matters = (
                node.instance_id in outlook.blocking_nodes
                or unreachable_reason(case, node)
                or partitioned_reason(case, node)
            )
            if why and (not is_meant or (matters and not case.request_address.request)):
                fact, severity = f"{node.name} cannot take over", WARNING if matters else INFO
                cause = ill if is_meant else ""
                found = self._node(case, node, fact, why, severity=severity, cause=cause)
                ill = ill or (found.key if matters else "")
                yield found
        if outlook.reason and not outlook.blocking_nodes and not case.request_address.request:
            fact = "a failover would not work"
            fact = (
                fact if outlook.verdict == "no" else "it is unknown whether a failover would work"
            )
            # A missing node may be why Pacemaker has no quorum to spare, but not why a tag is gone.
            cause = "" if served.findings.is_untagged else ill
            lead = min(each.resource for each in case.group)
            yield self._problem(
                "failover", lead, fact, outlook.reason, severity=WARNING, cause=cause
            )

    def _node(self, case: RuleContext, node: Node, fact: str, why: str, **more: Any) -> Problem:
        todo = f"run eip-agent doctor on {node.name} to see how to fix it"
        if unreachable_reason(case, node):
            more["since_ms"] = node.report.sent_at_ms if node.report else 0
            todo = f"check that {node.instance_id} and its agent are running"
        if liveness.shutdown_state(node) == "terminated" and node is not case.holder:
            more["remediation"], todo = (
                {"action": "remove-node", "node": node.instance_id},
                "replace the instance",
            )
        return self._problem("node", node.instance_id, fact, f"{node.name} {why}", todo, **more)

    def _of_the_cluster(self, case: RuleContext) -> Iterator[Problem]:
        snapshot = self.snapshot
        if case.is_paused:
            ends = format_deadline(snapshot.paused_until_ms, case.now_ms)
            fact = f"automatic failover is paused until {ends}"
            who = [f"paused {snapshot.paused_by}"] if snapshot.paused_by else []
            yield self._problem("pause", "", fact, *who, remediation={"action": "resume"})
        heard = [
            (n, n.report)
            for n in snapshot.verified_nodes.values()
            if n.report and not unreachable_reason(case, n)
        ]
        if heard and all(report.pacemaker_state == "maintenance" for _, report in heard):
            fact = "Pacemaker is in maintenance mode and will not fail over"
            yield self._problem("maintenance", "", fact, severity=WARNING)
        for node in (node for node, report in heard if report.public_ips is None):
            fact = f"{node.name} cannot read its instance metadata"
            why = "the node cannot detect that a floating IP was manually moved away from it"
            yield self._problem("metadata", node.instance_id, fact, why)
        if away := readiness.list_nodes_without_quorum_device(case):
            fact = f"quorum device unavailable on {join_names(away)}. Do not stop either node"
            todo = f"run eip-agent doctor on {away[0]}"
            yield self._problem("quorum-device", "", fact, todo, severity=WARNING)
        for instance, node in snapshot.nodes.items():
            if instance not in snapshot.verified_nodes and not liveness.shutdown_state(node):
                yield self._stranger(case, node)
            elif node.tag_errors:
                fact = f"{node.name} has an invalid tag"
                yield self._problem("tags", instance, fact, sanitize(node.tag_errors))

    def _stranger(self, case: RuleContext, node: Node) -> Problem:
        instance, report = node.instance_id, node.report
        corosync = sanitize(self.snapshot.membership.unverified.get(instance, "unknown"))
        fact = (
            f"{instance} is tagged for {self.snapshot.cluster_id} but never joined it in Corosync"
        )
        heard = (
            f" and last reported {format_age(case.now_ms - report.sent_at_ms)}" if report else ""
        )
        why = f"it is in the Corosync cluster {corosync}{heard}", "it cannot get the floating IP"
        todo = "if it is a copy of a node, stop its agent and remove its eip-arbiter:cluster tag"
        return self._problem("unverified", instance, fact, *why, todo)


# How clusters are at one instant, the worst first.

READING_MS = 6_000
"""No further clusters are read later than this: the function's time is over soon."""


@dataclass(frozen=True, slots=True)
class ClusterRecord:
    """What the table has of a cluster, or `why` it cannot be read.

    `is_missing` means that the read succeeded, but the table has no state item for the cluster.
    """

    cluster_id: str
    state: ClusterState | None = None
    last_check: CheckResult = CheckResult()  # noqa: RUF009 - it is frozen
    error: str = ""
    is_missing: bool = False


class FleetReader(Protocol):
    """The table, for those who only look. All but `read` may raise `StoreUnansweredError`."""

    def list_cluster_ids(self) -> frozenset[str]:
        """Every cluster that the watch has seen."""

    def read_clusters(self, cluster_ids: Sequence[str]) -> Iterable[ClusterRecord]:
        """Each of them in its turn, whatever becomes of the others; many are read at once."""

    def read_last_check(self, cluster_id: str) -> CheckResult:
        """What the last look at the cluster found."""

    def read_probe_results(self) -> Mapping[str, ProbeResult]:
        """By public IP, what was seen from outside; nothing where nobody looks from there."""

    def read_history(self, cluster_id: str, limit: int) -> tuple[HistoryEntry, ...]:
        """So many lines of the history at the most, the newest first."""


@dataclass(frozen=True, slots=True)
class ClusterHealth:
    """One cluster and its problems; without a `snapshot` where it cannot be read."""

    cluster_id: str
    problems: tuple[Problem, ...]
    addresses: Sequence[AddressHealth] = ()
    state: ClusterState | None = None

    @property
    def severity(self) -> str | None:
        """The severity of the cluster's worst problem, or None if it has no problems."""
        return min((p.severity for p in self.problems), key=SEVERITIES.index, default=None)

    @property
    def message(self) -> str:
        """The fact that matters most."""
        if self.problems:
            return self.problems[0].full_message
        if self.state and self.state.is_empty:
            return f"{self.cluster_id} has left the arbiter."
        holders = sorted(
            {each.context.node_name(each.context.address.holder) for each in self.addresses}
        )
        serve = f"the service is running on {join_names(holders)}" if holders else ""
        well = f"is ok: {serve}, and a failover would work" if serve else "has no floating IP"
        return f"{self.cluster_id} {well}."

    @property
    def sort_key(self) -> tuple[bool, int, str]:
        """The least is the worst. What is planned or silenced comes after what is not."""
        loud = [p.severity for p in self.problems if not (p.cause or p.silenced_until_ms)]
        worst = min(map(SEVERITIES.index, loud), default=len(SEVERITIES))
        return not self.problems, worst, self.cluster_id


@dataclass(frozen=True, slots=True)
class FleetHealth:
    """Every cluster, the worst first; for `unread` more there was no time."""

    clusters: tuple[ClusterHealth, ...]
    unread_count: int = 0

    @property
    def counts(self) -> dict[str | None, int]:
        """The number of clusters per severity, worst first. None counts the healthy clusters."""
        found = Counter(cluster.severity for cluster in self.clusters)
        return {severity: found[severity] for severity in (*SEVERITIES, None) if found[severity]}


@dataclass(frozen=True, slots=True)
class HealthChecker:
    """Makes the lists; `options` are what a command needs to find this stack."""

    policy: Policy
    clock: Callable[[], int]
    cli_options: str = ""

    def check_cluster(self, snapshot: ClusterState, seen: CheckResult) -> ClusterHealth:
        """How a cluster is now."""
        now_ms, by_name = self.clock(), sorted(snapshot.addresses.items())
        every = [
            AddressHealth(
                RuleContext(snapshot, address, self.policy, now_ms),
                seen.ec2.get(name, Ec2Findings()),
            )
            for name, address in by_name
        ]
        addresses = [each for each in every if not _is_retired(each)]
        found = find_problems(snapshot, addresses, seen, now_ms, self.cli_options)
        return ClusterHealth(snapshot.cluster_id, found, addresses, snapshot)

    def check_record(self, read: ClusterRecord) -> ClusterHealth:
        """The same, whatever was read. What nobody can tell of is as bad as the worst."""
        cluster_id, why = read.cluster_id, read.error
        try:
            if read.state:
                return self.check_cluster(read.state, read.last_check)
        except Exception as error:  # noqa: BLE001 - one broken item must not hide all the others
            why = f"{type(error).__name__}: {error}"
        said = f"The state of {cluster_id} cannot be read.", f"Reason: {sanitize(why)}."
        command = build_command(cluster_id, {"action": "doctor"}, self.cli_options)
        unread = Problem(cluster_id, "", "unreadable", CRITICAL, *said, command=command)
        return ClusterHealth(cluster_id, (unread,))

    def check_fleet(self, reader: FleetReader) -> FleetHealth:
        """Every cluster; raises `StoreUnansweredError` if not even their names can be read."""
        began_ms, cluster_ids, found = (
            self.clock(),
            sorted(reader.list_cluster_ids()),
            list[ClusterHealth](),
        )
        for read in reader.read_clusters(cluster_ids):
            if read.state and read.state.is_empty:
                cluster_ids = [each for each in cluster_ids if each != read.cluster_id]
                continue
            found.append(self.check_record(read))
            if self.clock() - began_ms > READING_MS:
                break
        return FleetHealth(
            tuple(sorted(found, key=lambda c: c.sort_key)), len(cluster_ids) - len(found)
        )


def _is_retired(served: AddressHealth) -> bool:
    """Whether an address was given up on purpose: untagged, and unknown to every Pacemaker.

    What is only broken is a problem for an hour at least.
    """
    case = served.context
    reports = [node.report for node in case.state.verified_nodes.values() if node.report]
    return served.findings.is_untagged and not any(
        case.now_ms - report.sent_at_ms < HOUR_MS
        and (report.pacemaker_state != "online" or case.address.resource in report.resources)
        for report in reports
    )
