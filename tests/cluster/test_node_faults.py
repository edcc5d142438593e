"""A stopped agent, an old failure or a full `/run` on the target does not delay a move."""

from __future__ import annotations

import time

from tests.cluster.harness.procedures import expect_starts, leave, migrate
from tests.cluster.harness.scenario import scenario
from tests.support.real_cluster.late_ip import add_media_server, wait_until_ip_is_advertised
from tests.support.real_cluster.order import move_with_pacemaker

WAIT_SECONDS = 20
"""How long a start waits if it never learns of the IP's arrival."""


def is_agent_active(cluster, node):
    return cluster.run("systemctl is-active eip-agent || true", node).strip() == "active"


@scenario("hardened", migrates_from="default-awseip", downtime_seconds=130, moves=4, restarts=4)
def test_stopped_agent_is_started_unless_it_is_disabled_or_has_left(cluster):
    add_media_server(cluster)
    migrate(cluster)
    old, survivor = cluster.active, cluster.standby
    cluster.run("systemctl stop eip-agent")
    cluster.run("systemctl stop eip-agent", survivor)
    with expect_starts(cluster, 1, gap_seconds=30):
        cluster.stop_corosync(old)
        wait_until_ip_is_advertised(cluster)
    assert is_agent_active(cluster, survivor)
    cluster.machines.start(old)
    cluster.wait_until_ready()

    cluster.run("systemctl disable --now eip-agent", old)
    with expect_starts(cluster, 1, gap_seconds=35):
        move_with_pacemaker(cluster)  # The other node is the witness.
    assert not is_agent_active(cluster, old)
    cluster.run("systemctl enable --now eip-agent", old)
    cluster.wait_until_ready()

    leave(cluster)
    move_with_pacemaker(cluster)
    assert [node for node in cluster.nodes if is_agent_active(cluster, node)] == []


@scenario("hardened", migrates_from="awseip", downtime_seconds=45, moves=1, restarts=1)
def test_survivor_of_a_power_loss_starts_its_stopped_agent(cluster):
    migrate(cluster)
    cluster.run("systemctl stop eip-agent", cluster.standby)
    cluster.power_off(cluster.active)
    cluster.wait_until_served(cluster.standby)


def measure_move(cluster):
    since = time.monotonic()
    move_with_pacemaker(cluster)
    return max(cluster.measure_gaps(since))


@scenario("web", migrates_from="awseip", downtime_seconds=80, moves=4, restarts=4)
def test_old_failure_and_full_disk_do_not_delay_a_move(cluster):
    migrate(cluster)
    first, second = cluster.active, cluster.standby
    cluster.run("pcs resource meta eip migration-threshold=1")
    cluster.run("pcs resource update eip op monitor interval=3s; rm /run/Dummy-eip.state", first)
    cluster.wait_until_served(second)
    cluster.wait_until_idle()
    cluster.run("pcs resource meta eip migration-threshold=INFINITY")
    cluster.wait_until_ready()
    assert measure_move(cluster) < WAIT_SECONDS - 5
    cluster.run("crm_resource --cleanup")
    cluster.wait_until_ready()

    fill = "mount -o remount,size=$(df --output=used /run | tail -1 | tr -d ' ')k /run"
    cluster.run(f"{fill}; cat /dev/zero > /run/filler || true", second)
    cluster.observe(13)
    since = time.monotonic()
    cluster.ban(first)
    cluster.wait_until_served(second)
    cluster.run("rm /run/filler; mount -o remount,size=200m /run", second)
    assert max(cluster.measure_gaps(since)) < WAIT_SECONDS - 5
    assert not [each for each in cluster.pacemaker.list_failed_actions() if each.startswith("eip")]
    # nginx itself has failed, because it could not write its process ID, so it moves back.
    cluster.run("crm_resource --clear --resource website")
