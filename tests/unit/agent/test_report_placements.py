"""A report includes the scheduler's placement only while the placement is valid."""

from __future__ import annotations

from typing import Any

import pytest
from eip_agent.node_state import Placement
from eip_agent.report_rules import PLACEMENT_MAX_AGE_SECONDS, list_health_failures, with_placement
from eip_contract.report import ReasonCode, ResourceState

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


@pytest.mark.parametrize(
    ("check", "subject"),
    [("unit db@1.service", "db@1.service"), (r"unit a\x2db.mount", ""), ("tcp db:80", "")],
)
def test_unhealthy_node_names_its_failing_unit_if_the_name_is_valid(
    check: str, subject: str
) -> None:
    placements = {"eip": Placement(False, reason_code=ReasonCode.NODE_UNHEALTHY)}
    entry = build_entry(readiness__placements=placements, failing_checks=(check,))
    assert entry.reason_subject == subject


def test_failing_checks_are_named_only_if_pacemaker_acts_on_them() -> None:
    checks = ("http://db/ok?token=secret", *["x" * 200] * 9)
    red = build_node_state(pacemaker=with_view(health_problems=("red",)), failing_checks=checks)
    assert list_health_failures(red) == ("http://db/ok", *["x" * 120] * 7)
    assert list_health_failures(build_node_state(failing_checks=checks)) == ()


@pytest.mark.parametrize("agent", ["systemd:nginx", "systemd:nginx.service", "ocf:heartbeat:nginx"])
def test_unit_that_pacemaker_manages_is_not_offered_for_a_restart(agent: str) -> None:
    entry = build_entry(
        readiness__placements={"eip": Placement(False, reason_code=ReasonCode.NODE_UNHEALTHY)},
        failing_checks=("unit nginx.service",),
        poll__crm_mon_xml=f'<resource id="web" resource_agent="{agent}"/>',
    )
    assert entry.reason_subject == ""
