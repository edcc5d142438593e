"""The list of a cluster's problems, from its state and the last look at EC2.

One trouble is one problem with one key, however its reasons change: a standby that is lost, then
silent, then stopped and then boots is the same `node` all along. What follows from another problem
stays in the list and names its cause, so that it is neither told twice nor taken for over.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any

from eip_arbiter.decision import claims
from eip_arbiter.decision.case import Case
from eip_arbiter.decision.policy import HOUR_MS
from eip_arbiter.decision.snapshot import Node, Order, Snapshot
from eip_arbiter.decision.words import ago, harmless, listed
from eip_arbiter.fleet import outages, readiness
from eip_arbiter.fleet.readiness import absent, chance, cut_off, is_meant_out
from eip_arbiter.fleet.times import until
from eip_arbiter.looks import Ec2Word, Seen
from eip_arbiter.problem import AT_RISK, DOWN, NOTE, RUNBOOK, SEVERITIES, Problem, typed

SOON_MS = 20_000
"""Longer than a failover takes."""
AT_WORK_MS = 120_000
"""Longer than Pacemaker takes to stop a service and start it elsewhere, as a rule."""
TOGETHER_MS = 300_000
"""Problems that one fault causes have all been seen so long after it."""
_CAUSES = {
    "down": ("node", "failover", "split-brain", "maintenance"),
    "split-brain": ("node", "failover", "copies"),
    "vote": ("node", "failover"),
    "pause": ("node", "failover", "maintenance"),
    "order": ("node", "failover"),
    "maintenance": ("node", "failover"),
}
"""By the kind of a cause, the kinds that follow from it. The first cause that is there counts."""


@dataclass(frozen=True)
class Served:
    """One address at one instant, and EC2's last word about it."""

    case: Case
    word: Ec2Word

    @cached_property
    def outlook(self) -> readiness.Outlook:
        """What a failure of its holder would come to."""
        return readiness.outlook(self.case, self.word)

    @cached_property
    def outage(self) -> outages.Outage | None:
        """Why nobody is served by it."""
        return outages.outage(self.case, self.word)

    @cached_property
    def running(self) -> list[str]:
        """Who runs its resource. A node that died as it ran it has said nothing since the move."""
        case, moved_ms = self.case, self.case.address.changed_at_ms
        return sorted(
            node.name
            for node in case.snapshot.own.values()
            if case.state_on(node) == "started" and not absent(case, node)
            if node is case.holder or (node.report and node.report.said_at_ms > moved_ms)
        )

    @property
    def failover(self) -> str:
        """Whether a failover would work now: yes, no, unknown, or by order only."""
        if self.outage or len(self.running) > 1:
            return "no"
        if self.case.ordered.order:
            return "unknown"
        is_held = self.outlook.verdict == "yes" and self.case.is_paused
        return "by order only" if is_held else self.outlook.verdict


def problems(
    snapshot: Snapshot, addresses: list[Served], seen: Seen, now_ms: int, options: str = ""
) -> tuple[Problem, ...]:
    """The worst first, and consequences after their cause; `options` end each command."""
    found = dict[str, Problem]()
    for each in _Finder(snapshot, addresses, seen).all(now_ms):
        before = seen.episodes.get(each.key)
        known = [each.since_ms, before.problem.since_ms if before and not before.gone_ms else 0]
        silenced_ms = seen.silences.get(each.key, 0)
        whole = replace(
            each,
            command=typed(each.cluster, each.request, options),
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
    return SEVERITIES.index(problem.severity), list(RUNBOOK).index(problem.kind), problem.about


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


def doing(case: Case, order: Order) -> str:
    """How far an order has come."""
    target, resource = case.snapshot.nodes.get(order.target), case.address.resource
    progress = target.report.order if target and target.report else None
    name = case.name(order.target)
    if progress is None:
        return f"{name} has not seen the request yet"
    if progress.state == "seen":
        return f"{name} is asking its Pacemaker whether it can run {resource}"
    states = sorted((node.name, case.state_on(node)) for node in case.snapshot.own.values())
    seen = listed(f"{state} on {node}" for node, state in states)
    return f"Pacemaker is moving the service to {name}: {resource} is {seen}"


@dataclass(frozen=True)
class _Finder:
    """Finds each problem by itself; of two with one key, the worse one counts."""

    snapshot: Snapshot
    addresses: list[Served]
    seen: Seen

    def all(self, now_ms: int) -> Iterator[Problem]:
        reports = [node.report for node in self.snapshot.own.values() if node.report]
        if not self.snapshot.addresses and any(now_ms - r.said_at_ms < HOUR_MS for r in reports):
            why = f"nothing usable has the tag eip-arbiter:cluster={self.snapshot.cluster_id}"
            told = why, *map(harmless, self.seen.tags)
            yield self._problem("tags", "", "it has no address", *told, severity=AT_RISK)
        for served in self.addresses:
            yield from self._of_the_service(served)
            yield from self._split_brain(served.case)
            lead = min(each.resource for each in served.case.group)
            down = f"{self.snapshot.cluster_id}/{lead}/down" if served.outage else ""
            for each in (*self._of_the_holder(served), *self._of_the_standbys(served)):
                yield replace(each, cause=down or each.cause)
        for served in self.addresses[:1]:
            yield from self._of_the_cluster(served.case)

    def _problem(
        self, kind: str, about: str, fact: str, *why: str, severity: str = NOTE, **more: Any
    ) -> Problem:
        cluster, names = self.snapshot.cluster_id, [n.name for n in self.snapshot.nodes.values()]
        begins = {DOWN: "", AT_RISK: f"{cluster} is at risk: ", NOTE: f"{cluster}: "}[severity]
        # A name keeps its spelling at the beginning of a sentence too.
        kept = (*names, *self.snapshot.addresses, *self.snapshot.nodes)
        said = (text if text.startswith(kept) else text[0].upper() + text[1:] for text in why)
        reasons = " ".join(f"{text}." for text in said)
        return Problem(cluster, about, kind, severity, f"{begins}{fact}.", reasons, **more)

    def _of_the_service(self, served: Served) -> Iterator[Problem]:
        case, address, order = served.case, served.case.address, served.case.address.order
        # The addresses of a group are one service.
        lead = min(each.resource for each in case.group)
        if outage := served.outage:
            it = f"{self.snapshot.cluster_id} ({listed(each.public_ip for each in case.group)})"
            fact = f"DOWN: nobody serves {it}"
            fact = fact if outage.certain else f"DOWN or cut off from AWS: no word from {it}"
            request = outages.cure(case, served.word)
            yield self._problem(
                *("down", lead, fact, outage.why, *outages.others(case, served.outlook)),
                severity=DOWN,
                request=request,
                since_ms=outage.since_ms,
                is_unconfirmed=not outage.certain,
                patience_ms=AT_WORK_MS if request["verb"] == "status" else SOON_MS,
            )
        if len(served.running) > 1:
            fact = f"{listed(served.running)} run {address.resource} at the same time"
            why = f"{case.name(address.holder)} has the address", "stop the other copy"
            yield self._problem("copies", lead, fact, *why, severity=AT_RISK, patience_ms=SOON_MS)
        if order:
            fact = f"the service is being moved to {case.name(order.target)}, as an operator asked"
            which = {"resource": address.resource} if len(self.snapshot.addresses) > 1 else {}
            more: dict[str, Any] = {"request": {"verb": "cancel", **which}}
            why = doing(case, order), f"the request ends at {until(order.until_ms, case.now_ms)}"
            yield self._problem("order", lead, fact, *why, since_ms=order.issued_at_ms, **more)

    def _split_brain(self, case: Case) -> Iterator[Problem]:
        holder = case.holder
        if holder is None or absent(case, holder) or not case.claims(holder):
            return
        apart = [node.name for node in readiness.standbys(case) if readiness.is_apart(case, node)]
        if apart:
            fact = f"split-brain, {listed(apart)} cannot reach {holder.name}"
            why = f"{holder.name} keeps the address", "check the network between the nodes"
            rival = case.address.answers.get(case.address.rival or "")
            more: dict[str, Any] = {"since_ms": rival.at_ms if rival else 0, "patience_ms": SOON_MS}
            yield self._problem("split-brain", "", fact, *why, severity=AT_RISK, **more)

    def _of_the_holder(self, served: Served) -> Iterator[Problem]:
        case, node = served.case, served.case.holder
        if node is None:
            return
        said, resource = chance(case, node), case.address.resource
        why = absent(case, node) or case.out_of_service(node)
        if why is None and said.state == "unknown":
            why = f"cannot tell whether {resource} runs there: see its agent's setting resources"
        elif why is None and said.could_run is False and not case.ordered.order:
            why = f"has the address, but cannot keep running {resource}{readiness.says(said)}"
        elif why is None and said.state != "started" and not (served.outage or case.move_waits_for):
            why = f"does not run {resource}"
        if why:
            fact = f"{node.name}, the active node, needs a look"
            yield self._node(case, node, fact, why, severity=AT_RISK)

    def _of_the_standbys(self, served: Served) -> Iterator[Problem]:
        case, outlook = served.case, served.outlook
        standbys, ill = readiness.standbys(case), ""
        for node in sorted(standbys, key=lambda node: is_meant_out(case, node, served.word)):
            why = outlook.reasons.get(node.instance_id)
            is_meant = is_meant_out(case, node, served.word)
            # A spare that died is worth a page even while another one is left.
            matters = (
                node.instance_id in outlook.blamed or absent(case, node) or cut_off(case, node)
            )
            if why and (not is_meant or (matters and not case.ordered.order)):
                fact, severity = f"{node.name} cannot take over", AT_RISK if matters else NOTE
                cause = ill if is_meant else ""
                found = self._node(case, node, fact, why, severity=severity, cause=cause)
                ill = ill or (found.key if matters else "")
                yield found
        if outlook.why and not outlook.blamed and not case.ordered.order:
            fact = "a failover would not work"
            fact = fact if outlook.verdict == "no" else "nobody knows whether a failover would work"
            # A missing node may be why Pacemaker has no quorum to spare, but not why a tag is gone.
            cause = "" if served.word.untagged else ill
            lead = min(each.resource for each in case.group)
            yield self._problem("failover", lead, fact, outlook.why, severity=AT_RISK, cause=cause)

    def _node(self, case: Case, node: Node, fact: str, why: str, **more: Any) -> Problem:
        todo = f"run eip-agent doctor on {node.name} to see how to fix it"
        if absent(case, node):
            more["since_ms"] = node.report.said_at_ms if node.report else 0
            todo = f"check that {node.instance_id} is up, and that its agent runs"
        if claims.instance_goes(node) == "terminated" and node is not case.holder:
            more["request"], todo = {"verb": "forget", "node": node.instance_id}, "replace it"
        return self._problem("node", node.instance_id, fact, f"{node.name} {why}", todo, **more)

    def _of_the_cluster(self, case: Case) -> Iterator[Problem]:
        snapshot = self.snapshot
        if case.is_paused:
            ends = until(snapshot.paused_until_ms, case.now_ms)
            fact = f"automatic failover is paused until {ends}"
            who = [f"paused {snapshot.paused_by}"] if snapshot.paused_by else []
            yield self._problem("pause", "", fact, *who, request={"verb": "resume"})
        heard = [(n, n.report) for n in snapshot.own.values() if n.report and not absent(case, n)]
        if heard and all(report.pacemaker_state == "maintenance" for _, report in heard):
            fact = "Pacemaker is in maintenance, so it moves nothing"
            yield self._problem("maintenance", "", fact, severity=AT_RISK)
        for node in (node for node, report in heard if report.public_ips is None):
            fact = f"{node.name} cannot read its metadata service"
            why = "an address that is moved away by hand is not moved back"
            yield self._problem("metadata", node.instance_id, fact, why)
        if away := readiness.without_vote(case):
            fact = f"do not stop a node now, the third vote is away on {listed(away)}"
            todo = f"run eip-agent doctor on {away[0]}"
            yield self._problem("vote", "", fact, todo, severity=AT_RISK)
        if self.seen.tags:
            fact = "a tag of an address is not in force"
            yield self._problem("tags", "", fact, *map(harmless, self.seen.tags))
        for instance, node in snapshot.nodes.items():
            if instance not in snapshot.own and not claims.instance_goes(node):
                yield self._stranger(case, node)
            elif node.wrong_tags:
                fact = f"a tag of {node.name} is wrong"
                yield self._problem("tags", instance, fact, harmless(node.wrong_tags))

    def _stranger(self, case: Case, node: Node) -> Problem:
        instance, report = node.instance_id, node.report
        corosync = harmless(self.snapshot.membership.strangers.get(instance, "unknown"))
        fact = f"{instance} has the cluster's tag, but has never met a member"
        heard = f", and last reported {ago(case.now_ms - report.said_at_ms)}" if report else ""
        why = f"it is in the Corosync cluster {corosync}{heard}", "it gets no address"
        todo = "if it is a copy, stop its agent and take its tag eip-arbiter:cluster off"
        return self._problem("stranger", instance, fact, *why, todo)
