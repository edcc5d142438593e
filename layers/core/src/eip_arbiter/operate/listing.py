"""`list` and `status`: the problems of every cluster, and all that is known of one."""

from __future__ import annotations

from typing import Any

from eip_arbiter.arbitrate.narrating import moment
from eip_arbiter.decision import decide
from eip_arbiter.decision.case import Case
from eip_arbiter.decision.snapshot import Node, Snapshot
from eip_arbiter.fleet.clusters import Cluster, Fleet
from eip_arbiter.fleet.problems import Served
from eip_arbiter.fleet.readiness import absent
from eip_arbiter.problem import AT_RISK, DOWN, NOTE

STATES = {DOWN: "critical", AT_RISK: "warning", NOTE: "warning", "ok": "ok"}
"""By severity, what scripts know as `state`."""


def listing(fleet: Fleet, limit: int) -> dict[str, Any]:
    """The answer to `list`."""
    worst, total = next(iter(fleet.clusters), None), len(fleet.clusters) + fleet.unread
    counts = {**fleet.counts, "not read in time": fleet.unread}
    counted = ", ".join(f"{number} {how}" for how, number in counts.items() if number)
    totals = f"{total} cluster{'s' if total > 1 else ''}: {counted}."
    first = f"{worst.sentence} " if worst and worst.problems else ""
    return {
        "outcome": "ok",
        "clusters": [
            {
                **summary(cluster),
                "nodes": len(cluster.snapshot.own) if cluster.snapshot else 0,
                "order": next(filter(None, (_order(a.case) for a in cluster.addresses)), None),
            }
            for cluster in fleet.clusters[:limit]
        ],
        "left_out": max(0, len(fleet.clusters) - limit) + fleet.unread,
        "sentence": first + totals if worst else "No cluster has reported yet.",
    }


def status(cluster: Cluster, snapshot: Snapshot) -> dict[str, Any]:
    """The answer to `status`."""
    whole, cases = summary(cluster), [each.case for each in cluster.addresses]
    nodes = sorted(snapshot.own.values(), key=lambda node: node.name) if cases else ()
    is_paused = whole["paused_until"] is not None
    return {
        "outcome": "ok",
        **whole,
        "version": snapshot.version,
        "paused_by": (snapshot.paused_by or None) if is_paused else None,
        "pause_replaced": (snapshot.pause_replaced or None) if is_paused else None,
        "nodes": [_node(cases[0], node) for node in nodes],
        "sentence": cluster.sentence,
    }


def summary(cluster: Cluster) -> dict[str, Any]:
    """What both say of a cluster."""
    cases = (each.case for each in cluster.addresses)
    until_ms = next((case.snapshot.paused_until_ms for case in cases if case.is_paused), None)
    return {
        "cluster": cluster.cluster_id,
        "severity": cluster.severity,
        "state": STATES[cluster.severity],
        "problems": [problem.to_json() for problem in cluster.problems],
        "needs": [problem.text for problem in cluster.problems],
        "paused_until": moment(until_ms) if until_ms else None,
        "paused_until_ms": until_ms,
        "addresses": [_address(each) for each in cluster.addresses],
    }


def _address(served: Served) -> dict[str, Any]:
    case, address = served.case, served.case.address
    decision = decide(case.snapshot, address.resource, case.policy, case.now_ms)
    since_ms = address.changed_at_ms or None
    return {
        "resource": address.resource,
        "public_ip": address.public_ip,
        "holder": case.holder.name if case.holder else None,
        "holder_instance": address.holder,
        "since": moment(since_ms) if since_ms else None,
        "since_ms": since_ms,
        "state": STATES[DOWN if served.outage else "ok" if served.failover == "yes" else AT_RISK],
        "failover": served.failover,
        "term": address.term,
        "phase": address.phase.value,
        "granted_by": address.rule,
        "order": _order(case),
        "split_brain": address.rival is not None,
        "now": {"rule": decision.rule, "sentence": decision.sentence},
    }


def _order(case: Case) -> dict[str, Any] | None:
    order = case.ordered.order
    if order is None:
        return None
    times = {"issued": moment(order.issued_at_ms), "until": moment(order.until_ms)}
    return {"id": order.id, "target": case.name(order.target), "force": order.force, **times}


def _node(case: Case, node: Node) -> dict[str, Any]:
    report = node.report
    lost = {node.would_lose(a.private_ip_index) for a in case.snapshot.addresses.values()}
    facts = {
        "node": node.name,
        "instance": node.instance_id,
        "would_lose": sorted(own for own in lost if own),
    }
    if report is None:
        return {**facts, "report": None}
    return {
        **facts,
        "report": f"{report.incarnation}.{report.seq}",
        "report_age_ms": case.now_ms - report.said_at_ms,
        "silent": absent(case, node) is not None,
        "pacemaker": report.pacemaker_state,
        "quorate": report.quorate,
        "members": list(report.members),
        "suspects": sorted(report.suspects),
        "resources": {name: state.state for name, state in report.resources.items()},
        "failing": list(report.failing),
        "ec2": node.ec2.state if node.ec2 else None,
    }
