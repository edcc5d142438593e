"""`doctor`: the list of problems after a fresh look at EC2, and what was found to be fine."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from eip_contract.report import ReportRejected

from eip_arbiter.arbitrate.agreeing import plan_sync
from eip_arbiter.decision.case import RuleContext
from eip_arbiter.decision.snapshot import ClusterState
from eip_arbiter.fleet.clusters import ClusterHealth, HealthChecker
from eip_arbiter.fleet.readiness import list_standby_nodes
from eip_arbiter.looks import CheckResult, Ec2Reader
from eip_arbiter.operate.listing import format_summary
from eip_arbiter.ports import TAG_CLUSTER, UNAUTHORIZED, Ec2Error, TagScan
from eip_arbiter.watch.rehearsing import DryRunBudget

ASKING_MS = 12_000
"""No call to EC2 begins later than this after the request came: with the longest one the answer is
still there before the function's time is over."""
MOST_CALLS = 1_000

Check = tuple[str, bool, str]
"""Its name, whether it holds, and a sentence."""


def run_doctor(
    judge: HealthChecker, ec2: Ec2Reader, snapshot: ClusterState, seen: CheckResult
) -> dict[str, Any]:
    """The answer; where EC2 does not tell, its word to the per-minute check stands."""
    until_ms = judge.clock() + ASKING_MS
    asking = DryRunBudget(ec2, MOST_CALLS, lambda: judge.clock() <= until_ms)
    found, routes = TagScan(), list[tuple[str, bool]]()
    try:
        found = ec2.scan_tags()
        seen = _looked(judge, snapshot, found, asking, seen)
        if not asking.error_code:
            routes = list(ec2.check_reachability(snapshot.cluster_id))
    except Ec2Error as error:
        asking.error_code = error.code
    cluster = judge.check_cluster(snapshot, seen)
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
        "checks": [{"check": name, "ok": ok, "sentence": text} for name, ok, text in checks],
        "sentence": " ".join(wrong) or cluster.message,
    }


def _looked(
    judge: HealthChecker,
    snapshot: ClusterState,
    found: TagScan,
    asking: DryRunBudget,
    seen: CheckResult,
) -> CheckResult:
    now_ms = judge.clock()
    try:
        waits = plan_sync(snapshot, found.for_cluster(snapshot).addresses, now_ms).tag_errors
    except ReportRejected as refused:
        waits = (str(refused),)
    words: Mapping[str, Any] = {
        name: asking.check_address(
            RuleContext(snapshot, address, judge.policy, now_ms), found, seen.ec2.get(name)
        )
        for name, address in snapshot.addresses.items()
    }
    return replace(seen, tag_errors=waits, ec2={name: word for name, word in words.items() if word})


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
        case, it = (
            served.context,
            f"{served.context.address.ip} ({served.context.address.resource})",
        )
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
    for each in (
        address for address in found.for_cluster(snapshot).addresses if address.stack_tag_advice
    ):
        risk = f"A second stack could take {each.ip}."
        yield "stack", True, f"{risk} To prevent that: {each.stack_tag_advice}"
