"""The result tables of the benchmarks on real clusters, and the goals for EIP Arbiter."""

from __future__ import annotations

import statistics
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from tools.bench import EC2_SECONDS

ARBITER = "EIP Arbiter"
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
        margin: The goal for the amount by which the median exceeds the baseline's median.
        baseline: The scenario and the solution that `margin` refers to.
    """

    label: str
    scenario: str
    measurement: str
    limit: float | None = None
    margin: float | None = None
    baseline: tuple[str, str] = ("", "")


def _build_failover_rows(label: str, scenario: str, margin: float | None = None) -> list[Row]:
    baseline = (scenario.removesuffix("/overlay"), "Dummy")
    return [
        Row(f"{label}: IP moved", scenario, "address_seconds", margin=margin, baseline=baseline),
        Row(f"{label}: started", scenario, "started_seconds"),
    ]


TABLES = {
    "planned-stop": [
        *_build_failover_rows("Planned stop", "planned-stop", EC2_SECONDS + 0.3),
        Row("Planned stop: IP unassigned", "planned-stop", "unassigned_seconds", limit=0),
        Row("CPU time per monitor", "monitor", "cpu_seconds", limit=0.02),
    ],
    "power-loss": [
        *_build_failover_rows("Power loss", "power-loss", EC2_SECONDS + 0.3),
        Row("Power loss: number of pauses", "power-loss", "pauses"),
        Row("All attempts: IP moved", "power-loss/all-attempts", "address_seconds"),
    ],
    "short-token": _build_failover_rows("Power loss, 1000 ms token", "power-loss/token-1000"),
    "operator": [
        Row(
            "IP moved",
            "operator",
            "address_seconds",
            margin=1.5,
            baseline=("planned-stop", ARBITER),
        )
    ],
    "overlay-ip": [
        *_build_failover_rows("Planned stop", "planned-stop/overlay", EC2_SECONDS + 1),
        *_build_failover_rows("Power loss", "power-loss/overlay", EC2_SECONDS + 1),
    ],
    "elastic-ip-faults": [
        Row("Failover from a node without AWS access", "offline-power-loss", "successor_seconds"),
    ],
    "overlay-ip-faults": [
        Row("Recovery after EC2 denied one route change", "one-route-denied", "recovery_seconds"),
        Row("Recovery after EC2 denied all route changes", "all-routes-denied", "recovery_seconds"),
        Row("Repair of a manually changed route", "drift", "recovery_seconds"),
    ],
    "agent": [
        Row("Resident memory (MB)", "idle", "resident_mb", limit=32),
        Row("Idle CPU: agent alone (%)", "idle", "own_cpu_percent"),
        Row("Idle CPU: agent and its commands (%)", "idle", "cpu_percent"),
        Row("Idle CPU: resource agent's monitor (%)", "idle/active", "monitor_cpu_percent"),
        Row("Idle CPU: total on the active node (%)", "idle/active", "total_cpu_percent", limit=1),
        Row("Delay in reporting a logged link failure", "link-failure", "report_seconds"),
    ],
}


def collect_samples(results: Mapping[str, Any]) -> Samples:
    """Return the samples of all cluster benchmarks in the results file."""
    parts = (results[name]["data"] for name in TABLES if name in results)
    return {scenario: runs for part in parts for scenario, runs in part.items()}


def compute_median(
    samples: Samples, scenario: str, solution: str, measurement: str = "address_seconds"
) -> float:
    """Return the median of one measurement."""
    return float(statistics.median(run[measurement] for run in samples[scenario][solution]))


def render_comparison(rows: Sequence[Row], samples: Samples) -> str:
    """Return a Markdown table with a column for each solution. Omit rows without samples."""
    solutions = list(samples[rows[0].scenario])
    lines = []
    for row in (row for row in rows if row.scenario in samples):
        columns = [
            [run[row.measurement] for run in samples[row.scenario][solution]]
            for solution in solutions
        ]
        counts = [str(len(column)) for column in columns]
        count = counts[0] if len(set(counts)) == 1 else ", ".join(counts)
        lines.append([row.label, count, *map(summarize, columns), _format_goal(row, samples)])
    return render_table(["Measurement", "Samples", *solutions, "Goal"], lines)


def render_table(header: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """Return a Markdown table."""
    return "\n".join(f"|{'|'.join(cells)}|" for cells in (header, ["---"] * len(header), *rows))


def summarize(values: Sequence[float | None]) -> str:
    """Return the median and the range, and how often the measured event did not occur."""
    numbers = [value for value in values if value is not None]
    if not numbers:
        return "timed out"
    text = f"{statistics.median(numbers):.3g}"
    if min(numbers) != max(numbers):
        text += f" ({min(numbers):.3g}-{max(numbers):.3g})"
    if None in values:
        text += f", {values.count(None)} timed out"
    return text


def _format_goal(row: Row, samples: Samples) -> str:
    if row.limit is not None:
        goal = f"at most {row.limit:g}" if row.limit else "0"
        is_met = all(run[row.measurement] <= row.limit for run in samples[row.scenario][ARBITER])
    elif row.margin is not None and row.baseline[0] in samples:
        limit = compute_median(samples, *row.baseline, row.measurement) + row.margin
        goal = f"median at most {limit:.2f}"
        is_met = compute_median(samples, row.scenario, ARBITER, row.measurement) <= limit
    else:
        return "-"
    return goal if is_met else f"{goal} (**missed**)"
