"""A cluster that has migrated from `aws-vpc-move-ip` changes its route tables and its IP."""

from __future__ import annotations

from dataclasses import replace

from tests.cluster.harness import IP_RESOURCE
from tests.cluster.harness.cluster import Cluster
from tests.cluster.harness.procedures import (
    Procedure,
    expect_no_down,
    finish_chain,
    leave,
    migrate,
)
from tests.cluster.harness.scenario import scenario
from tools.lab.mailbox import Mailbox

PAGE = "overlay-ip.md"
NEW_IP = "10.99.0.20"


def create_table(cluster: Cluster) -> str:
    ec2, tables = cluster.aws.client("ec2"), cluster.world.overlays[IP_RESOURCE].tables
    (other,) = ec2.describe_route_tables(RouteTableIds=tables[:1])["RouteTables"]
    return str(ec2.create_route_table(VpcId=other["VpcId"])["RouteTable"]["RouteTableId"])


def use_tables(cluster: Cluster, *tables: str) -> None:
    """Make the client depend on the routes of these tables, and wait until each has its route."""
    overlays = cluster.world.overlays
    overlays[IP_RESOURCE] = replace(overlays[IP_RESOURCE], tables=tables)
    cluster.run_reconciler()
    cluster.wait(lambda: cluster.world.holder() == cluster.active, "each table has its route")
    cluster.wait_until_ready()


def open_table_procedure(cluster: Cluster, heading: str, table: str) -> Procedure:
    interface = cluster.world.nodes[cluster.active].interface_id
    return Procedure(cluster, PAGE, heading, {"$TABLE": table, "$INTERFACE": interface})


@scenario("overlay", migrates_from="aws-vpc-move-ip", downtime_seconds=150, moves=2, restarts=2)
def test_route_tables_are_added_and_removed(cluster: Cluster) -> None:
    """Each EC2 call that changes a route takes 1 s, as in all scenarios."""
    migrate(cluster, "--fallback")
    retired, kept = cluster.world.overlays[IP_RESOURCE].tables
    prepared, unprepared = create_table(cluster), create_table(cluster)
    mailbox = Mailbox(cluster.aws)
    with cluster.expect_no_gap(), expect_no_down(cluster):
        page = open_table_procedure(cluster, "Add a route table", prepared)
        page.run("aws ec2 create-route")
        cluster.observe(10)  # The page allows a minute for EC2's lag, which is shorter in the lab.
        page.run("eip-arbiter join", page.find("--fallback"))
        use_tables(cluster, retired, kept, prepared)

        page = open_table_procedure(cluster, "Stop using a route table", retired)
        use_tables(cluster, kept, prepared)
        page.run("aws ec2 delete-tags")
        cluster.observe(10)
        page.run("eip-arbiter join")
        cluster.run_reconciler()
    assert mailbox.receive() == []

    with cluster.expect_no_gap(), expect_no_down(cluster):
        page = open_table_procedure(cluster, "Add a route table", unprepared)
        page.run("eip-arbiter join", page.find("--fallback"))
        use_tables(cluster, kept, prepared, unprepared)
    tables = ",".join(sorted((kept, prepared, unprepared)))
    assert f"Update routing_table of eip to {tables}." in finish_chain(cluster)
    assert cluster.world.route_targets(IP_RESOURCE) == dict.fromkeys(tables.split(","), "n1")


@scenario("overlay", migrates_from="aws-vpc-move-ip", downtime_seconds=220, moves=2, restarts=3)
def test_overlay_ip_is_changed(cluster: Cluster) -> None:
    migrate(cluster)
    old = cluster.world.overlays[IP_RESOURCE]
    leave(cluster)
    for table in old.tables:
        page = open_table_procedure(cluster, "Add a route table", table)
        page.values[old.ip] = NEW_IP
        page.run("aws ec2 create-route")
    page = Procedure(cluster, PAGE, "Change the overlay IP", {"vip": IP_RESOURCE})
    page.run_on_node(cluster.active, "pcs resource update", "--wait")
    cluster.world.overlays[IP_RESOURCE] = replace(old, ip=NEW_IP)
    cluster.client.network.follow_new_address()
    cluster.wait_until_ready()
    migrate(cluster)
    for table in old.tables:
        route = {"RouteTableId": table, "DestinationCidrBlock": old.destination}
        cluster.aws.client("ec2").delete_route(**route)
    finish_chain(cluster)
