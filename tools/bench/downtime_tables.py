"""The cases of the client benchmarks, and the tables of their results.

Each service is one benchmark. Its data has the runs by case and then by solution. A table omits a
case until both solutions have run it, and is an empty string if it has no cases.
"""

from __future__ import annotations

import math
import statistics
from collections.abc import Mapping, Sequence
from typing import Any

from tools.bench.tables import ARBITER, render_table, summarize

Runs = Sequence[Mapping[str, Any] | None]
"""The measurements of each run, or None for a run that failed."""

SERVICES = {"nginx": "nginx", "postgres": "PostgreSQL"}
SOLUTIONS = {"awseip": "awseip", "eip-arbiter": ARBITER}
TIE_SECONDS = 2.0
"""Pacemaker's own reaction varies, so a smaller difference between two medians decides nothing."""
CASES = {
    "api-errors": "Credentials and EC2 API fail for 2 min",
    "switchover": "Switchover",
    "power-loss": "Power loss",
    "partition": "Partition and merge",
    "partition-power-loss": "Partition, then power loss",
    "lambda-outage": "Power loss while Lambda is down",
    "dynamodb-outage": "Power loss while DynamoDB is down",
}
"""The label of each event whose downtime is measured."""


def render_summary(results: Mapping[str, Any], services: Sequence[str]) -> str:
    """Return one table with the median downtime of some services, and the most writes lost."""
    rows = [
        [label, SERVICES[service], *map(_format_summary, pair), _name_winner(*pair)]
        for service in services
        for label, pair in _list_cases(results, service)
    ]
    header = ["Event", "Service", "`awseip`", ARBITER, "Less downtime"]
    return render_table(header, rows) if rows else ""


def render_details(results: Mapping[str, Any], service: str) -> str:
    """Return one service's table, with the number of runs and the range of each measurement."""
    rows = []
    for label, pair in _list_cases(results, service):
        count = ", ".join(dict.fromkeys(str(len(runs)) for runs in pair))
        rows.append([f"{label}: downtime", count, *map(_format_range, pair), _name_winner(*pair)])
        lost = [_list_values(runs, "lost_writes") for runs in pair]
        if any(lost):
            cells = [summarize(values) if values else "-" for values in lost]
            rows.append([f"{label}: lost writes", count, *cells, "-"])
    header = ["Measurement", "Runs", "awseip", ARBITER, "Less downtime"]
    return render_table(header, rows) if rows else ""


def _list_cases(results: Mapping[str, Any], service: str) -> list[tuple[str, list[Runs]]]:
    data = results.get(service, {}).get("data", {})
    return [
        (label, [data[name][solution] for solution in SOLUTIONS.values()])
        for name, label in CASES.items()
        if data.get(name, {}).keys() >= set(SOLUTIONS.values())
    ]


def _list_values(runs: Runs, measurement: str) -> list[Any]:
    return [run[measurement] for run in runs if run and measurement in run]


def _has_failed_over(runs: Runs) -> bool:
    return "no" not in _list_values(runs, "failed_over")


def _compute_downtime(runs: Runs) -> float:
    """Return the median seconds, or infinity if the downtime lasts as long as an AWS outage."""
    seconds: list[float] = _list_values(runs, "downtime_seconds")
    return statistics.median(seconds) if _has_failed_over(runs) else math.inf


def _describe_failures(runs: Runs) -> str:
    return f"{runs.count(None)} of {len(runs)} runs failed" if None in runs else ""


def _format_summary(runs: Runs) -> str:
    if failures := _describe_failures(runs):
        return failures
    text = f"{_compute_downtime(runs):.1f} s" if _has_failed_over(runs) else "**No failover**"
    lost = max(_list_values(runs, "lost_writes"), default=0)
    return f"{text}, {lost} {'write' if lost == 1 else 'writes'} lost" if lost else text


def _format_range(runs: Runs) -> str:
    if failures := _describe_failures(runs):
        return failures
    text = summarize(_list_values(runs, "downtime_seconds"))
    return text if _has_failed_over(runs) else f"{text} (**no failover** during the outage)"


def _name_winner(awseip: Runs, arbiter: Runs) -> str:
    if None in awseip or None in arbiter:
        return "-"
    theirs, ours = _compute_downtime(awseip), _compute_downtime(arbiter)
    if theirs == ours or abs(theirs - ours) < TIE_SECONDS:
        return "About equal"
    return "**`awseip`**" if theirs < ours else ARBITER
