"""What is wrong with a cluster by its state alone, each in one sentence.

`doctor` and `status` say these sentences, and so do `list` and the dashboard.
"""

from __future__ import annotations

from dataclasses import dataclass

from eip_arbiter.decision import claims, members, readiness
from eip_arbiter.decision.case import Case
from eip_arbiter.decision.policy import Policy
from eip_arbiter.decision.snapshot import Address, Node, Phase, Snapshot
from eip_arbiter.fleet.times import ago, lasting


@dataclass(frozen=True, slots=True)
class Check:
    """One check, and one sentence that says how it is."""

    name: str
    ok: bool
    sentence: str


def troubles(snapshot: Snapshot, policy: Policy, now_ms: int) -> list[str]:
    """What is wrong by the state alone, the worst first: the service, a split-brain, the nodes."""
    return [*of_service(snapshot, policy, now_ms), *of_nodes(snapshot, now_ms)]


def of_service(snapshot: Snapshot, policy: Policy, now_ms: int) -> list[str]:
    """What is wrong with the addresses and their service now."""
    cases = [Case(snapshot, address, policy, now_ms) for address in snapshot.addresses.values()]
    found = [
        *(check for case in cases for check in of_copies(case)),
        *(of_address(case) for case in cases),
        *(of_split_brain(case) for case in cases),
    ]
    return [check.sentence for check in found if not check.ok]


def of_nodes(snapshot: Snapshot, now_ms: int) -> list[str]:
    """What is wrong with the nodes, which may harm nobody yet."""
    found = [of_node(node, now_ms) for node in snapshot.own.values()] + of_strangers(snapshot)
    return [check.sentence for check in found if not check.ok]


def of_strangers(snapshot: Snapshot) -> list[Check]:
    """The instances that have the tag and are in another Corosync cluster."""
    others = sorted(snapshot.nodes.keys() - snapshot.own.keys())
    strangers = (i for i in others if not claims.instance_goes(snapshot.nodes[i]))
    return [Check("stranger", ok=False, sentence=members.warning(snapshot, i)) for i in strangers]


def of_copies(case: Case) -> list[Check]:
    """That more than one node runs the resource, or none: no check where all is well."""
    running = running_on(case)
    if len(running) < 2:  # noqa: PLR2004 - two copies are one too many
        return []
    sentence = f"{listed(running)} run {case.address.resource} at the same time: stop all but one"
    return [Check("copies", ok=False, sentence=sentence)]


def of_node(node: Node, now_ms: int) -> Check:
    """Whether the node speaks, and sees what it has to."""
    report = node.report
    if report is None:
        return Check("node", ok=False, sentence=f"{node.name} has never reported: is its agent up?")
    reported = ago(now_ms - report.said_at_ms)
    wrong = []
    if not claims.is_fresh(node, now_ms):
        wrong.append(
            f"has not reported lately, {reported} at the last: "
            "is its agent up, and can it reach AWS?"
        )
    if report.pacemaker_state != "online":
        wrong.append(f"says that its Pacemaker is {report.pacemaker_state}")
    if report.failing:
        wrong.append(f"is unhealthy ({', '.join(report.failing)})")
    if report.suspects:
        wrong.append(f"lost sight of {', '.join(sorted(report.suspects))}")
    if report.public_ips is None:
        wrong.append("cannot read its metadata service: drift would not be seen")
    if node.wrong_tags:
        wrong.append(f"is not tagged as it should be: {node.wrong_tags}")
    if gone := claims.instance_goes(node):
        wrong.append(f"is {gone}, says EC2")
    if wrong:
        return Check("node", ok=False, sentence=f"{node.name} {', and '.join(wrong)}")
    return Check("node", ok=True, sentence=f"{node.name} reported {reported} and is online")


def of_address(case: Case) -> Check:
    """Whether somebody holds the address and runs its resource."""
    address, it = case.address, named(case.address)
    if address.phase is Phase.MOVING:
        stuck = readiness.move_is_stuck(case)
        state = "is stuck on its way" if stuck else "is being moved"
        since = _for(case, address.changed_at_ms) if stuck else ""
        if stuck and case.holder and case.state_on(case.holder) == "started":
            text = f"{case.holder.name} serves without {it}, which EC2 has not moved{since}"
            return Check("address", ok=False, sentence=text)
        text = f"{it} {state} under term {address.term}{since}"
        return Check("address", not stuck, text)
    if case.holder is None:
        text = f"no node holds {it}{_for(case, address.changed_at_ms)}"
        return Check("address", ok=False, sentence=text)
    return Check("address", *_held(case, case.holder))


def _held(case: Case, holder: Node) -> tuple[bool, str]:
    """Whether the holder serves with the address, and how it is there."""
    address, running = case.address, running_on(case)
    holds, since = f"{holder.name} holds {named(address)}", _for(case, so_since_ms(case, holder))
    if not case.is_fresh(holder):
        return False, f"{holds} and is silent"
    if running and holder.name not in running:
        apart = f"{listed(running)} runs {address.resource}, but {holds}"
        return False, f"{apart}{_for(case, apart_since_ms(case, running))}"
    if not case.claims(holder):
        return False, f"{holds}, but {unclaimed(case, holder)}{since}"
    if case.state_on(holder) == "starting":
        starts = f"{holds} under term {address.term} and starts it{since}"
        return readiness.idle(case) is None, starts
    ailing = readiness.ailing(case, holder)
    return ailing is None, ailing or f"{holds} under term {address.term} and runs it"


def unclaimed(case: Case, holder: Node) -> str:
    """Why a holder that speaks does not count as serving with the address."""
    resource, report = case.address.resource, holder.report
    said = case.state_on(holder)
    if said == "unknown" or report is None:
        return f"cannot tell whether {resource} runs there"
    if said in ("started", "starting"):
        failing = f"is unhealthy ({', '.join(report.failing)})" if report.failing else ""
        return f"runs {resource} and {failing or f'its Pacemaker is {report.pacemaker_state}'}"
    return f"failed to run {resource}" if said == "failed" else f"does not run {resource}"


def apart_since_ms(case: Case, running: list[str]) -> int:
    """Since when the resource has been running on these nodes, and not where the address is."""
    nodes = [node for node in case.snapshot.own.values() if node.name in running]
    return max(case.address.changed_at_ms, *(said_since_ms(case, node) for node in nodes))


def of_split_brain(case: Case) -> Check:
    """Whether another node's claim is refused."""
    address = case.address
    if address.rival is None:
        return Check("split-brain", ok=True, sentence=f"nobody else claims {named(address)}")
    it = named(address)
    sentence = f"split-brain: another node claims {it} and is refused"
    sentence += _for(case, address.answers[address.rival].at_ms)
    return Check("split-brain", ok=False, sentence=sentence)


def running_on(case: Case) -> list[str]:
    """The nodes that run the resource, by name, as far as that can still be so.

    Of a node that died as it ran it, the last word counts as fresh for some seconds more. One that
    lives on speaks again once the address is elsewhere.
    """
    nodes = case.snapshot.own.values()
    told_since = [
        node.name
        for node in nodes
        if node.instance_id == case.address.holder
        or (node.report and node.report.said_at_ms > case.address.changed_at_ms)
    ]
    return [name for name in nodes_where(case, "started") if name in told_since]


def nodes_where(case: Case, state: str) -> list[str]:
    """The nodes that freshly say so of the resource, by name."""
    nodes = case.snapshot.own.values()
    return sorted(n.name for n in nodes if case.is_fresh(n) and case.state_on(n) == state)


def said_since_ms(case: Case, node: Node) -> int:
    """Since when the node says of the resource what it says, 0 where it does not tell now."""
    state = node.report.resources.get(case.address.resource) if node.report else None
    is_told = state is not None and case.is_fresh(node)
    return node.report.said_at_ms - state.for_ms if is_told and node.report and state else 0


def so_since_ms(case: Case, holder: Node) -> int:
    """Since when the holder has the address and says this of the resource; 0 for unknown."""
    said_ms = said_since_ms(case, holder)
    return max(said_ms, case.address.changed_at_ms) if said_ms else 0


def named(address: Address) -> str:
    """The address as sentences name it."""
    return f"{address.public_ip} ({address.resource})"


def listed(names: list[str]) -> str:
    """Names as a sentence has them: `n1, n2 and n3`."""
    *first, last = names
    return f"{', '.join(first)} and {last}" if first else last


def _for(case: Case, since_ms: int) -> str:
    """For how long something has been so, "" where that is not known."""
    return f" (for {lasting(case.now_ms - since_ms)})" if since_ms else ""
