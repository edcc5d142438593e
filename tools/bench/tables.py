"""The result tables of the benchmarks on real clusters, and the goals for EIP Arbiter."""

from __future__ import annotations

import statistics
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

Samples = dict[str, dict[str, list[dict[str, Any]]]]
"""The measurements of each run, by scenario and then by solution."""


@dataclass(frozen=True)
class Row:
    """One measurement, with at most one goal for EIP Arbiter.

    Attributes:
        label: The text in the first column.
        scenario: The scenario's key in the samples.
        measurement: The value's key in each run. The value is None if the event never occurred.
        limit: The goal for the highest value.
        margin: The goal for the amount by which the median exceeds Dummy's median.
    """

    label: str
    scenario: str
    measurement: str
    limit: float | None = None
    margin: float | None = None


def _build_failover_rows(label: str, scenario: str, margin: float = 1.0) -> list[Row]:
    return [
        Row(f"{label}: IP moved", scenario, "address_seconds", margin=margin),
        Row(f"{label}: started", scenario, "started_seconds", margin=margin),
    ]


_PARTITION_ROWS = [
    Row("Partition: number of moves", "partition", "moves", limit=1),
    Row("Partition: both nodes active", "partition", "multiple_active_seconds", limit=0),
    Row("Partition: number of starts and stops afterward", "partition", "restarts", limit=0),
]
TABLES = {
    "elastic-ip": [
        *_build_failover_rows("Planned stop", "planned-stop", margin=0.3),
        Row("Planned stop: IP unassigned", "planned-stop", "unassigned_seconds", limit=0),
        *_build_failover_rows("Power loss", "power-loss"),
        *_build_failover_rows("Power loss, 3000 ms token", "power-loss/token-3000"),
        *_PARTITION_ROWS,
        Row("AWS outage: number of starts and stops", "aws-outage", "operations", limit=0),
        Row("AWS outage: number of nodes serving afterward", "aws-outage", "serving_nodes"),
        Row("Failover from a node without AWS access", "offline-power-loss", "successor_seconds"),
        Row("CPU time per monitor", "monitor", "cpu_seconds", limit=0.02),
    ],
    "overlay-ip": [
        *_build_failover_rows("Planned stop, 3 tables", "planned-stop/3-tables"),
        *_build_failover_rows("Planned stop, 10 tables", "planned-stop/10-tables"),
        *_build_failover_rows("Power loss, 3 tables", "power-loss/3-tables"),
        *_build_failover_rows("Power loss, 10 tables", "power-loss/10-tables"),
        *_PARTITION_ROWS,
        Row("Recovery after EC2 denied one route change", "one-route-denied", "recovery_seconds"),
        Row("Recovery after EC2 denied all route changes", "all-routes-denied", "recovery_seconds"),
        Row("Repair of a manually changed route", "drift", "recovery_seconds"),
    ],
    "agent": [
        Row("Resident memory (MB)", "idle", "resident_mb", limit=32),
        Row("Idle CPU (% of one core)", "idle", "own_cpu_percent", limit=0.2),
        Row("Idle CPU including `crm_mon`", "idle", "cpu_percent", limit=0.2),
        Row(
            "Delay in reporting a link failure that Corosync logged",
            "link-failure",
            "report_seconds",
        ),
    ],
}


def render_comparison(rows: Sequence[Row], samples: Samples) -> str:
    """Return a Markdown table with a column for each solution."""
    solutions = list(samples[rows[0].scenario])
    lines = []
    for row in rows:
        values = {
            solution: [run[row.measurement] for run in runs]
            for solution, runs in samples[row.scenario].items()
        }
        cells = [_summarize(values.get(solution, [])) for solution in solutions]
        run_count = len(values["EIP Arbiter"])
        lines.append([row.label, str(run_count), *cells, _format_goal(row, values)])
    return render_table(["Measurement", "Samples", *solutions, "Goal"], lines)


def render_table(header: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """Return a Markdown table."""
    return "\n".join(f"|{'|'.join(cells)}|" for cells in (header, ["---"] * len(header), *rows))


def _summarize(values: Sequence[float | None]) -> str:
    """Return the median and the range, and how often the measured event did not occur."""
    numbers = [value for value in values if value is not None]
    if not numbers:
        return "timed out" if values else "-"
    text = f"{statistics.median(numbers):.3g}"
    if min(numbers) != max(numbers):
        text += f" ({min(numbers):.3g}-{max(numbers):.3g})"
    if None in values:
        text += f", {values.count(None)} timed out"
    return text


def _format_goal(row: Row, values: Mapping[str, Sequence[float]]) -> str:
    if row.limit is not None:
        goal = f"at most {row.limit:g}" if row.limit else "0"
        is_met = max(values["EIP Arbiter"]) <= row.limit
    elif row.margin is not None:
        goal = f"Dummy + {row.margin:g}"
        overhead = statistics.median(values["EIP Arbiter"]) - statistics.median(values["Dummy"])
        is_met = overhead <= row.margin
    else:
        return "-"
    return goal if is_met else f"{goal} (**missed**)"
