"""The IP follows the service while the responses of DynamoDB, Lambda or EC2 are slow or lost."""

from __future__ import annotations

import pytest

from tests.simulation.episodes import run_scenario
from tests.simulation.faults import NEEDS_FALLBACK, TAKEOVER_LIMITS, Fault
from tests.simulation.plans import Plan

pytestmark = pytest.mark.slow

POWER_LOSS = Fault("power_loss", 5, 35)


@pytest.mark.parametrize("kind", TAKEOVER_LIMITS)
def test_standby_node_takes_over_in_time(kind: str) -> None:
    plan = Plan(has_fallback=kind in NEEDS_FALLBACK)
    outcome = run_scenario(plan, Fault(kind, 0, 40, amount=1.0), POWER_LOSS)
    assert (outcome.serving_at_end, outcome.moves) == ("n2", 1)
    assert outcome.delay_seconds <= TAKEOVER_LIMITS[kind].seconds


@pytest.mark.parametrize(
    "kind", ["slow_dynamodb", "lost_dynamodb_write_responses", "lost_lambda_responses"]
)
def test_active_node_keeps_the_ip_in_a_partition(kind: str) -> None:
    faults = Fault(kind, 0, 35, amount=1.0), Fault("partition", 5, 40)
    outcome = run_scenario(Plan(has_fallback=True), *faults)
    assert (outcome.moves, outcome.downtime_seconds) == (0, 0)


@pytest.mark.parametrize("kind", ["slow_ec2", "lost_ec2_write_responses"])
def test_fallback_takes_the_ip_although_ec2_is_impaired(kind: str) -> None:
    faults = Fault("lambda_outage", 0, 40), Fault(kind, 0, 40, amount=1.0), POWER_LOSS
    outcome = run_scenario(Plan(has_fallback=True), *faults)
    assert (outcome.serving_at_end, outcome.grants) == ("n2", {"fallback": 1})
    assert outcome.delay_seconds <= TAKEOVER_LIMITS[kind].seconds


def test_overlay_ip_that_has_moved_without_a_response_opens_no_confirmed_down() -> None:
    """Instance metadata does not show an overlay IP, so the arbiter cannot know where it is."""
    faults = Fault("lost_ec2_responses", 0, 85), Fault("power_loss", 5, 80)
    assert run_scenario(Plan(ips={"web": "overlay"}), *faults).serving_at_end == "n2"
