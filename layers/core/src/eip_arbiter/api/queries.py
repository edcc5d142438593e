"""The read-only actions: `list`, `status`, `history`, `plan` and `doctor`.

Each response has a message for people, and fields with the same information for scripts.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from typing import Any

from eip_contract.report import ReportRejected, ResourceState

from eip_arbiter.api.requests import Dependencies, Payload, RefusedError, find_node, load_cluster
from eip_arbiter.arbitration import history
from eip_arbiter.arbitration.discovery import plan_sync
from eip_arbiter.decision import decide
from eip_arbiter.decision.context import RuleContext
from eip_arbiter.decision.models import ClusterState, Decision, Grant, HistoryEntry, Node
from eip_arbiter.health import readiness
from eip_arbiter.health.models import CRITICAL, INFO, SEVERITY_LABELS, WARNING, CheckResult
from eip_arbiter.health.problems import AddressHealth, ClusterHealth
from eip_arbiter.health.readiness import list_standby_nodes, unreachable_reason
from eip_arbiter.ports import TAG_CLUSTER, UNAUTHORIZED, Ec2Error, StoreError, TagScan
from eip_arbiter.reconciler.loop import DryRunBudget
from eip_arbiter.text import format_time, format_timestamp

USUAL_CLUSTERS, MOST_CLUSTERS = 100, 10_000
USUAL_LINES, MOST_LINES = 20, 100
STATES = {CRITICAL: "down", WARNING: "at_risk", INFO: "at_risk", None: "ok"}
"""A cluster's `state` by its severity. The state is `ok` only if there is no problem at all."""

ASKING_MS = 12_000
"""No call to EC2 begins later than this after the request came: with the longest one the answer is
still there before the function's time is over."""

MOST_CALLS = 1_000
Check = tuple[str, bool, str]
"""Its name, whether it holds, and a sentence."""


def list_clusters(deps: Dependencies, fields: Payload) -> dict[str, Any]:
    """The problems of every cluster, the worst first."""
    limit = fields.whole("limit", 1, MOST_CLUSTERS, USUAL_CLUSTERS)
    fields.complete()
    fleet = deps.checker.check_fleet(deps.fleet)
    worst, total = next(iter(fleet.clusters), None), len(fleet.clusters) + fleet.unread_count
    counts = {SEVERITY_LABELS[severity]: count for severity, count in fleet.counts.items()}
    counts["not read in time"] = fleet.unread_count
    counted = ", ".join(f"{number} {how}" for how, number in counts.items() if number)
    totals = f"{total} cluster{'s' if total > 1 else ''}: {counted}."
    first = f"{worst.message} " if worst and worst.problems else ""
    return {
        "outcome": "ok",
        "clusters": [_format_list_entry(cluster) for cluster in fleet.clusters[:limit]],
        "omitted": max(0, len(fleet.clusters) - limit) + fleet.unread_count,
        "message": first + totals if worst else "No cluster has reported yet.",
    }


def get_status(deps: Dependencies, fields: Payload) -> dict[str, Any]:
    """Return the problems, the floating IPs and the nodes of one cluster."""
    cluster, snapshot = _check_cluster(deps, fields)
    whole, cases = format_summary(cluster), [each.context for each in cluster.addresses]
    nodes = sorted(snapshot.verified_nodes.values(), key=lambda node: node.name) if cases else ()
    is_paused = whole["paused_until"] is not None
    return {
        "outcome": "ok",
        **whole,
        "version": snapshot.version,
        "paused_by": (snapshot.paused_by or None) if is_paused else None,
        "replaced_pause": (snapshot.replaced_pause or None) if is_paused else None,
        "nodes": [_format_node(cases[0], node) for node in nodes],
        "message": cluster.message,
    }


def get_history(deps: Dependencies, fields: Payload) -> dict[str, Any]:
    """The last moves, refusals and orders of a cluster, newest first."""
    limit = fields.whole("limit", 1, MOST_LINES, USUAL_LINES)
    # The state first: a line that waits there now may be in the history by then, not neither.
    snapshot = load_cluster(deps.arbiter.store, fields)
    try:
        lines = _with_waiting(deps.fleet.read_history(snapshot.cluster_id, limit), snapshot)[:limit]
    except StoreError as error:
        raise RefusedError(f"the history cannot be read: {error}") from error
    newest = (f"{format_time(line.at_ms)}: {line.message}" for line in lines)
    return {
        "outcome": "ok",
        "cluster": snapshot.cluster_id,
        "entries": [
            {
                "at": format_timestamp(line.at_ms),
                "resource": line.resource,
                "term": line.term,
                "kind": line.kind,
                "rule": line.rule,
                "facts": line.facts.to_json(),
                "message": line.message,
            }
            for line in lines
        ],
        "message": next(newest, f"{snapshot.cluster_id} has no history yet"),
    }


def plan_failover(deps: Dependencies, fields: Payload) -> dict[str, Any]:
    """What would become of each address if this node failed now, and why not."""
    name = fields.name("node", "the node that would fail")
    cluster, snapshot = _check_cluster(deps, fields)
    node = find_node(snapshot, name)
    addresses = [_planned(served, node) for served in cluster.addresses]
    return {
        "outcome": "ok",
        "cluster": snapshot.cluster_id,
        "node": node.name,
        "addresses": addresses,
        "message": "; ".join(f"{planned['message']}" for planned in addresses),
    }


def run_doctor(deps: Dependencies, fields: Payload) -> dict[str, Any]:
    """Return the problems of one cluster, based on a new check of EC2.

    If EC2 does not respond, the reconciler's last findings are used instead.
    """
    snapshot = load_cluster(deps.arbiter.store, fields)
    seen = deps.fleet.read_last_check(snapshot.cluster_id)
    until_ms = deps.arbiter.clock() + ASKING_MS
    asking = DryRunBudget(deps.ec2, MOST_CALLS, lambda: deps.arbiter.clock() <= until_ms)
    found, routes = TagScan(), list[tuple[str, bool]]()
    try:
        found = deps.ec2.scan_tags()
        seen = _looked(deps, snapshot, found, asking, seen)
        if not asking.error_code:
            routes = list(deps.ec2.check_reachability(snapshot.cluster_id))
    except Ec2Error as error:
        asking.error_code = error.code
    cluster = deps.checker.check_cluster(snapshot, seen)
    checks = [(problem.kind, False, problem.full_message) for problem in cluster.problems]
    checks += _to_tag(snapshot, seen)
    if asking.error_code:
        checks.append(("ec2", False, f"EC2 did not answer all questions: {asking.error_code}."))
    checks += [("routes", fine, sentence) for sentence, fine in routes]
    checks += _fine(cluster, snapshot, found, was_asked=not asking.error_code)
    wrong = [sentence for _, ok, sentence in checks if not ok]
    return {
        "outcome": "problems" if wrong else "ok",
        **{name: format_summary(cluster)[name] for name in ("cluster", "severity", "problems")},
        "checks": [{"check": name, "ok": ok, "message": text} for name, ok, text in checks],
        "message": " ".join(wrong) or cluster.message,
    }


def _check_cluster(deps: Dependencies, fields: Payload) -> tuple[ClusterHealth, ClusterState]:
    """Return the health and the state of the cluster that a request names."""
    state = load_cluster(deps.arbiter.store, fields)
    return deps.checker.check_cluster(state, deps.fleet.read_last_check(state.cluster_id)), state


def format_summary(cluster: ClusterHealth) -> dict[str, Any]:
    """What both say of a cluster."""
    cases = (each.context for each in cluster.addresses)
    until_ms = next((case.state.paused_until_ms for case in cases if case.is_paused), None)
    return {
        "cluster": cluster.cluster_id,
        "severity": cluster.severity,
        "state": STATES[cluster.severity],
        "problems": [problem.to_json() for problem in cluster.problems],
        "paused_until": format_timestamp(until_ms) if until_ms else None,
        "paused_until_ms": until_ms,
        "addresses": [_format_address(each) for each in cluster.addresses],
    }


def _format_list_entry(cluster: ClusterHealth) -> dict[str, Any]:
    nodes = len(cluster.state.verified_nodes) if cluster.state else 0
    requests = filter(None, (_format_request(address.context) for address in cluster.addresses))
    return {**format_summary(cluster), "nodes": nodes, "request": next(requests, None)}


def _format_address(served: AddressHealth) -> dict[str, Any]:
    case, address = served.context, served.context.address
    decision = decide(case.state, address.resource, case.policy, case.now_ms)
    since_ms = address.changed_at_ms or None
    return {
        "resource": address.resource,
        "address": address.ip,
        "active_node": case.holder.name if case.holder else None,
        "active_instance": address.holder,
        "since": format_timestamp(since_ms) if since_ms else None,
        "since_ms": since_ms,
        "state": "down" if served.outage else "ok" if served.failover == "yes" else "at_risk",
        "failover": served.failover,
        "term": address.term,
        "phase": address.phase.value,
        "granted_by": address.rule,
        "request": _format_request(case),
        "split_brain": address.split_brain_claimant is not None,
        "now": {"rule": decision.rule, "message": decision.message},
    }


def _format_request(case: RuleContext) -> dict[str, Any] | None:
    order = case.request_address.request
    if order is None:
        return None
    return {
        "id": order.id,
        "target": case.node_name(order.target),
        "force": order.force,
        "issued": format_timestamp(order.issued_at_ms),
        "until": format_timestamp(order.until_ms),
    }


def _format_node(case: RuleContext, node: Node) -> dict[str, Any]:
    report = node.report
    lost = {node.displaced_elastic_ip(a.private_ip_index) for a in case.state.addresses.values()}
    facts = {
        "node": node.name,
        "instance": node.instance_id,
        "displaced_elastic_ips": sorted(own for own in lost if own),
    }
    if report is None:
        return {**facts, "report": None}
    return {
        **facts,
        "report": f"{report.incarnation}.{report.seq}",
        "report_age_ms": case.now_ms - report.sent_at_ms,
        "silent": unreachable_reason(case, node) is not None,
        "pacemaker": report.pacemaker_state,
        "quorate": report.quorate,
        "members": list(report.members),
        "suspects": sorted(report.suspects),
        "resources": {name: state.state for name, state in report.resources.items()},
        "failing": list(report.failing),
        "ec2": node.ec2_event.state if node.ec2_event else None,
    }


def _with_waiting(told: tuple[HistoryEntry, ...], snapshot: ClusterState) -> list[HistoryEntry]:
    """The history, newest first, with the lines that wait in the state to get there."""
    known = {(line.version, line.at_ms) for line in told}
    waiting = [line for line in snapshot.outbox if (line.version, line.at_ms) not in known]
    return sorted([*told, *waiting], key=lambda line: (line.at_ms, line.version), reverse=True)


def _planned(served: AddressHealth, failed: Node) -> dict[str, Any]:
    case, outlook, address = served.context, served.readiness, served.context.address
    it, holder = history.describe_address(address), case.node_name(address.holder)
    answer = {
        "resource": address.resource,
        "address": address.ip,
        "from": holder if address.holder else None,
    }
    if case.holder is not failed:
        sentence = f"if {failed.name} fails now, {it} stays with {holder}"
        if address.holder:
            keeps = f"whether Pacemaker keeps {address.resource} running there"
            sentence += f"; {keeps} without {failed.name} is not checked"
        nothing: dict[str, Any] = {"to": None, "rule": None, "pacemaker": {}, "reasons": []}
        return {**answer, **nothing, "message": sentence}
    decision = _decision_after_the_death_of(failed, case, set(outlook.next_nodes.values()))
    to = decision.holder if isinstance(decision, Grant) else None
    # Where another standby is fit, what speaks against the others is not the reason.
    unfit = sorted(outlook.node_reasons, key=lambda node_id: node_id not in outlook.blocking_nodes)
    why_not = [
        *([f"{case.state.cluster_id} is paused"] if case.is_paused else []),
        *filter(None, [outlook.reason, served.outage and served.outage.reason]),
        *(f"{case.node_name(instance)} {outlook.node_reasons[instance]}" for instance in unfit),
    ]
    # First what comes of it, for whoever reads no further. A move under way goes on first.
    comes = f"nobody would serve with {it}: {why_not[0]}" if why_not else decision.message
    if to:
        comes = f"{it} moves to {case.node_name(to)}"
        if to in outlook.node_reasons:
            comes += f", but {case.node_name(to)} {outlook.node_reasons[to]}"
    return {
        **answer,
        "to": case.node_name(to) if to else None,
        "rule": decision.rule,
        "pacemaker": dict(outlook.next_nodes),
        "reasons": why_not,
        "message": f"if {failed.name} fails now, {comes}; {_started(case, outlook.next_nodes)}",
    }


def _started(case: RuleContext, said: Mapping[str, str]) -> str:
    """What the nodes say that Pacemaker would do; `said` has the next node by who says it."""
    resource, names = case.address.resource, set(said.values())
    if not names:
        return f"no node has said where Pacemaker starts {resource}; taking every node that could"
    if len(names) > 1:
        words = (f"{who} says {name or 'nowhere'}" for who, name in sorted(said.items()))
        return f"the nodes differ on where Pacemaker starts {resource} ({', '.join(words)})"
    name = min(names)
    return f"Pacemaker starts {resource} {f'on {name}' if name else 'nowhere'}"


def _decision_after_the_death_of(
    failed: Node, case: RuleContext, next_names: Collection[str]
) -> Decision:
    """What the rules say once the holder's time to answer is over.

    Pacemaker decides where it starts the resource: the nodes that it is said to start it on claim,
    or every node that could, where nobody has said.
    """
    at_ms = case.now_ms + case.policy.challenge_timeout_ms
    claimed = replace(case, state=_claimed(failed, case, next_names, at_ms), now_ms=at_ms)
    if claimed.best_claimant:
        at_ms = case.now_ms + claimed.allowed_silence_ms(claimed.best_claimant)
    resource = case.address.resource
    return decide(_claimed(failed, case, next_names, at_ms), resource, case.policy, at_ms)


def _claimed(
    failed: Node, case: RuleContext, next_names: Collection[str], at_ms: int
) -> ClusterState:
    """The cluster as it will be when the next node claims and the failed node has been silent."""
    nodes = dict(case.state.nodes)
    for node in readiness.list_standby_nodes(case):
        report = node.report
        is_unable = case.cannot_take_over_reason(node) or readiness.cannot_run_reason(case, node)
        is_next = node.name in next_names if next_names else not is_unable
        if report is None or not is_next or readiness.unreachable_reason(case, node):
            continue
        claim = replace(
            report,
            received_at_ms=at_ms,
            delay_ms=0,
            next_report_within_ms=case.policy.fast_report_ms,
            members=tuple(name for name in report.members if name != failed.name),
            suspects={failed.name: at_ms - case.now_ms},
            resources={**report.resources, case.address.resource: ResourceState("starting", 0)},
            awaiting=(case.address.resource,),
        )
        nodes[node.instance_id] = replace(node, report=claim, challenge_since_ms=case.now_ms)
    return replace(case.state, nodes=nodes)


def _looked(
    deps: Dependencies, state: ClusterState, found: TagScan, asking: DryRunBudget, seen: CheckResult
) -> CheckResult:
    now_ms = deps.arbiter.clock()
    try:
        waits = plan_sync(state, found.for_cluster(state).addresses).tag_errors
    except ReportRejected as refused:
        waits = (str(refused),)
    findings = {}
    for name, address in state.addresses.items():
        context = RuleContext(state, address, deps.arbiter.policy, now_ms)
        if finding := asking.check_address(context, found, seen.ec2.get(name)):
            findings[name] = finding
    return replace(seen, tag_errors=waits, ec2=findings)


def _to_tag(snapshot: ClusterState, seen: CheckResult) -> Iterator[Check]:
    """EC2 does not describe the tags of an instance's interface, so a refusal is all we know."""
    refused = {
        i for w in seen.ec2.values() for i, c in w.dry_run_errors.items() if c == UNAUTHORIZED
    }
    nodes = [node for node in snapshot.nodes.values() if node.instance_id in refused]
    if ids := " ".join(f"{node.instance_id} {node.interface_id}" for node in nodes):
        tag = f"Key={TAG_CLUSTER},Value={snapshot.cluster_id}"
        command = f"aws ec2 create-tags --tags {tag} --resources {ids}"
        yield "tags", False, f"A tag may be missing: {command}"


def _fine(
    cluster: ClusterHealth, snapshot: ClusterState, found: TagScan, *, was_asked: bool
) -> Iterator[Check]:
    """What is no problem, for whoever wants to know what was looked at."""
    for served in cluster.addresses:
        case = served.context
        it = f"{case.address.ip} ({case.address.resource})"
        if case.holder and served.running_nodes == [case.holder.name] and not served.outage:
            yield "address", True, f"{case.holder.name} has {it} and runs the service."
        for node in list_standby_nodes(case) if served.failover != "no" and was_asked else ():
            why = served.readiness.node_reasons.get(node.instance_id)
            able = f"could take {it} over: EC2's dry run says yes"
            if not any(problem.subject == node.instance_id for problem in cluster.problems):
                yield "standby", True, f"{node.name} {why or able}."
    met = "The nodes have met, so a copy of one gets no address."
    apart = "No two nodes have met yet, so each instance with the tag may get an address."
    yield "members", True, met if snapshot.membership.members else apart
    for address in found.for_cluster(snapshot).addresses:
        if address.stack_tag_advice:
            risk = f"A second stack could take {address.ip}."
            yield "stack", True, f"{risk} To prevent that: {address.stack_tag_advice}"
