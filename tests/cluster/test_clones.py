"""An IP that follows a clone, and long token timeouts.

A clone already runs on the standby nodes, so they claim the IP as soon as a link fails. Pacemaker
has decided nothing at that time, and `awseip` would wait for the membership, quorum and fencing.
"""

from __future__ import annotations

import time

from tests.cluster.harness.checks import MERGE_SECONDS, is_move_during_merge
from tests.cluster.harness.cluster import Cluster
from tests.cluster.harness.scenario import ONE_MOVE, scenario

PING_SECONDS = 7.5
"""The interval of Corosync's pings, which is a quarter of the long token timeout."""
MIN_LEAD_SECONDS = 4.2
"""More than the 3 s of a challenge, plus the time to report."""
MAX_RESTARTS = 6


def wait_for_pong(cluster: Cluster, node: str, peer: str) -> float:
    """Return the time at which Corosync on a node has received its next pong from a peer."""
    read = f"corosync-cmapctl -m stats -g stats.knet.node{peer[1:]}.link0.rx_pong_packets"
    cluster.run(f'old=$({read}); while [ "$({read})" = "$old" ]; do sleep 0.1; done', node)
    return time.monotonic()


def stagger_pings(cluster: Cluster) -> None:
    """Restart the standby node until it can notice a broken link long before the active node.

    The lab boots all nodes at the same time, so their pings are otherwise in phase.
    """
    active, standby, delay_seconds = cluster.active, cluster.standby, 1.5
    for _ in range(MAX_RESTARTS):
        # With rare pings, the node can be alone after its start, and would then start the service.
        cluster.set_standby_mode(standby, "on")
        pong_at = wait_for_pong(cluster, active, standby)
        cluster.stop_corosync(standby)
        cluster.observe((pong_at + delay_seconds - time.monotonic()) % PING_SECONDS)
        cluster.machines.start(standby)
        cluster.rejoin()
        cluster.set_standby_mode(standby, "off")
        cluster.wait_until_ready()
        pong_at = wait_for_pong(cluster, standby, active)
        lead_seconds = wait_for_pong(cluster, active, standby) - pong_at
        cluster.log(f"{standby} pings {lead_seconds:.1f} s before {active}")
        if MIN_LEAD_SECONDS < lead_seconds < PING_SECONDS - 0.3:
            return
        delay_seconds += lead_seconds - (MIN_LEAD_SECONDS + PING_SECONDS) / 2
    raise AssertionError("The pings are still in phase")


def partition_after_pong(cluster: Cluster) -> None:
    """Disconnect the standby node when the active node needs the most time to notice that."""
    wait_for_pong(cluster, cluster.active, cluster.standby)
    cluster.partition(cluster.standby)


def kill_active_agent(cluster: Cluster) -> None:
    """End the active node's agent, and wait until its report is overdue."""
    if cluster.has_arbiter:
        cluster.kill_agent(cluster.active)
        cluster.observe(12)


def restart_active_agent(cluster: Cluster) -> None:
    if cluster.has_arbiter:
        cluster.start_agent(cluster.active)


def list_disruptions(cluster: Cluster) -> tuple[list[tuple[float, str]], list[float]]:
    """Return the time and the target of each move, and the time of each failed request."""
    names = {node.instance_id: name for name, node in cluster.world.nodes.items()}
    moves = cluster.world.moves(cluster.followed_resource, cluster.started_at)
    attempts = cluster.client.list_attempts(cluster.started_at)
    return (
        [(move.at, names.get(move.to_instance, "")) for move in moves],
        [attempt.at for attempt in attempts if attempt.node is None],
    )


def fail_over(cluster: Cluster) -> None:
    """Cut the active node's power, and wait until another node serves and has a new membership."""
    cluster.power_off(cluster.active)
    cluster.wait_until_served(*(node for node in cluster.nodes if node != cluster.active))
    cluster.wait_for_log(f"Node {cluster.active} state is now lost")


@scenario("clone", has_control=True, downtime_seconds=32, moves=1)
@scenario("long-token-clone", has_control=True, downtime_seconds=65, moves=1)
@scenario("fenced-clone", has_control=True, downtime_seconds=40, moves=1, fenced_nodes=1)
def test_ip_of_clone_fails_over_after_power_loss(cluster: Cluster) -> None:
    fail_over(cluster)


@scenario("clone", has_control=True, downtime_seconds=32, **ONE_MOVE)
@scenario("five-clone", downtime_seconds=38, **ONE_MOVE)
def test_node_without_quorum_leaves_ip_on_a_node_whose_agent_is_dead(cluster: Cluster) -> None:
    """The only move must be the failover at the end."""
    with cluster.expect_no_gap():
        kill_active_agent(cluster)
        cluster.partition(cluster.standby)
        cluster.wait(lambda: not cluster.service.is_active(cluster.standby), "the minority stops")
        cluster.observe(25)
        assert cluster.world.holder() == cluster.active
        restart_active_agent(cluster)
        cluster.rejoin()
        cluster.wait_until_ready()
    fail_over(cluster)


@scenario("clone", downtime_seconds=MERGE_SECONDS, moves=1, restarts=4)
def test_short_partitions_leave_ip_on_a_node_whose_agent_is_dead(cluster: Cluster) -> None:
    """Just before and after its loss of quorum, a node can show quorum as the only member.

    The limits allow only the move during a merge that "Accepted limits" in the architecture page
    describes. The active node has a running agent after such a move, so the scenario ends there.
    """
    kill_active_agent(cluster)
    for node in 2 * [each for each in cluster.nodes if each != cluster.active]:
        cluster.partition(node)
        cluster.observe(7)
        healed_at = time.monotonic()
        cluster.machines.heal()
        cluster.observe(12)
        # Pacemaker can record a failure if the partitions merge while the instance is stopping.
        cluster.run("crm_resource --cleanup")
        cluster.wait(lambda: cluster.has_expected_instances(cluster.active), "all instances run")
        moves, failures = list_disruptions(cluster)
        if moves or failures:
            assert is_move_during_merge(moves, failures, node, healed_at), (moves, failures)
            break
    restart_active_agent(cluster)
    cluster.observe(5)
    assert list_disruptions(cluster) == (moves, failures)


@scenario("fenced-clone", has_control=True, restarts=1, fenced_nodes=1)
def test_loser_of_fence_race_leaves_ip_on_a_node_whose_agent_is_dead(cluster: Cluster) -> None:
    """Both nodes keep quorum. No agent would be left to take the IP back from the fenced node."""
    delays = f"{cluster.active}:30s;{cluster.standby}:0s"
    cluster.run(f"crm_resource --resource fence -p pcmk_delay_base -v '{delays}'")
    cluster.wait_until_idle()
    kill_active_agent(cluster)
    cluster.partition(cluster.standby)
    cluster.wait(lambda: cluster.fencing.fenced, "a node is fenced")
    cluster.observe()
    assert cluster.fencing.fenced == [cluster.standby]
    restart_active_agent(cluster)
    cluster.rejoin()


@scenario("clone")
def test_fallback_leaves_ip_on_a_node_whose_probe_is_slow(cluster: Cluster) -> None:
    """The probe outlasts the interval between the fallback's lookups."""
    agent = "/usr/lib/ocf/resource.d/heartbeat/nginx"
    cluster.run(f"""sed -i '1a [ "$1" = monitor ] && sleep 8' {agent}""", cluster.active)
    cluster.fail_aws_service("lambda")
    cluster.observe()
    cluster.run("crm_resource --refresh")
    cluster.observe()


@scenario("long-token-clone", restarts=MAX_RESTARTS)
def test_ip_of_clone_stays_if_a_link_fails_for_less_than_the_token_timeout(
    cluster: Cluster,
) -> None:
    stagger_pings(cluster)
    for _ in range(3):  # A regular report of the active node can end a challenge by chance.
        partition_after_pong(cluster)
        cluster.observe(21)
        cluster.machines.heal()
        cluster.observe(18)
        assert cluster.world.holder() == cluster.active


@scenario("long-token-web", restarts=1)
def test_ip_of_group_stays_if_the_active_node_notices_a_partition_late(cluster: Cluster) -> None:
    stagger_pings(cluster)
    partition_after_pong(cluster)
    cluster.wait(lambda: cluster.service.is_active(cluster.standby), "a split-brain begins")
    cluster.observe(15)
    cluster.rejoin()
