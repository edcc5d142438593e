"""Runs one test in a new pytest process, and returns the user properties of its report.

This module must not import the harness, because pytest has to import it to rewrite its assertions.
"""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from tests import ROOT


def run_test(node_id: str) -> dict[str, Any]:
    """Return a test's user properties, or nothing if it failed or was skipped.

    An expected failure counts as a success, as it does in pytest's exit code.
    """
    with tempfile.TemporaryDirectory(prefix="eip-arbiter-bench-") as folder:
        output = Path(folder) / "properties.json"
        exit_code = subprocess.call([sys.executable, "-m", __name__, node_id, output], cwd=ROOT)
        return json.loads(output.read_text()) if exit_code == 0 and output.exists() else {}


@dataclass(frozen=True)
class _PropertyWriter:
    """A pytest plugin that writes a test's user properties to a JSON file."""

    output: Path

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.when == "call":
            self.output.write_text(json.dumps(dict(report.user_properties)))


if __name__ == "__main__":
    sys.exit(pytest.main(["-q", sys.argv[1]], plugins=[_PropertyWriter(Path(sys.argv[2]))]))
