"""Whether a failover of an address would work now, and what each standby has against it."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace

from eip_contract.reason_code import ReasonCode
from eip_contract.report import ResourceState

from eip_arbiter.decision import claims
from eip_arbiter.decision.case import Case
from eip_arbiter.decision.snapshot import Node
from eip_arbiter.decision.words import harmless, listed, quoted
from eip_arbiter.looks import Ec2Word


@dataclass(frozen=True, slots=True)
class Outlook:
    """What would become of an address if its holder failed now.

    Attributes:
        verdict: `yes`, `no` or `unknown`.
        reasons: by instance id, why a standby cannot take over; it follows the node's name.
        next_nodes: by the name of who says so, where Pacemaker would run it; "" is nowhere.
        blamed: the standbys whose reasons decide the verdict.
        why: what else decides it.
    """

    verdict: str = "yes"
    reasons: Mapping[str, str] = field(default_factory=dict)
    next_nodes: Mapping[str, str] = field(default_factory=dict)
    blamed: Collection[str] = ()
    why: str = ""


def outlook(case: Case, word: Ec2Word) -> Outlook:
    """The outlook by the state and by EC2's last word; a pause is not looked at."""
    others = standbys(case)
    reasons = {n.instance_id: why for n in others if (why := unfit(case, n, word))}
    able = {node.name: node for node in others if node.instance_id not in reasons}
    said = _next_nodes(case, able)
    found = Outlook("no", reasons, said)
    if obstacle := _obstacle(case, word):
        return replace(found, why=obstacle)
    if not able:
        return replace(found, blamed=tuple(reasons))
    if astray := sorted((who, name) for who, name in said.items() if name not in able):
        blamed = [node.instance_id for node in others if node.name in dict(astray).values()]
        return replace(found, blamed=blamed, why=_astray(case, *astray[0]))
    unsure = [able[name] for name in said.values() if not _is_sure(case, able[name])]
    why = _unsaid(case, (unsure or [*able.values()])[0]) if unsure or not said else ""
    if word.untold:
        why = f"EC2 does not tell where the address is: {harmless(word.untold)}"
    return replace(found, verdict="unknown" if why else "yes", why=why)


def standbys(case: Case) -> list[Node]:
    """All nodes but the holder, by name."""
    nodes = (node for node in case.snapshot.own.values() if node is not case.holder)
    return sorted(nodes, key=lambda node: (node.name, node.instance_id))


def chance(case: Case, node: Node) -> ResourceState:
    """What a node last said of the resource, and what its Pacemaker would do with it."""
    resources = node.report.resources if node.report else {}
    return resources.get(case.address.resource, ResourceState("unknown", 0))


def absent(case: Case, node: Node) -> str | None:
    """Why nothing is known of a node now. A peer that lost it tells sooner than its silence."""
    if not case.is_fresh(node) or claims.instance_goes(node):
        return case.out_of_service(node)
    other = claims.lost_by(case.snapshot, node, case.now_ms)
    return f"has not reported since {other.name} lost contact with it" if other else None


def unfit(case: Case, node: Node, word: Ec2Word | None = None) -> str | None:
    """Why the address should not go to this node, or None.

    One that would lose an Elastic IP of its own gets it in want of another: people must know.
    """
    why = absent(case, node) or case.out_of_service(node) or case.barred(node)
    code = word.refusals.get(node.instance_id) if word else None
    refused = f"would be refused by EC2: a dry run gave {harmless(code)}" if code else None
    why = why or cut_off(case, node) or left_stopped(case, node)
    return why or case.unable(node) or refused


def cut_off(case: Case, node: Node) -> str | None:
    """That a node without a quorum does not reach a holder that has one."""
    holder, members = case.holder, node.report.members if node.report else ()
    if holder is None or holder.name in members or absent(case, holder):
        return None
    is_alone = case.lacks_real_quorum(node) and not case.lacks_real_quorum(holder)
    return f"cannot reach {holder.name}, and has no quorum" if is_alone else None


def left_stopped(case: Case, node: Node) -> str | None:
    """That the node's Pacemaker would not run the resource there; a claim tells that it does."""
    said = chance(case, node)
    if said.could_run is not False or case.claims(node):
        return None
    return f"cannot run {case.address.resource}{says(said)}"


def says(said: ResourceState) -> str:
    """The reason that a node gives, after a sentence about that node."""
    return f": its Pacemaker says {quoted(said.why_not)}" if said.why_not else ""


def _obstacle(case: Case, word: Ec2Word) -> str | None:
    """What holds back a failover to whichever node."""
    address, nodes = case.address, [n for n in case.snapshot.own.values() if case.is_fresh(n)]
    if word.untagged:
        return f"{address.public_ip} has lost its tag eip-arbiter:cluster, or was released"
    if unfinished := _describe_unfinished_move(case):
        return unfinished
    if not standbys(case):
        return "the cluster has no other node"
    if case.holder is None:
        unasked = f"have not asked for {address.public_ip} yet, so it stays where it was found"
        return f"the nodes {claims.in_use(case.snapshot, address, case.now_ms) or unasked}"
    for node in nodes:
        # Nodes tell whom they see by these names, so what they say of one is said of both.
        if len(twins := sorted(n.instance_id for n in nodes if n.name == node.name)) > 1:
            return f"{listed(twins)} both report as {node.name}"
    return None


def _describe_unfinished_move(case: Case) -> str | None:
    """Return why a move is waiting or overdue, or None if there is no such move."""
    address, target = case.address, case.name(case.address.holder)
    if node := case.move_waits_for:
        return (
            f"the move to {target} is waiting, because {target} does not run {address.resource} "
            f"and {node.name} may be running it"
        )
    is_overdue = case.is_moving and case.now_ms - address.changed_at_ms >= case.policy.move_ms
    return f"EC2 has not confirmed the move to {target}" if is_overdue else None


def _next_nodes(case: Case, able: Mapping[str, Node]) -> dict[str, str]:
    said = {}
    # A start that the arbiter refuses fails, and Pacemaker tries the next node.
    refused = {node.name for node in standbys(case) if case.passed_over(node)}
    for node in (n for n in standbys(case) if not (absent(case, n) or cut_off(case, n))):
        name = node.name if case.claims(node) else chance(case, node).next_node
        # Back on the holder is no answer to what would be if the holder failed.
        if name not in (None, case.name(case.address.holder)):
            said[node.name] = min(able) if able and name in refused else name or ""
    return said


def _is_sure(case: Case, node: Node) -> bool:
    return case.claims(node) or chance(case, node).could_run is not None


def _unsaid(case: Case, node: Node) -> str:
    said, resource = chance(case, node), case.address.resource
    why = f": its agent reports {quoted(said.why_not)}" if said.why_not else ""
    return f"{node.name} has not said yet what Pacemaker would do with {resource}{why}"


def _astray(case: Case, who: str, name: str) -> str:
    starts = f"Pacemaker on {who} would start {case.address.resource}"
    if name:
        return f"{starts} on {name}, where the address cannot go"
    why = next(chance(case, node).why_not for node in standbys(case) if node.name == who)
    return f"{starts} nowhere" + (f": it says {quoted(why)}" if why else "")


def is_apart(case: Case, node: Node) -> bool:
    """Whether a node lives, and believes that it may serve without the holder."""
    report, holder = node.report, case.name(case.address.holder)
    if report is None or absent(case, node):
        return False
    is_cut = holder not in report.members and report.pacemaker_state == "online"
    return node.instance_id == case.address.rival or (is_cut and not cut_off(case, node))


def is_meant_out(case: Case, node: Node, word: Ec2Word) -> bool:
    """Whether a healthy node is only kept from the service, as a tag or a constraint may intend."""
    is_out = absent(case, node) or cut_off(case, node) or case.out_of_service(node)
    if is_out or node.instance_id in word.refusals:
        return False
    said = chance(case, node)
    # An unknown reason may be a failure, so it must not hide the node's problem.
    is_unexplained = said.could_run is False and said.reason_code in (None, ReasonCode.UNKNOWN)
    has_failed = said.reason_code in (ReasonCode.RESOURCE_FAILED, ReasonCode.START_RETRYING)
    return not (said.state == "failed" or has_failed or is_unexplained)


def without_vote(case: Case) -> list[str]:
    """The nodes of a whole cluster that could not ask for its third vote, if it counts on one."""
    nodes = case.snapshot.own.values()
    heard = (node.report for node in nodes if node.report and not absent(case, node))
    if not any(r.ballot and len(r.members) > 1 and not r.suspects for r in heard):
        return []
    return sorted(node.name for node in nodes if absent(case, node) or not node.ballot.ring)
