"""Runs `python -m tools.lab.random_faults` on real clusters of two and three nodes."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from tests import ROOT


@pytest.mark.real_cluster(outside=True)
@pytest.mark.timeout(900)
def test_random_faults_violate_no_invariant(tmp_path: Path) -> None:
    report = tmp_path / "report.json"
    # Use one job, because a slow machine cannot run two clusters and their Lambda functions.
    arguments = ["--runs=4", "--seed=1", "--jobs=1", f"--json={report}"]
    command = [sys.executable, "-m", "tools.lab.random_faults", *arguments]
    result = subprocess.run(command, cwd=ROOT, check=False, capture_output=True, text=True)
    assert result.returncode == 0, result.stdout + result.stderr
    runs = json.loads(report.read_text())["runs"]
    assert sorted((run["number"], run["size"]) for run in runs) == [(1, 2), (2, 3), (3, 2), (4, 3)]
    assert any(run["moves"] for run in runs), "no fault caused a failover"
