"""Tests that the agent derives reason codes from the CIB with Pacemaker's real scheduler."""

from __future__ import annotations

from pathlib import Path

import pytest
from eip_contract.report import ReasonCode

from tests.support.agent.cibs import cib, op_history, primitive
from tests.support.agent.offline_cluster import BAN_ON_N2, EIP, OfflineCluster

BAN = BAN_ON_N2.format("eip")
FAILED = {"n2": "fail-count-eip#start_0=INFINITY"}
CIBS = {
    ReasonCode.RESOURCE_MISSING: cib(primitive("db"), nodes={"n1": op_history("db"), "n2": ""}),
    ReasonCode.BANNED_BY_COMMAND: cib(EIP, constraints=BAN.replace("avoid", "cli-ban-eip-on-n2")),
    ReasonCode.BANNED_BY_CONSTRAINT: cib(
        EIP, constraints=BAN.replace("avoid", "cli-gateway-failed-host")
    ),
    ReasonCode.NODE_STANDBY: cib(EIP, attributes={"n2": "standby=on"}),
    ReasonCode.NODE_MAINTENANCE: cib(EIP, attributes={"n2": "maintenance=true"}),
    ReasonCode.NODE_UNHEALTHY: cib(
        EIP, options="node-health-strategy=migrate-on-red", attributes={"n2": "#health-disk=red"}
    ),
    ReasonCode.RESOURCE_FAILED: cib(
        EIP, nodes={"n1": op_history("eip"), "n2": op_history("eip", rc=1)}, transient=FAILED
    ),
    ReasonCode.MAINTENANCE_MODE: cib(EIP, options="maintenance-mode=true"),
    ReasonCode.STOP_ALL_RESOURCES: cib(EIP, options="stop-all-resources=true"),
    ReasonCode.RESOURCE_DISABLED: cib(primitive("eip", "target-role=Stopped")),
    ReasonCode.RESOURCE_UNMANAGED: cib(primitive("eip", "is-managed=false")),
}
SUBJECTS = {
    ReasonCode.BANNED_BY_COMMAND: "eip",
    ReasonCode.BANNED_BY_CONSTRAINT: "cli-gateway-failed-host",
    ReasonCode.RESOURCE_FAILED: "eip",
}


@pytest.mark.parametrize("code", CIBS, ids=lambda code: code.value)
def test_agent_reports_the_code_that_matches_the_cib(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, code: ReasonCode
) -> None:
    result = OfflineCluster(tmp_path, monkeypatch).predict(CIBS[code])
    assert (result.could_run, result.reason_code) == (False, code)
    assert result.reason_subject == SUBJECTS.get(code, "")


def test_constraint_with_a_rule_is_not_offered_for_deletion(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    constraint = (
        '<rsc_location id="online" rsc="eip"><rule id="rule" score="-INFINITY">'
        '<expression id="ping" attribute="pingd" operation="not_defined"/></rule></rsc_location>'
    )
    result = OfflineCluster(tmp_path, monkeypatch).predict(cib(EIP, constraints=constraint))
    assert (result.reason_code, result.reason_subject) == (ReasonCode.BANNED_BY_CONSTRAINT, "")


def test_standby_mode_after_a_failure_names_the_failed_resource(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    operation = "<op id='start' name='start' interval='0' on-fail='standby'/></operations>"
    resources = EIP + primitive("db").replace("</operations>", operation)
    failure = op_history("db", rc=1).replace("_last_0", "_last_failure_0")
    text = cib(resources, nodes={"n1": op_history("eip"), "n2": failure})
    result = OfflineCluster(tmp_path, monkeypatch).predict(text)
    assert (result.reason_code, result.reason_subject) == (ReasonCode.RESOURCE_FAILED, "db")


@pytest.mark.parametrize("score", ["-INFINITY", "-50"])
@pytest.mark.parametrize(
    "code", [ReasonCode.NODE_STANDBY, ReasonCode.RESOURCE_FAILED, ReasonCode.BANNED_BY_COMMAND]
)
def test_reason_that_force_overrides_does_not_hide_a_permanent_ban(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, code: ReasonCode, score: str
) -> None:
    text = CIBS[code].replace("<constraints>", "<constraints>" + BAN.replace("-INFINITY", score))
    result = OfflineCluster(tmp_path, monkeypatch).predict(text)
    assert result.reason_code is (ReasonCode.BANNED_BY_CONSTRAINT if score == "-INFINITY" else code)


def test_permanent_ban_does_not_hide_maintenance_mode(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    text = cib(EIP, options="maintenance-mode=true", constraints=BAN)
    result = OfflineCluster(tmp_path, monkeypatch).predict(text)
    assert result.reason_code is ReasonCode.MAINTENANCE_MODE
