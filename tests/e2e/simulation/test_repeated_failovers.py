"""A series of failovers does not slow down the next failover."""

from __future__ import annotations

import pytest

from tests.simulation.faults import targeted_faults
from tests.simulation.faults.basic_faults import FaultContext
from tests.simulation.faults.schedules import Fault
from tests.simulation.scripted_run import ScriptedRun

pytestmark = pytest.mark.nightly


def measure_power_loss(sim: ScriptedRun) -> float:
    """Power off the active node for 60 s, and return the downtime within the next 150 s."""
    (active,) = filter(sim.is_serving, sim.cluster.nodes)
    sim.world.observer.mark_disturbed(active)
    active.cut_power()
    sim.world.loop.at(60, active.boot)
    return sim.advance(150)


@pytest.mark.variants(count=[4, 10])
def test_repeated_power_losses_do_not_slow_down_failover(count: int) -> None:
    sim = ScriptedRun(1, challenge_timeout_ms=3_000)
    outages = [measure_power_loss(sim) for _ in range(count)]
    assert 0 < max(outages) <= outages[0] + 2


def test_forged_claims_do_not_block_a_real_failover() -> None:
    sim = ScriptedRun(1, challenge_timeout_ms=3_000)
    fault = Fault(kind="forged_claims", at=0.0, seconds=4.5, cluster=0, node=0, amount=0.5)
    term = sim.term
    for _ in range(15):
        sim.world.observer.mark_disturbed(sim.active)
        end = targeted_faults.inject_forged_claims(FaultContext(sim.world, sim.cluster, fault))
        assert end
        sim.world.loop.at(fault.seconds, end)
        sim.advance(33)
    assert sim.term > term
    assert measure_power_loss(sim) <= 18
