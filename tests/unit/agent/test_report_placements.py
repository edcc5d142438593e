"""What of the scheduler's answers a report may carry: none that is about another view, or old."""

from __future__ import annotations

from typing import Any

import pytest
from eip_agent.report import PLACEMENT_MAX_AGE_SECONDS, with_placement
from eip_agent.state import Placement
from eip_contract.report import ResourceState
from unit.agent.test_report_fields import sight, with_view

STOPPED = ResourceState("stopped", 5)
CHANCES = {"eip": Placement(could_run=True, next_node="n1")}


def told(**changes: Any) -> ResourceState:
    return with_placement(
        sight(**{"readiness__placements": CHANCES, "readiness__checked_at": 99.0, **changes}),
        "eip",
        STOPPED,
    )


def test_an_answer_is_told_beside_the_state() -> None:
    assert told() == ResourceState("stopped", 5, could_run=True, next_node="n1")


@pytest.mark.parametrize("state", ["unknown", "offline", "pending"])
def test_no_answer_is_told_while_pacemakers_view_is_not_to_be_believed(state: str) -> None:
    assert told(pacemaker=with_view(state=state)) == STOPPED


def test_an_answer_that_nobody_renews_ends() -> None:
    assert told(readiness__checked_at=100.0 - PLACEMENT_MAX_AGE_SECONDS).could_run is True
    assert told(readiness__checked_at=99.0 - PLACEMENT_MAX_AGE_SECONDS) == STOPPED


def test_nothing_is_told_of_a_resource_that_was_not_asked_about() -> None:
    assert told(readiness__placements={}) == STOPPED
