"""A problem with a known cause has the command that removes the cause, and says where to run it."""

from __future__ import annotations

from typing import Any

import pytest
from eip_arbiter.arbitration.notifications import build_move_notification
from eip_arbiter.dashboard.components import Buttons

from tests.support.builders import N1, N2, NOW, address, snapshot, with_ec2_state
from tests.unit.health.test_problems import BANNED, FAILED, LOST_N1, LOST_N2, assess, n1, n2

UNHEALTHY = {**BANNED, "health_failures": ("red",)}
CAUSES = [
    (FAILED, "app failed on", "eip-agent doctor"),
    ({**FAILED, "pacemaker_state": "standby"}, "standby mode", "eip-agent doctor"),
    (BANNED, "Pacemaker would not run eip on n2", "eip-agent doctor"),
    ({"pacemaker_state": "standby"}, "n2 is in standby mode", "crm_standby --delete"),
    ({"pacemaker_state": "offline"}, "does not run Pacemaker", "systemctl start pacemaker"),
    (UNHEALTHY, "red health attribute", "cibadmin --query | grep '#health'"),
    ({"ago_ms": 90_000}, "its agent is stopped", "systemctl restart eip-agent"),
]


@pytest.mark.parametrize(("fields", "cause", "command"), CAUSES)
def test_risk_and_outage_name_the_cause_the_command_and_the_node(
    fields: dict[str, Any], cause: str, command: str
) -> None:
    risk = assess(n1(), n2(**fields)).problems[0]
    outage = assess(n1(state="stopped", **fields), n2(**fields)).problems[0]
    assert (risk.kind, outage.kind) == ("node", "down")
    for problem, name, instance_id in ((risk, "n2", N2), (outage, "n1", N1)):
        assert (problem.command, problem.to_json()["action"]) == (command, "repair")
        assert cause in problem.details
        assert problem.details.endswith(f"as root on {name} ({instance_id}).")
        assert "doctor" not in problem.details


@pytest.mark.parametrize("could_run", [True, None])
def test_red_node_that_serves_is_degraded_but_not_down(could_run: bool | None) -> None:
    cluster = assess(n1(health_failures=("red",), could_run=could_run), n2())
    assert [(problem.kind, problem.severity) for problem in cluster.problems] == [
        ("node", "warning")
    ]


@pytest.mark.parametrize(("could_run", "action"), [(True, "failover"), (None, "doctor")])
def test_forced_failover_to_a_red_node_is_offered_only_if_pacemaker_tolerates_it(
    could_run: bool | None, action: str
) -> None:
    target = n2(health_failures=("red",), could_run=could_run)
    problem = assess(n1(state="stopped", **BANNED), target).problems[0]
    assert problem.remediation["action"] == action


def test_outage_repairs_the_online_node_instead_of_ending_standby_mode() -> None:
    cluster = assess(n1(state="stopped", pacemaker_state="standby"), n2(**FAILED))
    assert cluster.problems[0].details.endswith(f"as root on n2 ({N2}).")


def test_outage_repairs_the_survivor_and_the_dashboard_still_offers_a_failover() -> None:
    problem = assess(with_ec2_state("stopped", n1()), n2(**LOST_N1, **FAILED)).problems[0]
    assert problem.command == "eip-agent doctor"
    assert problem.remediation == {"action": "failover", "target": "n2", "force": True}
    assert len(Buttons("api", "widget", NOW).render_for_problem(problem)) == 2


def test_node_that_is_lost_for_an_unknown_reason_gets_doctor() -> None:
    assert assess(n1(**LOST_N2), n2(ago_ms=90_000)).problems[0].command == "eip-arbiter doctor web"


@pytest.mark.parametrize(
    ("fields", "is_offered"),
    [(FAILED, True), ({**BANNED, "pacemaker_state": "standby"}, True), (BANNED, False)],
)
def test_forced_failover_is_offered_only_if_it_clears_a_reported_obstacle(
    fields: dict[str, Any], is_offered: bool
) -> None:
    problem = assess(n1(ago_ms=35_000), n2(**LOST_N1, **fields)).problems[0]
    assert ("force" in problem.remediation) is is_offered


def test_maintenance_alert_sends_the_operator_to_a_node() -> None:
    nodes = n1(pacemaker_state="maintenance"), n2(pacemaker_state="maintenance")
    problem = assess(*nodes).problems[0]
    assert (problem.kind, problem.command) == ("maintenance", "eip-agent doctor")


def test_resumed_move_names_the_fault_of_the_previous_node() -> None:
    previous = n1(state="stopped", pacemaker_state="standby")
    state = snapshot(previous, n2())
    moved = build_move_notification(state, address(holder=N2), previous.interface_id, "")
    assert moved.detail["details"] == "Reason: n1 is in standby mode (move delayed)."
