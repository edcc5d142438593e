"""An Elastic IP that belongs on a node's second private IP, which a node may lack."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.api.requests import RefusedError
from eip_arbiter.arbitration.ratelimit import DescribeBackoff

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter
from tests.support.local_reconciler import LocalReconciler
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.world import PRIVATE_IP_INDEX_TAG

pytestmark = pytest.mark.usefixtures("each_store")


@pytest.fixture
def second_ip_cluster(aws: AwsEmulator, new_cluster: Any, local: LocalArbiter) -> Cluster:
    """Return a cluster in which each node has two private IPs, and n1 has the Elastic IP."""
    cluster: Cluster = new_cluster(resources=("eip", "vip"))
    ec2 = aws.client("ec2", "lab")
    ec2.release_address(AllocationId=cluster.world.addresses["vip"].allocation_id)
    ec2.create_tags(
        Resources=[cluster.world.addresses["eip"].allocation_id],
        Tags=[{"Key": PRIVATE_IP_INDEX_TAG, "Value": "1"}],
    )
    local.deliver(cluster.claims("n1", lost=()))
    local.deliver(cluster.stands_by("n2"))
    local.deliver(cluster.runs("n1", for_ms=0))
    return cluster


def associated_private_ip(aws: AwsEmulator, cluster: Cluster) -> str:
    allocation_id = cluster.world.addresses["eip"].allocation_id
    response = aws.client("ec2", "lab").describe_addresses(AllocationIds=[allocation_id])
    return str(response["Addresses"][0]["PrivateIpAddress"])


def test_reconciler_moves_the_elastic_ip_back_from_the_primary_private_ip(
    aws: AwsEmulator, second_ip_cluster: Cluster, local: LocalArbiter
) -> None:
    """The node still has the Elastic IP, so its reports do not reveal the drift."""
    n1 = second_ip_cluster.world.nodes["n1"]
    assert associated_private_ip(aws, second_ip_cluster) == n1.private_ips[1]
    aws.client("ec2", "lab").associate_address(
        AllocationId=second_ip_cluster.world.addresses["eip"].allocation_id,
        InstanceId=n1.instance_id,
        AllowReassociation=True,
    )
    assert associated_private_ip(aws, second_ip_cluster) == n1.private_ips[0]
    local_reconciler = LocalReconciler(local, second_ip_cluster)
    local_reconciler.send_heartbeats()
    local_reconciler.run_once(1)
    assert associated_private_ip(aws, second_ip_cluster) == n1.private_ips[0], (
        "EC2's data may be stale"
    )
    local_reconciler.run_after_reports(second_ip_cluster.runs("n1"))
    assert associated_private_ip(aws, second_ip_cluster) == n1.private_ips[1]
    assert (second_ip_cluster.holder, second_ip_cluster.address.decision.term) == ("n1", 2)
    assert second_ip_cluster.history()[-1]["rule"]["S"] == "drift"


@pytest.fixture
def missing_ip_cluster(
    aws: AwsEmulator, second_ip_cluster: Cluster, local: LocalArbiter
) -> Cluster:
    """Return the cluster after n2 has lost its second private IP."""
    n2 = second_ip_cluster.world.nodes["n2"]
    aws.client("ec2", "lab").unassign_private_ip_addresses(
        NetworkInterfaceId=n2.interface_id, PrivateIpAddresses=[n2.private_ips[1]]
    )
    local.arbiter = replace(
        local.arbiter, describe_backoff=DescribeBackoff()
    )  # Reset the backoff, because n2 was described a moment ago.
    local.deliver(second_ip_cluster.stands_by("n2", incarnation=2))
    return second_ip_cluster


MISSING_IP_MESSAGE = r"does not have the private IP 10\.0\.1\.\d+"


@pytest.mark.parametrize("force", [False, True])
def test_switchover_is_refused_when_the_target_lacks_the_private_ip(
    missing_ip_cluster: Cluster, local: LocalArbiter, *, force: bool
) -> None:
    """If the request were accepted, the service would move to n2, but the IP could not follow."""
    request = {
        "action": "switchover",
        "cluster": missing_ip_cluster.id,
        "active_node": "n1",
        "target": "n2",
    }
    with pytest.raises(RefusedError, match=MISSING_IP_MESSAGE) as refusal:
        local.call_api({**request, "force": force})
    assert "force" not in str(refusal.value)
