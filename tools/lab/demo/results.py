"""The results of the demo's scenarios, and their output as a text table or as JSON."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any


@dataclass
class Result:
    """The result of one scenario.

    Attributes:
        scenario: The name of the scenario.
        values: The measurements by name. None means that the measured event did not occur.
        failures: The expectations that were not met.
    """

    scenario: str
    values: dict[str, Any] = field(default_factory=dict)
    failures: list[str] = field(default_factory=list)

    @property
    def ok(self) -> bool:
        """True if the scenario met all expectations."""
        return not self.failures


def format_measurements(results: Sequence[Result]) -> str:
    """Return a table with a row for each measurement."""
    rows = [["Scenario", "Measurement", "simulated"]]
    for result in results:
        for name, value in result.values.items():
            text = f"{value:g}" if isinstance(value, int | float) else value or "none"
            rows.append([result.scenario, name, text])
    return align_columns(rows)


def align_columns(rows: Sequence[Sequence[str]]) -> str:
    """Return the rows as lines with left-aligned columns."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return "\n".join("   ".join(map(str.ljust, row, widths, strict=True)).rstrip() for row in rows)


def format_verdict(results: Sequence[Result]) -> str:
    """Return a line for each failure, followed by the number of scenarios that passed."""
    lines = [
        f"FAILED {result.scenario} (simulated, run 0): {failure}"
        for result in results
        for failure in result.failures
    ]
    passed = sum(result.ok for result in results)
    return "\n".join([*lines, f"{passed} of {len(results)} scenarios passed."])


def write_json(path: Path, results: Sequence[Result]) -> None:
    """Write the results as one JSON document."""
    constant_fields = {"variant": "simulated", "run": 0, "overruns": []}
    document = {
        "suite": "demo",
        "ok": all(result.ok for result in results),
        "results": [{**asdict(result), **constant_fields, "ok": result.ok} for result in results],
    }
    path.write_text(json.dumps(document, indent=2) + "\n")
