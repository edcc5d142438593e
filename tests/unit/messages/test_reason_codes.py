"""The reason code alone selects the problem and the remediation."""

from __future__ import annotations

from typing import Any

import pytest
from eip_contract.report import ReasonCode

from tests.e2e.exhaustive.test_control_plane_noise import CODES
from tests.support.builders import N3
from tests.unit.health.test_problems import LOST_N1, assess, list_root_causes, n1, n2

FORCE = "eip-arbiter failover web --to n2 --force"


def get_remediation(**reason: Any) -> str:
    """Return the command of the alert for a dead active node and a standby that cannot run."""
    cluster = assess(n1(ago_ms=35_000), n2(**LOST_N1, could_run=False, **reason))
    return cluster.problems[0].command


@pytest.mark.parametrize("name", ["avoid-slow-host", "avoid-failed-host"])
def test_alert_recommends_doctor_for_a_configured_constraint_of_any_name(name: str) -> None:
    message = f"constraint {name} bans eip"
    command = get_remediation(reason_code=ReasonCode.BANNED_BY_CONSTRAINT, reason=message)
    assert command == "eip-arbiter doctor web"


def test_alert_recommends_force_only_for_bans_by_command_standby_mode_and_failures() -> None:
    assert {code for code in CODES if get_remediation(reason_code=code) == FORCE} == {
        ReasonCode.BANNED_BY_COMMAND,
        ReasonCode.DEPENDENCY_BANNED_BY_COMMAND,
        ReasonCode.NODE_STANDBY,
        ReasonCode.RESOURCE_FAILED,
        ReasonCode.START_RETRYING,
    }


def test_second_standby_is_a_problem_if_it_has_failed_or_its_reason_is_unknown() -> None:
    def is_problem(code: ReasonCode | None) -> bool:
        return list_root_causes(assess(n1(), n2(), n2(3, could_run=False, reason_code=code))) == [
            f"{N3}/node"
        ]

    assert set(filter(is_problem, CODES)) == {
        ReasonCode.AGENT_MISSING,
        ReasonCode.INTERFACE_MISSING,
        None,
        ReasonCode.RESOURCE_FAILED,
        ReasonCode.START_RETRYING,
    }


def test_running_service_is_not_reported_as_down_for_an_unknown_reason() -> None:
    cluster = assess(n1(could_run=False, reason_code=None), n2())
    assert cluster.severity == "warning"
