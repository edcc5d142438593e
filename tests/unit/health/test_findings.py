"""The status is the only judge of what the nodes have found."""

from dataclasses import replace

import pytest
from eip_arbiter.health.models import AlertState, Assignment, CheckResult
from eip_contract.findings import PEER_CODES, UNREACHABLE_CODES, FindingCode, NodeFinding
from eip_contract.report import CheckCode

from tests.support.health.problems import assess, list_kinds, n1, n2


def with_finding(node, code, name="eip", **changes):
    report = replace(node.report, findings=(NodeFinding(code, name),), **changes)
    return replace(node, report=report)


@pytest.mark.parametrize("code", FindingCode)
def test_each_finding_puts_the_cluster_at_risk_and_leads_to_its_node(code):
    cluster = assess(n1(), with_finding(n2(), code))
    assert cluster.severity == "warning"
    assert NodeFinding(code, "eip").describe("n2") in cluster.message
    problem = cluster.problems[0]
    assert (problem.instruction.endswith("on n2"), problem.command) == (True, "eip-agent doctor")


@pytest.mark.parametrize("code", UNREACHABLE_CODES)
def test_node_that_cannot_receive_the_ip_is_not_ready(code):
    standby = with_finding(n2(), code)
    cluster = assess(n1(), standby)
    assert (cluster.addresses[0].failover, cluster.describe_role(standby)) == ("no", "not ready")
    assert list_kinds(cluster) == ["no-standby"]


def test_ip_without_its_application_is_not_called_served():
    cluster = assess(with_finding(n1(), FindingCode.NO_APPLICATION), n2())
    assert (list_kinds(cluster), cluster.addresses[0].availability.verdict) == (
        ["unknown"],
        "unknown",
    )


@pytest.mark.parametrize("code", PEER_CODES)
def test_one_fault_of_fencing_or_quorum_is_one_problem(code):
    standby = with_finding(n2(), code, "n1", fence_checks={"n1": CheckCode.NO_FENCE_DEVICE})
    assert list_kinds(assess(with_finding(n1(), code, "n2"), standby)) == ["no-standby"]


def test_finding_of_a_silent_node_does_not_count():
    silent = with_finding(n2(ago_ms=90_000), FindingCode.WRITABLE_DATABASE)
    assert "finding" not in list_kinds(assess(n1(), silent))


def test_last_check_follows_a_rename():
    def build(name):
        alerts = {"down": AlertState(1, "critical", (name,))}
        assignments, takeovers = {name: Assignment(2, "n1")}, {name: {"i-1": 5}}
        return CheckResult(alerts=alerts, assignments=assignments, takeovers=takeovers)

    assert build("eip").rename({"eip": "public-ip"}) == build("public-ip")
