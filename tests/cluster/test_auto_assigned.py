"""Nodes that reach AWS only through their auto-assigned public IPv4 addresses.

A node has no access to AWS for 6 s after it gets the Elastic IP, and for 180 s after it loses that
IP. `test_failover` stops Corosync on this network.
"""

from __future__ import annotations

import time

from tests.cluster.harness.cluster import Cluster
from tests.cluster.harness.scenario import ONE_MOVE, scenario
from tests.support.real_cluster.partitions import merge, partition_until_cluster_reacts


@scenario("auto-assigned", downtime_seconds=20, moves=2, restarts=2)
def test_switchover_and_move_back_work_before_the_new_address_arrives(cluster: Cluster) -> None:
    cluster.switch_over()
    cluster.observe(30)
    assert "new public IPv4 address" in cluster.read_status()["message"]
    cluster.ban(cluster.standby)
    cluster.wait_until_served(cluster.active)


@scenario("auto-assigned", downtime_seconds=30, **ONE_MOVE)
def test_ip_moves_after_power_loss(cluster: Cluster) -> None:
    cluster.power_off(cluster.active)
    cluster.wait_until_served(cluster.standby)
    cluster.observe()


@scenario("auto-assigned", downtime_seconds=35, **ONE_MOVE)
def test_ip_moves_after_power_loss_without_lambda(cluster: Cluster) -> None:
    cluster.fail_aws_service("lambda")
    cluster.power_off(cluster.active)
    cluster.wait_until_served(cluster.standby)
    cluster.observe()


@scenario("auto-assigned", active_node="n2", restarts=1)
def test_client_notices_nothing_of_partition_and_merge(cluster: Cluster) -> None:
    partition_until_cluster_reacts(cluster)
    cluster.observe()
    merge(cluster)


@scenario("auto-assigned-web", has_control=True, downtime_seconds=220, moves=2, restarts=2)
def test_failover_soon_after_a_move_waits_for_the_new_address(cluster: Cluster) -> None:
    """No node reaches AWS, so neither solution learns that the survivor needs the IP."""
    cluster.ban(cluster.active)
    cluster.wait_until_served(cluster.standby)
    cluster.run("pcs resource clear website")
    cluster.observe(25)
    cluster.power_off(cluster.standby)
    cluster.observe(1)
    cluster.wait_until_served(cluster.active)
    cluster.log(f"The client's gaps were {cluster.measure_gaps()} s")


@scenario("auto-assigned-web", has_control=True, downtime_seconds=30, moves=2)
def test_ip_returns_after_a_manual_move(cluster: Cluster) -> None:
    """The move disconnects the node that runs the service from AWS."""
    cluster.world.associate(cluster.standby, cluster.followed_resource)
    cluster.observe(3)
    cluster.wait_until_served()


@scenario("auto-assigned-web", downtime_seconds=60, moves=4)
def test_ip_returns_after_a_disassociation(cluster):
    """The node loses its access to AWS with the IP, so it cannot report the loss."""
    cluster.observe()
    ec2, ips = cluster.aws.client("ec2"), [cluster.client.network.address]
    for _ in range(2):  # The second time, the node has yet to report again.
        since = time.monotonic()
        (address,) = ec2.describe_addresses(PublicIps=ips)["Addresses"]
        ec2.disassociate_address(AssociationId=address["AssociationId"])
        cluster.observe(3)
        cluster.wait_until_served()
        assert max(cluster.measure_gaps(since)) < 30
        cluster.observe(2)
