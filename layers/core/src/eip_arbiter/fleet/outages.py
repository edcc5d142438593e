"""Whether nobody is served by an address, why, and what would end that.

What is missing is no evidence: a holder whose agent is silent or blind may well serve.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from eip_contract.reason_code import ReasonCode

from eip_arbiter.decision import claims, orders
from eip_arbiter.decision.case import RuleContext
from eip_arbiter.decision.snapshot import Node
from eip_arbiter.decision.words import format_duration, sanitize
from eip_arbiter.fleet.readiness import (
    Readiness,
    format_pacemaker_reason,
    get_reported_resource,
    list_standby_nodes,
    not_ready_reason,
    unreachable_reason,
)
from eip_arbiter.looks import Ec2Findings

DESCRIBE_LAG_MS = 60_000
"""For so long after a move, EC2 and the metadata service may tell of what was before it."""
OVERRIDDEN_BY_FORCE = frozenset(
    {
        ReasonCode.BANNED_BY_COMMAND,
        ReasonCode.DEPENDENCY_BANNED_BY_COMMAND,
        ReasonCode.NODE_STANDBY,
        ReasonCode.RESOURCE_FAILED,
        ReasonCode.START_RETRYING,
    }
)
"""The reasons for which an alert recommends a forced failover."""


@dataclass(frozen=True, slots=True)
class Outage:
    """Why, and since when. Unless it is `certain`, the nodes may only be cut off from AWS."""

    reason: str
    since_ms: int
    is_confirmed: bool = True


def find_outage(case: RuleContext, word: Ec2Findings) -> Outage | None:
    """None while the address is served, or may be."""
    address, nodes = case.address, case.state.verified_nodes.values()
    node = case.location or next((n for n in nodes if n.interface_id == address.interface_id), None)
    if node is None:
        nowhere = Outage(f"{address.ip} is on no node", address.changed_at_ms)
        return None if address.interface_id else nowhere
    # So it is during a migration, while another resource agent serves.
    if case.holder is None and case.is_paused:
        return None
    if any(_serves_unasked(case, other) for other in list_standby_nodes(case)):
        return None
    return _of_the_node(case, node) or _of_the_address(case, word) or _of_the_service(case, node)


def _serves_unasked(case: RuleContext, node: Node) -> bool:
    """Whether people have brought both service and address to this node."""
    report, address = node.report, case.address
    if report is None or report.sent_at_ms - address.changed_at_ms < DESCRIBE_LAG_MS:
        return False
    has_it = address.ip in (report.public_ips or ())
    return has_it and case.resource_state(node) == "started" and not unreachable_reason(case, node)


def _of_the_node(case: RuleContext, node: Node) -> Outage | None:
    why, since_ms = unreachable_reason(case, node), node.report.sent_at_ms if node.report else 0
    if why is None or claims.shutdown_state(node):
        return Outage(f"{node.name} {why}", since_ms) if why else None
    heard = (
        n.report
        for n in case.state.verified_nodes.values()
        if n.report and not unreachable_reason(case, n)
    )
    peers = [report for report in heard if report.pacemaker_state not in ("offline", "unknown")]
    # In a split-brain it answers within this time.
    lost_ms = case.policy.challenge_timeout_ms if case.is_fresh(node) else 0
    if any(node.name in peer.members and node.name not in peer.suspects for peer in peers):
        return None
    if any(peer.suspects.get(node.name, lost_ms) < lost_ms for peer in peers):
        return None
    return Outage(f"{node.name} {why}", since_ms, is_confirmed=bool(peers))


def _of_the_address(case: RuleContext, word: Ec2Findings) -> Outage | None:
    address, report = case.address, case.holder.report if case.holder else None
    it, name, since_ms = address.ip, case.node_name(address.holder), address.changed_at_ms
    shown = report.public_ips if report and address.private_ip_index is not None else None
    if case.move_blocked_by:
        # An EC2 call without a response, or one for some of the routes, may have taken effect.
        has_arrived = case.location is case.holder or (
            word.wrong_location and word.at_ms >= since_ms
        )
        why = f"traffic for {it} goes to {name}, which does not run {address.resource}"
        return Outage(why, 0) if has_arrived else None
    if case.is_moving and it not in (shown or ()):
        code = word.dry_run_errors.get(address.holder or "")
        does = "refuses to move" if address.is_denied else "has not moved"
        why = f": {sanitize(code)}" if code else ", by its rate limit" if address.throttled else ""
        return Outage(f"EC2 {does} {it} to {name}{why}", since_ms)
    if word.wrong_location and word.at_ms >= since_ms:
        found = f"EC2 had it {word.wrong_location} {format_duration(case.now_ms - word.at_ms)} ago"
        return Outage(f"somebody moved {it} away from {name}: {found}", 0)
    is_old = report is not None and report.sent_at_ms - since_ms >= DESCRIBE_LAG_MS
    if is_old and shown is not None and it not in shown and not address.false_drift_count:
        return Outage(f"somebody moved {it} away from {name}", 0)
    return None


def _of_the_service(case: RuleContext, node: Node) -> Outage | None:
    said, resource, report = get_reported_resource(case, node), case.address.resource, node.report
    if (
        report is None
        or unreachable_reason(case, node)
        or said.reason_code is ReasonCode.RESOURCE_MISSING
    ):
        return None
    since_ms = max(report.sent_at_ms - said.for_ms, case.address.changed_at_ms)
    if said.state == "starting":
        return Outage(f"{node.name} is starting {resource}", since_ms)
    if said.state in ("stopped", "failed"):
        return Outage(
            f"{node.name} {not_ready_reason(case, node) or f'does not run {resource}'}", since_ms
        )
    is_online = said.state == "started" and report.pacemaker_state == "online"
    # An unknown reason may be a planned move too, so it is no evidence of an outage.
    planned = (ReasonCode.BANNED_BY_COMMAND, ReasonCode.UNKNOWN)
    may_be_leaving = case.request_address.request or said.reason_code in planned
    if is_online and said.could_run is False and not may_be_leaving:
        return Outage(
            f"{node.name} runs only a part of the service{format_pacemaker_reason(said)}", 0
        )
    return None


def explain_no_takeover(case: RuleContext, outlook: Readiness) -> list[str]:
    """Why no other node serves instead."""
    found = []
    for node in list_standby_nodes(case):
        why = outlook.node_reasons.get(node.instance_id)
        if _asks(case, node) and case.is_paused:
            why = "gets no address, because the cluster is paused"
        elif case.is_claiming(node) and not why:
            why = f"is starting {case.address.resource}"
        found += [f"{node.name} {why}"] if why else []
    is_news = outlook.verdict == "no" and outlook.reason and not case.is_moving
    return [*found, outlook.reason] if is_news else found


def suggest_remediation(case: RuleContext, word: Ec2Findings) -> dict[str, Any]:
    """The request that ends an outage, or else the one that tells more."""
    is_astray = _of_the_address(case, word) is not None
    if case.is_paused and (
        is_astray or any(_asks(case, node) for node in list_standby_nodes(case))
    ):
        return {"verb": "resume"}
    nodes = [*list_standby_nodes(case), *([case.holder] if case.holder else [])]
    is_at_work = any(
        case.resource_state(n) == "starting" and not unreachable_reason(case, n) for n in nodes
    )
    if is_astray or is_at_work or case.request_address.request:
        return {"verb": "doctor" if is_astray else "status"}
    # What nothing speaks against comes before what somebody may have meant to keep out.
    nodes.sort(key=lambda node: bool(not_ready_reason(case, node)))
    target = next((node for node in nodes if _could_be_forced(case, node, word)), None)
    if target is None:
        return {"verb": "doctor"}
    is_named = len(case.state.find_nodes(target.name)) == 1 and "." not in target.name
    which = {"resource": case.address.resource} if len(case.state.addresses) > 1 else {}
    name = target.name if is_named else target.instance_id
    return {"verb": "failover", "target": name, "force": True, **which}


def _asks(case: RuleContext, node: Node) -> bool:
    return not unreachable_reason(case, node) and (
        case.is_claiming(node) or get_reported_resource(case, node).claim is not None
    )


def _could_be_forced(case: RuleContext, node: Node, word: Ec2Findings) -> bool:
    said = get_reported_resource(case, node)
    is_refused = node.instance_id in word.dry_run_errors or case.ineligible_reason(node)
    if (
        unreachable_reason(case, node)
        or orders.target_refusal_reason(case, node, force=True)
        or is_refused
    ):
        return False
    if orders.is_group_served_by(case, node) or case.displaced_elastic_ip(node):
        return False
    if said.reason_code is None:
        return said.could_run is not False and said.next_node != ""
    return said.reason_code in OVERRIDDEN_BY_FORCE
