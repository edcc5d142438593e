"""Tests that whole simulated runs do not depend on the text of any message."""

from __future__ import annotations

from contextlib import closing
from typing import Any

import pytest

from tests.e2e.exhaustive.test_control_plane_noise import assert_unchanged
from tests.simulation.faults.schedules import Fault
from tests.simulation.scripted_run import make_scripted_setup
from tests.simulation.setups import Setup, make_setup
from tests.simulation.world import World
from tests.support.noise import VARIANTS, Noise

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(900)]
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


def observe_run(setup: Setup) -> tuple[Any, ...]:
    """Return what happened in a run and when, without the text of any message."""
    world = World(setup)
    with closing(world.loop):
        result = world.run()
    observer, history = world.observer, world.region.store.history.values()
    decisions = [(entry.at_ms, entry.resource, entry.term, entry.rule) for entry in history]
    return result, decisions, observer.sent_at, observer.ec2_calls, observer.alert_counts


def compute_timelines() -> dict[str, Any]:
    return {f"run {number}": observe_run(setup) for number, setup in enumerate(SIMULATIONS)}


@pytest.mark.parametrize("variant", ["random", "completed request"])
def test_simulated_timelines_are_unchanged_by_noise(variant: str) -> None:
    records = "ResourceState", "RequestProgress", "RequestEnd", "Grant", "HistoryEntry", "Problem"
    assert_unchanged(compute_timelines, Noise(VARIANTS[variant]), *records)
