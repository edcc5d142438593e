"""The function URL accepts the largest valid report, and does not parse a larger request."""

from __future__ import annotations

import base64
import json
from typing import Any
from unittest.mock import Mock

import pytest
from eip_contract import envelope
from eip_contract.fencing import FENCING_STATES
from eip_contract.report import (
    MAX_DURATION_MS,
    MAX_NODES,
    MAX_PUBLIC_IPS,
    MAX_REPORT_INTERVAL_MS,
    MAX_RESOURCES,
    PACEMAKER_STATES,
    QUORUM_MODES,
    REQUEST_STATES,
    RESOURCE_STATES,
    NodeReport,
    PacemakerStatus,
    ReportRejected,
    RequestProgress,
    ResourceState,
    Suspect,
)
from eip_contract.service import MAX_SERVICE_ENTRIES, SERVICE_STATES, ServiceInstance, ServiceStatus
from eip_contract.validation import MAX_COUNTER

from tests import ROOT

ACCOUNT, INSTANCE = "123456789012", "i-0123456789abcdef0"


def build_request(body: str, is_base64: bool) -> dict[str, Any]:
    signer = {"iam": {"userArn": f"arn:aws:sts::{ACCOUNT}:assumed-role/node/{INSTANCE}"}}
    return {
        "requestContext": {"authorizer": signer, "timeEpoch": 1},
        "body": base64.b64encode(body.encode()).decode() if is_base64 else body,
        "isBase64Encoded": is_base64,
    }


def build_largest_report() -> NodeReport:
    """Return a report in which every field is set, and every list and string is at its limit."""
    name, subject = "n" * 64, "s" * 120
    text = '"' * 120  # JSON escapes each quote, which doubles the length.
    nodes = tuple(f"{index:064}" for index in range(MAX_NODES))
    resources = tuple(f"{index:064}" for index in range(MAX_RESOURCES))
    instance = ServiceInstance(name, max(SERVICE_STATES, key=len), subject)
    service = ServiceStatus(
        instances=(instance,) * MAX_SERVICE_ENTRIES,
        active_on=(name,) * MAX_SERVICE_ENTRIES,
        resources=(subject,) * MAX_SERVICE_ENTRIES,
        interrupted_for_ms=MAX_COUNTER,
    )
    resource = ResourceState(
        state=max(RESOURCE_STATES, key=len),
        for_ms=MAX_DURATION_MS,
        group=name,
        service=service,
        could_run=False,
        failed_resource=subject,
        is_missing=True,
        is_presumed_stopped=True,
        fallback_moved_at_ms=MAX_COUNTER,
    )
    return NodeReport(
        cluster_id=name,
        node_name=name,
        instance_id=INSTANCE,
        agent_version=name,
        incarnation=MAX_COUNTER,
        seq=MAX_COUNTER,
        next_report_within_ms=MAX_REPORT_INTERVAL_MS,
        pacemaker=PacemakerStatus(
            state=max(PACEMAKER_STATES, key=len),
            quorate=False,
            quorum_mode=max(QUORUM_MODES, key=len),
            members=nodes,
            age_ms=MAX_DURATION_MS,
        ),
        suspects=tuple(Suspect(node, MAX_DURATION_MS) for node in nodes),
        resources=dict.fromkeys(resources, resource),
        pending_claims=resources,
        health_failures=(text,) * MAX_RESOURCES,
        public_ips=("255.255.255.255",) * MAX_PUBLIC_IPS,
        request=RequestProgress(name, max(REQUEST_STATES, key=len), text),
        peers=(INSTANCE,) * MAX_NODES,
        corosync_cluster=name,
        externally_managed=resources,
        absent_peers=(INSTANCE,) * MAX_NODES,
        fencing=dict.fromkeys(nodes, max(FENCING_STATES, key=len)),
        has_fallback=True,
        fallback_error=text,
    )


def test_largest_report_has_every_property_of_the_schema() -> None:
    properties = json.loads((ROOT / "events/node-report.schema.json").read_text())["properties"]
    detail = build_largest_report().to_detail()
    assert detail.keys() == properties.keys()
    resource, *_ = detail["resources"].values()
    assert resource.keys() == properties["resources"]["additionalProperties"]["properties"].keys()


@pytest.mark.parametrize("is_base64", [False, True])
def test_largest_valid_report_is_accepted(is_base64: bool) -> None:
    report = build_largest_report()
    request = build_request(json.dumps(report.to_detail()), is_base64)
    assert envelope.parse_url_request(request, ACCOUNT).report == report


@pytest.mark.parametrize("is_base64", [False, True])
def test_body_of_5_mb_is_neither_decoded_nor_parsed(
    monkeypatch: pytest.MonkeyPatch, is_base64: bool
) -> None:
    request = build_request("[]" * 2_500_000, is_base64)
    forbidden = Mock(side_effect=AssertionError("the body was processed"))
    monkeypatch.setattr(base64, "b64decode", forbidden)
    monkeypatch.setattr(envelope, "parse_json_object", forbidden)
    with pytest.raises(ReportRejected, match=r"has \d+ characters, but the limit is") as rejection:
        envelope.parse_url_request(request, ACCOUNT)
    assert rejection.value.reason == "malformed"
