"""Advice accounts for what Pacemaker is waiting for, and warns before a risky failover."""

from __future__ import annotations

from typing import Any

import pytest
from eip_arbiter.dashboard.components import Buttons
from eip_arbiter.health.models import OUTAGE_GRACE_MS, CheckResult
from eip_arbiter.reconciler.alerts import update_alerts
from eip_contract.report import parse_report
from eip_contract.service import ServiceStatus

from tests.support.builders import NOW, node_report, with_ec2_state
from tests.unit.health.test_problems import (
    BANNED,
    FAILED,
    LOST_N1,
    LOST_N2,
    WITHOUT_APP,
    assess,
    n1,
    n2,
)

SILENT_N1 = n1(ago_ms=240_000)
STATUS, HISTORY = "eip-arbiter status web", "stonith_admin --history '*' --verbose"
IN_TOKEN_TIMEOUT: dict[str, Any] = {"suspects": {"n1": 30_000}}


def fence(state: str, lost_for_ms: int = 30_000) -> dict[str, Any]:
    """Return the report fields of a node that has lost n1."""
    return {**LOST_N1, "suspects": {"n1": lost_for_ms}, "fencing": {"n1": state}}


@pytest.mark.parametrize("ec2_state", ["", "stopping", "stopped"])
@pytest.mark.parametrize("obstacle", [{}, BANNED])
@pytest.mark.parametrize(
    ("fields", "text", "command"),
    [
        (IN_TOKEN_TIMEOUT, "waiting for Corosync's timeout", STATUS),
        (fence("required"), "waiting for the fencing of n1", STATUS),
        (fence("pending"), "is fencing n1", STATUS),
        (fence("pending", 200_000), "is fencing n1", STATUS),
        (fence("failed"), "failed to fence n1", HISTORY),
    ],
)
def test_outage_names_the_wait_and_advises_no_change(
    fields: dict[str, Any], text: str, command: str, obstacle: dict[str, Any], ec2_state: str
) -> None:
    old = with_ec2_state(ec2_state, SILENT_N1) if ec2_state else SILENT_N1
    problems = assess(old, n2(**fields, **obstacle)).problems
    assert text in problems[0].details
    assert (problems[0].command, problems[0].grace_ms) == (command, OUTAGE_GRACE_MS)
    assert not any("start-instances" in p.command or "force" in p.remediation for p in problems)


def test_failed_fencing_of_a_standby_node_is_reported() -> None:
    problem = assess(n1(**LOST_N2, fencing={"n2": "failed"}), n2(ago_ms=90_000)).problems[0]
    assert "failed to fence n2" in problem.details
    assert problem.command == HISTORY


def test_node_without_quorum_is_not_waiting_for_fencing() -> None:
    survivor = n2(**fence("required"), quorate=False)
    problem = assess(with_ec2_state("stopped", SILENT_N1), survivor).problems[0]
    assert "start-instances" in problem.command


@pytest.mark.parametrize(
    "fields",
    [
        LOST_N1,
        fence("down"),
        {**fence("down"), "could_run": None},
        {**fence("down"), "could_run": None, "failed_resource": "app"},
        {**LOST_N1, **BANNED, "service": ServiceStatus(is_recovering=True)},
    ],
)
def test_force_is_not_advised_if_pacemaker_needs_no_help(fields: dict[str, Any]) -> None:
    problem = assess(with_ec2_state("stopped", SILENT_N1), n2(**fields)).problems[0]
    assert problem.command in (STATUS, "eip-arbiter doctor web")
    assert problem.details == "n1 is stopped according to EC2." or fields.get("service")


def test_node_that_is_offline_and_clean_is_no_wait() -> None:
    cluster = assess(n1(**LOST_N2, fencing={"n2": "down"}), with_ec2_state("stopped", n2()))
    assert (cluster.problems[0].wait_stage, cluster.problems[0].kind) == ("", "node")
    assert "start-instances" in cluster.problems[0].command


@pytest.mark.parametrize("first", [IN_TOKEN_TIMEOUT, {**LOST_N1, **BANNED}])
def test_progress_is_recorded_and_a_failure_updates_the_alert_once(first: dict[str, Any]) -> None:
    result, sent = CheckResult(), []
    for step, fields in enumerate([first, *map(fence, ["pending", "failed"] * 2)]):
        alerts, due = update_alerts(assess(SILENT_N1, n2(**fields)), result, NOW + step * 20_000)
        result = CheckResult(alerts=alerts)
        sent += [(step, bool(each.channels), each.detail.get("is_update")) for each in due]
    assert sent == [(0, True, None), (1, False, None), (2, True, True)]


@pytest.mark.parametrize(
    ("ec2_state", "warns"),
    [("", True), ("stopping", True), ("stopped", False), ("terminated", False)],
)
def test_alert_and_buttons_warn_unless_the_old_node_is_off(ec2_state: str, warns: bool) -> None:
    target = n2(**LOST_N1, **FAILED)
    cluster = assess(with_ec2_state(ec2_state, SILENT_N1) if ec2_state else SILENT_N1, target)
    problem, buttons = cluster.problems[0], Buttons("api", "widget", NOW)
    assert problem.remediation["force"]
    forced = buttons.render_for_problem(problem)[0]
    unforced = buttons.render_switchover(cluster.addresses[0].context, target, "n2", "")
    for text in (problem.details, str(forced), str(unforced)):
        assert ("is powered off" in text) is warns


def test_failure_on_all_nodes_is_stated_once_and_first() -> None:
    details = assess(n1(state="stopped", **FAILED), n2(**FAILED)).problems[0].details
    assert details.startswith("app failed on n1 and n2. Diagnose this as root on n1")
    assert "command" not in details  # The history and the fleet's page show no command.


def test_split_brain_has_the_command_that_shows_the_links() -> None:
    problem = assess(n1(**LOST_N2), n2(**LOST_N1)).problems[0]
    assert (problem.kind, problem.command) == ("split-brain", "corosync-cfgtool -s")
    assert problem.since_ms == NOW - 30_100


def test_no_node_is_ready_while_fencing_fails() -> None:
    cluster = assess(n1(members=("n1",)), n2(members=("n2",), fencing={"n1": "failed"}))
    assert cluster.addresses[0].failover == "no"


def test_invalid_fencing_entry_does_not_drop_the_report() -> None:
    report = node_report(fencing={"n2": "failed", "n3": "newer", "a; b": "failed", "n4": []})
    assert parse_report(report.to_detail()).fencing == {"n2": "failed"}


@pytest.mark.parametrize(
    ("active", "stage", "advises_power_off"),
    [
        ({}, "", True),
        ({}, "pending", False),
        ({}, "failed", False),
        ({}, "down", False),
        ({"service": WITHOUT_APP}, "", False),
        ({"quorate": False, "quorum_mode": "majority"}, "", False),
    ],
)
def test_split_brain_does_not_advise_powering_off_the_nodes_that_will_take_over(
    active: dict[str, Any], stage: str, advises_power_off: bool
) -> None:
    cluster = assess(n1(**LOST_N2, **active), n2(**(fence(stage) if stage else LOST_N1)))
    (problem,) = (each for each in cluster.problems if each.kind == "split-brain")
    assert problem.wait_stage == ("" if stage == "down" else stage)
    assert ("power off" in problem.details) is advises_power_off
    assert (problem.command == HISTORY) is (stage == "failed")


def test_failed_fencing_after_a_failed_stop_is_investigated_on_the_peer() -> None:
    fencing = {"n1": "failed"}
    problem = assess(n1(state="failed", fencing=fencing), n2(fencing=fencing)).problems[0]
    assert "as root on n2" in problem.details
