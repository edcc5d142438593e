"""`doctor`: the list of problems after a fresh look at EC2, and what was found to be fine."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from eip_contract.report import ReportRejected

from eip_arbiter.arbitrate.agreeing import agreed
from eip_arbiter.decision.case import Case
from eip_arbiter.decision.snapshot import Snapshot
from eip_arbiter.fleet.clusters import Cluster, Judge
from eip_arbiter.fleet.readiness import standbys
from eip_arbiter.looks import Preflight, Seen
from eip_arbiter.operate.listing import summary
from eip_arbiter.ports import NOT_ALLOWED, TAG_CLUSTER, MoveFailedError, Surveyed
from eip_arbiter.watch.rehearsing import Rehearsals

ASKING_MS = 12_000
"""No call to EC2 begins later than this after the request came: with the longest one the answer is
still there before the function's time is over."""
MOST_CALLS = 1_000

Check = tuple[str, bool, str]
"""Its name, whether it holds, and a sentence."""


def doctor(judge: Judge, ec2: Preflight, snapshot: Snapshot, seen: Seen) -> dict[str, Any]:
    """The answer; where EC2 does not tell, its word to the per-minute check stands."""
    until_ms = judge.clock() + ASKING_MS
    asking = Rehearsals(ec2, MOST_CALLS, lambda: judge.clock() <= until_ms)
    found, routes = Surveyed(), list[tuple[str, bool]]()
    try:
        found = ec2.surveyed()
        seen = _looked(judge, snapshot, found, asking, seen)
        if not asking.trouble:
            routes = list(ec2.reached(snapshot.cluster_id))
    except MoveFailedError as error:
        asking.trouble = error.code
    cluster = judge.cluster(snapshot, seen)
    checks = [(problem.kind, False, problem.text) for problem in cluster.problems]
    checks += _to_tag(snapshot, seen)
    if asking.trouble:
        checks.append(("ec2", False, f"EC2 did not answer all questions: {asking.trouble}."))
    checks += [("routes", fine, sentence) for sentence, fine in routes]
    checks += _fine(cluster, snapshot, found, was_asked=not asking.trouble)
    wrong = [sentence for _, ok, sentence in checks if not ok]
    return {
        "outcome": "problems" if wrong else "ok",
        **{name: summary(cluster)[name] for name in ("cluster", "severity", "problems")},
        "checks": [{"check": name, "ok": ok, "sentence": text} for name, ok, text in checks],
        "sentence": " ".join(wrong) or cluster.sentence,
    }


def _looked(
    judge: Judge, snapshot: Snapshot, found: Surveyed, asking: Rehearsals, seen: Seen
) -> Seen:
    now_ms = judge.clock()
    try:
        waits = agreed(snapshot, found.of(snapshot).addresses, now_ms).waits
    except ReportRejected as refused:
        waits = (str(refused),)
    words: Mapping[str, Any] = {
        name: asking.look(Case(snapshot, address, judge.policy, now_ms), found, seen.ec2.get(name))
        for name, address in snapshot.addresses.items()
    }
    return replace(seen, tags=waits, ec2={name: word for name, word in words.items() if word})


def _to_tag(snapshot: Snapshot, seen: Seen) -> Iterator[Check]:
    """EC2 does not describe the tags of an instance's interface, so a refusal is all we know."""
    refused = {i for w in seen.ec2.values() for i, c in w.refusals.items() if c == NOT_ALLOWED}
    nodes = [node for node in snapshot.nodes.values() if node.instance_id in refused]
    if ids := " ".join(f"{node.instance_id} {node.interface_id}" for node in nodes):
        tag = f"Key={TAG_CLUSTER},Value={snapshot.cluster_id}"
        command = f"aws ec2 create-tags --tags {tag} --resources {ids}"
        yield "tags", False, f"A tag may be missing: {command}"


def _fine(
    cluster: Cluster, snapshot: Snapshot, found: Surveyed, *, was_asked: bool
) -> Iterator[Check]:
    """What is no problem, for whoever wants to know what was looked at."""
    for served in cluster.addresses:
        case, it = served.case, f"{served.case.address.public_ip} ({served.case.address.resource})"
        if case.holder and served.running == [case.holder.name] and not served.outage:
            yield "address", True, f"{case.holder.name} has {it} and runs the service."
        for node in standbys(case) if served.failover != "no" and was_asked else ():
            why = served.outlook.reasons.get(node.instance_id)
            able = f"could take {it} over: EC2's dry run says yes"
            if not any(problem.about == node.instance_id for problem in cluster.problems):
                yield "standby", True, f"{node.name} {why or able}."
    met = "The nodes have met, so a copy of one gets no address."
    apart = "No two nodes have met yet, so each instance with the tag may get an address."
    yield "members", True, met if snapshot.membership.members else apart
    for each in (address for address in found.of(snapshot).addresses if address.advice):
        risk = f"A second stack could take {each.public_ip}."
        yield "stack", True, f"{risk} To prevent that: {each.advice}"
