"""The first page of the dashboard: every cluster in one table, the worst first."""

from __future__ import annotations

from collections.abc import Sequence

from eip_arbiter.decision.words import format_duration
from eip_arbiter.fleet.clusters import ClusterHealth, FleetHealth
from eip_arbiter.fleet.problems import AddressHealth
from eip_arbiter.fleet.times import format_time
from eip_arbiter.widget.buttons import Buttons
from eip_arbiter.widget.markup import Element, element, table
from eip_arbiter.widget.picture import labels
from eip_arbiter.widget.style import FAILOVERS, TONES, state_word

MOST_ROWS = 500
"""Lambda answers with 6 MB at the most, and no person reads as many lines."""
FEW = 20
"""So many clusters that are ok need not be folded."""
COLUMNS = {"State": "96px", "Cluster": "16%", "Address": "122px", "Active node": "11%"}
COLUMNS |= {"Since": "72px", "Failover": "118px", "Problem": "auto"}


def overview(fleet: FleetHealth, buttons: Buttons) -> list[Element]:
    """The totals, the clusters with problems, and the others, folded away where they are many."""
    shown, total = fleet.clusters[:MOST_ROWS], len(fleet.clusters) + fleet.unread_count
    ill, well = [c for c in shown if c.problems], [c for c in shown if not c.problems]
    counted = [
        element("span", element("b", f"{number}"), how, class_=f"count {TONES[how]}")
        for how, number in fleet.counts.items()
    ]
    as_of = element("span", f"as of {format_time(buttons.now_ms)}", class_="dim end")
    parts = [element("div", element("h2", f"{total} clusters"), *counted, as_of, class_="head")]
    if not shown:
        parts.append(element("p", "A cluster appears within a minute of its first report."))
    elif len(well) <= FEW:
        parts.append(_table(shown, "Clusters, worst first", buttons))
    else:
        parts += [_table(ill, "Clusters with problems, worst first", buttons)] if ill else []
        summary = element("summary", f"{len(well)} clusters are ok")
        folded = _table(well, "Clusters that are ok", buttons)
        parts.append(element("details", summary, folded, **({} if ill else {"open": "open"})))
    if left := total - len(shown):
        more = f"{left} more clusters are not shown. The command eip-arbiter list has them."
        parts.append(element("p", more, class_="dim"))
    return parts


def _table(clusters: Sequence[ClusterHealth], caption: str, buttons: Buttons) -> Element:
    heads = [element("th", n, scope="col", style=f"width:{width}") for n, width in COLUMNS.items()]
    rows = [row for cluster in clusters for row in _rows(cluster, buttons)]
    return table(heads, rows, element("caption", caption, class_="sr"), class_="fold even")


def _rows(cluster: ClusterHealth, buttons: Buttons) -> list[Element]:
    """A line for each address; what is said of the cluster is on the first one."""
    name = element("th", buttons.page(cluster.cluster_id, cluster.cluster_id), scope="row")
    causes, empty = (
        [each.full_message for each in cluster.problems if not each.cause],
        element("td"),
    )
    more = element("span", f" And {len(causes) - 1} more.", class_="dim thin") if causes[1:] else ""
    worst = element("td", *causes[:1], more, class_="all")
    first, *further = [_address_cells(each) for each in cluster.addresses] or [[empty] * 4]
    return [
        element("tr", element("td", state_word(cluster.severity)), name, *first, worst),
        *(element("tr", empty, empty, *row, empty) for row in further),
    ]


def _address_cells(served: AddressHealth) -> list[Element]:
    case, address = served.context, served.context.address
    tone, failover = FAILOVERS[served.failover]
    since = format_duration(case.now_ms - address.changed_at_ms) if address.changed_at_ms else ""
    other = "" if address.resource == "eip" else f" ({address.resource})"
    holder = labels(case.state.verified_nodes.values()).get(address.holder or "")
    return [
        element("td", f"{address.ip}{other}"),
        element("td", holder) if holder else element("td", "none", class_="bad"),
        element("td", since, class_="thin"),
        element("td", failover, class_=f"over {tone}"),
    ]
