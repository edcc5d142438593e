"""Scenarios in which the start of the followed resource waits for its IP."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.simulation.checks import Check
from tests.simulation.episodes import run, run_scenario
from tests.simulation.faults import Fault
from tests.simulation.model.pacemaker import Options
from tests.simulation.model.resource_agent import Wait
from tests.simulation.plans import Plan

pytestmark = pytest.mark.slow

GROUP = Plan(options=Options(("eip", "web")), ips={"eip": "elastic"}, waits={"eip": Wait()})
STANDBY = Fault("standby_mode", 5, 40)


@pytest.mark.parametrize("kind", ["elastic", "overlay"])
@pytest.mark.parametrize("others", [(), (Fault("lambda_outage", 0, 40),)], ids=["up", "down"])
def test_service_starts_with_its_ip_after_a_power_loss(kind: str, others: tuple[Fault]) -> None:
    wait = Wait(3 if kind == "elastic" else 0)
    plan = replace(GROUP, ips={"eip": kind}, waits={"eip": wait}, has_fallback=True)
    outcome = run_scenario(plan, *others, Fault("power_loss", 2, 35))
    assert (outcome.serving_at_end, outcome.delay_seconds) == ("n2", 0)


def test_start_does_not_wait_for_a_dead_agent() -> None:
    outcome = run_scenario(GROUP, Fault("dead_agent", 0, 45, node=1), STANDBY)
    assert outcome.serving_at_end == "n2"
    assert outcome.waited_seconds["n2"] <= 0.25


@pytest.mark.parametrize(("timeout_seconds", "limit_seconds"), [(15, 10), (180, 23)])
def test_wait_ends_at_its_limit_while_ec2_fails(timeout_seconds: int, limit_seconds: int) -> None:
    plan = replace(GROUP, waits={"eip": Wait(3, timeout_seconds)})
    outcome = run_scenario(plan, Fault("ec2_outage", 0, 45), STANDBY)
    assert outcome.waited_seconds["n2"] == pytest.approx(limit_seconds, abs=0.5)


def test_first_start_of_a_cluster_is_checked() -> None:
    result = run(GROUP)
    assert Check.START_FOLLOWS_IP in result.evaluated
    assert not result.violations


@pytest.mark.parametrize(("delay_seconds", "node", "moves"), [(12, "n2", 1), (20, "n1", 2)])
def test_holder_that_waits_for_over_15_s_loses_the_ip_to_a_serving_partition(
    delay_seconds: int, node: str, moves: int
) -> None:
    waits = {"eip": Wait(delay_seconds)}
    plan = replace(GROUP, waits=waits, extra_metadata_lag_seconds=20, has_fallback=True)
    outcome = run_scenario(plan, Fault("standby_mode", 0, 4), Fault("partition", 5, 40, node=1))
    assert (outcome.serving_at_end, outcome.moves) == (node, moves)
