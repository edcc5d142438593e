"""The IP follows the service to a node that does not report, if another member sees it there."""

from __future__ import annotations

import math

import pytest

from tests.simulation.episodes import run_scenario
from tests.simulation.faults import Fault
from tests.simulation.model.pacemaker import Options
from tests.simulation.plans import Plan
from tests.support.simulation.witness import FAILED_START
from tools.lab.limits import Limit

DEAD_TARGET = Fault("dead_agent", 0, math.inf, node=1)


@pytest.mark.slow
@pytest.mark.slow_after_first
@pytest.mark.parametrize("size", [2, 3, 5])
def test_planned_move_reaches_a_node_whose_agent_is_dead(size: int) -> None:
    outcome = run_scenario(Plan(size=size), DEAD_TARGET, Fault("standby_mode", 5, 20))
    assert (outcome.serving_at_end, outcome.grants) == ("n2", {"witness": 1})
    assert outcome.delay_seconds <= Limit.TAKEOVER.seconds


@pytest.mark.slow
def test_third_node_is_the_witness_after_the_active_node_loses_power() -> None:
    outcome = run_scenario(Plan(size=3), DEAD_TARGET, Fault("power_loss", 5, 25))
    assert (outcome.serving_at_end, outcome.grants) == ("n2", {"witness": 1})


def test_delayed_witness_does_not_move_the_ip_to_a_node_whose_start_has_failed() -> None:
    outcome = run_scenario(Plan(options=Options(start_seconds=2.0)), *FAILED_START)
    assert "witness" not in outcome.grants


@pytest.mark.slow
def test_witness_does_not_take_the_ip_from_a_node_that_serves_in_another_partition() -> None:
    """With quorum, only the own claim of n2 could take the IP."""
    plan = Plan(size=3, options=Options(stops_without_quorum=False))
    outcome = run_scenario(plan, DEAD_TARGET, Fault("partition", 5, 40))
    assert (outcome.moves, outcome.downtime_seconds) == (0, 0)
