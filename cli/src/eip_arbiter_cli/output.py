"""The arbiter's answers as tables for a person. A state is always a word, never only a colour."""

from __future__ import annotations

import sys
import time
from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Any

from rich.console import Console, Group, RenderableType
from rich.segment import Segment, Segments
from rich.table import Table
from rich.text import Text

COLOURS = {None: "green", "warning": "yellow", "critical": "bold red"}
"""Text styles by severity. A cluster without problems has the severity None."""
_SEVERITY_LABELS = {None: "ok", "info": "info", "warning": "at risk", "critical": "DOWN"}
_UNITS = ((86_400, "d"), (3_600, "h"), (60, "min"), (1, "s"))
_PIPED_WIDTH = 1_000
"""Into a pipe or a file a row stays one line, so that `grep` finds all of it."""
_WHOLE = frozenset({"ADDRESS", "ACTIVE", "NODE", "INSTANCE"})
"""Columns that are copied into other commands: a narrow terminal breaks the others' lines."""


def console(*, stderr: bool = False) -> Console:
    """A console that neither wraps nor colours what another program reads."""
    is_terminal = (sys.stderr if stderr else sys.stdout).isatty()
    width = None if is_terminal else _PIPED_WIDTH
    # What nodes and operators wrote is text, whatever brackets and colons it has.
    return Console(stderr=stderr, width=width, highlight=False, markup=False, emoji=False)


def show(picture: RenderableType) -> None:
    """Prints it; without the blanks at the end of a table's rows where a program reads them."""
    to = console()
    if to.is_terminal:
        to.print(picture, crop=False)
        return
    with to.capture() as captured:
        to.print(picture, crop=False)
    sys.stdout.write("".join(f"{line.rstrip()}\n" for line in captured.get().splitlines()))


def age(since_ms: float | None) -> str:
    """How long ago a moment is, in its largest unit: `3 h`; a dash for no moment."""
    return "-" if since_ms is None else span(max(0, time.time() - since_ms / 1000))


def span(seconds: float) -> str:
    """A duration in its largest unit."""
    size, unit = next((u for u in _UNITS if seconds >= u[0]), _UNITS[-1])
    return f"{int(seconds // size)} {unit}"


def clusters(answer: Mapping[str, Any]) -> RenderableType:
    """`list`: a row for each address, in the arbiter's order, which has the worst first."""
    table = _table("STATE", "CLUSTER", "ADDRESS", "ACTIVE", "SINCE", "FAILOVER")
    for cluster in answer["clusters"]:
        for address in cluster["addresses"] or [{}]:
            table.add_row(_state(cluster["severity"]), cluster["cluster"], *_held(address))
    left = answer.get("omitted", 0)
    more = [Text(f"{left} more: --limit shows them")] if left else []
    found = [problem for cluster in answer["clusters"] for problem in cluster["problems"]]
    return Group(*problems([each for each in found if not each["cause"]]), table, *more)


def status(answer: Mapping[str, Any]) -> RenderableType:
    """`status`: the problems first, then where each address is, then each node's last report."""
    addresses = _table("ADDRESS", "ACTIVE", "SINCE", "FAILOVER")
    for address in answer["addresses"]:
        addresses.add_row(*_held(address))
    nodes = _table("NODE", "INSTANCE", "PACEMAKER", "REPORT", "SEES", "RESOURCES")
    for node in answer["nodes"]:
        nodes.add_row(*_node(node))
    well = Text(f"{answer['message']}\n", style=COLOURS[None])
    return Group(*(problems(answer["problems"], "status") or [well]), addresses, Text(), nodes)


def problems(found: Sequence[Mapping[str, Any]], typed: str = "") -> list[RenderableType]:
    """Each cause: the fact, why, what follows from it, and what to type if not the verb `typed`."""
    parts: list[RenderableType] = []
    for each in (problem for problem in found if not problem["cause"]):
        silenced = ", silenced" if each["silenced_until_ms"] else ""
        about = f" ({each['key']}, for {age(each['since_ms'] or None)}{silenced})"
        parts.append(Text.assemble((each["message"], COLOURS.get(each["severity"], "")), about))
        # What is down has the reasons of all nodes already.
        follow = [p for p in found if p["cause"] == each["key"] and each["severity"] != "critical"]
        parts += [Text(f"  {p['details']}") for p in (each, *follow) if p["details"]]
        # A line that the terminal breaks by itself is pasted as one.
        is_typed = each.get("action") == typed
        todo = f"See docs/runbook.md#{each['runbook']}" if is_typed else f"Run: {each['command']}"
        parts.append(Segments([Segment(f"  {todo}\n\n")]))
    return parts


def _held(address: Mapping[str, Any]) -> list[str]:
    holder, since = address.get("active_node") or "nobody", age(address.get("since_ms"))
    return [named(address), holder, since, address.get("failover", "unknown")]


def _node(node: Mapping[str, Any]) -> list[str]:
    if node["report"] is None:
        return [node["node"], node["instance"], "-", "never", "-", "-"]
    is_silent = node.get("silent")
    last = "unknown, last " if is_silent else ""
    sees = [] if is_silent else sorted(set(node["members"]) - set(node["suspects"]))
    return [
        node["node"],
        node["instance"],
        f"{last}{node['pacemaker']}" + ("" if node["quorate"] else ", no quorum"),
        f"{span(node['report_age_ms'] / 1000)} ago",
        ", ".join(sees) or "-",
        "; ".join(f"{name} {last}{state}" for name, state in node["resources"].items()) or "-",
    ]


def history(answer: Mapping[str, Any]) -> RenderableType:
    """`history`: newest first."""
    table = _table("TIME", "RESOURCE", "TERM", "RULE", "WHAT AND WHY")
    for line in answer["entries"]:
        table.add_row(
            local(line["at"]),
            line["resource"].replace("*", "-"),  # a line about the whole cluster
            str(line["term"] or "-"),
            line["rule"],
            line["message"],
        )
    return table


def checks(answer: Mapping[str, Any]) -> RenderableType:
    """`doctor`: the problems, then what else was checked."""
    table = _table("RESULT", "CHECK", "FINDING")
    for check in answer["checks"][len(answer["problems"]) :]:
        result = _state(None) if check["ok"] else _state("critical", "failed")
        table.add_row(result, check["check"], check["message"])
    first = problems(answer["problems"], "doctor") or [Text(f"{answer['message']}\n")]
    return Group(*first, table)


def plan(answer: Mapping[str, Any]) -> RenderableType:
    """`plan`: where each address would go, and what speaks against it."""
    table = _table("ADDRESS", "FROM", "TO", "WHAT WOULD HAPPEN", "PROBLEMS")
    for address in answer["addresses"]:
        stays = address["from"] not in {None, answer["node"]}
        table.add_row(
            named(address),
            address["from"] or "nobody",
            "stays" if stays else address["to"] or "nobody",
            address["message"],
            "; ".join(address["reasons"]) or "-",
        )
    return table


def local(moment: str) -> str:
    """The arbiter's ISO time in UTC as the time on this machine's clock, with its zone."""
    at = datetime.fromisoformat(moment.replace("Z", "+00:00")).astimezone()  # 3.9 knows no Z
    day = "" if at.date() == datetime.now().astimezone().date() else f"{at:%Y-%m-%d} "
    return f"{day}{at:%H:%M:%S %Z}"


def _state(severity: str | None, word: str = "") -> Text:
    return Text(
        word or _SEVERITY_LABELS.get(severity, str(severity)), style=COLOURS.get(severity, "")
    )


def named(address: Mapping[str, Any]) -> str:
    """An address with its resource; a dash for none."""
    return f"{address['address']} ({address['resource']})" if address else "-"


def _table(*columns: str) -> Table:
    table = Table(box=None, pad_edge=False, header_style="bold", padding=(0, 2, 0, 0))
    for name in columns:
        table.add_column(name, overflow="fold", no_wrap=name in _WHOLE)
    return table
