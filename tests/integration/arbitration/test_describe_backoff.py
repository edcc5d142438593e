"""Tests for the backoff that limits the EC2 Describe calls that a node can cause.

The backoff is keyed by instance ID, which is the only value that a node cannot choose.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.arbitration.ratelimit import MAX_TRACKED_INSTANCES, DescribeBackoff
from eip_arbiter.ports import Ec2Error
from eip_contract.report import NodeReport, ReportRejected

from tests.support import builders
from tests.support.cluster_driver import Cluster
from tests.support.invocations import metrics
from tests.support.local_arbiter import LocalArbiter
from tests.support.stack_fixtures import needs_dynamodb
from tests.support.writes import remove_nodes
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.world import CLUSTER_TAG

pytestmark = pytest.mark.usefixtures("each_store")

REGISTRATION_CALLS = ["DescribeInstances", "DescribeAddresses"]
FLOOD_SIZE = 20


def describe_calls(local: LocalArbiter) -> list[str]:
    return [call for call in local.calls.made if call.startswith("Describe")]


def flood(local: LocalArbiter, build_report: Callable[[int], NodeReport]) -> None:
    for number in range(FLOOD_SIZE):
        try:
            local.deliver(build_report(number), after_seconds=0.2)
        except ReportRejected, Ec2Error:
            continue


FLOODS: dict[str, Callable[[Cluster, int], NodeReport]] = {
    "new clusters": lambda c, n: c.claims("n2", cluster_id=f"c{n}"),
    "new names": lambda c, n: c.claims("n2", cluster_id=f"c{n}", node_name=f"n{n}"),
    "new clusters and incarnations": lambda c, n: c.claims(
        "n2", cluster_id=f"c{n}", incarnation=n + 2
    ),
    "new incarnations": lambda c, n: c.stands_by("n2", incarnation=n + 2),
    "alternating between its own cluster and others": lambda c, n: c.stands_by(
        "n2", cluster_id=c.id if n % 2 else f"c{n}", incarnation=n + 2
    ),
}


@pytest.mark.slow
@pytest.mark.slow_after_first
@pytest.mark.parametrize("kind", FLOODS)
def test_report_flood_causes_no_more_ec2_calls_than_one_registration(
    cluster: Cluster, new_cluster: Callable[..., Cluster], local: LocalArbiter, kind: str
) -> None:
    local.settle_on_n1(cluster)
    flood(local, lambda number: FLOODS[kind](cluster, number))
    assert len(describe_calls(local)) <= len(REGISTRATION_CALLS)
    local.clear_records()
    other_cluster = new_cluster()
    local.deliver(other_cluster.claims("n1", lost=()))
    assert describe_calls(local) == REGISTRATION_CALLS
    assert (other_cluster.holder, cluster.holder) == ("n1", "n1")


def test_report_flood_causes_one_ec2_call_while_ec2_fails(
    aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    fault = aws.faults.set("error", principal="local", operation="DescribeInstances", status=400)
    flood(local, lambda number: cluster.stands_by("n2", incarnation=number + 2))
    assert fault.hits == 1


def test_backoff_doubles_up_to_five_minutes() -> None:
    backoff, report, lookup_seconds = DescribeBackoff(), builders.node_report(1), []
    for second in range(1_300):
        if backoff.may_refresh(report, 1_000 * second):
            backoff.record_lookup(report, 1_000 * second)
            backoff.record_success(report)
            lookup_seconds.append(second)
    intervals = [later - earlier for earlier, later in itertools.pairwise(lookup_seconds)]
    assert intervals == [5, 10, 20, 40, 80, 160, 300, 300, 300]


def test_node_that_corrects_its_cluster_id_is_looked_up_after_the_minimum_backoff(
    cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    instance_id = cluster.instance("n2")
    remove_nodes(local.arbiter.store, cluster.snapshot, (instance_id,))
    for _ in range(4):
        with pytest.raises(ReportRejected, match="is not tagged"):
            local.deliver(cluster.stands_by("n2", cluster_id="wbe"), after_seconds=30)
    local.deliver(cluster.stands_by("n2"), after_seconds=5)
    assert instance_id in cluster.snapshot.nodes


def test_backoff_evicts_the_oldest_instance_when_it_is_full() -> None:
    backoff = DescribeBackoff()

    def report(number: int) -> NodeReport:
        return replace(builders.node_report(1), instance_id=builders.instance_id(number))

    for number in range(MAX_TRACKED_INSTANCES + 1):
        backoff.begin_lookup(report(number), builders.NOW)
    assert backoff.may_refresh(report(0), builders.NOW)
    assert not backoff.may_refresh(report(1), builders.NOW)


def test_tag_that_is_added_late_is_found_after_the_backoff(
    aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
) -> None:
    ec2: Any = aws.client("ec2", "inspector")
    instance = cluster.instance("n1")
    ec2.delete_tags(Resources=[instance], Tags=[{"Key": CLUSTER_TAG}])
    with pytest.raises(ReportRejected, match="is not tagged"):
        local.deliver(cluster.claims("n1", lost=()))
    ec2.create_tags(Resources=[instance], Tags=[{"Key": CLUSTER_TAG, "Value": cluster.id}])
    with pytest.raises(ReportRejected, match="is not tagged"):
        local.deliver(cluster.claims("n1", lost=()), after_seconds=4.9)
    local.deliver(cluster.claims("n1", lost=()))
    assert cluster.holder == "n1"


class TestIncarnation:
    @needs_dynamodb
    def test_incarnation_far_ahead_of_the_clock_is_rejected_without_a_write(
        self, cluster: Cluster, local: LocalArbiter
    ) -> None:
        local.settle_on_n1(cluster)
        table = cluster.table()
        for incarnation in (local.now_ms // 1000 + 302, 2**53 - 1):
            with pytest.raises(ReportRejected, match="ahead of the arbiter's clock") as rejected:
                local.deliver(cluster.runs("n1", incarnation=incarnation, seq=2**53 - 1))
            assert rejected.value.reason == "incarnation_ahead"
        assert local.calls.made == []
        assert cluster.table() == table
        local.deliver(cluster.runs("n1"))  # Valid reports of the node are still accepted.

    def test_incarnation_slightly_ahead_of_the_clock_is_accepted(
        self, cluster: Cluster, local: LocalArbiter
    ) -> None:
        local.settle_on_n1(cluster)
        incarnation = local.now_ms // 1000 + 299
        local.deliver(cluster.runs("n1", incarnation=incarnation))
        assert cluster.snapshot.nodes[cluster.instance("n1")].registered_incarnation == incarnation

    @pytest.mark.slow
    def test_rejected_incarnation_is_counted_by_reason(self, cluster: Cluster) -> None:
        cluster.settle_on_n1()
        invocation = cluster.send(cluster.runs("n1", incarnation=2**53 - 1))
        assert ("RejectedReports", "Reason", "incarnation_ahead", 1) in metrics(invocation)
