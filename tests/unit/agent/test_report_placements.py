"""A report includes the scheduler's placement only while the placement is valid."""

from __future__ import annotations

from typing import Any

import pytest
from eip_agent.node_state import Placement
from eip_agent.report_rules import PLACEMENT_MAX_AGE_SECONDS, with_placement
from eip_contract.report import ResourceState

from tests.support.agent.builders import build_node_state, with_view

STOPPED = ResourceState("stopped", 5)
PLACEMENTS = {"eip": Placement(could_run=True, next_node="n1")}


def build_entry(**changes: Any) -> ResourceState:
    return with_placement(
        build_node_state(
            **{"readiness__placements": PLACEMENTS, "readiness__checked_at": 99.0, **changes}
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
    assert build_entry(readiness__checked_at=100.0 - PLACEMENT_MAX_AGE_SECONDS).could_run is True
    assert build_entry(readiness__checked_at=99.0 - PLACEMENT_MAX_AGE_SECONDS) == STOPPED


def test_resource_without_a_placement_is_unchanged() -> None:
    assert build_entry(readiness__placements={}) == STOPPED
