"""A problem with a known cause has the command that removes the cause, and says where to run it."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.arbitration.notifications import build_move_notification
from eip_arbiter.dashboard.components import Buttons
from eip_contract.report import (
    MissingService,
    ReasonCode,
    ResourceState,
    parse_report,
)
from eip_contract.validation import INVALID_NAME

from tests.support.builders import N1, N2, NOW, address, node_report, snapshot, with_ec2_state
from tests.unit.health.test_problems import LOST_N1, LOST_N2, assess, n1, n2


def block(code: ReasonCode, subject: str) -> dict[str, Any]:
    """Return the report fields of a node on which Pacemaker would not run the resource."""
    return {"could_run": False, "next_node": "", "reason_code": code, "reason_subject": subject}


FAILED = block(ReasonCode.RESOURCE_FAILED, "nginx")
BANNED = block(ReasonCode.BANNED_BY_COMMAND, "web")
UNHEALTHY = {**block(ReasonCode.NODE_UNHEALTHY, ""), "health_failures": ("red",)}
CAUSES = [
    (FAILED, "nginx failed on", "crm_resource --cleanup --resource nginx"),
    ({**FAILED, "pacemaker_state": "standby"}, "failed", "crm_resource --cleanup --resource nginx"),
    (block(ReasonCode.RESOURCE_BLOCKED, ""), "blocked resource", "crm_resource --cleanup"),
    (BANNED, "web is banned from", "crm_resource --clear --resource web --node {}"),
    (
        block(ReasonCode.BANNED_BY_CONSTRAINT, "c"),
        "crm configure delete c",
        "pcs constraint delete c",
    ),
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
        assert (problem.command, problem.to_json()["action"]) == (command.format(name), "repair")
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
    survivor = n2(**LOST_N1, health_failures=("red",), could_run=could_run, claim=7)
    problem = assess(with_ec2_state("stopped", n1()), survivor).problems[0]
    assert problem.remediation["action"] == action


def test_outage_repairs_the_online_node_instead_of_ending_standby_mode() -> None:
    cluster = assess(n1(state="stopped", pacemaker_state="standby"), n2(**FAILED))
    assert "nginx failed on n2" in cluster.problems[0].details


def test_outage_repairs_the_survivor_and_the_dashboard_still_offers_a_failover() -> None:
    problem = assess(with_ec2_state("stopped", n1()), n2(**LOST_N1, **BANNED)).problems[0]
    assert problem.command == "crm_resource --clear --resource web --node n2"
    assert problem.remediation == {"action": "failover", "target": "n2", "force": True}
    assert len(Buttons("api", "widget", NOW).render_for_problem(problem)) == 2


def test_node_that_is_lost_for_an_unknown_reason_gets_doctor() -> None:
    assert assess(n1(**LOST_N2), n2(ago_ms=90_000)).problems[0].command == "eip-arbiter doctor web"


def test_node_name_that_looks_like_a_link_is_not_put_in_a_command() -> None:
    cluster = assess(n1(members=("n1", "a.example")), n2(node_name="a.example", **BANNED))
    assert cluster.problems[0].command.endswith("--node $(crm_node --name)")


HOSTILE = ["a; reboot", "--force", "a --force", "$(id)", "a\n", "*"]


@pytest.mark.parametrize("name", HOSTILE)
def test_shell_text_or_an_option_as_the_subject_of_a_report_is_replaced(name: str) -> None:
    report = parse_report(node_report(reason_subject=name).to_detail())
    assert report.resources["eip"].reason_subject == INVALID_NAME


@pytest.mark.parametrize("name", ["nginx", "evil.example", INVALID_NAME, *HOSTILE])
def test_failed_service_is_put_in_a_command_only_if_its_name_is_safe(name: str) -> None:
    node = n1()
    assert node.report
    resource = ResourceState("started", 0, True, missing_service=MissingService(name, "failed"))
    node = replace(node, report=replace(node.report, resources={"eip": resource}))
    assert (name in assess(node, n2()).problems[0].command) is (name == "nginx")
    assert ("logs of Pacemaker" in assess(node, n2()).problems[0].details) is (name != "nginx")


@pytest.mark.parametrize(
    ("code", "options"),
    [
        (ReasonCode.MAINTENANCE_MODE, "--name maintenance-mode"),
        (ReasonCode.NODE_MAINTENANCE, "--node n2 --name maintenance"),
    ],
)
def test_maintenance_alert_has_the_command_that_ends_it(code: ReasonCode, options: str) -> None:
    standby = n2(pacemaker_state="maintenance", **block(code, ""))
    problem = assess(n1(pacemaker_state="maintenance"), standby).problems[0]
    assert (problem.kind, problem.command) == ("maintenance", f"crm_attribute {options} --delete")


def test_resumed_move_names_the_fault_of_the_previous_node() -> None:
    previous = n1(state="stopped", pacemaker_state="standby")
    state = snapshot(previous, n2())
    moved = build_move_notification(state, address(holder=N2), previous.interface_id, "")
    assert moved.detail["details"] == "Reason: n1 is in standby mode (move delayed)."
