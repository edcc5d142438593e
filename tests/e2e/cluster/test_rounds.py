"""Random real faults on real clusters of two and of three nodes, judged from outside."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.prerequisites import require
from tools.lab.cluster import sandbox
from tools.spec.spinning import TOOLS

ROUNDS, SEED = 4, 1
ROOT = Path(sandbox.__file__).parents[3]


@pytest.mark.real_cluster(outside=True)
@pytest.mark.timeout(900)
def test_rounds_of_random_real_faults_violate_no_invariant(tmp_path: Path) -> None:
    for tool in TOOLS:
        require(tool, available=shutil.which(tool) is not None)
    told = tmp_path / "rounds.json"
    # One cluster at a time: a slow machine cannot carry two with all their functions.
    rounds = ("--rounds", str(ROUNDS), "--seed", str(SEED), "--jobs", "1")
    command = [sys.executable, "-m", "tools.lab.random_faults", *rounds]
    done = subprocess.run(
        [*command, "--json", str(told)], cwd=ROOT, check=False, capture_output=True, text=True
    )
    assert done.returncode == 0, done.stdout + done.stderr
    played = json.loads(told.read_text())["rounds"]
    assert [r["number"] for r in sorted(played, key=lambda r: r["number"])] == [
        *range(1, ROUNDS + 1)
    ]
    assert {r["size"] for r in played} == {2, 3}
    assert sum(r["moves"] for r in played), "not one fault of so many moved the address"
