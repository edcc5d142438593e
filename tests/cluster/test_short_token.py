"""A token timeout of 1000 ms without fencing, which docs/operations.md offers as a recipe.

With that timeout, a short fault is enough to split the cluster. The standby node then starts the
service too, which counts as a restart although no client reaches it. Pacemaker prefers n1 if a
resource is active on multiple nodes, so n2 has the IP in such scenarios.
"""

import pytest

from tests.cluster.harness.observer import NO_RECOVERY_SECONDS
from tests.cluster.harness.procedures import Procedure
from tests.cluster.harness.scenario import ONE_MOVE, scenario
from tools.lab.cluster import network

BREAK_SECONDS = (2, 3.5, 5, 6.5, 8, 10)
SPLITS = {"active_node": "n2", "restarts": 2 * len(BREAK_SECONDS)}


def wait_until_merged(cluster):
    cluster.rejoin()
    cluster.observe(3)  # After a short break, Pacemaker may only just be noticing the split.
    cluster.wait(lambda: len(cluster.list_service_nodes()) == 1, "one node runs the service")
    cluster.wait_until_idle()
    cluster.observe(3)


def break_links(cluster):
    for seconds in BREAK_SECONDS:
        if cluster.is_control:  # A service that stays down is a result, and not a timeout.
            cluster.max_downtime_seconds = sum(cluster.measure_gaps()) + NO_RECOVERY_SECONDS
        cluster.partition(cluster.standby)
        cluster.observe(seconds)
        if cluster.is_control:  # It might never settle.
            cluster.rejoin()
            cluster.observe(25)
            cluster.wait_until_served()
        else:
            wait_until_merged(cluster)


@scenario("unordered", "short-token", has_control=True, downtime_seconds=30, **ONE_MOVE)
@scenario("short-token-ordered", "short-token-auto-assigned", downtime_seconds=30, **ONE_MOVE)
def test_power_loss(cluster):
    cluster.power_off(cluster.active)
    cluster.wait_until_served(cluster.standby)
    cluster.observe(3)


@scenario("unordered", downtime_seconds=20, **ONE_MOVE)
def test_recipe_changes_the_timeout_without_a_gap(cluster):
    page = Procedure(cluster, "operations.md", "Fail over faster")
    with cluster.expect_no_gap():
        for node in cluster.nodes:
            cluster.run("sed -i 's/token: 3000/token: 1000/' /etc/corosync/corosync.conf", node)
        page.run_on_node(cluster.active, "sudo corosync-cfgtool")
        for node in cluster.nodes:
            cluster.wait(
                lambda node=node: "= 1000" in page.run_on_node(node, "sudo corosync-cmapctl"),
                "the timeout has changed",
            )
        cluster.observe(10)
    cluster.power_off(cluster.active)
    cluster.wait_until_served(cluster.standby)


@scenario("short-token", has_control=True, downtime_seconds=5, **SPLITS)
@scenario("short-token-ordered", "short-token-auto-assigned", downtime_seconds=5, **SPLITS)
def test_broken_links(cluster):
    break_links(cluster)


@pytest.mark.parametrize("aws_service", ["lambda", "dynamodb"])
@scenario("short-token", downtime_seconds=60, moves=12, **SPLITS)
def test_broken_links_while_the_arbiter_is_down(cluster, aws_service):
    cluster.fail_aws_service(aws_service)
    break_links(cluster)
    cluster.wait_until_served()
    cluster.restore_aws()


@pytest.mark.parametrize("share", [0.1, 0.4])
@scenario("short-token", downtime_seconds=5, active_node="n2", restarts=30)
def test_packet_loss(cluster, share):
    match = f"{network.match_ring_traffic()} -m statistic --mode random --probability {share}"
    pids = [cluster.machines.node(node).pid for node in cluster.nodes]
    for pid in pids:
        network.block_input(pid, match)
    cluster.observe(60)
    lost_packets = [network.unblock_input(pid, match) for pid in pids]
    assert all(lost_packets)
    wait_until_merged(cluster)


@scenario("short-token", downtime_seconds=5, **SPLITS)
def test_stalled_standby_node(cluster):
    for seconds in BREAK_SECONDS:
        cluster.machines.freeze(cluster.standby)
        cluster.observe(seconds)
        cluster.machines.thaw(cluster.standby)
        cluster.observe(3)
        wait_until_merged(cluster)


def stall_active_node(cluster, seconds):
    cluster.machines.freeze(cluster.active)
    cluster.observe(seconds)
    cluster.machines.thaw(cluster.active)
    cluster.observe(3)
    wait_until_merged(cluster)


@pytest.mark.parametrize("seconds", [2, 8])
@scenario("short-token", active_node="n2", downtime_seconds=25, moves=1, restarts=2)
def test_stalled_active_node(cluster, seconds):
    stall_active_node(cluster, seconds)


@scenario("short-token", active_node="n2", downtime_seconds=25, moves=2, restarts=2)
def test_stall_of_the_active_node_ends_during_the_move(cluster):
    """Pacemaker can choose the copy to keep before the new active node has set its preference."""
    stall_active_node(cluster, 4)


@scenario("short-token", needs_idle_machine=True, downtime_seconds=5, **SPLITS)
def test_busy_cpu(cluster):
    loop = ["timeout", "45", "sh", "-c", "for i in $(seq 8); do yes >/dev/null & done; wait"]
    for node in cluster.nodes:
        cluster.machines.spawn(node, loop, log="busy")
    cluster.observe(50)
    wait_until_merged(cluster)
