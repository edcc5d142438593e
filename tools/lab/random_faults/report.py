"""Formats the outcomes of runs for the terminal and as JSON."""

from __future__ import annotations

import dataclasses
import statistics
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any

from tools.lab.limits import Suite, describe_usage, format_usage
from tools.lab.random_faults.outcome import Outcome


def format_run(outcome: Outcome) -> str:
    """Format one run as a line of progress output."""
    result = "VIOLATION" if outcome.violations else "ok"
    return (
        f"run {outcome.number:<4} {outcome.size} nodes  moves {outcome.moves}  "
        f"recovery {_format_seconds(outcome.recovery_seconds):>7}  {result}  {outcome.plan}"
    )


def format_summary(outcomes: Sequence[Outcome], suite: Suite | None) -> Iterator[str]:
    """Yield the lines of the final report. A run with two faults counts in two table rows."""
    yield f"{'':<24}{'runs':>6}{'moves':>7}{'median recovery':>17}{'maximum':>9}{'failed':>8}"
    for category in sorted({name for outcome in outcomes for name in outcome.categories}):
        yield _format_row(category, [run for run in outcomes if category in run.categories])
    yield _format_row("total", outcomes)
    yield ""
    if suite:
        yield from format_usage(suite, _count_allowances(outcomes))
    yield f"\nRuns replayed after a failure of the lab: {_count_replays(outcomes)}"
    failed = _list_failed_runs(outcomes)
    yield f"VIOLATIONS in runs {failed}" if failed else f"No violations in {len(outcomes)} runs"


def build_json_report(outcomes: Sequence[Outcome], suite: Suite | None) -> dict[str, Any]:
    """Return the totals and all outcomes as a JSON object."""
    return {
        "failed_runs": _list_failed_runs(outcomes),
        "replays": _count_replays(outcomes),
        "allowances": describe_usage(suite, _count_allowances(outcomes)) if suite else {},
        "runs": [dataclasses.asdict(outcome) for outcome in outcomes],
    }


def _format_row(title: str, outcomes: Sequence[Outcome]) -> str:
    times = [run.recovery_seconds for run in outcomes if run.recovery_seconds is not None]
    median = _format_seconds(statistics.median(times) if times else None)
    maximum = _format_seconds(max(times, default=None))
    moves, failed = sum(run.moves for run in outcomes), len(_list_failed_runs(outcomes))
    return f"{title:<24}{len(outcomes):>6}{moves:>7}{median:>17}{maximum:>9}{failed:>8}"


def _format_seconds(seconds: float | None) -> str:
    return "-" if seconds is None else f"{seconds:.1f} s"


def _list_failed_runs(outcomes: Sequence[Outcome]) -> list[int]:
    return sorted(outcome.number for outcome in outcomes if outcome.violations)


def _count_allowances(outcomes: Sequence[Outcome]) -> Counter[str]:
    return sum((Counter(outcome.allowances_used) for outcome in outcomes), Counter())


def _count_replays(outcomes: Sequence[Outcome]) -> int:
    return sum(len(outcome.replays) for outcome in outcomes)
