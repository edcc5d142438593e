"""A reported duplicate is a problem, whose command names a node only if it has the IP."""

from __future__ import annotations

from dataclasses import replace

import pytest
from eip_arbiter.decision.models import Node
from eip_arbiter.health.models import AlertState, CheckResult, Ec2Findings
from eip_contract.report import Duplicate

from tests.support.builders import PUBLIC_IP, snapshot
from tests.unit.health.test_problems import CHECKER, assess, n1, n2


def with_duplicate(node: Node, resource: str = "app") -> Node:
    assert node.report
    duplicate = Duplicate(resource, ("n1", "n2"), is_blocked=True)
    state = replace(node.report.resources["eip"], duplicate=duplicate)
    return replace(node, report=replace(node.report, resources={"eip": state}))


@pytest.mark.parametrize(
    ("holder", "standby", "findings", "keep"),
    [
        pytest.param(n1(), n2(), None, "n1", id="confirmed by metadata"),
        pytest.param(n1(public_ips=()), n2(), None, "NODE", id="only the grant"),
        pytest.param(n1(ago_ms=90_000), n2(), None, "NODE", id="outdated metadata"),
        pytest.param(n1(ago_ms=90_000), n2(), Ec2Findings(), "n1", id="confirmed by EC2"),
        pytest.param(n1(public_ips=()), n2(), Ec2Findings(describe_error="x"), "NODE", id="no EC2"),
        pytest.param(n1(), n2(), Ec2Findings(wrong_location="on n2"), "NODE", id="moved in EC2"),
        pytest.param(n1(), n2(public_ips=(PUBLIC_IP,)), Ec2Findings(), "NODE", id="break-glass"),
        pytest.param(n1(node_name="a.example"), n2(), None, "NODE", id="name like a link"),
    ],
)
def test_command_keeps_the_holder_only_if_its_ip_is_confirmed(
    holder: Node, standby: Node, findings: Ec2Findings | None, keep: str
) -> None:
    state = snapshot(holder, with_duplicate(standby))
    problems = CHECKER.check_cluster(state, CheckResult()).problems
    if findings:
        alerts = {problem.key: AlertState(problem) for problem in problems}
        last_check = CheckResult({"eip": findings}, alerts=alerts)
        problems = CHECKER.check_cluster(state, last_check).problems
    commands = [problem.command for problem in problems if problem.kind == "multiple-active"]
    assert commands == [f"eip-agent stop-duplicates eip --keep {keep}"]


def test_duplicate_in_an_outdated_report_is_ignored() -> None:
    cluster = assess(n1(), with_duplicate(n2(ago_ms=90_000)))
    assert [problem.kind for problem in cluster.problems] == ["node"]


def test_name_of_a_duplicate_is_sanitized() -> None:
    (problem,) = assess(with_duplicate(n1(), "https://a.example"), n2()).problems
    assert "a.example" not in problem.full_message
