"""Partitions, and what the client sees when they merge or when a node dies during one.

Pacemaker prefers n1 if a resource is active on multiple nodes, so n2 has the IP at each merge.
Without fencing, the standby node also starts the service during a partition, which counts as one
restart although no client reaches it.
"""

from __future__ import annotations

import pytest

from tests.cluster.harness.cluster import Cluster
from tests.cluster.harness.observer import NO_RECOVERY_SECONDS
from tests.cluster.harness.scenario import ONE_MOVE, scenario
from tests.cluster.harness.services.web import SlowService
from tests.support.real_cluster.partitions import (
    merge,
    merge_without_late_attributes,
    partition_until_cluster_reacts,
)

# Longer than the monitor interval of `awseip`, whose two instances then compete for the IP.
PARTITION_SECONDS = 25
# Corosync detects a partition after 3 s, and Pacemaker reacts about 4 s later.
SHORT_PARTITION_SECONDS = 8
# After this long without DynamoDB, an agent no longer regards its copy of the state as current.
STALE_STATE_SECONDS = 12


@scenario("web", "ordered", active_node="n2", restarts=1)
@scenario("ordered-delay", has_control=True, has_tuned_control=True, active_node="n2", restarts=1)
@scenario("reference", "defaults", "two-ips", "overlay", active_node="n2", restarts=1)
@scenario("postgres", has_control=True, fenced_nodes=1)
def test_client_notices_nothing_of_partition_and_merge(cluster: Cluster) -> None:
    partition_until_cluster_reacts(cluster)
    cluster.observe(PARTITION_SECONDS)
    merge_without_late_attributes(cluster)


@scenario("quorum-device", active_node="n2", downtime_seconds=30, **ONE_MOVE)
@scenario(
    "ordered-quorum-device", has_control=True, active_node="n2", downtime_seconds=30, **ONE_MOVE
)
def test_service_follows_the_vote_of_a_quorum_device(cluster: Cluster) -> None:
    """The device votes for the lowest node ID, so the healthy active node must stop the service."""
    if cluster.is_control:
        # The stop of `awseip` fails if the other node takes the IP meanwhile. Without fencing,
        # Pacemaker then blocks the service, which is a result to record and not a timeout.
        cluster.max_downtime_seconds = NO_RECOVERY_SECONDS
    partition_until_cluster_reacts(cluster)
    cluster.wait_until_served(cluster.standby)
    merge(cluster)


@pytest.mark.parametrize("dc", ["n1", "n2"])
@pytest.mark.parametrize("lead_seconds", [0, STALE_STATE_SECONDS])
@scenario("no-fallback", "defaults-no-fallback", active_node="n2", restarts=1)
def test_client_notices_nothing_of_merge_while_dynamodb_is_down(
    cluster: Cluster, dc: str, lead_seconds: int
) -> None:
    """With the fallback, the standby node would take the IP once. See `test_fallback`."""
    cluster.pacemaker.favor_in_elections(dc)
    cluster.fail_aws_service("dynamodb")
    cluster.observe(lead_seconds)
    partition_until_cluster_reacts(cluster)
    cluster.observe(5)
    merge(cluster, dc)


@scenario("postgres", fenced_nodes=1)
def test_client_notices_nothing_of_fencing_while_dynamodb_is_down(cluster: Cluster) -> None:
    cluster.fail_aws_service("dynamodb")
    partition_until_cluster_reacts(cluster)
    merge(cluster)


@scenario("web", in_ci=True, active_node="n2", restarts=1)
@scenario("defaults", active_node="n2", restarts=1)
def test_client_notices_nothing_of_short_partition(cluster: Cluster) -> None:
    cluster.partition(cluster.standby)
    cluster.observe(SHORT_PARTITION_SECONDS)
    merge(cluster)


@scenario("web", "defaults", active_node="n2", restarts=1)
def test_client_notices_nothing_of_short_partition_without_aws(cluster: Cluster) -> None:
    cluster.block_aws(*cluster.nodes)
    cluster.partition(cluster.standby)
    cluster.observe(SHORT_PARTITION_SECONDS)
    merge(cluster)


@pytest.mark.parametrize("dc", ["n1", "n2"])
@scenario("web", "defaults", downtime_seconds=14, **ONE_MOVE)
def test_isolated_active_node_rejoins_without_a_gap(cluster: Cluster, dc: str) -> None:
    cluster.pacemaker.favor_in_elections(dc)
    cluster.block_aws(cluster.active)
    cluster.partition(cluster.active)
    cluster.wait_until_served(cluster.standby)
    with cluster.expect_no_gap():
        cluster.observe(2)
        cluster.block_aws(cluster.standby)
        merge(cluster, dc)
    assert cluster.list_service_nodes() == [cluster.standby]


# Without a group, the service may restart once at the merge.
@scenario("overlay", downtime_seconds=50, moves=1, restarts=2)
# The isolated primary accepts writes until it is fenced, and replication is asynchronous.
@scenario("postgres", downtime_seconds=35, lost_writes=600, fenced_nodes=1, **ONE_MOVE)
def test_standby_node_takes_over_from_isolated_active_node(cluster: Cluster) -> None:
    cluster.block_aws(cluster.active)
    cluster.partition(cluster.active)
    cluster.wait_until_served(cluster.standby)
    merge(cluster)
    cluster.wait_until_served(cluster.standby)


@scenario("web", downtime_seconds=20, **ONE_MOVE)
@scenario("ordered", has_control=True, downtime_seconds=20, **ONE_MOVE)
@scenario("defaults", downtime_seconds=20, **ONE_MOVE)
def test_service_fails_over_after_partition_and_power_loss(cluster: Cluster) -> None:
    """The node that serves clients loses power. With `awseip`, that is the former standby node."""
    partition_until_cluster_reacts(cluster)
    cluster.observe(2)
    cluster.wait_until_served()
    serving_node = str(cluster.world.holder())
    cluster.power_off(serving_node)
    cluster.wait_until_served(*(node for node in cluster.nodes if node != serving_node))


@scenario(
    "postgres", has_control=True, downtime_seconds=85, lost_writes=70, fenced_nodes=1, **ONE_MOVE
)
def test_replica_takes_over_after_partition_and_power_loss(cluster: Cluster) -> None:
    cluster.partition(cluster.standby)
    cluster.observe(5)  # The primary has not yet noticed the partition, so it fences no node.
    cluster.power_off(cluster.active)
    cluster.wait_until_served(cluster.standby)


@scenario("two-ips", downtime_seconds=60, moves=1, restarts=2)
def test_ip_leaves_partition_whose_service_is_down(cluster: Cluster) -> None:
    """The followed resource stays started on the active node, because it is first in its group."""
    partition_until_cluster_reacts(cluster)
    cluster.get_service(SlowService).break_start(cluster.active)
    cluster.service.crash(cluster.active)
    cluster.wait_until_served(cluster.standby)
    cluster.observe(5)
    merge(cluster)  # Pacemaker restarts the rest of a group that is partly active on both nodes.


@scenario("web", "defaults", downtime_seconds=42, **ONE_MOVE)
def test_survivor_gets_the_ip_although_it_cannot_run_a_colocated_resource(cluster: Cluster) -> None:
    cluster.run("pcs resource create backup ocf:pacemaker:Dummy --disabled")
    cluster.run("pcs constraint colocation add backup with website")
    cluster.run(f"crm_resource --ban --resource backup --node {cluster.standby}")
    cluster.run("pcs resource enable backup --wait")
    partition_until_cluster_reacts(cluster)
    cluster.observe()
    cluster.power_off(cluster.active)
    cluster.wait_until_served(cluster.standby)
    cluster.run("crm_resource --clear --resource backup")


@scenario("three-web", downtime_seconds=30, moves=1, restarts=2)
def test_resumed_node_leaves_ip_on_a_node_whose_agent_is_dead(cluster: Cluster) -> None:
    """The resumed node claims the IP, because its Pacemaker does not show the failover yet."""
    cluster.machines.freeze(cluster.active)
    cluster.wait_until_served(*(node for node in cluster.nodes if node != cluster.active))
    cluster.observe(5)
    successor = str(cluster.world.holder())
    cluster.kill_agent(successor)
    cluster.observe(13)
    cluster.machines.thaw(cluster.active)
    cluster.observe(25)
    cluster.start_agent(successor)


@scenario("quorum-device")
def test_node_without_the_vote_of_a_quorum_device_confirms_no_outage(cluster: Cluster) -> None:
    """The active node has the vote and serves, but its agent is dead."""
    cluster.kill_agent(cluster.active)
    cluster.partition(cluster.standby)
    cluster.observe(45)
    cluster.run_reconciler()
    assert cluster.read_status()["addresses"][0]["serving"] == "unknown"
    cluster.start_agent(cluster.active)
    merge(cluster)
