"""The cases of the client benchmarks, and the tables of their results.

Each service is one benchmark. Its data has the runs by case and then by solution. A table omits a
case until `awseip` and EIP Arbiter have both run it, and is an empty string if it has no cases. The
tuned `awseip` runs only the cases in which its monitor matters.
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
SOLUTIONS = {"awseip": "awseip", "tuned-awseip": "Tuned awseip", "eip-arbiter": ARBITER}
TIE_SECONDS = 2.0
"""Pacemaker's own reaction varies, so a smaller difference between two medians decides nothing."""
_TIE = "About equal"
_UNDECIDED = "Too few runs"
DEFAULT_CASES = {
    "switchover-delay": "Switchover",
    "power-loss-delay": "Power loss",
    "partition-delay": "Partition and merge",
    "manual-move-delay": "Someone moves the IP by hand",
    "api-errors-delay": "Credentials and EC2 API fail for 2 min",
}
"""The cases with the default settings, and their labels in the README."""
CASES = {
    **{name: f"{label}, with `api_delay=3`" for name, label in DEFAULT_CASES.items()},
    "api-errors": "Credentials and EC2 API fail for 2 min",
    "partition": "Partition and merge",
    "quorum-device": "Partition, and a quorum device picks the standby node",
    "switchover": "Switchover",
    "power-loss": "Power loss",
    "power-loss-unordered": "Power loss, with the IP last",
    "short-token": "Power loss, with the IP last, and a token timeout of 1 s",
    "broken-links": "Six broken links, with the IP last, and a token timeout of 1 s",
    "partition-power-loss": "Partition, then power loss",
    "lambda-outage": "Power loss while Lambda is down",
    "dynamodb-outage": "Power loss while DynamoDB is down",
    "slow-dynamodb": "Power loss while DynamoDB is slow",
}
"""The label of each event whose downtime is measured."""


def render_summary(results: Mapping[str, Any], service: str) -> str:
    """Return one service's short table, with the median downtime and the most writes lost.

    The table has the default settings, and every event in which EIP Arbiter is worse or has failed.
    """
    titles, cases = _list_cases(results, service)
    rows = [
        [DEFAULT_CASES.get(name, CASES[name]), *map(_format_summary, cells)]
        for name, cells in cases
        if name in DEFAULT_CASES or _name_winner(cells) not in (ARBITER, _TIE, _UNDECIDED)
    ]
    titles = [title.replace("awseip", "`awseip`") for title in titles]
    return render_table(["Event", *titles], rows) if rows else ""


def render_details(results: Mapping[str, Any], service: str) -> str:
    """Return one service's table, with the number of runs and the range of each measurement."""
    rows = []
    titles, cases = _list_cases(results, service)
    for name, cells in cases:
        label = CASES[name]
        count = ", ".join(dict.fromkeys(str(len(runs)) for runs in cells if runs))
        rows.append([f"{label}: downtime", count, *map(_format_range, cells), _name_winner(cells)])
        lost = [_list_values(runs, "lost_writes") for runs in cells]
        if any(lost):
            summaries = [summarize(values) if values else "-" for values in lost]
            rows.append([f"{label}: lost writes", count, *summaries, "-"])
    return render_table(["Measurement", "Runs", *titles, "Less downtime"], rows) if rows else ""


def _list_cases(
    results: Mapping[str, Any], service: str
) -> tuple[list[str], list[tuple[str, list[Runs]]]]:
    """Return the titles of the solutions that have results, and each case's name and runs."""
    data = results.get(service, {}).get("data", {})
    names = [name for name in CASES if data.get(name, {}).keys() >= {"awseip", ARBITER}]
    titles = [title for title in SOLUTIONS.values() if any(title in data[name] for name in names)]
    return titles, [(name, [data[name].get(title, []) for title in titles]) for name in names]


def _list_values(runs: Runs, measurement: str) -> list[Any]:
    return [run[measurement] for run in runs if run and measurement in run]


def _has_recovered(runs: Runs) -> bool:
    return "no" not in _list_values(runs, "recovered")


def _compute_downtime(runs: Runs) -> float:
    """Return the median seconds, or infinity if the service did not return by itself."""
    seconds: list[float] = _list_values(runs, "downtime_seconds")
    return statistics.median(seconds) if _has_recovered(runs) else math.inf


def _describe_failures(runs: Runs) -> str:
    return f"{runs.count(None)} of {len(runs)} runs failed" if None in runs else ""


def _format_summary(runs: Runs) -> str:
    if not runs:
        return "-"
    if failures := _describe_failures(runs):
        return failures
    text = f"{_compute_downtime(runs):.1f} s" if _has_recovered(runs) else "**No recovery**"
    lost = max(_list_values(runs, "lost_writes"), default=0)
    return f"{text}, {lost} {'write' if lost == 1 else 'writes'} lost" if lost else text


def _format_range(runs: Runs) -> str:
    if not runs:
        return "-"
    if failures := _describe_failures(runs):
        return failures
    text = summarize(_list_values(runs, "downtime_seconds"))
    return text if _has_recovered(runs) else f"{text}, **no recovery**"


def _name_winner(cells: Sequence[Runs]) -> str:
    """Return the text of the column "Less downtime".

    `cells` has the runs of each configuration of `awseip`, followed by the runs of EIP Arbiter.
    EIP Arbiter is compared with the configuration that has the least downtime.
    """
    if any(None in runs for runs in cells):
        return "-"
    *controls, ours = (_compute_downtime(runs) for runs in cells if runs)
    theirs = min(controls)
    if theirs == ours or abs(theirs - ours) < TIE_SECONDS:
        return _TIE
    is_single = any(len(runs) == 1 for runs in cells)
    if is_single and max(theirs, ours) < 2 * min(theirs, ours):
        return _UNDECIDED
    return "**`awseip`**" if theirs < ours else ARBITER
