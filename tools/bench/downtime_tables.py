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
CASES = {
    "api-errors": "Credentials and EC2 API fail for 2 min",
    "manual-move": "Someone moves the IP by hand",
    "partition": "Partition and merge",
    "quorum-device": "Partition, and a quorum device picks the standby node",
    "switchover": "Switchover",
    "switchover-delay": "Switchover, with `api_delay=3`",
    "power-loss": "Power loss",
    "power-loss-delay": "Power loss, with `api_delay=3`",
    "power-loss-unordered": "Power loss, with the IP last",
    "recipe": "Power loss, with the IP last, and a token timeout of 1 s only for EIP Arbiter",
    "recipe-ordered": "Power loss, with a token timeout of 1 s only for EIP Arbiter",
    "short-token": "Power loss, with the IP last, and a token timeout of 1 s for both",
    "broken-links": "Six broken links, with the IP last, and a token timeout of 1 s for both",
    "partition-power-loss": "Partition, then power loss",
    "lambda-outage": "Power loss while Lambda is down",
    "dynamodb-outage": "Power loss while DynamoDB is down",
    "slow-dynamodb": "Power loss while DynamoDB is slow",
}
"""The label of each event whose downtime is measured."""
SHARED_CELLS = {
    ("recipe", "awseip"): "power-loss-unordered",
    ("recipe-ordered", "awseip"): "power-loss",
    ("short-token", ARBITER): "recipe",
}
"""The case whose runs a cell shows, by the cell's case and solution, if the two are the same."""
_COMMON_CASES = ("api-errors", "manual-move", "partition", "switchover", "power-loss", "recipe")
_FENCING_CASES = ("partition", "power-loss")
"""The cases in which fencing decides the downtime, whichever solution moves the IP."""


def render_summary(results: Mapping[str, Any], service: str) -> str:
    """Return one service's short table, with the median downtime and the most writes lost.

    The table has the common events, and every event in which EIP Arbiter is worse or has failed.
    The nginx cluster has no fencing, so its table ends with the events that fencing changes.
    """
    titles, cases = _list_cases(results, service)
    common_labels = {CASES[name] for name in _COMMON_CASES}
    cases = [
        (label, cells)
        for label, cells in cases
        if label in common_labels or _name_winner(cells) not in (ARBITER, _TIE)
    ]
    if cases and service == "nginx":
        fenced = results.get("postgres", {}).get("data", {})
        cases += [
            (f"{CASES[name]}: PostgreSQL with fencing", [fenced[name].get(t, []) for t in titles])
            for name in _list_complete_cases(fenced)
            if name in _FENCING_CASES
        ]
    rows = [[label, *map(_format_summary, cells), _name_winner(cells)] for label, cells in cases]
    titles = [title.replace("awseip", "`awseip`") for title in titles]
    return render_table(["Event", *titles, "Less downtime"], rows) if rows else ""


def render_details(results: Mapping[str, Any], service: str) -> str:
    """Return one service's table, with the number of runs and the range of each measurement."""
    rows = []
    titles, cases = _list_cases(results, service)
    for label, cells in cases:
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
    """Return the titles of the solutions that have results, and each case's label and runs."""
    data = dict(results.get(service, {}).get("data", {}))
    for (case, title), source in SHARED_CELLS.items():
        if case in data and title in data.get(source, {}):
            data[case] = {**data[case], title: data[source][title]}
    names = _list_complete_cases(data)
    titles = [title for title in SOLUTIONS.values() if any(title in data[name] for name in names)]
    return titles, [
        (CASES[name], [data[name].get(title, []) for title in titles]) for name in names
    ]


def _list_complete_cases(data: Mapping[str, Any]) -> list[str]:
    """Return the names of the cases that both `awseip` and EIP Arbiter have run."""
    return [name for name in CASES if data.get(name, {}).keys() >= {"awseip", ARBITER}]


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
    return "**`awseip`**" if theirs < ours else ARBITER
