"""Reading and updating a results file. `tools.bench.RESULTS_FILE` describes the format."""

from __future__ import annotations

import json
import os
import platform
import re
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Any


def load(file: Path) -> dict[str, Any]:
    """Return the results by benchmark."""
    return dict(json.loads(file.read_text()))


def save(file: Path, benchmark: str, data: object) -> None:
    """Replace a benchmark's data, and record today's date and this machine."""
    cpus = re.findall(r"(?m)^model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    cpu = cpus[0] if cpus else platform.machine()
    machine = f"{os.cpu_count()} cores of {cpu}, Python {platform.python_version()}"
    result = {"date": datetime.now(UTC).date().isoformat(), "machine": machine, "data": data}
    file.write_text(json.dumps(load(file) | {benchmark: result}, indent=1) + "\n")


def save_case(file: Path, benchmark: str, case: str, solution: str, runs: Sequence[object]) -> None:
    """Replace one solution's runs of one case, and keep the rest of the benchmark's data."""
    data = load(file).get(benchmark, {}).get("data", {})
    data.setdefault(case, {})[solution] = runs
    save(file, benchmark, data)
