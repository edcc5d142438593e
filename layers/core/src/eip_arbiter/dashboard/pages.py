"""What the dashboard's widget shows: every cluster in one table, or one cluster with all of it.

It reads and never writes; the buttons on its pages call the API function.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Any, Protocol

from eip_contract.validation import NAME_PATTERN

from eip_arbiter.dashboard.components import (
    FAILOVERS,
    TONES,
    Buttons,
    Element,
    element,
    frame,
    state_word,
    table,
)
from eip_arbiter.decision.context import RuleContext
from eip_arbiter.decision.models import HistoryEntry, Node
from eip_arbiter.health.models import CRITICAL, INFO, SEVERITY_LABELS, ProbeResult, Problem
from eip_arbiter.health.problems import (
    AddressHealth,
    ClusterHealth,
    FleetHealth,
    FleetReader,
    HealthChecker,
)
from eip_arbiter.health.readiness import (
    get_reported_resource,
    list_standby_nodes,
    unreachable_reason,
)
from eip_arbiter.ports import StoreError, Telemetry
from eip_arbiter.text import (
    format_age,
    format_deadline,
    format_duration,
    format_time,
    join_names,
    sanitize,
)

LINES = 30
"""The last move may be some lines back."""

DESCRIPTION = """\
## EIP Arbiter
Every cluster, the worst first: its problems, its active node, and whether a failover would work.
Each cluster has a page of its own.

Parameters: `cluster`, to show one cluster only. A viewer needs `lambda:InvokeFunction` on this
function, and on the API function for the buttons.
"""


class ZoneReader(Protocol):
    """Where nodes are."""

    def get_zones(self, instance_ids: Sequence[str]) -> Mapping[str, str]:
        """The Availability Zone of each instance, as far as EC2 tells."""


@dataclass(frozen=True)
class Dashboard:
    """What the widget reads from; `operate_arn` is the function that its buttons call."""

    reader: FleetReader
    zones: ZoneReader
    checker: HealthChecker
    telemetry: Telemetry
    api_arn: str

    def render(self, event: Mapping[str, Any], widget_arn: str) -> str:
        """The HTML for a dashboard's request, or the description that its editor asks for.

        Args:
            event: what CloudWatch sends.
            widget_arn: this very function, as CloudWatch called it.
        """
        if event.get("describe"):
            return DESCRIPTION
        context = event.get("widgetContext")
        context = context if isinstance(context, dict) else {}
        buttons = Buttons(self.api_arn, widget_arn, self.checker.clock())
        try:
            parts = self._page(_wanted(event, context), buttons)
        except StoreError as error:
            self.telemetry.error("Table read failed", error=str(error))
            parts = [
                element("h2", "The state of the clusters cannot be read"),
                element("p", f"{error}", class_="bad"),
                element("p", "Addresses stay where they are, and the services run on."),
                buttons.page("Refresh"),
            ]
        return frame(*parts, dark=context.get("theme") == "dark")

    def _page(self, wanted: str, buttons: Buttons) -> list[Element]:
        if wanted:
            (read,) = self.reader.read_clusters([wanted])
            # CloudWatch sends the fields of a widget along when it refreshes it: the page stays.
            shown = element("input", type="hidden", name="shown", value=wanted)
            back = element("nav", buttons.page("← All clusters"))
            return [back, *self._cluster(self.checker.check_record(read), buttons), shown]
        fleet = self.checker.check_fleet(self.reader)
        # A table of one line would only be in the way.
        is_only = len(fleet.clusters) == 1 and not fleet.unread_count
        return self._cluster(fleet.clusters[0], buttons) if is_only else overview(fleet, buttons)

    def _cluster(self, cluster: ClusterHealth, buttons: Buttons) -> list[Element]:
        if cluster.state is None:
            return cluster_page(cluster, buttons, {}, (), {})
        zones = self.zones.get_zones(sorted(cluster.state.nodes))
        lines = self.reader.read_history(cluster.cluster_id, LINES)
        return cluster_page(cluster, buttons, zones, lines, self.reader.read_probe_results())


def _wanted(event: Mapping[str, Any], context: Mapping[str, Any]) -> str:
    """The cluster that is asked for, "" for all.

    A button names it, or the dashboard's own parameter. Else it is the one whose page is open:
    CloudWatch sends the fields of that page along when it refreshes the widget.
    """
    named = event.get("cluster")
    if named is None:
        forms = context.get("forms")
        fields = forms.get("all") if isinstance(forms, dict) else None
        named = fields.get("shown") if isinstance(fields, dict) else None
    return named if isinstance(named, str) and NAME_PATTERN.match(named) else ""


# The first page of the dashboard: every cluster in one table, the worst first.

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
        element(
            "span",
            element("b", f"{number}"),
            SEVERITY_LABELS[severity],
            class_=f"count {TONES[severity]}",
        )
        for severity, number in fleet.counts.items()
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


# The page of one cluster: its problems with their cures, its nodes, its last move, its history.

LINES_SHOWN = 8
HALF = 3
"""So many nodes can be drawn on half of the page."""
UNSEEN_MS, FORGOTTEN_MS = 180_000, 86_400_000
"""The probe looks once a minute, and two looks may fail to be written. Of one that has said nothing
for a day nobody expects a word."""


def cluster_page(
    cluster: ClusterHealth,
    buttons: Buttons,
    zones: Mapping[str, str],
    lines: Sequence[HistoryEntry],
    outside: Mapping[str, ProbeResult],
) -> list[Element]:
    """The page; `zones` are by instance id, `lines` newest first, `outside` by address."""
    cases = [each.context for each in cluster.addresses]
    may_pause = cases and not cases[0].is_paused and cluster.severity != CRITICAL
    pause = {"action": "pause", "minutes": 60}
    ends = [buttons.verb(cluster.cluster_id, pause, cluster.message)] if may_pause else []
    head = element(
        "div",
        element("h2", cluster.cluster_id),
        state_word(cluster.severity),
        element("span", f"as of {format_time(buttons.now_ms)}", class_="dim"),
        buttons.page("Refresh", cluster.cluster_id),
        element("span", *ends, class_="end"),
        class_="head",
    )
    problems = [_problem(each, cluster, buttons) for each in cluster.problems if not each.cause]
    if not cases:
        return [head, *(problems or [element("p", cluster.message)])]
    nodes = sorted(
        cases[0].state.verified_nodes.values(), key=lambda node: (node.name, node.instance_id)
    )
    drawn = _box("Nodes and addresses", picture(cluster, nodes, zones), whole=len(nodes) > HALF)
    addresses = [_address(cluster, each, outside, buttons) for each in cluster.addresses]
    columns = ("Node", "Zone", "Service", "Last report", "Pacemaker")
    rows = (_node(cluster, node, zones.get(node.instance_id, "unknown")) for node in nodes)
    told = [_line(line, buttons.now_ms) for line in lines[:LINES_SHOWN]]
    return [
        head,
        *problems,
        element("div", drawn, *addresses, class_="cols"),
        _box("Nodes", table((element("th", c, scope="col") for c in columns), rows, class_="fold")),
        *([_box("Last move", *moved)] if (moved := last_move(lines, cases)) else []),
        _box("History", element("ul", *told) if told else element("p", "Nothing yet.")),
    ]


def _box(title: str, *parts: Element, whole: bool = False) -> Element:
    return element("section", element("h3", title), *parts, class_=f"box{' whole' * whole}")


def _problem(problem: Problem, cluster: ClusterHealth, buttons: Buttons) -> Element:
    """The fact, why, what follows from it, what to type, and the same as a button."""
    now_ms, silenced_ms = buttons.now_ms, problem.silenced_until_ms
    times = (
        f" For {format_duration(now_ms - problem.since_ms)}."
        if 0 < problem.since_ms < now_ms
        else ""
    )
    times += f" Silenced until {format_deadline(silenced_ms, now_ms)}." if silenced_ms else ""
    # What is down has the reasons of all nodes already.
    follow = [] if problem.severity == CRITICAL else cluster.problems
    said = element(
        "div",
        element("p", element("b", problem.message), element("span", times, class_="dim")),
        element("p", problem.details),
        *(
            element("p", each.full_message, class_="why")
            for each in follow
            if each.cause == problem.key
        ),
        element("p", element("code", problem.command)),
        class_="say",
    )
    return element("div", said, *buttons.cure(problem), class_=f"note {TONES[problem.severity]}")


def _address(
    cluster: ClusterHealth,
    served: AddressHealth,
    outside: Mapping[str, ProbeResult],
    buttons: Buttons,
) -> Element:
    """One address: where it is, whether a failover would work, and where it can be sent."""
    case, address = served.context, served.context.address
    called, (tone, failover) = (
        labels(case.state.verified_nodes.values()),
        FAILOVERS[served.failover],
    )
    since = (
        f", for {format_duration(case.now_ms - address.changed_at_ms)}" if address.holder else ""
    )
    fit = [
        node
        for node in list_standby_nodes(case)
        if node.instance_id not in served.readiness.node_reasons
    ]
    presses = [buttons.switch(case, n, called[n.instance_id], cluster.message) for n in fit]
    place = "is being moved to" if case.is_moving else "is on"
    place = "is waiting to be moved to" if case.move_blocked_by else place
    seen, text = _outside(case, outside.get(address.ip))
    return _box(
        f"{address.ip} {place} {called.get(address.holder or '', 'no node')}",
        element("p", f"Resource {address.resource}{since}.", class_="dim"),
        element("p", f"Failover: {failover}", class_=f"state {tone}"),
        element("p", text, class_=seen),
        element("div", *presses, class_="press"),
    )


def _outside(case: RuleContext, word: ProbeResult | None) -> tuple[str, str]:
    """The probe's word on whether anybody gets there, and its tone."""
    if word is None or case.now_ms - word.at_ms > FORGOTTEN_MS:
        return "dim", "No external probe."
    seen = format_age(case.now_ms - word.at_ms)
    if case.now_ms - word.at_ms > UNSEEN_MS:
        return "warn", f"The external probe last looked {seen}."
    if not word.is_after_move(case.address.changed_at_ms):
        return "dim", "The external probe has not looked since the move."
    if word.error:
        lasts = format_duration(case.now_ms - word.since_ms)
        return "bad", f"It has not answered the external probe for {lasts}: {sanitize(word.error)}"
    return "good", f"It answered the external probe {seen}."


def _node(cluster: ClusterHealth, node: Node, zone: str) -> Element:
    case, report = cluster.addresses[0].context, node.report
    pacemaker = (
        "unknown" if report is None or unreachable_reason(case, node) else report.pacemaker_state
    )
    return element(
        "tr",
        element("th", node.name, " ", element("span", node.instance_id, class_="id"), scope="row"),
        element("td", zone),
        element("td", ", ".join(dict.fromkeys(does(each, node) for each in cluster.addresses))),
        element(
            "td", format_age(case.now_ms - report.sent_at_ms) if report else "never", class_="heard"
        ),
        element("td", pacemaker, class_="pcmk" if pacemaker == "online" else "pcmk bad"),
    )


def _line(line: HistoryEntry, now_ms: int) -> Element:
    about = ", ".join(
        filter(None, (format_age(now_ms - line.at_ms), format_time(line.at_ms), line.rule))
    )
    return element("li", line.message, element("div", about, class_="dim"))


# A cluster as a picture: its nodes in their zones, who has which address, and who reaches whom.
#
# SVG without a script. What it shows is also said in words, for those who do not see it.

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
        CRITICAL if each.outage else None
        for each in cluster.addresses
        if each.context.location is node
    ]
    return TONES[min([*own, *held] or [INFO], key=list(TONES).index)]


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


# The last move of a cluster as a line of time, from the old node's last report to service.

LATELY_MS = 600_000
"""What was longer before the decision is no part of the move."""


def last_move(lines: Sequence[HistoryEntry], cases: Sequence[RuleContext]) -> list[Element]:
    """Its reason, and its stages with the time since the one before; nothing without a move."""
    grant = next((line for line in lines if line.kind == "grant"), None)
    case = next((c for c in cases if grant and c.address.resource == grant.resource), None)
    if grant is None or case is None:
        return []
    stages = sorted(_stages(grant, lines, case), key=lambda stage: stage[0])
    steps, before_ms = [], 0
    for at_ms, what in (stage for stage in stages if stage[0] > grant.at_ms - LATELY_MS):
        after = f"+{(at_ms - before_ms) / 1000:.2f} s" if before_ms else format_time(at_ms)
        steps.append(element("li", element("div", after, class_="dim"), what))
        before_ms = at_ms
    # An entry from an older release has only its full text.
    reason = element("p", f"Reason: {grant.facts.reason or grant.message}.")
    return [reason, element("ol", *steps, class_="time")]


def _stages(
    grant: HistoryEntry, lines: Sequence[HistoryEntry], case: RuleContext
) -> Iterator[tuple[int, str]]:
    """The reports that were known then are its evidence; what came after is in the state."""
    address, before = case.address, (grant.resource, grant.term - 1)
    orders = [each for each in lines if each.rule in ("failover", "switchover")]
    for order in [each for each in orders if (each.resource, each.term) == before][:1]:
        yield order.at_ms, f"{order.rule} requested"
    for instance, report in json.loads(grant.evidence or "{}").items():
        state, name = report["resources"].get(grant.resource), report["node"]
        at_ms = report["received_at_ms"] - report["late_ms"]
        if state in ("starting", "started"):
            is_new = instance == address.holder
            yield at_ms, f"{name} asked for the address" if is_new else f"last report of {name}"
    yield grant.at_ms, "decided"
    if address.term == grant.term and case.holder and case.holder.report:
        yield from [] if case.is_moving else [(address.changed_at_ms, "EC2 moved it")]
        said = get_reported_resource(case, case.holder)
        runs_ms = case.holder.report.sent_at_ms - said.for_ms
        if said.state == "started" and runs_ms >= grant.at_ms:
            yield max(runs_ms, address.changed_at_ms), f"{case.holder.name} runs {address.resource}"
