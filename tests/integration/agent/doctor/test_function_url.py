"""A superseded report does not count as a failure of the function URL."""

from __future__ import annotations

import pytest
from eip_agent.arbiter_client import AwsArbiterClient
from eip_agent.aws.client import AwsClock
from eip_agent.aws.http import AwsError
from eip_agent.aws.imds import CredentialCache, ImdsClient
from eip_agent.config import Settings
from eip_agent.tools.doctor.aws import check_function_url
from eip_arbiter.arbitration.handler import build_error_response
from eip_contract.report import ReportRejected

from tests.support.agent.builders import report
from tests.support.agent.fake_node import KEYS, FakeNode
from tests.support.agent.hostile import build_response


def reject(node: FakeNode, reason: str, message: str) -> tuple[Settings, CredentialCache]:
    """Make the fake function URL return the arbiter's real response for a rejected report."""
    response = build_error_response(ReportRejected(reason, message))
    node.region.rewrite_response = lambda *_: iter(
        [build_response(response["statusCode"], response["body"].encode())]
    )
    settings = Settings(region="eu-central-1", function_url=node.url)
    return settings, CredentialCache(ImdsClient(node.url), KEYS)


@pytest.mark.parametrize("message", ["3.6 is not newer than 3.7", "stale", "AccessDenied"])
@pytest.mark.parametrize(
    ("reason", "level", "remediation"),
    [
        ("stale", "ok", ""),
        ("duplicate", "ok", ""),
        ("not_tagged", "warning", "Check the arbitration function's log."),
        ("rate_limited", "warning", "If the error persists, check the Lambda quotas."),
    ],
)
def test_doctor_rates_the_function_url_by_the_rejection_code(
    node: FakeNode, reason: str, level: str, remediation: str, message: str
) -> None:
    finding = check_function_url(*reject(node, reason, message), {"report": report().to_detail()})
    assert (finding.level, finding.remediation) == (level, remediation)


def test_agent_counts_only_a_superseded_report_as_delivered(node: FakeNode) -> None:
    assert AwsArbiterClient(*reject(node, "stale", "x"), AwsClock()).call_function(report()) is None
    with pytest.raises(AwsError):
        AwsArbiterClient(*reject(node, "not_tagged", "stale"), AwsClock()).call_function(report())
