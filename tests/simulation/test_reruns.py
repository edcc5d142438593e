"""Tests that compare several runs of the same plan."""

from __future__ import annotations

import os
import subprocess
import sys
from typing import Any

import pytest

from tests import ROOT
from tests.simulation.episodes import run
from tests.simulation.faults import Fault
from tests.simulation.plans import Plan, make_plan
from tests.support.health.control_plane_noise import assert_unchanged
from tests.support.noise import VARIANTS, Noise

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(600), pytest.mark.slow]


@pytest.mark.parametrize("hash_seed", ["1", "2"])
def test_seed_has_the_same_timeline_in_another_process(hash_seed: str) -> None:
    """A run must not depend on earlier runs in the process, or on how sets are iterated."""
    environment = os.environ | {
        "PYTHONHASHSEED": hash_seed,
        "PYTHONPATH": os.pathsep.join(sys.path),
    }
    command = [sys.executable, "-m", "tests.simulation", "--first", "1", "--timeline"]
    output = subprocess.check_output(command, env=environment, cwd=ROOT, text=True)
    assert output.splitlines()[1:] == run(make_plan(1), keep_timeline=True).timeline


def compute_outcomes() -> dict[str, Any]:
    episodes = (
        (Fault("switchover", seconds=20, node=1),),
        (Fault("ban", node=1), Fault("power_loss", 5, 50)),
    )
    result = run(Plan(episodes=episodes))
    return {"run": (result.outcomes, result.violations, result.simulated_seconds)}


@pytest.mark.parametrize("variant", ["random", "completed request"])
def test_outcomes_do_not_depend_on_the_text_of_messages(variant: str) -> None:
    records = "RequestProgress", "RequestEnd", "Step", "HistoryEntry", "Problem"
    assert_unchanged(compute_outcomes, Noise(VARIANTS[variant]), *records)
