"""Whether a failover of an address would work now, and what each standby has against it."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from eip_contract.report import ReasonCode, ResourceState

from eip_arbiter.decision import liveness, rules
from eip_arbiter.decision.context import RuleContext
from eip_arbiter.decision.models import Node
from eip_arbiter.health.models import Ec2Findings
from eip_arbiter.text import format_duration, join_names, quote_untrusted, sanitize


@dataclass(frozen=True, slots=True)
class Readiness:
    """What would become of an address if its holder failed now.

    Attributes:
        verdict: `yes`, `no` or `unknown`.
        reasons: by instance id, why a standby cannot take over; it follows the node's name.
        next_nodes: by the name of who says so, where Pacemaker would run it; "" is nowhere.
        blamed: the standbys whose reasons decide the verdict.
        why: what else decides it.
    """

    verdict: str = "yes"
    node_reasons: Mapping[str, str] = field(default_factory=dict)
    next_nodes: Mapping[str, str] = field(default_factory=dict)
    blocking_nodes: Collection[str] = ()
    reason: str = ""


def check_readiness(case: RuleContext, word: Ec2Findings) -> Readiness:
    """The outlook by the state and by EC2's last word; a pause is not looked at."""
    others = list_standby_nodes(case)
    reasons = {n.instance_id: why for n in others if (why := not_ready_reason(case, n, word))}
    able = {node.name: node for node in others if node.instance_id not in reasons}
    said = _next_nodes(case, able)
    found = Readiness("no", reasons, said)
    if obstacle := _obstacle(case, word):
        return replace(found, reason=obstacle)
    if not able:
        return replace(found, blocking_nodes=tuple(reasons))
    if astray := sorted((who, name) for who, name in said.items() if name not in able):
        blamed = [node.instance_id for node in others if node.name in dict(astray).values()]
        return replace(found, blocking_nodes=blamed, reason=_astray(case, *astray[0]))
    unsure = [able[name] for name in said.values() if not _is_sure(case, able[name])]
    why = _unsaid(case, (unsure or [*able.values()])[0]) if unsure or not said else ""
    if word.describe_error:
        error = sanitize(word.describe_error)
        why = f"the location of the floating IP could not be read from EC2: {error}"
    return replace(found, verdict="unknown" if why else "yes", reason=why)


def list_standby_nodes(case: RuleContext) -> list[Node]:
    """All nodes but the holder, by name."""
    nodes = (node for node in case.state.verified_nodes.values() if node is not case.holder)
    return sorted(nodes, key=lambda node: (node.name, node.instance_id))


def get_reported_resource(case: RuleContext, node: Node) -> ResourceState:
    """What a node last said of the resource, and what its Pacemaker would do with it."""
    resources = node.report.resources if node.report else {}
    return resources.get(case.address.resource, ResourceState("unknown", 0))


def unreachable_reason(case: RuleContext, node: Node) -> str | None:
    """Why nothing is known of a node now. A peer that lost it tells sooner than its silence."""
    if not case.is_fresh(node) or liveness.shutdown_state(node):
        return case.unavailable_reason(node)
    other = liveness.find_suspecting_peer(case.state, node, case.now_ms)
    return f"has not reported since {other.name} lost contact with it" if other else None


def not_ready_reason(case: RuleContext, node: Node, word: Ec2Findings | None = None) -> str | None:
    """Why the address should not go to this node, or None.

    One that would lose an Elastic IP of its own gets it in want of another: people must know.
    """
    why = (
        unreachable_reason(case, node)
        or case.unavailable_reason(node)
        or case.unsuitable_reason(node)
    )
    code = word.dry_run_errors.get(node.instance_id) if word else None
    refused = (
        f"cannot get the floating IP: an EC2 dry run failed with {sanitize(code)}" if code else None
    )
    why = why or partitioned_reason(case, node) or cannot_run_reason(case, node)
    return why or case.cannot_take_over_reason(node) or refused


def partitioned_reason(case: RuleContext, node: Node) -> str | None:
    """That a node without a quorum does not reach a holder that has one."""
    holder, members = case.holder, node.report.members if node.report else ()
    if holder is None or holder.name in members or unreachable_reason(case, holder):
        return None
    is_alone = case.is_in_minority(node) and not case.is_in_minority(holder)
    return f"cannot reach {holder.name} and has no quorum" if is_alone else None


def cannot_run_reason(case: RuleContext, node: Node) -> str | None:
    """That the node's Pacemaker would not run the resource there; a claim tells that it does."""
    said = get_reported_resource(case, node)
    if said.could_run is not False or case.is_claiming(node):
        return None
    return f"cannot run {case.address.resource}{format_pacemaker_reason(said)}"


def format_pacemaker_reason(said: ResourceState) -> str:
    """The reason that a node gives, after a sentence about that node."""
    return f": Pacemaker reports {quote_untrusted(said.reason)}" if said.reason else ""


def _obstacle(case: RuleContext, word: Ec2Findings) -> str | None:
    """What holds back a failover to whichever node."""
    address, nodes = (
        case.address,
        [n for n in case.state.verified_nodes.values() if case.is_fresh(n)],
    )
    if word.is_untagged:
        return f"{address.ip} has lost its eip-arbiter:cluster tag or was released"
    if unfinished := _describe_unfinished_move(case):
        return unfinished
    if not list_standby_nodes(case):
        return "the cluster has no other node"
    if case.holder is None:
        unasked = f"have not requested {address.ip} yet, so the arbiter has not moved it"
        return f"the nodes {liveness.in_use_reason(case.state, address, case.now_ms) or unasked}"
    for node in nodes:
        # Nodes tell whom they see by these names, so what they say of one is said of both.
        if len(twins := sorted(n.instance_id for n in nodes if n.name == node.name)) > 1:
            return f"{join_names(twins)} both report as {node.name}"
    return None


def _describe_unfinished_move(case: RuleContext) -> str | None:
    """Return why a move is waiting or overdue, or None if there is no such move."""
    address, target = case.address, case.node_name(case.address.holder)
    if node := case.move_blocked_by:
        return (
            f"the move to {target} is waiting, because {target} is not running {address.resource} "
            f"and {node.name} may be running it"
        )
    is_overdue = (
        case.is_moving and case.now_ms - address.changed_at_ms >= case.policy.move_timeout_ms
    )
    return f"EC2 has not confirmed the move to {target}" if is_overdue else None


def _next_nodes(case: RuleContext, able: Mapping[str, Node]) -> dict[str, str]:
    said = {}
    # A start that the arbiter refuses fails, and Pacemaker tries the next node.
    refused = {node.name for node in list_standby_nodes(case) if case.ineligible_reason(node)}
    for node in (
        n
        for n in list_standby_nodes(case)
        if not (unreachable_reason(case, n) or partitioned_reason(case, n))
    ):
        name = node.name if case.is_claiming(node) else get_reported_resource(case, node).next_node
        # Back on the holder is no answer to what would be if the holder failed.
        if name not in (None, case.node_name(case.address.holder)):
            said[node.name] = min(able) if able and name in refused else name or ""
    return said


def _is_sure(case: RuleContext, node: Node) -> bool:
    return case.is_claiming(node) or get_reported_resource(case, node).could_run is not None


def _unsaid(case: RuleContext, node: Node) -> str:
    said, resource = get_reported_resource(case, node), case.address.resource
    why = f": its agent reports {quote_untrusted(said.reason)}" if said.reason else ""
    return f"{node.name} has not yet reported where Pacemaker would start {resource}{why}"


def _astray(case: RuleContext, who: str, name: str) -> str:
    starts = f"Pacemaker on {who} would start {case.address.resource}"
    if name:
        return f"{starts} on {name}, which cannot get the floating IP"
    why = next(
        get_reported_resource(case, node).reason
        for node in list_standby_nodes(case)
        if node.name == who
    )
    return f"Pacemaker on {who} would not start {case.address.resource} on any node" + (
        f": it reports {quote_untrusted(why)}" if why else ""
    )


def is_split_from_holder(case: RuleContext, node: Node) -> bool:
    """Whether a node lives, and believes that it may serve without the holder."""
    report, holder = node.report, case.node_name(case.address.holder)
    if report is None or unreachable_reason(case, node):
        return False
    is_cut = holder not in report.members and report.pacemaker_state == "online"
    return node.instance_id == case.address.split_brain_claimant or (
        is_cut and not partitioned_reason(case, node)
    )


def is_excluded_on_purpose(case: RuleContext, node: Node, word: Ec2Findings) -> bool:
    """Whether a healthy node is only kept from the service, as a tag or a constraint may intend."""
    is_out = (
        unreachable_reason(case, node)
        or partitioned_reason(case, node)
        or case.unavailable_reason(node)
    )
    if is_out or node.instance_id in word.dry_run_errors:
        return False
    said = get_reported_resource(case, node)
    # An unknown reason may be a failure, so it must not hide the node's problem.
    is_unexplained = said.could_run is False and said.reason_code in (None, ReasonCode.UNKNOWN)
    has_failed = said.reason_code in (ReasonCode.RESOURCE_FAILED, ReasonCode.START_RETRYING)
    return not (said.state == "failed" or has_failed or is_unexplained)


def list_nodes_without_quorum_device(case: RuleContext) -> list[str]:
    """The nodes of a whole cluster that could not ask for its third vote, if it counts on one."""
    nodes = case.state.verified_nodes.values()
    heard = (node.report for node in nodes if node.report and not unreachable_reason(case, node))
    if not any(r.ballot and len(r.members) > 1 and not r.suspects for r in heard):
        return []
    return sorted(
        node.name for node in nodes if unreachable_reason(case, node) or not node.ballot.ring
    )


# Whether nobody is served by an address, why, and what would end that.
#
# What is missing is no evidence: a holder whose agent is silent or blind may well serve.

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
        nowhere = Outage(f"{address.ip} is not assigned to any node", address.changed_at_ms)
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
    if why is None or liveness.shutdown_state(node):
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
        why = f"traffic for {it} goes to {name}, which is not running {address.resource}"
        return Outage(why, 0) if has_arrived else None
    if case.is_moving and it not in (shown or ()):
        code = word.dry_run_errors.get(address.holder or "")
        does = "refused to move" if address.is_denied else "has not moved"
        why = (
            f": {sanitize(code)}"
            if code
            else " because of API rate limiting"
            if address.throttled
            else ""
        )
        return Outage(f"EC2 {does} {it} to {name}{why}", since_ms)
    if word.wrong_location and word.at_ms >= since_ms:
        found = (
            f"EC2 showed it {word.wrong_location} {format_duration(case.now_ms - word.at_ms)} ago"
        )
        return Outage(f"{it} was moved away from {name} outside the arbiter: {found}", 0)
    is_old = report is not None and report.sent_at_ms - since_ms >= DESCRIBE_LAG_MS
    if is_old and shown is not None and it not in shown and not address.false_drift_count:
        return Outage(f"{it} was moved away from {name} outside the arbiter", 0)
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
            f"{node.name} {not_ready_reason(case, node) or f'is not running {resource}'}", since_ms
        )
    is_online = said.state == "started" and report.pacemaker_state == "online"
    # An unknown reason may be a planned move too, so it is no evidence of an outage.
    planned = (ReasonCode.BANNED_BY_COMMAND, ReasonCode.UNKNOWN)
    may_be_leaving = case.request_address.request or said.reason_code in planned
    if is_online and said.could_run is False and not may_be_leaving:
        return Outage(
            f"{node.name} is running only part of the service{format_pacemaker_reason(said)}", 0
        )
    return None


def explain_no_takeover(case: RuleContext, outlook: Readiness) -> list[str]:
    """Why no other node serves instead."""
    found = []
    for node in list_standby_nodes(case):
        why = outlook.node_reasons.get(node.instance_id)
        if _asks(case, node) and case.is_paused:
            why = "cannot get the floating IP because the cluster is paused"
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
        return {"action": "resume"}
    nodes = [*list_standby_nodes(case), *([case.holder] if case.holder else [])]
    is_at_work = any(
        case.resource_state(n) == "starting" and not unreachable_reason(case, n) for n in nodes
    )
    if is_astray or is_at_work or case.request_address.request:
        return {"action": "doctor" if is_astray else "status"}
    # What nothing speaks against comes before what somebody may have meant to keep out.
    nodes.sort(key=lambda node: bool(not_ready_reason(case, node)))
    target = next((node for node in nodes if _could_be_forced(case, node, word)), None)
    if target is None:
        return {"action": "doctor"}
    is_named = len(case.state.find_nodes(target.name)) == 1 and "." not in target.name
    which = {"resource": case.address.resource} if len(case.state.addresses) > 1 else {}
    name = target.name if is_named else target.instance_id
    return {"action": "failover", "target": name, "force": True, **which}


def _asks(case: RuleContext, node: Node) -> bool:
    return not unreachable_reason(case, node) and (
        case.is_claiming(node) or get_reported_resource(case, node).claim is not None
    )


def _could_be_forced(case: RuleContext, node: Node, word: Ec2Findings) -> bool:
    said = get_reported_resource(case, node)
    is_refused = node.instance_id in word.dry_run_errors or case.ineligible_reason(node)
    if (
        unreachable_reason(case, node)
        or rules.target_refusal_reason(case, node, force=True)
        or is_refused
    ):
        return False
    if rules.is_group_served_by(case, node) or case.displaced_elastic_ip(node):
        return False
    if said.reason_code is None:
        return said.could_run is not False and said.next_node != ""
    return said.reason_code in OVERRIDDEN_BY_FORCE
