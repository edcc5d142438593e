"""The arbiter client's calls to DynamoDB, EventBridge and the function URL, and their errors."""

from __future__ import annotations

import pytest
from eip_agent.aws.http import AwsError

from tests.support.agent.fake_node import PEER, FakeNode, build_arbiter_client, build_report


@pytest.mark.parametrize(
    ("behavior", "kind"),
    [("drop", "connection"), ("hang", "timeout"), ("throttle", "throttled")],
)
def test_failed_read_raises_the_matching_error_kind(
    node: FakeNode, behavior: str, kind: str
) -> None:
    node.region.behavior = behavior
    client = build_arbiter_client(node)
    with pytest.raises(AwsError) as caught:
        client.read_state()
    assert caught.value.kind == kind
    node.region.behavior = "ok"
    assert client.read_state().addresses["eip"].decision.holder == PEER


def test_error_for_an_unknown_cluster_names_the_tag(node: FakeNode) -> None:
    node.region.cluster_exists = False
    with pytest.raises(AwsError, match="eip-arbiter:cluster=c"):
        build_arbiter_client(node).read_state()


def test_report_arrives_unchanged_via_eventbridge(node: FakeNode) -> None:
    build_arbiter_client(node).put_event(build_report())
    assert node.region.reports == [build_report()]


def test_report_arrives_unchanged_via_the_url_which_returns_the_state(node: FakeNode) -> None:
    status = build_arbiter_client(node).call_function(build_report())
    assert node.region.function_url_reports == [build_report()]
    assert status is not None
    assert status.addresses["eip"].decision.holder == PEER


def test_put_event_raises_when_eventbridge_rejects_the_entry(node: FakeNode) -> None:
    node.region.behavior = "reject"
    with pytest.raises(AwsError, match="InternalFailure"):
        build_arbiter_client(node).put_event(build_report())


def test_version_is_that_of_the_state_or_zero_without_one(node: FakeNode) -> None:
    client = build_arbiter_client(node)
    assert client.read_version() == client.read_state().version > 0
    node.region.cluster_exists = False
    assert client.read_version() == 0
