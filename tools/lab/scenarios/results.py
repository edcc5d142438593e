"""The results of scenarios, and their output as a text table or as JSON."""

from __future__ import annotations

import json
import statistics
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

_VARIANTS_PER_TABLE = 6


@dataclass
class Result:
    """The result of one run of one scenario.

    Attributes:
        scenario: The name of the scenario.
        variant: The name of the cluster configuration that it ran on.
        run: The number of the run, starting at 0.
        values: The measurements by name. None means that the measured event did not occur.
        failures: The expectations that were not met.
        overruns: The time limits that were exceeded. They are kept separate because a busy machine
            can cause them.
    """

    scenario: str
    variant: str = ""
    run: int = 0
    values: dict[str, Any] = field(default_factory=dict)
    failures: list[str] = field(default_factory=list)
    overruns: list[str] = field(default_factory=list)

    @property
    def ok(self) -> bool:
        """True if the run met all expectations and time limits."""
        return not self.failures and not self.overruns


def format_measurements(results: Sequence[Result]) -> str:
    """Return a table with a row for each measurement and a column for each variant."""
    samples: dict[tuple[str, str], dict[str, list[Any]]] = defaultdict(lambda: defaultdict(list))
    for result in results:
        for name, value in result.values.items():
            samples[result.scenario, name][result.variant].append(value)
    variants = list(dict.fromkeys(result.variant for result in results))
    tables = []
    for start in range(0, len(variants), _VARIANTS_PER_TABLE):
        columns = variants[start : start + _VARIANTS_PER_TABLE]
        rows = [["Scenario", "Measurement", *columns]]
        for key, by_variant in samples.items():
            rows.append([*key, *(_summarize(by_variant[variant]) for variant in columns)])
        tables.append(align_columns(rows))
    return "\n\n".join(tables)


def _summarize(values: list[Any]) -> str:
    """Return the median and maximum of the numbers, followed by any other distinct values."""
    numbers = [value for value in values if isinstance(value, int | float)]
    parts = []
    if len(numbers) == 1:
        parts.append(f"{numbers[0]:g}")
    elif numbers:
        parts.append(f"median {statistics.median(numbers):g}, max {max(numbers):g}")
    parts += sorted({str(value or "none") for value in values if value not in numbers})
    return ", ".join(parts) or "-"


def align_columns(rows: Sequence[Sequence[str]]) -> str:
    """Return the rows as lines with left-aligned columns."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return "\n".join("   ".join(map(str.ljust, row, widths)).rstrip() for row in rows)


def format_verdict(results: Sequence[Result]) -> str:
    """Return a line for each failure, followed by the number of scenarios that passed."""
    lines = [
        f"FAILED {result.scenario} ({result.variant}, run {result.run}): {failure}"
        for result in results
        for failure in result.failures + result.overruns
    ]
    passed = sum(result.ok for result in results)
    return "\n".join([*lines, f"{passed} of {len(results)} scenarios passed."])


def write_json(path: Path, suite: str, results: Sequence[Result]) -> None:
    """Write the results as one JSON document."""
    document = {
        "suite": suite,
        "ok": all(result.ok for result in results),
        "results": [{**asdict(result), "ok": result.ok} for result in results],
    }
    path.write_text(json.dumps(document, indent=2) + "\n")
