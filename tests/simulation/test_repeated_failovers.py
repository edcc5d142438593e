"""Many moves in a row: only the wrong ones slow down the next."""

from __future__ import annotations

import pytest

from tests.simulation.faults import targeted_faults
from tests.simulation.faults.basic_faults import FaultContext
from tests.simulation.faults.schedules import Fault
from tests.simulation.scripted_run import ScriptedRun


@pytest.fixture
def sim() -> ScriptedRun:
    return ScriptedRun(1, challenge_timeout_ms=3_000)


def lose_power(sim: ScriptedRun) -> float:
    """The active node is off for a minute; returns the seconds without service in 2.5 minutes."""
    (active,) = filter(sim.is_serving, sim.cluster.nodes)
    sim.world.observer.mark_disturbed(active)
    active.cut_power()
    sim.world.loop.at(60, active.boot)
    return sim.advance(150)


def test_the_tenth_power_loss_is_served_like_the_first(sim: ScriptedRun) -> None:
    outages = [lose_power(sim) for _ in range(10)]
    assert 0 < max(outages) <= outages[0] + 2


def test_forged_claims_work_once_and_a_real_failure_is_still_served(sim: ScriptedRun) -> None:
    fault = Fault(kind="forged_claims", at=0.0, seconds=4.5, cluster=0, node=0, amount=0.5)
    term = sim.term
    for _ in range(15):
        sim.world.observer.mark_disturbed(sim.active)
        end = targeted_faults.inject_forged_claims(FaultContext(sim.world, sim.cluster, fault))
        assert end
        sim.world.loop.at(fault.seconds, end)
        sim.advance(33)
    assert term < sim.term <= term + 2
    assert lose_power(sim) <= 18
