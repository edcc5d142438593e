"""Tests that whole simulated runs do not depend on the text of any message."""

from __future__ import annotations

from typing import Any

import pytest

from tests.e2e.exhaustive.test_control_plane_noise import assert_unchanged
from tests.simulation.faults.schedules import Fault
from tests.simulation.scripted_run import make_scripted_setup
from tests.simulation.setups import make_setup
from tests.simulation.world import run
from tests.support.noise import VARIANTS, Noise

pytestmark = pytest.mark.timeout(900)
SIMULATIONS = (
    make_scripted_setup(
        1,
        100.0,
        Fault("switchover", 40.0, 0.0, 0, 0, 0.1),
        Fault("switchover", 60.0, 0.0, 0, 1, 0.1),
    ),
    make_scripted_setup(
        1, 180.0, Fault("ban", 40.0, 90.0, 0, 1, 0.5), Fault("holder_dies", 50.0, 80.0, 0, 0, 0.5)
    ),
    make_setup(2),
    make_setup(3),
)


def compute_timelines() -> dict[str, Any]:
    results = enumerate(map(run, SIMULATIONS))
    return {f"run {number}": (each.digest, each.violations) for number, each in results}


@pytest.mark.parametrize("variant", ["random", "completed request"])
def test_simulated_timelines_are_unchanged_by_noise(variant: str) -> None:
    records = "ResourceState", "RequestProgress", "RequestEnd", "Grant", "HistoryEntry", "Problem"
    assert_unchanged(compute_timelines, Noise(VARIANTS[variant]), *records)
