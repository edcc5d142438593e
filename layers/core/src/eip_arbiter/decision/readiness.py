"""Whether a failover of an address would work now, as far as the state can tell: reasons in words.

Pure, like the rules it asks. What only EC2 can tell comes from the watch.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from eip_contract.report import ResourceState

from eip_arbiter.decision.case import Case
from eip_arbiter.decision.claims import STAMP_MS
from eip_arbiter.decision.snapshot import Node, Phase

IDLE_MS = 120_000
"""Longer than Pacemaker takes to start a resource, or to start it elsewhere."""


def standbys(case: Case) -> tuple[Node, ...]:
    """The nodes that could take the address over: all but the holder."""
    nodes = case.snapshot.own.values()
    return tuple(node for node in nodes if node.instance_id != case.address.holder)


def holds(case: Case) -> tuple[str, ...]:
    """What keeps the address from moving by itself; an operator's order is excepted from it."""
    who = case.snapshot.paused_by
    paused = f"{case.snapshot.cluster_id} is paused" + (f" ({who})" if who else "")
    return (paused,) if case.now_ms < case.snapshot.paused_until_ms else ()


def move_is_stuck(case: Case) -> bool:
    """Whether a move takes longer than one may.

    Counted from its grant: whoever tries it again renews its deadline, and EC2 has not done it yet.
    """
    under_way_ms = case.now_ms - case.address.changed_at_ms
    return case.address.phase is Phase.MOVING and under_way_ms >= case.policy.move_ms


def problems_of_names(case: Case) -> tuple[str, ...]:
    """Names that two live nodes say.

    Nodes tell whom they see and lost by these names, so what they say of one is said of both.
    """
    said: dict[str, list[str]] = {}
    for node in case.snapshot.own.values():
        if case.is_fresh(node):
            said.setdefault(node.name, []).append(node.instance_id)
    return tuple(
        f"{' and '.join(sorted(ids))} both report as {name}"
        for name, ids in sorted(said.items())
        if len(ids) > 1
    )


def obstacles(case: Case) -> tuple[str, ...]:
    """What holds back a failover of the address to whichever node."""
    address, found = case.address, list(holds(case))
    if move_is_stuck(case):
        found.append(f"the move of {address.public_ip} under term {address.term} is stuck")
    mute = case.holder and _says_nothing(case, case.holder)
    if mute:
        found.append(mute)
    if not standbys(case):
        found.append("the cluster has no other node")
    return (*found, *problems_of_names(case))


def idle(case: Case) -> str | None:
    """That nobody serves with the address, for longer than that may take, or None.

    A move under way and a holder that is silent are troubles of their own.
    """
    address, holder = case.address, case.holder
    if address.phase is Phase.MOVING or (holder and not case.is_fresh(holder)):
        return None
    if holder is None:
        lasts = case.now_ms - address.changed_at_ms >= IDLE_MS and not case.claimants
        return f"{address.public_ip} is with nobody, and no node claims it" if lasts else None
    chance, said = _chance(case, holder), case.state_on(holder)
    since_ms = case.now_ms - (chance.for_ms if chance else 0)
    lasts = case.now_ms - max(since_ms, address.changed_at_ms) >= IDLE_MS
    if not case.claims(holder) or said == "starting":
        holds = f"{holder.name} holds {address.public_ip}, and {address.resource} is {said} there"
        return holds if lasts else None
    return ailing(case, holder)


def ailing(case: Case, holder: Node) -> str | None:
    """That the holder's own Pacemaker would not run what it runs, or None: a part is blocked."""
    chance = _chance(case, holder)
    if chance is None or chance.could_run is not False or not holder.report:
        return None
    # An order bans the holder on purpose.
    if holder.report.pacemaker_state != "online" or case.ordered.order:
        return None
    why = chance.why_not or "it does not say why"
    return (
        f"{holder.name} holds {case.address.public_ip}, and could not run {case.address.resource} "
        f"as a whole, says its Pacemaker: {why}"
    )


def _says_nothing(case: Case, holder: Node) -> str | None:
    """Why a holder that speaks cannot answer a challenge, or None."""
    resource = case.address.resource
    if holder.report is None or not case.is_fresh(holder) or case.state_on(holder) != "unknown":
        return None
    holds = f"{holder.name} holds {case.address.public_ip}"
    if resource in holder.report.resources:
        return f"{holds} and cannot read what its Pacemaker makes of {resource}"
    return f"{holds} and its agent does not watch {resource}: see its setting `resources`"


def unfit(case: Case, node: Node) -> str | None:
    """Why the address should not go to this node, or None.

    By itself it would go to one that would lose an Elastic IP of its own, in want of another; that
    has to be told before.
    """
    own = case.would_lose(node)
    loses = f"{node.name} would lose its own Elastic IP {own}" if own else None
    return unable(case, node) or loses or _unasked(case, node)


def unable(case: Case, node: Node) -> str | None:
    """Why this node could not take the address over, or None."""
    why = case.unable(node)
    if why is None and _is_lost(case, node):
        why = f"is out of sight of {case.name(case.address.holder)}"
    why = why or left_stopped(case, node)
    return f"{node.name} {why}" if why else None


def _is_lost(case: Case, node: Node) -> bool:
    """Whether the holder has lost sight of the node, which has said nothing since.

    That is known sooner than silence tells. One that speaks on is only apart.
    """
    holder, report = case.holder, node.report
    if holder is None or holder.report is None or report is None or not case.is_fresh(holder):
        return False
    lost_ms = holder.report.suspects.get(node.name)
    return (
        lost_ms is not None and report.said_at_ms <= holder.report.said_at_ms - lost_ms + STAMP_MS
    )


def left_stopped(case: Case, node: Node) -> str | None:
    """That the node's Pacemaker would not run the resource there, or None.

    Said to people only: a claim tells that it does run it, and no rule asks further.
    """
    said = _chance(case, node)
    if said is None or said.could_run is not False or case.claims(node):
        return None
    why = said.why_not or "it does not say why"
    return f"could not run {case.address.resource}, says its Pacemaker: {why}"


def _unasked(case: Case, node: Node) -> str | None:
    """That nobody knows what the node's Pacemaker would do, which is no yes; or None."""
    said = _chance(case, node)
    if case.claims(node) or (said is not None and said.could_run is not None):
        return None
    unsaid = f"{node.name} has not said whether its Pacemaker could run {case.address.resource}"
    return f"{unsaid}: {said.why_not}" if said is not None and said.why_not else unsaid


def _chance(case: Case, node: Node) -> ResourceState | None:
    return node.report.resources.get(case.address.resource) if node.report else None


def next_nodes(case: Case, nodes: Iterable[Node]) -> dict[str, str]:
    """Where Pacemaker would run the resource if its node failed, by the name of who says so.

    Only who is fresh and knows it is there; the empty name is nowhere. Who claims runs it.
    """
    said = {}
    for node in nodes:
        chance = _chance(case, node)
        if not case.is_fresh(node) or _is_lost(case, node):
            continue
        if case.claims(node):
            said[node.name] = node.name
        elif chance and chance.next_node is not None:
            said[node.name] = chance.next_node
    # Back on the holder is no answer to what would be if the holder failed.
    failed = case.holder.name if case.holder else ""
    # A start that the arbiter refuses fails, and Pacemaker tries the next node.
    refused = {node.name for node in standbys(case) if case.passed_over(node)}
    fit = min((node.name for node in standbys(case) if not unfit(case, node)), default="")
    said = {who: fit if fit and name in refused else name for who, name in said.items()}
    return {who: name for who, name in said.items() if not name or name != failed}


def astray(case: Case, reasons: Mapping[str, str | None]) -> tuple[str, ...]:
    """What Pacemaker would do instead of running the resource where the address could go.

    Args:
        case: the address at one instant.
        reasons: by instance id, why a standby could not take it over, None where it could.
    """
    resource, others, failed = case.address.resource, standbys(case), _if_failed(case)
    said = next_nodes(case, others)
    if not said:
        return (_nobody_said(case),)
    able = {node.name for node in others if not reasons.get(node.instance_id)}
    return tuple(
        f"{who}'s Pacemaker would start {resource} {f'on {name}' if name else 'nowhere'}{failed}"
        f"{_because(case, who, name, reasons)}"
        for who, name in sorted(said.items())
        if name not in able
    )


def _if_failed(case: Case) -> str:
    return f" if {case.holder.name} failed" if case.holder else ""


def _nobody_said(case: Case) -> str:
    chances = [_chance(case, node) for node in standbys(case) if case.is_fresh(node)]
    whys = dict.fromkeys(c.why_not for c in chances if c and c.next_node is None and c.why_not)
    unsaid = f"no node has said where Pacemaker would start {case.address.resource}"
    return ": ".join([f"{unsaid}{_if_failed(case)}", *(["; ".join(whys)] if whys else [])])


def _because(case: Case, who: str, name: str, reasons: Mapping[str, str | None]) -> str:
    """Why that is no good news, as far as it is known."""
    if name:
        there = [node for node in standbys(case) if node.name == name]
        known = [why for node in there if (why := reasons.get(node.instance_id))]
        return f", but {' and '.join(known)}" if known else ", where the address cannot go"
    chances = [_chance(case, node) for node in standbys(case) if node.name == who]
    whys = [chance.why_not for chance in chances if chance and chance.why_not]
    return f": {'; '.join(whys)}" if whys else ""


def problems(case: Case, refusals: Mapping[str, str]) -> tuple[str, ...]:
    """Why no failover would come by itself now; empty if at least one standby could take over.

    Args:
        case: the address at one instant.
        refusals: by instance id, why EC2 would refuse to associate the address there.
    """
    reasons = {
        node.instance_id: unfit(case, node) or refusals.get(node.instance_id)
        for node in standbys(case)
    }
    nobody_serves = idle(case)
    found = (*obstacles(case), *([nobody_serves] if nobody_serves else []))
    if all(reasons.values()):
        return (*found, *(reason for reason in reasons.values() if reason))
    return (*found, *astray(case, reasons))


def is_unknown(case: Case, found: Collection[str]) -> bool:
    """Whether all that was found is that nobody knows what Pacemaker would do."""
    unsaid = {_nobody_said(case), *(_unasked(case, node) for node in standbys(case))}
    return bool(found) and set(found) <= unsaid


def order_works(case: Case, found: Collection[str]) -> bool:
    """Whether all that was found holds back automatic moves only, so that an order would move."""
    return set(found) <= set(holds(case))
