"""Tests that reason codes are preserved when a report is sent, parsed and stored."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from eip_arbiter.aws import codec
from eip_arbiter.decision.models import LastReport
from eip_contract.report import ReasonCode, ReportRejected, parse_report

from tests.support.builders import N1, NOW, node_report, snapshot

SCHEMA = Path(__file__).parents[3] / "events/node-report.schema.json"


@pytest.mark.parametrize("code", [None, *ReasonCode])
def test_code_is_unchanged_after_the_report_is_sent_and_stored(code: ReasonCode | None) -> None:
    report = parse_report(node_report(could_run=False, reason_code=code).to_detail())
    item = codec.encode_state_for_nodes(snapshot()) | {
        codec.CHALLENGES: {},
        codec.INSTANCE_EVENTS: {},
    }
    item["r"][N1] = codec.encode_report(LastReport.from_report(report, NOW))
    stored = codec.decode_state("web", item).nodes[N1].report
    assert stored is not None
    assert stored.resources["eip"].reason_code is code


@pytest.mark.parametrize("code", ["ticket_revoked", ["resource_failed"]])
def test_report_is_rejected_if_the_code_is_invalid(code: object) -> None:
    detail = node_report(could_run=False).to_detail()
    detail["resources"]["eip"]["reason_code"] = code
    with pytest.raises(ReportRejected, match="reason_code"):
        parse_report(detail)


def test_schema_lists_every_code() -> None:
    resource = json.loads(SCHEMA.read_text())["properties"]["resources"]["additionalProperties"]
    assert resource["properties"]["reason_code"]["enum"] == [None, *(c.value for c in ReasonCode)]


def test_code_is_not_derived_from_the_message() -> None:
    detail = node_report(1, could_run=False, reason="any message").to_detail()
    assert parse_report(detail).resources["eip"].reason_code is None
