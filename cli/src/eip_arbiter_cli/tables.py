"""The arbiter's answers as tables for a person. A state is always a word, never only a colour."""

from __future__ import annotations

import sys
import time
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any

from rich.console import Console, Group, RenderableType
from rich.table import Table
from rich.text import Text

COLOURS = {"ok": "green", "warning": "yellow", "critical": "bold red"}
_UNITS = ((86_400, "d"), (3_600, "h"), (60, "min"), (1, "s"))
_PIPED_WIDTH = 1_000
"""Into a pipe or a file a row stays one line, so that `grep` finds all of it."""
_WHOLE = frozenset({"ADDRESS", "HOLDER", "NODE", "INSTANCE"})
"""Columns that are copied into other commands: a narrow terminal breaks the others' lines."""


def console(*, stderr: bool = False) -> Console:
    """A console that neither wraps nor colours what another program reads."""
    is_terminal = (sys.stderr if stderr else sys.stdout).isatty()
    return Console(
        stderr=stderr, width=None if is_terminal else _PIPED_WIDTH, highlight=False, soft_wrap=False
    )


def show(picture: RenderableType) -> None:
    """Prints it; without the blanks at the end of a table's rows where a program reads them."""
    to = console()
    if to.is_terminal:
        to.print(picture, markup=False)
        return
    with to.capture() as captured:
        to.print(picture, markup=False)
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
    table = _table("STATE", "CLUSTER", "ADDRESS", "HOLDER", "SINCE", "FAILOVER", "ATTENTION")
    for cluster in answer["clusters"]:
        attention = "; ".join(cluster["needs"]) or "-"
        addresses = cluster["addresses"] or [{}]
        for i, address in enumerate(addresses):
            state = address.get("state", cluster["state"])
            table.add_row(
                _state(state if len(addresses) > 1 else cluster["state"]),
                cluster["cluster"],
                *_held(address),
                attention if i == 0 else "",
            )
    left = answer.get("left_out", 0)
    return Group(table, Text(f"{left} more: --limit shows them")) if left else table


def status(answer: Mapping[str, Any]) -> RenderableType:
    """`status`: what is wrong first, then who holds what, then each node's last report."""
    troubles, state = answer["needs"], answer["state"]
    parts: list[RenderableType] = [Text.assemble(f"{answer['cluster']}: ", _state(state))]
    parts += [Text(f"  {trouble}", style=COLOURS[state]) for trouble in troubles]
    addresses = _table("ADDRESS", "HOLDER", "SINCE", "FAILOVER", "TERM", "PHASE", "ORDER")
    for address in answer["addresses"]:
        term = f"{address['term']} ({address['granted_by'] or '-'})"
        addresses.add_row(*_held(address), term, address["phase"], order(address["order"]))
    nodes = _table("NODE", "INSTANCE", "PACEMAKER", "REPORT", "SEES", "RESOURCES", "FAILING")
    for node in answer["nodes"]:
        nodes.add_row(*_node(node))
    return Group(*parts, Text(), addresses, Text(), nodes)


def _held(address: Mapping[str, Any]) -> list[str]:
    holder, since = address.get("holder") or "nobody", age(address.get("since_ms"))
    return [named(address), holder, since, address.get("failover", "unknown")]


def _node(node: Mapping[str, Any]) -> list[str]:
    if node["report"] is None:
        return [node["node"], node["instance"], "-", "never", "-", "-", "-"]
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
        "; ".join([*node["failing"], *([f"EC2: {node['ec2']}"] if node["ec2"] else [])]) or "-",
    ]


def history(answer: Mapping[str, Any]) -> RenderableType:
    """`history`: newest first."""
    table = _table("TIME", "RESOURCE", "TERM", "RULE", "WHAT AND WHY")
    for line in answer["lines"]:
        table.add_row(
            local(line["at"]),
            line["resource"].replace("*", "-"),  # a line about the whole cluster
            str(line["term"] or "-"),
            line["rule"],
            line["sentence"],
        )
    return table


def checks(answer: Mapping[str, Any]) -> RenderableType:
    """`doctor`: what fails first."""
    table = _table("RESULT", "CHECK", "FINDING")
    for check in sorted(answer["checks"], key=lambda check: bool(check["ok"])):
        result = _state("ok") if check["ok"] else _state("critical", "failed")
        table.add_row(result, check["check"], check["sentence"])
    return table


def plan(answer: Mapping[str, Any]) -> RenderableType:
    """`plan`: where each address would go, and what speaks against it.

    The answer's `last_look` is up to a minute old, so it may name what is over.
    """
    table = _table("ADDRESS", "FROM", "TO", "WHAT WOULD HAPPEN", "PROBLEMS")
    for address in answer["addresses"]:
        stays = address["from"] not in {None, answer["node"]}
        table.add_row(
            named(address),
            address["from"] or "nobody",
            "stays" if stays else address["to"] or "nobody",
            address["sentence"],
            "; ".join(address["why_not"]) or "-",
        )
    return table


def order(standing: Mapping[str, Any] | None) -> str:
    """A standing order in a few words; a dash for none."""
    if not standing:
        return "-"
    until = local(standing["until"])
    ends = f"{standing['id']}, until {until} at the latest"
    return f"to {standing['target']} ({ends})"


def local(moment: str) -> str:
    """The arbiter's ISO time in UTC as the time on this machine's clock, with its zone."""
    at = datetime.fromisoformat(moment).astimezone()
    day = "" if at.date() == datetime.now(UTC).astimezone().date() else f"{at:%Y-%m-%d} "
    return f"{day}{at:%H:%M:%S %Z}"


def _state(state: str, word: str = "") -> Text:
    return Text(word or state, style=COLOURS.get(state, ""))


def named(address: Mapping[str, Any]) -> str:
    """An address with its resource; a dash for none."""
    return f"{address['public_ip']} ({address['resource']})" if address else "-"


def _table(*columns: str) -> Table:
    table = Table(box=None, pad_edge=False, header_style="bold", padding=(0, 2, 0, 0))
    for name in columns:
        table.add_column(name, overflow="fold", no_wrap=name in _WHOLE)
    return table
