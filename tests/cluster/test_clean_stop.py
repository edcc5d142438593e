"""A clean stop of all nodes is DOWN, although Pacemaker can exit before a poll has seen the stop.

`test_alerts.py` has the opposite case, in which maintenance mode leaves the service running.
"""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor

from tests.cluster.harness.cluster import Cluster
from tests.cluster.harness.scenario import ONE_MOVE, scenario
from tests.docs.pages import read_blocks
from tests.support.real_cluster.emails import wait_for_email
from tools.lab.deployment import CLUSTER_ID
from tools.lab.mailbox import Mailbox


def stop_all_nodes(cluster: Cluster) -> None:
    """Stop the nodes at the same time, as `pcs cluster stop --all` does."""
    with ThreadPoolExecutor(len(cluster.nodes)) as pool:
        list(pool.map(cluster.stop_corosync, cluster.nodes))


def expect_down_until_restart(cluster: Cluster, mailbox: Mailbox) -> None:
    def has_left(node: dict[str, object]) -> bool:
        return node["pacemaker"] == "offline"

    cluster.wait(lambda: all(map(has_left, cluster.read_status()["nodes"])), "all nodes have left")
    status = cluster.read_status()
    assert status["state"] == "down", status["message"]
    assert wait_for_email(cluster, mailbox, "DOWN").subject.startswith("DOWN")
    for node in cluster.nodes:
        cluster.machines.start(node)
    cluster.wait_until_ready()
    wait_for_email(cluster, mailbox, "is serving again")


@scenario("web", "three-web", downtime_seconds=120, moves=2, restarts=2, down_alerts=1)
@scenario("postgres", downtime_seconds=180, moves=2, restarts=2, down_alerts=1)
def test_stop_of_all_nodes_is_down(cluster: Cluster) -> None:
    mailbox = Mailbox(cluster.aws)
    stop_all_nodes(cluster)
    expect_down_until_restart(cluster, mailbox)


@scenario("web", downtime_seconds=120, moves=2, restarts=2, down_alerts=1)
def test_stop_of_all_nodes_is_down_under_a_silence(cluster: Cluster) -> None:
    mailbox = Mailbox(cluster.aws)
    assert cluster.run_cli("silence", CLUSTER_ID, "--for=2h").returncode == 0
    stop_all_nodes(cluster)
    expect_down_until_restart(cluster, mailbox)


@scenario("web", "defaults", downtime_seconds=120, down_alerts=1, **ONE_MOVE)
@scenario("slow-clone", downtime_seconds=120, moves=1, restarts=2, down_alerts=1)
def test_stop_of_the_last_node_is_down(cluster: Cluster) -> None:
    """The clone has no delay here, so it usually stops before a poll has seen the shutdown."""
    mailbox = Mailbox(cluster.aws)
    cluster.stop_corosync(cluster.standby)
    cluster.observe()  # The agent returns to its slowest polls.
    cluster.stop_corosync(cluster.active)
    expect_down_until_restart(cluster, mailbox)


@scenario("defaults", downtime_seconds=150, down_alerts=1, **ONE_MOVE)
@scenario("fenced-web", downtime_seconds=200, down_alerts=1, fenced_nodes=1, **ONE_MOVE)
def test_runbook_helps_a_node_that_waits_for_its_peer(cluster: Cluster) -> None:
    (end_wait,) = read_blocks("runbook.md", "Down")
    mailbox, survivor = Mailbox(cluster.aws), cluster.standby
    for node in (survivor, cluster.active):
        cluster.power_off(node)
    cluster.machines.power_on(survivor)
    email = wait_for_email(cluster, mailbox, f"{survivor} has no quorum")
    assert "Activity blocked" in cluster.run(f"{email.commands[0]} || true", survivor)
    assert "no quorum" in cluster.run("! eip-agent doctor", survivor)
    cluster.run(end_wait.text, survivor)
    cluster.wait_until_served(survivor)
    wait_for_email(cluster, mailbox, "is serving again")
