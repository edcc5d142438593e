"""What `test_partitions.py` shares with other tests."""

from __future__ import annotations

from tests.cluster.harness.cluster import Cluster
from tests.cluster.harness.services.web import SlowService

# The nodes exchange these attributes in a merge. Pacemaker itself sets the first one.
NODE_ATTRIBUTES = ("#feature-set", "eip-arbiter-instance")


def partition_until_cluster_reacts(cluster: Cluster) -> None:
    """Disconnect the standby node, and wait until it is fenced or starts the service."""
    cluster.partition(cluster.standby)
    if cluster.fencing.is_enabled:
        cluster.wait(lambda: cluster.fencing.fenced, "a node is fenced")
    else:
        resource = cluster.service.resource
        cluster.wait_for_log(f"Result of start operation for {resource} on {cluster.standby}")


def merge(cluster: Cluster, dc: str = "") -> None:
    """End the partition, and observe the merged cluster. `dc` must be its DC, if given."""
    cluster.rejoin()
    cluster.observe()
    view = cluster.machines.view(cluster.active)
    assert view
    assert dc in ("", view.dc), "The other node has won the election"


def merge_without_late_attributes(cluster: Cluster) -> None:
    """End the partition, and keep late node attributes from restarting the service.

    Node attributes sometimes arrive just after the merge's transition has begun, and abort it.
    Pacemaker then restarts a resource that is ordered after another, which is an accepted limit.
    `SlowService` starts after the IP's resource, so its transition must wait for the attributes.
    """
    if isinstance(cluster.service, SlowService):
        with cluster.pacemaker.pause_scheduler():
            cluster.rejoin()
            cluster.wait(
                lambda: all(map(cluster.pacemaker.is_set_on_all_nodes, NODE_ATTRIBUTES)),
                "the nodes have exchanged their attributes",
            )
        cluster.observe()
    else:
        merge(cluster)
