"""An outage of the arbiter must not move the IP away from a healthy active node (invariant I10).

In each scenario, two nodes lose contact with each other. Both stay healthy and keep sending
reports, and the standby node claims the IP.
"""

from __future__ import annotations

import pytest

from tests.simulation.invariants import queries
from tests.simulation.scripted_run import ScriptedRun

OUTAGE_SECONDS = 15
SECONDS_UNTIL_CLAIM = 5.5
"""By this time after the partition, the standby node has just begun to claim the IP."""


class FalsePositiveError(Exception):
    """The arbiter treated a healthy active node as silent (rule R070), and moved its IP."""


def start_cluster(seed: int) -> ScriptedRun:
    return ScriptedRun(seed, token_seconds=3.0, has_function_url=True)


def check_active_node_keeps_ip(sim: ScriptedRun) -> None:
    """Run for ten more seconds, and check that the standby node's claim has no effect."""
    (standby_node,), term = sim.others, sim.term
    assert sim.is_serving(sim.active)
    assert (standby_node.instance_id, "eip") in sim.world.observer.starts, "there was no claim"
    sim.advance(10)
    address = queries.get_address(sim.world.observer, sim.cluster.cluster_id, "eip")
    if (address.holder, address.rule) == (standby_node.instance_id, "R070"):
        raise FalsePositiveError
    assert sim.term == term
    assert sim.is_serving(sim.active)


def test_partition_without_an_outage_does_not_move_the_ip(seed: int) -> None:
    sim = start_cluster(seed)
    sim.partition_active()
    sim.advance(SECONDS_UNTIL_CLAIM + OUTAGE_SECONDS)
    check_active_node_keeps_ip(sim)


def test_dynamodb_outage_that_begins_before_a_partition_does_not_move_the_ip(seed: int) -> None:
    sim = start_cluster(seed)
    sim.world.error_rates.begin("dynamodb_error", 1.0)
    sim.advance(1)
    sim.partition_active()
    sim.advance(OUTAGE_SECONDS - 1)
    sim.world.error_rates.end("dynamodb_error", 1.0)
    check_active_node_keeps_ip(sim)


@pytest.mark.xfail(
    strict=True,
    raises=FalsePositiveError,
    reason="the arbiter counts its own outage as the active node's silence",
)
def test_dynamodb_outage_that_begins_during_a_partition_does_not_move_the_ip(seed: int) -> None:
    """After the outage, a claim (four per second) arrives before the active node's next report."""
    sim = start_cluster(seed)
    sim.partition_active()
    sim.advance(SECONDS_UNTIL_CLAIM)
    sim.world.error_rates.begin("dynamodb_error", 1.0)
    sim.advance(OUTAGE_SECONDS)
    sim.world.error_rates.end("dynamodb_error", 1.0)
    check_active_node_keeps_ip(sim)
