"""Follows "Suspend failover" in docs/operations.md. The stock agents are the controls."""

from __future__ import annotations

from tests.cluster.harness.procedures import Procedure, expect_starts, migrate
from tests.cluster.harness.scenario import scenario
from tools.lab.cluster.network import AWS_INTERFACE

NGINX = "nginx -c /etc/nginx/nginx.conf"


def begin_maintenance(cluster):
    cluster.run("pcs property set maintenance-mode=true")
    cluster.observe(3)


def end_maintenance(cluster, node):
    """Refresh at once, end maintenance mode, and require that nothing changes."""
    page = Procedure(cluster, "operations.md", "Suspend failover")
    cluster.wait_until_served(node)
    with expect_starts(cluster, 0, gap_seconds=0):
        page.run_on_node(node, "pcs resource refresh", "--force")
        cluster.observe(1)
        cluster.wait(lambda: f"Started {node}" in cluster.run("crm_mon -1"), "crm_mon shows it")
        cluster.run("pcs property set maintenance-mode=false")
        cluster.wait_until_ready()
    assert cluster.active == node


def move_elastic_ip(cluster):
    old, new = cluster.active, cluster.standby
    begin_maintenance(cluster)
    cluster.run(NGINX, new)
    cluster.world.associate(new, "eip")
    cluster.wait_until_served(new)
    cluster.run(f"{NGINX} -s stop", old)
    if not cluster.has_arbiter:  # The probe of awseip would still find the IP on the old node.
        cluster.observe(cluster.aws.describe_lag_seconds)
    end_maintenance(cluster, new)


def reboot_in_maintenance_mode(cluster):
    begin_maintenance(cluster)
    for node in cluster.nodes:
        cluster.stop_corosync(node)
    cluster.power_off(cluster.active)
    cluster.machines.boot(cluster.active)
    for node in cluster.nodes:
        cluster.machines.start(node)
    cluster.machines.wait_online(seconds=120)
    cluster.wait_until_idle()


@scenario("web", "unordered", migrates_from="awseip", downtime_seconds=120, moves=2)
def test_elastic_ip_stays_where_it_was_moved_or_started_by_hand(cluster):
    move_elastic_ip(cluster)
    migrate(cluster)
    move_elastic_ip(cluster)

    reboot_in_maintenance_mode(cluster)
    cluster.run(NGINX, cluster.active)
    end_maintenance(cluster, cluster.active)

    with expect_starts(cluster, 0, gap_seconds=0):
        cluster.run("pcs resource unmanage website; pcs resource refresh --force")
        cluster.run("pcs resource manage website")


def change_address(cluster, action, node):
    address = f"{cluster.client.network.address}/32"
    cluster.run(f"ip address {action} {address} dev {AWS_INTERFACE}", node)


def move_overlay_ip(cluster, add_address):
    old, new = cluster.active, cluster.standby
    begin_maintenance(cluster)
    cluster.run("crm_resource --force-stop --resource app", old)
    change_address(cluster, "delete", old)
    add_address(new)
    for table in cluster.world.overlays["eip"].tables:
        cluster.aws.client("ec2").replace_route(
            RouteTableId=table,
            DestinationCidrBlock=f"{cluster.client.network.address}/32",
            NetworkInterfaceId=cluster.world.nodes[new].interface_id,
        )
    cluster.run("crm_resource --force-start --resource app", new)
    end_maintenance(cluster, new)


@scenario("hardened-overlay", migrates_from="aws-vpc-move-ip", downtime_seconds=60, moves=1)
def test_overlay_ip_stays_where_it_was_moved_by_hand_under_systemd(cluster):
    migrate(cluster)
    move_overlay_ip(cluster, lambda node: change_address(cluster, "add", node))


@scenario("overlay", migrates_from="aws-vpc-move-ip", downtime_seconds=200, moves=3)
def test_overlay_ip_stays_where_it_was_moved_or_started_by_hand(cluster):
    move_overlay_ip(cluster, lambda node: change_address(cluster, "add", node))
    migrate(cluster)
    move_overlay_ip(cluster, lambda node: change_address(cluster, "add", node))
    force_start = "timeout 15 crm_resource --force-start --resource eip"  # A wait would take 20 s.
    move_overlay_ip(cluster, lambda node: cluster.run(force_start, node))

    reboot_in_maintenance_mode(cluster)
    change_address(cluster, "add", cluster.active)
    cluster.run("crm_resource --force-start --resource app", cluster.active)
    end_maintenance(cluster, cluster.active)

    # An address from the standby node's network configuration is no sign of a move.
    change_address(cluster, "add", cluster.standby)
    begin_maintenance(cluster)
    end_maintenance(cluster, cluster.active)
