"""Fixed schedules for the quorum device, under all invariants of the simulation."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace

import pytest

from tests.simulation.faults.schedules import Fault
from tests.simulation.invariants.quorum import COUNT_PREFIX
from tests.simulation.scripted_run import make_scripted_setup
from tests.simulation.setups import make_setup
from tests.simulation.world import run

VOTER, OTHER = 0, 1
PARTITION_AT, END_AT = 40.0, 115.0


def run_partition(*events: tuple[str, float, int], policy: str = "freeze") -> Counter[str]:
    """Run a partition with further faults (kind, time, node); return the counts of the votes."""
    events = (("partition", PARTITION_AT, VOTER), *events)
    faults = (Fault(kind, at, END_AT - at, 0, node, 0.1) for kind, at, node in events)
    setup = replace(
        make_scripted_setup(1, END_AT + 1.0, *faults),
        sizes=(2,),
        persistent=True,
        has_quorum_device=True,
        stops_without_quorum=policy == "stop",
    )
    result = run(setup)
    assert not result.violations, result.violations[0]
    return Counter({name.removeprefix(COUNT_PREFIX): n for name, n in result.counts.items()})


def test_a_quarter_of_the_two_node_seeds_use_the_device_with_both_policies() -> None:
    two_node = [setup for setup in map(make_setup, range(1, 1001)) if 2 in setup.sizes]
    with_device = [setup for setup in two_node if setup.has_quorum_device]
    assert len(with_device) >= len(two_node) / 4
    assert {setup.stops_without_quorum for setup in with_device} == {False, True}


@pytest.mark.parametrize("policy", ["freeze", "stop"])
def test_vote_moves_only_after_the_lease_of_an_isolated_voter_has_expired(policy: str) -> None:
    counts = run_partition(
        ("aws_unreachable", 48.0, VOTER), ("failover_request", 52.0, OTHER), policy=policy
    )
    assert (counts["leases expired"], counts["handovers"]) == (1, 1)


def test_new_table_waits_for_the_lease_of_an_isolated_voter() -> None:
    counts = run_partition(("aws_unreachable", 48.0, VOTER), ("new_table", 48.0, VOTER))
    assert counts["handovers"] == 1


def test_forced_request_moves_the_vote_after_the_voter_has_stopped_its_services() -> None:
    counts = run_partition(("failover_request", 55.0, OTHER))
    assert (counts["votes returned"], counts["handovers"]) == (1, 1)


def test_other_node_serves_during_the_partition_if_the_voter_is_banned() -> None:
    assert run_partition(("ban", 48.0, VOTER))["handovers"] == 1
