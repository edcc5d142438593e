"""An address that belongs on the second private address of its node: a node may not have one."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.api.requests import RefusedError
from eip_arbiter.arbitration.ratelimit import DescribeBackoff
from support.cluster_driver import Cluster
from support.local_arbiter import Local
from support.local_reconciler import Watched

from lab.embedded.cloud import EmbeddedAws
from lab.embedded.world import PRIVATE_IP_INDEX_TAG

pytestmark = pytest.mark.long


@pytest.fixture
def second(aws: EmbeddedAws, new_cluster: Any, local: Local) -> Cluster:
    """n1 serves with it; each node has two private addresses."""
    cluster: Cluster = new_cluster(resources=("eip", "vip"))
    ec2 = aws.client("ec2", "lab")
    ec2.release_address(AllocationId=cluster.world.addresses["vip"].allocation_id)
    ec2.create_tags(
        Resources=[cluster.world.addresses["eip"].allocation_id],
        Tags=[{"Key": PRIVATE_IP_INDEX_TAG, "Value": "1"}],
    )
    local.hear(cluster.claims("n1", lost=()))
    local.hear(cluster.stands_by("n2"))
    local.hear(cluster.runs("n1", for_ms=0))
    return cluster


def where(aws: EmbeddedAws, cluster: Cluster) -> str:
    allocation_id = cluster.world.addresses["eip"].allocation_id
    found = aws.client("ec2", "lab").describe_addresses(AllocationIds=[allocation_id])
    return str(found["Addresses"][0]["PrivateIpAddress"])


def test_what_a_person_put_on_the_primary_one_is_put_back_by_the_watch(
    aws: EmbeddedAws, second: Cluster, local: Local
) -> None:
    """The node has the address all the same, so that no report tells of it."""
    n1 = second.world.nodes["n1"]
    assert where(aws, second) == n1.private_ips[1]
    aws.client("ec2", "lab").associate_address(
        AllocationId=second.address.allocation_id,
        InstanceId=n1.instance_id,
        AllowReassociation=True,
    )
    assert where(aws, second) == n1.private_ips[0]
    watched = Watched(local, second)
    watched.calm()
    watched.look(1)
    assert where(aws, second) == n1.private_ips[0], "EC2 may tell of what was before"
    watched.look()
    assert where(aws, second) == n1.private_ips[1]
    assert (second.holder, second.address.term) == ("n1", 1)
    assert second.history("update")[0]["message"]["S"] == (
        f"R031: {second.public_ip} is being moved back to n1: "
        f"EC2 showed it on {n1.private_ips[0]} instead of {n1.private_ips[1]}"
    )
    local.operate({"action": "pause", "cluster": second.id, "minutes": 60})
    second.world.associate("n1")
    watched.look()
    assert where(aws, second) == n1.private_ips[0], "a person is at work"


@pytest.fixture
def short(aws: EmbeddedAws, second: Cluster, local: Local) -> Cluster:
    """n2 has lost its second private address."""
    n2 = second.world.nodes["n2"]
    aws.client("ec2", "lab").unassign_private_ip_addresses(
        NetworkInterfaceId=n2.interface_id, PrivateIpAddresses=[n2.private_ips[1]]
    )
    local.arbiter = replace(
        local.arbiter, describe_backoff=DescribeBackoff()
    )  # it was looked up just now
    local.hear(second.stands_by("n2", incarnation=2))
    return second


LACKS = "has no private address number 1"


def test_no_move_is_accepted_where_the_address_can_never_come(short: Cluster, local: Local) -> None:
    local.hear(short.stands_by("n1"))
    with pytest.raises(RefusedError, match=LACKS):
        local.operate({"action": "move-ip", "cluster": short.id, "target": "n2", "force": True})


def test_a_switchover_there_is_a_persons_word_that_pacemaker_brings_it_along(
    short: Cluster, local: Local
) -> None:
    request = {"action": "switchover", "cluster": short.id, "active_node": "n1", "target": "n2"}
    with pytest.raises(RefusedError, match=f"n2 {LACKS}; `force`"):
        local.operate(request)
    assert local.operate({**request, "force": True})["outcome"] == "accepted"
