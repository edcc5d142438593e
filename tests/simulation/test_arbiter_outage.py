"""An outage of the arbiter must not move the IP away from a healthy active node (invariant I10).

Two nodes lose contact with each other. Both keep sending reports, and the standby node claims the
IP. After an outage, a claim (four per second) usually arrives before the active node's next report.
"""

from __future__ import annotations

import pytest

from tests.simulation.episodes import run_scenario
from tests.simulation.faults import Fault
from tests.simulation.model.pacemaker import Options
from tests.simulation.plans import Plan
from tests.support.simulation.arbiter_outage import PARTITION

pytestmark = pytest.mark.slow

PLAN = Plan(options=Options(token_seconds=3.0))


@pytest.mark.parametrize(
    ("kind", "at", "seconds"),
    [("dynamodb_outage", 0.0, 15.0), ("dynamodb_outage", 9.0, 15.0), ("lambda_outage", 9.0, 5.0)],
)
def test_outage_during_a_partition_does_not_move_the_ip(
    kind: str, at: float, seconds: float
) -> None:
    outcome = run_scenario(PLAN, PARTITION, Fault(kind, at, seconds))
    assert (outcome.moves, outcome.downtime_seconds) == (0, 0)


def test_active_node_keeps_reporting_fast_until_the_arbiter_knows_of_the_partition() -> None:
    outcome = run_scenario(PLAN, Fault("lambda_outage", 0, 34), Fault("partition", 1, 60))
    assert (outcome.moves, outcome.downtime_seconds) == (0, 0)


def test_active_node_that_dies_during_an_outage_is_replaced_soon_after_it() -> None:
    outcome = run_scenario(PLAN, Fault("dynamodb_outage", 0, 20), Fault("power_loss", 2, 40))
    assert outcome.first_served_at["n2"] <= 20 + 3 + 3


def test_flickering_arbiter_still_fails_over() -> None:
    outages = (Fault("lambda_outage", at, 2.5) for at in range(0, 40, 4))
    assert run_scenario(PLAN, Fault("power_loss", 0, 35), *outages).first_served_at["n2"] <= 25
