"""A cluster as a picture: its nodes in their zones, who has which address, and who reaches whom.

SVG without a script. What it shows is also said in words, for those who do not see it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from itertools import pairwise

from eip_arbiter.decision.case import RuleContext
from eip_arbiter.decision.snapshot import Node
from eip_arbiter.decision.words import join_names
from eip_arbiter.fleet.clusters import ClusterHealth
from eip_arbiter.fleet.problems import AddressHealth
from eip_arbiter.fleet.readiness import unreachable_reason
from eip_arbiter.widget.markup import Element, element
from eip_arbiter.widget.style import TONES

WIDTH, HEIGHT, GAP, PILL, STEP = 160, 84, 48, 28, 36
MOST_LETTERS = 18
_DOES = {"started": "running", "starting": "starting", "stopped": "not running", "failed": "failed"}
_LINKS = {
    "sees": "reach each other",
    "cut": "do not reach each other",
    "lost": "do not both report",
}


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


def does(served: AddressHealth, node: Node) -> str:
    """What a node last said of the resource of an address."""
    if unreachable_reason(served.context, node):
        return "not reporting"
    state = _DOES.get(served.context.resource_state(node), "cannot tell of")
    return f"{state} {served.context.address.resource}"


def picture(cluster: ClusterHealth, nodes: Sequence[Node], zones: Mapping[str, str]) -> Element:
    """The nodes side by side, each with the addresses that it has above it."""
    called, first = labels(nodes), cluster.addresses[0]
    held = [
        [a.context.address.ip for a in cluster.addresses if a.context.location is n] for n in nodes
    ]
    top, parts, said = STEP * max(map(len, held), default=0) + 2, list[Element](), list[str]()
    for at, (node, addresses) in enumerate(zip(nodes, held, strict=True)):
        left = 2 + at * (WIDTH + GAP)
        zone, tone = zones.get(node.instance_id, ""), _tone(cluster, node)
        parts += [
            _rectangle(left, top, HEIGHT, 6, f"node {tone}"),
            _text(called[node.instance_id], left + 10, top + 25, "name"),
            _text(does(first, node), left + 10, top + 47, f"t-{tone}"),
            _text(zone or "zone unknown", left + 10, top + 69, "t-dim"),
        ]
        for number, address in enumerate(addresses, 1):
            parts.append(_rectangle(left, top - STEP * number, PILL, PILL // 2, "pill"))
            parts.append(_text(address, left + WIDTH // 2, top - STEP * number + 19, "on"))
        has = f", and has {join_names(addresses)}" if addresses else ""
        said.append(f"{node.name}{f' in {zone}' if zone else ''}: {does(first, node)}{has}.")
    for at, (a, b) in enumerate(pairwise(nodes), 1):
        link, right, y = _link(first.context, a, b), 2 + at * (WIDTH + GAP), top + HEIGHT // 2
        parts.append(element("path", class_=link, d=f"M{right - GAP} {y}H{right}"))
        parts += [_text("✕", right - GAP // 2 - 5, y - 6, "t-bad")] if link == "cut" else []
        said.append(f"{a.name} and {b.name} {_LINKS[link]}.")
    width = 4 + max(len(nodes), 1) * (WIDTH + GAP) - GAP
    size = {"viewBox": f"0 0 {width} {top + HEIGHT + 2}"}
    size["style"] = f"max-width:{width * 11 // 10}px"  # A small cluster is not blown up.
    return element("svg", element("title", " ".join(said)), *parts, role="img", **size)


def _tone(cluster: ClusterHealth, node: Node) -> str:
    own = [problem.severity for problem in cluster.problems if problem.subject == node.instance_id]
    held = [
        "down" if each.outage else "ok"
        for each in cluster.addresses
        if each.context.location is node
    ]
    return TONES[min([*own, *held] or ["note"], key=list(TONES).index)]


def _link(case: RuleContext, a: Node, b: Node) -> str:
    heard = [
        (n.report, other)
        for n, other in ((a, b), (b, a))
        if n.report and not unreachable_reason(case, n)
    ]
    if any(other.name not in said.members or other.name in said.suspects for said, other in heard):
        return "cut"
    return "sees" if heard[1:] else "lost"


def _rectangle(x: int, y: int, height: int, corner: int, class_: str) -> Element:
    size = {"width": f"{WIDTH}", "height": f"{height}", "rx": f"{corner}"}
    return element("rect", class_=class_, x=f"{x}", y=f"{y}", **size)


def _text(text: str, x: int, y: int, class_: str) -> Element:
    """A text that fits into a node: the rest of a long name is in the table below."""
    short = text if len(text) <= MOST_LETTERS else f"{text[: MOST_LETTERS - 1]}…"
    return element("text", short, x=f"{x}", y=f"{y}", class_=class_)
