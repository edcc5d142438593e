"""The nodes of a cluster as the dashboard shows them, always in the order of their names."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import combinations

from eip_arbiter.decision import claims, readiness
from eip_arbiter.decision.case import Case
from eip_arbiter.decision.snapshot import Node, Snapshot
from eip_arbiter.fleet.checks import running_on, said_since_ms
from eip_arbiter.fleet.times import ago, lasting
from eip_arbiter.widget.buttons import Target
from eip_arbiter.widget.picture import Drawn, Sight


@dataclass(frozen=True, slots=True)
class NodeView:
    """One node: what it does about each address, what is wrong with it, and when it last spoke."""

    name: str
    host: str
    instance_id: str
    zone: str
    parts: Sequence[tuple[str, str]]
    reported: str
    pacemaker: str
    wrong: Sequence[str] = ()
    addresses: Sequence[str] = field(default=())

    def drawn(self) -> Drawn:
        """The same for the picture, which has room for one thing."""
        tone, does = min(self.parts, key=lambda part: ("bad", "warn", "good", "dim").index(part[0]))
        return Drawn(self.host, self.zone, does, tone, tuple(self.addresses))


def labels(nodes: Collection[Node]) -> dict[str, str]:
    """What each node is called where room is scarce, by instance id: its name without the domain.

    Two nodes never share a label, not even if both report under the same name.
    """
    hosts = Counter(node.name.partition(".")[0] for node in nodes)
    names, found = Counter(node.name for node in nodes), {}
    for node in nodes:
        host = node.name.partition(".")[0]
        label = host if hosts[host] == 1 and not host.isdigit() else node.name
        found[node.instance_id] = label if names[node.name] == 1 else node.instance_id
    return found


def ordered(snapshot: Snapshot) -> list[Node]:
    """The nodes by name, so that none changes its place."""
    return sorted(snapshot.own.values(), key=lambda node: (node.name, node.instance_id))


def node_view(node: Node, cases: Sequence[Case], zone: str, host: str) -> NodeView:
    """A node in words."""
    report, case = node.report, cases[0]
    wrong = ["has never reported: is its agent up?"] if report is None else []
    if report and case.is_fresh(node):
        wrong += [f"is unhealthy ({', '.join(report.failing)})"] if report.failing else []
        wrong += [f"lost sight of {name}" for name in sorted(report.suspects)]
    wrong += [f"is {gone}, says EC2"] if (gone := claims.instance_goes(node)) else []
    wrong += [f"has wrong tags: {node.wrong_tags}"] if node.wrong_tags else []
    for each in cases:
        if report and each.address.holder != node.instance_id:
            unfit = readiness.unfit(each, node) or ""
            wrong.append(unfit.removeprefix(f"{node.name} "))
    return NodeView(
        name=node.name,
        host=host,
        instance_id=node.instance_id,
        zone=zone,
        parts=[_part(each, node) for each in cases],
        reported=ago(case.now_ms - report.said_at_ms) if report else "never",
        pacemaker=_pacemaker(case, node),
        wrong=[what for what in dict.fromkeys(wrong) if what],
        addresses=[c.address.public_ip for c in cases if c.address.holder == node.instance_id],
    )


def _pacemaker(case: Case, node: Node) -> str:
    """Its Pacemaker's state; what a silent node said last is not how it is."""
    state = node.report.pacemaker_state if node.report else ""
    return state if not state or case.is_fresh(node) else f"unknown, last {state}"


def _part(case: Case, node: Node) -> tuple[str, str]:
    """Whether the resource of an address runs there, and for how long: a tone and the words."""
    resource, state = case.address.resource, case.state_on(node)
    if node.report is None:
        return "bad", "never heard"
    if not case.is_fresh(node):
        return "bad", f"silent for {lasting(case.now_ms - node.report.said_at_ms)}"
    holds, running = case.address.holder == node.instance_id, running_on(case)
    if state == "started" and node.name not in running:
        return "dim", f"ran {resource} {ago(case.now_ms - node.report.said_at_ms)}"
    since_ms = said_since_ms(case, node)
    lasts = f" for {lasting(case.now_ms - since_ms)}" if since_ms else ""
    alone = running == [node.name]
    return {
        "started": (("good" if holds else "warn") if alone else "bad", f"runs {resource}{lasts}"),
        "starting": ("warn", f"starts {resource}{lasts}"),
        "stopped": ("warn" if holds else "dim", f"stands by{lasts}"),
        "failed": ("bad", f"failed {resource}{lasts}"),
    }.get(state, ("warn", f"cannot tell of {resource}"))


def sights(
    nodes: Sequence[Node], case: Case, called: Mapping[str, str]
) -> Mapping[frozenset[str], Sight]:
    """Who sees whom, for each two nodes, as they are called."""
    return {
        frozenset((called[a.instance_id], called[b.instance_id])): _sight(a, b, case)
        for a, b in combinations(nodes, 2)
    }


def _sight(a: Node, b: Node, case: Case) -> Sight:
    heard = [(node, other) for node, other in ((a, b), (b, a)) if case.is_fresh(node)]
    for node, other in heard:
        report = node.report
        if report and (other.name not in report.members or other.name in report.suspects):
            return "cut"
    return "sees" if len(heard) > 1 else "lost"


def targets(case: Case, called: Mapping[str, str]) -> list[Target]:
    """The nodes that an order may send the address to, by name."""
    fit = [
        node
        for node in readiness.standbys(case)
        if readiness.unable(case, node) is None and case.would_lose(node) is None
    ]
    return [
        Target(called[node.instance_id], node.instance_id)
        for node in sorted(fit, key=lambda node: node.name)
    ]
