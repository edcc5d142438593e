"""Tests for outages of DynamoDB and EC2.

The invocation fails visibly, no IP moves, and the arbiter continues normally after the outage.
"""

from __future__ import annotations

import pytest
from eip_arbiter.ports import Ec2Error
from eip_contract.report import ReportRejected

from tests.support.cluster_driver import Cluster
from tests.support.invocations import assert_refused, list_reasons
from tests.support.local_arbiter import LocalArbiter
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.faults import Mode


@pytest.mark.slow_after_first
@pytest.mark.parametrize("mode", ["throttle", "refuse", "error"])
def test_report_fails_and_changes_nothing_if_the_table_is_unavailable(
    aws: AwsEmulator, cluster: Cluster, mode: Mode
) -> None:
    cluster.settle_on_n1()
    cluster.send(cluster.report("n1"))
    before, since = cluster.item(), aws.journal.now()
    aws.faults.set(mode, principal="Arbitration", service="dynamodb")
    event = cluster.put(cluster.claims("n2", lost=()))
    (invocation,) = cluster.invocations.of_event(event, count=1)
    assert invocation.error
    assert cluster.item() == before
    assert {call.service for call in cluster.calls(since)} == {"dynamodb"}

    aws.faults.clear()
    assert list_reasons(cluster.send(cluster.claims("n2", lost=()))) == [
        "resource-stopped",
        "resource-stopped",
    ]
    assert cluster.world.holder() == "n2"


@pytest.mark.slow
def test_node_is_registered_after_the_backoff_if_its_lookup_failed(
    aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
) -> None:
    client_attempts = 1
    throttled = aws.faults.set(
        "throttle", principal="local", operation="DescribeInstances", times=client_attempts
    )
    with pytest.raises(Ec2Error, match="RequestLimitExceeded"):
        local.deliver(cluster.claims("n1", lost=()))
    assert throttled.hits == client_attempts
    with pytest.raises(ReportRejected, match="the next lookup is allowed within 5 s"):
        local.deliver(cluster.claims("n1", lost=()), after_seconds=4.9)
    local.deliver(cluster.claims("n1", lost=()))
    assert (cluster.holder, cluster.world.holder()) == ("n1", "n1")


def test_report_fails_if_the_node_lookup_fails(aws: AwsEmulator, cluster: Cluster) -> None:
    aws.faults.set("throttle", principal="Arbitration", operation="DescribeInstances")
    event = cluster.put(cluster.claims("n1", lost=()))
    (first,) = cluster.invocations.of_event(event, count=1)
    assert first.error is not None


def test_failover_request_is_refused_with_the_reason_if_the_table_is_unavailable(
    aws: AwsEmulator, cluster: Cluster
) -> None:
    cluster.settle_on_n1()
    fault = aws.faults.set("throttle", principal="Api", service="dynamodb")
    reason = assert_refused(cluster.call_api("failover", target="n2"))
    assert reason.startswith("cannot read the cluster state: ")
    assert "; nothing was done" in reason
    assert "ThrottlingException" in reason
    fault.clear()
    assert (cluster.world.holder(), cluster.address.decision.request) == ("n1", None)
