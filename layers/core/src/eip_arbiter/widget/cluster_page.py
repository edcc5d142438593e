"""The page of one cluster: its problems with their cures, its nodes, its last move, its history."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from eip_arbiter.decision.case import RuleContext
from eip_arbiter.decision.snapshot import HistoryEntry, Node
from eip_arbiter.decision.words import format_age, format_duration, sanitize
from eip_arbiter.fleet.clusters import ClusterHealth
from eip_arbiter.fleet.problems import AddressHealth
from eip_arbiter.fleet.readiness import list_standby_nodes, unreachable_reason
from eip_arbiter.fleet.times import format_deadline, format_time
from eip_arbiter.looks import ProbeResult
from eip_arbiter.problem import DOWN, Problem
from eip_arbiter.widget.buttons import Buttons
from eip_arbiter.widget.last_move import last_move
from eip_arbiter.widget.markup import Element, element, table
from eip_arbiter.widget.picture import does, labels, picture
from eip_arbiter.widget.style import FAILOVERS, TONES, state_word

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
    may_pause = cases and not cases[0].is_paused and cluster.severity != DOWN
    pause = {"verb": "pause", "minutes": 60}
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
    follow = [] if problem.severity == DOWN else cluster.problems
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
