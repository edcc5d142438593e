"""What the table says and what EventBridge takes, and how they fail."""

from __future__ import annotations

import pytest
from eip_agent.arbiter import AwsArbiterClient
from eip_agent.aws.client import AwsClock
from eip_agent.aws.http import AwsError
from eip_agent.aws.imds import CredentialCache, ImdsClient
from integration.agent.aws.test_client import KEYS, settings
from support.agent.fake_node import ME, FakeNode
from unit.agent.test_report_fields import report


@pytest.mark.parametrize(
    ("answer", "kind"),
    [("drop", "connection"), ("hang", "timeout"), ("throttle", "throttled")],
)
def test_failures_are_told_apart(node: FakeNode, answer: str, kind: str) -> None:
    node.region.behavior = answer
    table = AwsArbiterClient(
        settings(node), CredentialCache(ImdsClient(node.url), KEYS), AwsClock()
    )
    with pytest.raises(AwsError) as caught:
        table.get_status(consistent=False)
    assert caught.value.kind == kind
    node.region.behavior = "ok"
    status = table.get_status(consistent=True)
    assert status is not None
    assert node.region.reads[-1]


def test_an_unknown_cluster_is_no_failure(node: FakeNode) -> None:
    node.region.cluster_exists = False
    table = AwsArbiterClient(
        settings(node), CredentialCache(ImdsClient(node.url), KEYS), AwsClock()
    )
    assert table.get_status(consistent=False) is None


def test_a_report_arrives_as_the_contract_reads_it(node: FakeNode) -> None:
    keyring = CredentialCache(ImdsClient(node.url), KEYS)
    source = f"eip-arbiter.node/arn:aws:ec2:eu-central-1:123456789012:instance/{ME}"
    AwsArbiterClient(settings(node), keyring, AwsClock()).put_report(source, report())
    assert node.region.reports == [report()]


def test_an_entry_that_eventbridge_rejects_is_a_failure(node: FakeNode) -> None:
    node.region.behavior = "reject"
    events = AwsArbiterClient(
        settings(node), CredentialCache(ImdsClient(node.url), KEYS), AwsClock()
    )
    with pytest.raises(AwsError, match="InternalFailure"):
        events.put_report("x", report())
