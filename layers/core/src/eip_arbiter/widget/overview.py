"""The first page of the dashboard: every cluster in one table, the worst first."""

from __future__ import annotations

from collections.abc import Sequence

from eip_arbiter.fleet.addresses import STATES, AddressState, Failover, State
from eip_arbiter.fleet.clusters import ClusterState
from eip_arbiter.fleet.survey import Fleet
from eip_arbiter.fleet.times import clock, lasting
from eip_arbiter.widget.buttons import Buttons
from eip_arbiter.widget.markup import Element, element, prose
from eip_arbiter.widget.nodes import labels
from eip_arbiter.widget.style import TONES, state_word

MOST_ROWS = 500
"""Lambda answers with 6 MB at the most, and no person reads as many lines."""
FEW = 20
"""So many clusters that are ok need not be folded."""
COLUMNS = (
    ("State", "96px"),
    ("Cluster", "16%"),
    ("Address", "122px"),
    ("Active node", "11%"),
    ("Since", "72px"),
    ("Failover", "118px"),
    ("What needs a person", "auto"),
)
COUNTED: dict[State, str] = {"critical": "critical", "warning": "with a warning", "ok": "ok"}
FAILOVERS: dict[Failover, tuple[str, str]] = {
    "yes": ("good", "would work"),
    "no": ("bad", "would not work"),
    "unknown": ("warn", "unknown"),
    "by order only": ("warn", "by order only"),
}


def overview(fleet: Fleet, buttons: Buttons) -> tuple[Element, ...]:
    """The totals, what needs a look, and what does not, folded away where there is much of it."""
    shown = fleet.clusters[:MOST_ROWS]
    ill = [cluster for cluster in shown if cluster.state != "ok"]
    well = [cluster for cluster in shown if cluster.state == "ok"]
    parts = [_totals(fleet, buttons)]
    if not fleet.clusters:
        waiting = "No cluster is known yet: none has reported, or the per-minute check has not run."
        parts.append(element("p", waiting))
    elif len(well) <= FEW:
        parts.append(_table(shown, "Clusters, worst first", buttons))
    else:
        if ill:
            parts.append(_table(ill, "Clusters that need a look, worst first", buttons))
        parts.append(_folded(well, buttons, is_open=not ill))
    if left := len(fleet.clusters) - len(shown) + fleet.unread:
        more = f"{left} more clusters are not shown. The command `list` has them, and the widget's "
        parts.append(element("p", f"{more}parameter `cluster` shows one.", class_="dim"))
    return tuple(parts)


def _totals(fleet: Fleet, buttons: Buttons) -> Element:
    total = len(fleet.clusters) + fleet.unread
    counted = [
        element("span", element("b", f"{number}"), COUNTED[state], class_=f"count {TONES[state]}")
        for state in STATES
        if (number := fleet.count(state))
    ]
    as_of = f"as of {clock(buttons.now_ms)}"
    return element(
        "div",
        element("h2", f"{total} cluster{'' if total == 1 else 's'}"),
        *counted,
        element("span", as_of, class_="dim end"),
        class_="head",
    )


def _folded(clusters: Sequence[ClusterState], buttons: Buttons, *, is_open: bool) -> Element:
    summary = element("summary", f"{len(clusters)} clusters are ok")
    table = _table(clusters, "Clusters that are ok", buttons)
    more = {"open": "open"} if is_open else {}
    return element("details", summary, table, **more)


def _table(clusters: Sequence[ClusterState], caption: str, buttons: Buttons) -> Element:
    heads = [element("th", name, scope="col", style=f"width:{width}") for name, width in COLUMNS]
    rows = [row for cluster in clusters for row in _rows(cluster, buttons)]
    return element(
        "table",
        element("caption", caption, class_="sr"),
        element("thead", element("tr", *heads)),
        element("tbody", *rows),
        class_="fold even",
    )


def _rows(cluster: ClusterState, buttons: Buttons) -> list[Element]:
    """A line for each address; what is said of the cluster is on the first one."""
    name = element("th", buttons.page(cluster.cluster_id, cluster.cluster_id), scope="row")
    needs = element("td", *_needs(cluster), class_="all")
    first = (element("td", state_word(cluster.state)), name)
    if not cluster.addresses:
        return [element("tr", *first, *[element("td")] * 4, needs)]
    rows = [_address(address, holder, buttons.now_ms) for address, holder in _held(cluster)]
    further = [element("tr", element("td"), element("td"), *row, element("td")) for row in rows[1:]]
    return [element("tr", *first, *rows[0], needs), *further]


def _needs(cluster: ClusterState) -> list[str]:
    """The worst that needs a person, and how much more there is."""
    more = len(cluster.needs) - 1
    counted = [element("span", f" and {more} more", class_="dim thin")] if more > 0 else []
    return [*map(prose, cluster.needs[:1]), *counted]


def _held(cluster: ClusterState) -> list[tuple[AddressState, str]]:
    """Each address with the label of its holder, "" if no node has it."""
    snapshot = cluster.snapshot
    if snapshot is None:
        return []
    called = labels(snapshot.own.values())
    holders = [snapshot.addresses[address.resource].holder for address in cluster.addresses]
    return [
        (address, called.get(holder, holder) if holder else "")
        for address, holder in zip(cluster.addresses, holders, strict=True)
    ]


def _address(address: AddressState, holder: str, now_ms: int) -> list[Element]:
    tone, failover = FAILOVERS[address.readiness.failover]
    since = lasting(now_ms - address.since_ms) if address.since_ms else ""
    other = "" if address.resource == "eip" else f" ({address.resource})"
    return [
        element("td", f"{address.public_ip}{other}"),
        element("td", holder) if holder else element("td", "none", class_="bad"),
        element("td", since, class_="thin"),
        element("td", failover, class_=f"over {tone}"),
    ]
