"""Runs each single fault, and the scenarios that depend on timing, on many clusters."""

from __future__ import annotations

import math

import pytest

from tests.simulation.episodes import run_scenario
from tests.simulation.faults import KINDS, Effect, Fault
from tests.simulation.model.pacemaker import Options
from tests.simulation.plans import OUTAGE_SECONDS, Plan
from tests.support.simulation.arbiter_outage import PARTITION
from tests.support.simulation.witness import FAILED_START

pytestmark = pytest.mark.nightly

CLUSTERS = {
    "two nodes": Plan(has_fallback=True),
    "three nodes with fencing": Plan(
        size=3,
        options=Options(("eip", "web"), fencing="network"),
        ips={"eip": "overlay"},
        has_fallback=True,
    ),
}


@pytest.mark.parametrize("cluster", CLUSTERS)
@pytest.mark.parametrize("kind", KINDS)
def test_single_fault_meets_its_deadlines(kind: str, cluster: str) -> None:
    effect = KINDS[kind].effect
    seconds = OUTAGE_SECONDS if effect is Effect.OUTAGE else 45.0
    node = 1 if effect in (Effect.REQUEST, Effect.DRIFT) else 0
    run_scenario(CLUSTERS[cluster], Fault(kind, 0.0, seconds, node))


@pytest.mark.parametrize("cluster", CLUSTERS)
@pytest.mark.parametrize("outage", ["lambda_outage", "dynamodb_outage"])
@pytest.mark.parametrize("kind", ["power_loss", "cluster_stop", "reboot"])
def test_fallback_moves_the_ip_once_during_an_outage(kind: str, outage: str, cluster: str) -> None:
    outcome = run_scenario(CLUSTERS[cluster], Fault(outage, 0, 45), Fault(kind, 2, 40))
    assert (outcome.serving_at_end, outcome.moves, outcome.grants) == ("n2", 1, {"fallback": 1})


@pytest.mark.parametrize("kind", ["elastic", "overlay"])
def test_long_partition_during_an_outage_moves_the_ip_every_two_minutes(kind: str) -> None:
    plan = Plan(ips={"web": kind}, has_fallback=True)
    outcome = run_scenario(plan, Fault("lambda_outage", 0, 300), Fault("partition", 5, 290))
    assert outcome.moves == 3


@pytest.mark.parametrize("seed", [1, 2])
@pytest.mark.parametrize("size", [2, 3, 5])
def test_witness_moves_the_ip_once_although_reports_are_late_duplicated_and_reordered(
    size: int, seed: int
) -> None:
    outcome = run_scenario(
        Plan(seed, size=size),
        Fault("dead_agent", 0, math.inf, node=1),
        Fault("unreliable_reports", 0, 70, amount=0.8),
        Fault("delayed_reports", 0, 70, amount=0.4),
        Fault("standby_mode", 10, 60),
    )
    assert (outcome.serving_at_end, outcome.grants) == ("n2", {"witness": 1})


@pytest.mark.parametrize("seed", [1, 2])
@pytest.mark.parametrize("size", [3, 5])
def test_ip_reaches_the_third_node_although_a_delayed_witness_names_the_second(
    size: int, seed: int
) -> None:
    plan = Plan(seed, size=size, options=Options(start_seconds=2.0))
    outcome = run_scenario(plan, Fault("dead_agent", 0, math.inf, node=2), *FAILED_START)
    assert outcome.serving_at_end == "n3"


@pytest.mark.parametrize("seed", range(1, 7))
def test_dynamodb_outage_during_a_partition_never_moves_the_ip(seed: int) -> None:
    plan = Plan(seed, options=Options(token_seconds=3.0), has_function_url=seed % 2 == 0)
    outcome = run_scenario(plan, PARTITION, Fault("dynamodb_outage", 3.0 + seed, 3.0 + 2 * seed))
    assert (outcome.moves, outcome.downtime_seconds) == (0, 0)


@pytest.mark.parametrize("seed", [1, 2, 3])
def test_new_active_node_keeps_the_ip_while_the_move_interrupts_its_reports(seed: int) -> None:
    outcome = run_scenario(
        Plan(seed),
        Fault("moves_interrupt_aws", 0, 50),
        Fault("partition", 0, 50),
        Fault("failover", 10, 40, node=1, amount=1.0),
    )
    assert (outcome.serving_at_end, outcome.moves) == ("n2", 1)
