"""Many moves in a row: only the wrong ones slow down the next."""

from __future__ import annotations

import pytest

from tests.simulation import acts_aimed
from tests.simulation.acts import Scene
from tests.simulation.faults import Fault
from tests.simulation.stage import Stage


@pytest.fixture
def stage() -> Stage:
    return Stage(1, challenge_timeout_ms=3_000)


def lose_power(stage: Stage) -> float:
    """The active node is off for a minute; returns the seconds without service in 2.5 minutes."""
    (active,) = filter(stage.serves, stage.cluster.nodes)
    stage.world.watch.disturb(active)
    active.cut_power()
    stage.world.loop.at(60, active.boot)
    return stage.unserved(150)


def test_the_tenth_power_loss_is_served_like_the_first(stage: Stage) -> None:
    outages = [lose_power(stage) for _ in range(10)]
    assert 0 < max(outages) <= outages[0] + 2


def test_forged_claims_work_once_and_a_real_failure_is_still_served(stage: Stage) -> None:
    fault = Fault(kind="forged_claims", at=0.0, seconds=4.5, cluster=0, node=0, amount=0.5)
    term = stage.term
    for _ in range(15):
        stage.world.watch.disturb(stage.active)
        end = acts_aimed.forged_claims(Scene(stage.world, stage.cluster, fault))
        assert end
        stage.world.loop.at(fault.seconds, end)
        stage.unserved(33)
    assert term < stage.term <= term + 2
    assert lose_power(stage) <= 18
