"""`list` and `status`: the problems of every cluster, and all that is known of one."""

from __future__ import annotations

from typing import Any

from eip_arbiter.arbitrate.narrating import format_timestamp
from eip_arbiter.decision import decide
from eip_arbiter.decision.case import RuleContext
from eip_arbiter.decision.snapshot import ClusterState, Node
from eip_arbiter.fleet.clusters import ClusterHealth, FleetHealth
from eip_arbiter.fleet.problems import AddressHealth
from eip_arbiter.fleet.readiness import unreachable_reason
from eip_arbiter.problem import AT_RISK, DOWN, NOTE

STATES = {DOWN: "critical", AT_RISK: "warning", NOTE: "warning", "ok": "ok"}
"""By severity, what scripts know as `state`."""


def format_fleet(fleet: FleetHealth, limit: int) -> dict[str, Any]:
    """The answer to `list`."""
    worst, total = next(iter(fleet.clusters), None), len(fleet.clusters) + fleet.unread_count
    counts = {**fleet.counts, "not read in time": fleet.unread_count}
    counted = ", ".join(f"{number} {how}" for how, number in counts.items() if number)
    totals = f"{total} cluster{'s' if total > 1 else ''}: {counted}."
    first = f"{worst.message} " if worst and worst.problems else ""
    return {
        "outcome": "ok",
        "clusters": [
            {
                **format_summary(cluster),
                "nodes": len(cluster.state.verified_nodes) if cluster.state else 0,
                "order": next(
                    filter(None, (_format_request(a.context) for a in cluster.addresses)), None
                ),
            }
            for cluster in fleet.clusters[:limit]
        ],
        "left_out": max(0, len(fleet.clusters) - limit) + fleet.unread_count,
        "sentence": first + totals if worst else "No cluster has reported yet.",
    }


def format_status(cluster: ClusterHealth, snapshot: ClusterState) -> dict[str, Any]:
    """The answer to `status`."""
    whole, cases = format_summary(cluster), [each.context for each in cluster.addresses]
    nodes = sorted(snapshot.verified_nodes.values(), key=lambda node: node.name) if cases else ()
    is_paused = whole["paused_until"] is not None
    return {
        "outcome": "ok",
        **whole,
        "version": snapshot.version,
        "paused_by": (snapshot.paused_by or None) if is_paused else None,
        "pause_replaced": (snapshot.replaced_pause or None) if is_paused else None,
        "nodes": [_format_node(cases[0], node) for node in nodes],
        "sentence": cluster.message,
    }


def format_summary(cluster: ClusterHealth) -> dict[str, Any]:
    """What both say of a cluster."""
    cases = (each.context for each in cluster.addresses)
    until_ms = next((case.state.paused_until_ms for case in cases if case.is_paused), None)
    return {
        "cluster": cluster.cluster_id,
        "severity": cluster.severity,
        "state": STATES[cluster.severity],
        "problems": [problem.to_json() for problem in cluster.problems],
        "needs": [problem.full_message for problem in cluster.problems],
        "paused_until": format_timestamp(until_ms) if until_ms else None,
        "paused_until_ms": until_ms,
        "addresses": [_format_address(each) for each in cluster.addresses],
    }


def _format_address(served: AddressHealth) -> dict[str, Any]:
    case, address = served.context, served.context.address
    decision = decide(case.state, address.resource, case.policy, case.now_ms)
    since_ms = address.changed_at_ms or None
    return {
        "resource": address.resource,
        "public_ip": address.ip,
        "holder": case.holder.name if case.holder else None,
        "holder_instance": address.holder,
        "since": format_timestamp(since_ms) if since_ms else None,
        "since_ms": since_ms,
        "state": STATES[DOWN if served.outage else "ok" if served.failover == "yes" else AT_RISK],
        "failover": served.failover,
        "term": address.term,
        "phase": address.phase.value,
        "granted_by": address.rule,
        "order": _format_request(case),
        "split_brain": address.split_brain_claimant is not None,
        "now": {"rule": decision.rule, "sentence": decision.message},
    }


def _format_request(case: RuleContext) -> dict[str, Any] | None:
    order = case.request_address.request
    if order is None:
        return None
    times = {
        "issued": format_timestamp(order.issued_at_ms),
        "until": format_timestamp(order.until_ms),
    }
    return {"id": order.id, "target": case.node_name(order.target), "force": order.force, **times}


def _format_node(case: RuleContext, node: Node) -> dict[str, Any]:
    report = node.report
    lost = {node.displaced_elastic_ip(a.private_ip_index) for a in case.state.addresses.values()}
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
