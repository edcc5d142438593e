"""The agent derives reason codes from the CIB, and they survive the report and the table."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from eip_arbiter.aws import codec as shape
from eip_arbiter.decision.models import LastReport
from eip_contract.report import ReasonCode, ReportRejected, parse_report

from tests.support.agent.cibs import cib, primitive, ran
from tests.support.agent.offline_cluster import BAN_ON_N2, EIP, OfflineCluster
from tests.support.builders import N1, NOW, node_report, snapshot

SCHEMA = Path(__file__).parents[3] / "events/node-report.schema.json"
BAN = BAN_ON_N2.format("eip")
FAILED = {"n2": "fail-count-eip#start_0=INFINITY"}
CIBS = {
    ReasonCode.RESOURCE_MISSING: cib(primitive("db"), nodes={"n1": ran("db"), "n2": ""}),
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
        EIP, nodes={"n1": ran("eip"), "n2": ran("eip", rc=1)}, transient=FAILED
    ),
    ReasonCode.MAINTENANCE_MODE: cib(EIP, options="maintenance-mode=true"),
    ReasonCode.STOP_ALL_RESOURCES: cib(EIP, options="stop-all-resources=true"),
    ReasonCode.RESOURCE_DISABLED: cib(primitive("eip", "target-role=Stopped")),
    ReasonCode.RESOURCE_UNMANAGED: cib(primitive("eip", "is-managed=false")),
}


@pytest.mark.parametrize("code", CIBS, ids=lambda code: code.value)
def test_agent_reports_the_code_that_matches_the_cib(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, code: ReasonCode
) -> None:
    result = OfflineCluster(tmp_path, monkeypatch).predict(CIBS[code])
    assert (result.could_run, result.reason_code) == (False, code)


@pytest.mark.parametrize("code", [None, *ReasonCode])
def test_code_is_unchanged_after_the_report_is_sent_and_stored(code: ReasonCode | None) -> None:
    report = parse_report(node_report(could_run=False, reason_code=code).to_detail())
    item = shape.encode_state_for_nodes(snapshot()) | {
        shape.CHALLENGES: {},
        shape.INSTANCE_EVENTS: {},
    }
    item["r"][N1] = shape.encode_report(LastReport.from_report(report, NOW))
    stored = shape.decode_state("web", item).nodes[N1].report
    assert stored is not None
    assert stored.resources["eip"].reason_code is code


def test_code_from_a_newer_agent_is_read_as_unknown() -> None:
    detail = node_report(could_run=False).to_detail()
    detail["resources"]["eip"]["reason_code"] = "ticket_revoked"
    assert parse_report(detail).resources["eip"].reason_code is ReasonCode.UNKNOWN


def test_report_is_rejected_if_the_code_is_not_a_string() -> None:
    detail = node_report(could_run=False).to_detail()
    detail["resources"]["eip"]["reason_code"] = ["resource_failed"]
    with pytest.raises(ReportRejected, match="reason_code"):
        parse_report(detail)


def test_schema_lists_every_code() -> None:
    resource = json.loads(SCHEMA.read_text())["properties"]["resources"]["additionalProperties"]
    assert resource["properties"]["reason_code"]["examples"] == [code.value for code in ReasonCode]


def test_code_is_not_derived_from_the_message() -> None:
    detail = node_report(1, could_run=False, reason="any message").to_detail()
    assert parse_report(detail).resources["eip"].reason_code is None
