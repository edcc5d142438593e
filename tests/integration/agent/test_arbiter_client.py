"""The arbiter client's calls to DynamoDB and EventBridge, and their errors."""

from __future__ import annotations

import pytest
from eip_agent.arbiter_client import AwsArbiterClient
from eip_agent.aws.client import AwsClock
from eip_agent.aws.http import AwsError
from eip_agent.aws.imds import CredentialCache, ImdsClient

from tests.support.agent.builders import report
from tests.support.agent.fake_node import KEYS, ME, FakeNode, build_client_settings


@pytest.mark.parametrize(
    ("behavior", "kind"),
    [("drop", "connection"), ("hang", "timeout"), ("throttle", "throttled")],
)
def test_failed_read_raises_the_matching_error_kind(
    node: FakeNode, behavior: str, kind: str
) -> None:
    node.region.behavior = behavior
    client = AwsArbiterClient(
        build_client_settings(node), CredentialCache(ImdsClient(node.url), KEYS), AwsClock()
    )
    with pytest.raises(AwsError) as caught:
        client.get_status(consistent=False)
    assert caught.value.kind == kind
    node.region.behavior = "ok"
    status = client.get_status(consistent=True)
    assert status is not None
    assert node.region.reads[-1]


def test_status_is_none_for_an_unknown_cluster(node: FakeNode) -> None:
    node.region.cluster_exists = False
    client = AwsArbiterClient(
        build_client_settings(node), CredentialCache(ImdsClient(node.url), KEYS), AwsClock()
    )
    assert client.get_status(consistent=False) is None


def test_report_arrives_unchanged_via_eventbridge(node: FakeNode) -> None:
    credentials = CredentialCache(ImdsClient(node.url), KEYS)
    source = f"eip-arbiter.node/arn:aws:ec2:eu-central-1:123456789012:instance/{ME}"
    AwsArbiterClient(build_client_settings(node), credentials, AwsClock()).put_report(
        source, report()
    )
    assert node.region.reports == [report()]


def test_put_report_raises_when_eventbridge_rejects_the_entry(node: FakeNode) -> None:
    node.region.behavior = "reject"
    client = AwsArbiterClient(
        build_client_settings(node), CredentialCache(ImdsClient(node.url), KEYS), AwsClock()
    )
    with pytest.raises(AwsError, match="InternalFailure"):
        client.put_report("x", report())
