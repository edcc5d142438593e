"""A report includes the scheduler's placement only while the placement is valid."""

from __future__ import annotations

from typing import Any

import pytest
from eip_agent.node_state import Placement, Reason, Service
from eip_agent.report_rules import PLACEMENT_MAX_AGE_SECONDS, describe_resource
from eip_contract.report import ReasonCode, ResourceState

from tests.support.agent.builders import build_node_state, with_view

STOPPED = ResourceState("stopped", 5)
PLACEMENTS = {"eip": Placement(could_run=True, next_node="n1")}


def build_entry(**changes: Any) -> ResourceState:
    return describe_resource(
        build_node_state(
            **{"forecast__placements": PLACEMENTS, "forecast__checked_at": 99.0, **changes}
        ),
        "eip",
        STOPPED,
    )


def test_valid_placement_is_added_to_the_resource_state() -> None:
    assert build_entry() == ResourceState("stopped", 5, could_run=True, next_node="n1")


@pytest.mark.parametrize("state", ["unknown", "offline", "pending"])
def test_placement_is_omitted_while_pacemaker_state_is_unreliable(state: str) -> None:
    assert build_entry(pacemaker=with_view(state=state)) == STOPPED


def test_placement_expires_unless_it_is_confirmed() -> None:
    assert build_entry(forecast__checked_at=100.0 - PLACEMENT_MAX_AGE_SECONDS).could_run is True
    assert build_entry(forecast__checked_at=99.0 - PLACEMENT_MAX_AGE_SECONDS) == STOPPED


def test_resource_without_a_placement_is_unchanged() -> None:
    assert build_entry(forecast__placements={}) == STOPPED


@pytest.mark.parametrize("code", [ReasonCode.RESOURCE_MISSING, ReasonCode.RESOURCE_DISABLED])
def test_reason_that_suppresses_an_alert_is_observed_and_not_predicted(code: ReasonCode) -> None:
    predicted = {"forecast__placements": {"eip": Placement(False, reason_code=code)}}
    observed = {"services__by_resource": {"eip": Service(inactive_reason=Reason(code, ""))}}

    assert build_entry(**predicted) == STOPPED
    assert build_entry(**observed, forecast__placements={}).reason_code is code
    assert build_entry(**observed, **predicted, services__error="KeyError") == STOPPED


@pytest.mark.parametrize(
    "code", [ReasonCode.NODE_STANDBY, ReasonCode.NODE_MAINTENANCE, ReasonCode.MAINTENANCE_MODE]
)
def test_prediction_for_a_mode_is_omitted_once_the_node_is_online(code: ReasonCode) -> None:
    placement = Placement(False, reason_code=code)
    assert build_entry(forecast__placements={"eip": placement}) == STOPPED


def test_positive_prediction_from_before_the_node_turned_red_is_omitted() -> None:
    red = {"pacemaker__health_problems": ("red",)}
    assert build_entry(**red) == STOPPED
    assert build_entry(**red, forecast__health_problems=("red",)).could_run
