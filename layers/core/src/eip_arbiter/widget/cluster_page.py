"""The page of one cluster: how it is, what can be done, its nodes, its last move, its history."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from eip_arbiter.decision.snapshot import HistoryEntry, Order
from eip_arbiter.fleet.addresses import AddressState, State
from eip_arbiter.fleet.clusters import ClusterState
from eip_arbiter.fleet.times import ago, clock, lasting, until
from eip_arbiter.widget.buttons import Buttons, Target
from eip_arbiter.widget.last_move import Stage
from eip_arbiter.widget.markup import Element, element, prose, together
from eip_arbiter.widget.nodes import NodeView
from eip_arbiter.widget.style import TONES, state_word

SECOND_MS = 1_000
HALF = 3
"""So many nodes can be drawn on half of the page."""


@dataclass(frozen=True, slots=True)
class Statement:
    """One thing that is said, in the tone of how it is."""

    tone: str
    text: str


@dataclass(frozen=True, slots=True)
class AddressView:
    """One address, with what only its own page shows; `holder` as it is called there, "" for none.

    `unready_since_ms`: since when the per-minute check has found that a failover would not work, 0
    if it has not. `outside`: where EC2 has the address, and whether packets get there.
    """

    address: AddressState
    holder: str
    outside: Statement
    targets: Sequence[Target] = ()
    order: Order | None = None
    order_by: str = ""
    order_to: str = ""
    unready_since_ms: int = 0


@dataclass(frozen=True, slots=True)
class ClusterView:
    """One cluster with all that its page shows; `move` is the sentence of the last move."""

    cluster: ClusterState
    addresses: Sequence[AddressView]
    nodes: Sequence[NodeView]
    picture: Element
    paused_by: str = ""
    move: str = ""
    stages: Sequence[Stage] = ()
    lines: Sequence[HistoryEntry] = ()


def cluster_page(view: ClusterView, buttons: Buttons, *, is_only: bool) -> tuple[Element, ...]:
    """The page; a way back leads to all clusters, unless this is the only one."""
    cluster = view.cluster
    back = [] if is_only else [element("nav", buttons.page("← All clusters"))]
    # CloudWatch sends the fields of a widget along when it refreshes it: the page stays.
    shown = element("input", type="hidden", name="shown", value=cluster.cluster_id)
    pause = [] if cluster.paused_until_ms else [buttons.pause(cluster)]
    head = element(
        "div",
        element("h2", cluster.cluster_id),
        state_word(cluster.state),
        element("span", f"as of {clock(buttons.now_ms)}", class_="dim"),
        buttons.page("Look again", "" if is_only else cluster.cluster_id),
        element("span", *pause, class_="end"),
        class_="head",
    )
    drawn = element(
        "section",
        element("h3", "Nodes and addresses"),
        view.picture,
        class_="box whole" if len(view.nodes) > HALF else "box",
    )
    return (
        *back,
        head,
        *_notes(view, buttons),
        element("div", drawn, *(_address(view, a, buttons) for a in view.addresses), class_="cols"),
        _nodes(view.nodes),
        *_last_move(view),
        _history(view.lines, buttons.now_ms),
        *([] if is_only else [shown]),
    )


def _notes(view: ClusterView, buttons: Buttons) -> list[Element]:
    """What needs a person: what is wrong, then the orders and the pause, with who gave them."""
    cluster, found = view.cluster, list[Element]()
    if cluster.wrong:
        lines = [element("li", prose(capital(what, view.nodes))) for what in cluster.wrong]
        tone = TONES[cluster.state]
        found.append(element("div", element("ul", *lines, class_="say"), class_=f"note {tone}"))
    orders = [_order(cluster, each, buttons) for each in view.addresses if each.order]
    if cluster.paused_until_ms:
        who = f" {view.paused_by}" if view.paused_by else ""
        ends = until(cluster.paused_until_ms, buttons.now_ms)
        text = f"Paused until {ends}{who}. No address moves by itself until then."
        orders.append((text, buttons.resume(cluster)))
    for text, button in orders:
        said = element("span", text, class_="say")
        found.append(element("div", said, button, class_="note warn"))
    return found


def _order(cluster: ClusterState, view: AddressView, buttons: Buttons) -> tuple[str, Element]:
    """The standing order, who gave it, until when it stands, and how to take it back."""
    order, now_ms = view.order, buttons.now_ms
    if order is None:
        return "", together()
    what = f"Order {order.id}: {view.address.public_ip} to {view.order_to}"
    given = f"given {ago(now_ms - order.issued_at_ms)}{view.order_by}"
    text = f"{what}, {given}. It stands until {until(order.until_ms, now_ms)} at the latest."
    return text, buttons.cancel(cluster, view.address, order)


def _address(page: ClusterView, view: AddressView, buttons: Buttons) -> Element:
    """One address: where it is, how it is, whether a failover would work, and where to."""
    cluster, address, now_ms = page.cluster, view.address, buttons.now_ms
    holder = f"is on {view.holder}" if view.holder else "is on no node"
    condition, ready = address.condition, address.readiness
    unready = view.unready_since_ms if ready.failover != "yes" else 0
    problems = [element("li", prose(why)) for why in ready.problems]
    orders = [buttons.order(cluster, address, target) for target in view.targets]
    return element(
        "section",
        element("h3", f"{address.public_ip} {holder}", class_="big"),
        _said(condition.state, capital(condition.says, page.nodes), condition.since_ms, now_ms),
        _said(ready.state, ready.says, unready, now_ms),
        *([element("ul", *problems, class_="why")] if problems else []),
        element("p", view.outside.text, class_=view.outside.tone),
        element("p", f"Resource {address.resource}, term {address.term}.", class_="dim"),
        *(element("div", one, class_="press") for one in orders),
        class_="box",
    )


def _said(state: State, text: str, since_ms: int, now_ms: int) -> Element:
    """A state with its words, and since when it has been so."""
    lasts = f" for {lasting(now_ms - since_ms)}" if since_ms else ""
    return element("p", state_word(state, text), element("span", lasts, class_="dim"))


def capital(text: str, nodes: Sequence[NodeView]) -> str:
    """A sentence as it begins on a page; a node keeps its name."""
    is_name = text.partition(" ")[0].removesuffix("'s") in {node.name for node in nodes}
    return text if is_name else f"{text[:1].upper()}{text[1:]}"


def _nodes(nodes: Sequence[NodeView]) -> Element:
    columns = ("Node", "Zone", "Service", "Last report", "Pacemaker", "Problems")
    return element(
        "section",
        element("h3", "Nodes"),
        element(
            "table",
            element("thead", element("tr", *(element("th", c, scope="col") for c in columns))),
            element("tbody", *map(_node, nodes)),
            class_="fold",
        ),
        class_="box wide",
    )


def _node(node: NodeView) -> Element:
    parts = [element("div", text, class_=tone) for tone, text in node.parts]
    wrong = [element("div", what, class_="bad") for what in node.wrong]
    return element(
        "tr",
        element("th", node.name, " ", element("span", node.instance_id, class_="id"), scope="row"),
        element("td", node.zone or "unknown"),
        element("td", *parts),
        element("td", node.reported, class_="heard"),
        element("td", node.pacemaker, class_="pcmk" if node.pacemaker == "online" else "pcmk bad"),
        element("td", *wrong) if wrong else element("td", "none", class_="faults dim"),
    )


def _last_move(view: ClusterView) -> list[Element]:
    """The stages of the last move, each with the time since the one before."""
    if not view.stages:
        return []
    steps, before_ms = [], 0
    for stage in view.stages:
        after = _after(stage.at_ms - before_ms) if before_ms else clock(stage.at_ms)
        steps.append(element("li", element("div", after, class_="dim"), stage.what))
        before_ms = stage.at_ms
    return [
        element(
            "section",
            element("h3", "Last move"),
            element("p", view.move),
            element("ol", *steps, class_="time"),
            class_="box wide",
        )
    ]


def _after(ms: int) -> str:
    return f"+{ms} ms" if ms < SECOND_MS else f"+{ms / SECOND_MS:.1f} s"


def _history(lines: Sequence[HistoryEntry], now_ms: int) -> Element:
    told = [
        element("li", prose(line.text), element("div", _about(line, now_ms), class_="dim"))
        for line in lines
    ]
    body = element("ul", *told) if told else element("p", "Nothing yet.", class_="dim")
    return element("section", element("h3", "History"), body, class_="box wide")


def _about(line: HistoryEntry, now_ms: int) -> str:
    """When, by which rule or verb, and under which term; a line about a whole cluster has none."""
    term = f", term {line.term}" if line.term else ""
    return f"{ago(now_ms - line.at_ms)}, {clock(line.at_ms)}, {line.rule}{term}"
