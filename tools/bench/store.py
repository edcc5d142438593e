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
    _write(file, benchmark, _describe_run() | {"data": data})


def save_case(file: Path, benchmark: str, case: str, solution: str, runs: Sequence[object]) -> None:
    """Replace one solution's runs of one case. Other cases keep their data, date and machine."""
    before, now = load(file).get(benchmark, {}), _describe_run()
    data, last = before.get("data", {}), {key: before.get(key) for key in now}
    earlier = {name: before.get("earlier", {}).get(name, last) for name in data if name != case}
    data.setdefault(case, {})[solution] = runs
    earlier = {name: run for name, run in earlier.items() if run != now}
    _write(file, benchmark, {**now, "earlier": earlier, "data": data})


def _describe_run() -> dict[str, Any]:
    cpus = re.findall(r"(?m)^model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    cpu = cpus[0] if cpus else platform.machine()
    machine = f"{os.cpu_count()} cores of {cpu}, Python {platform.python_version()}"
    return {"date": datetime.now(UTC).date().isoformat(), "machine": machine}


def _write(file: Path, benchmark: str, result: object) -> None:
    file.write_text(json.dumps(load(file) | {benchmark: result}, indent=1) + "\n")
