"""Whether a failover of an address would work now, and what each standby has against it."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace

from eip_contract.reason_code import ReasonCode
from eip_contract.report import ResourceState

from eip_arbiter.decision import claims
from eip_arbiter.decision.case import RuleContext
from eip_arbiter.decision.snapshot import Node
from eip_arbiter.decision.words import join_names, quote_untrusted, sanitize
from eip_arbiter.looks import Ec2Findings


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
        why = f"EC2 does not tell where the address is: {sanitize(word.describe_error)}"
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
    if not case.is_fresh(node) or claims.shutdown_state(node):
        return case.unavailable_reason(node)
    other = claims.find_suspecting_peer(case.state, node, case.now_ms)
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
    refused = f"would be refused by EC2: a dry run gave {sanitize(code)}" if code else None
    why = why or partitioned_reason(case, node) or cannot_run_reason(case, node)
    return why or case.cannot_take_over_reason(node) or refused


def partitioned_reason(case: RuleContext, node: Node) -> str | None:
    """That a node without a quorum does not reach a holder that has one."""
    holder, members = case.holder, node.report.members if node.report else ()
    if holder is None or holder.name in members or unreachable_reason(case, holder):
        return None
    is_alone = case.is_in_minority(node) and not case.is_in_minority(holder)
    return f"cannot reach {holder.name}, and has no quorum" if is_alone else None


def cannot_run_reason(case: RuleContext, node: Node) -> str | None:
    """That the node's Pacemaker would not run the resource there; a claim tells that it does."""
    said = get_reported_resource(case, node)
    if said.could_run is not False or case.is_claiming(node):
        return None
    return f"cannot run {case.address.resource}{format_pacemaker_reason(said)}"


def format_pacemaker_reason(said: ResourceState) -> str:
    """The reason that a node gives, after a sentence about that node."""
    return f": its Pacemaker says {quote_untrusted(said.reason)}" if said.reason else ""


def _obstacle(case: RuleContext, word: Ec2Findings) -> str | None:
    """What holds back a failover to whichever node."""
    address, nodes = (
        case.address,
        [n for n in case.state.verified_nodes.values() if case.is_fresh(n)],
    )
    if word.is_untagged:
        return f"{address.ip} has lost its tag eip-arbiter:cluster, or was released"
    if unfinished := _describe_unfinished_move(case):
        return unfinished
    if not list_standby_nodes(case):
        return "the cluster has no other node"
    if case.holder is None:
        unasked = f"have not asked for {address.ip} yet, so it stays where it was found"
        return f"the nodes {claims.in_use_reason(case.state, address, case.now_ms) or unasked}"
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
            f"the move to {target} is waiting, because {target} does not run {address.resource} "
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
    return f"{node.name} has not said yet what Pacemaker would do with {resource}{why}"


def _astray(case: RuleContext, who: str, name: str) -> str:
    starts = f"Pacemaker on {who} would start {case.address.resource}"
    if name:
        return f"{starts} on {name}, where the address cannot go"
    why = next(
        get_reported_resource(case, node).reason
        for node in list_standby_nodes(case)
        if node.name == who
    )
    return f"{starts} nowhere" + (f": it says {quote_untrusted(why)}" if why else "")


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
