"""Route tables as far as overlay addresses need them: moto's corrections, and faults."""

from __future__ import annotations

import time
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest
from botocore.exceptions import ClientError

from tools.lab.emulator.world import World

if TYPE_CHECKING:
    from tools.lab.emulator.cloud import AwsEmulator

VIP = "10.99.0.10"


@pytest.fixture
def world(aws: AwsEmulator, tmp_path: Path) -> World:
    return World(aws, tmp_path / "metadata", resources=(), overlays={"vip": VIP}, tables=4)


def tables_of(world: World) -> tuple[str, ...]:
    return world.overlays["vip"].tables


def lead(aws: AwsEmulator, world: World, table: str, node: str, **more: Any) -> None:
    aws.client("ec2", "n1").replace_route(
        RouteTableId=table,
        DestinationCidrBlock=f"{VIP}/32",
        NetworkInterfaceId=world.nodes[node].interface_id,
        **more,
    )


def route(aws: AwsEmulator, table: str, destination: str = f"{VIP}/32") -> dict[str, Any]:
    """The route as EC2 describes it; empty for none."""
    (found,) = aws.client("ec2").describe_route_tables(RouteTableIds=[table])["RouteTables"]
    return next((r for r in found["Routes"] if destination in r.values()), {})


def test_each_table_is_that_of_a_subnet_and_leads_to_the_first_node(
    aws: AwsEmulator, world: World
) -> None:
    found = aws.client("ec2").describe_route_tables(RouteTableIds=list(tables_of(world)))
    subnets = [one["SubnetId"] for t in found["RouteTables"] for one in t["Associations"]]
    assert len(set(subnets)) == len(tables_of(world)) == 4
    assert world.holder("vip") == "n1"
    assert [move.to_instance for move in world.moves("vip")] == [world.nodes["n1"].instance_id]


def test_packets_to_other_addresses_are_checked_neither_by_instance_nor_by_interface(
    aws: AwsEmulator, world: World
) -> None:
    ids = [world.nodes["n1"].instance_id]
    answer = aws.client("ec2").describe_instances(InstanceIds=ids)
    instance = answer["Reservations"][0]["Instances"][0]
    checks = {instance["SourceDestCheck"], instance["NetworkInterfaces"][0]["SourceDestCheck"]}
    assert checks == {False}


def test_an_address_is_nowhere_while_its_tables_differ(aws: AwsEmulator, world: World) -> None:
    since = aws.journal.now()
    first, *others = tables_of(world)
    lead(aws, world, first, "n2")
    assert world.route_targets("vip") == {first: "n2", **dict.fromkeys(others, "n1")}
    assert world.holder("vip") is None
    for table in others:
        lead(aws, world, table, "n2")
    assert world.holder("vip") == "n2"
    n1, n2 = (world.nodes[name].instance_id for name in ("n1", "n2"))
    moved = [(move.from_instance, move.to_instance) for move in world.moves("vip", since)]
    assert moved == [(n1, ""), ("", n2)]
    assert {entry.principal for entry in aws.journal.reroutes(since=since)} == {"n1"}


def test_a_dry_run_changes_nothing(aws: AwsEmulator, world: World) -> None:
    with pytest.raises(ClientError, match="DryRunOperation"):
        lead(aws, world, tables_of(world)[0], "n2", DryRun=True)
    assert world.holder("vip") == "n1"


def test_a_route_is_created_once_and_replaced_where_it_is(aws: AwsEmulator, world: World) -> None:
    ec2, table = aws.client("ec2"), tables_of(world)[0]
    named = {"RouteTableId": table, "DestinationCidrBlock": f"{VIP}/32"}
    target = {"NetworkInterfaceId": world.nodes["n2"].interface_id}
    with pytest.raises(ClientError, match="RouteAlreadyExists"):
        ec2.create_route(**named, **target)
    assert world.route_targets("vip")[table] == "n1"
    ec2.delete_route(**named)
    assert world.route_targets("vip")[table] == ""
    with pytest.raises(ClientError, match="There is no route defined"):
        ec2.replace_route(**named, **target)
    ec2.create_route(**named, **target)
    assert world.route_targets("vip")[table] == "n2"


def test_a_prefix_list_is_a_destination_of_its_own(aws: AwsEmulator, world: World) -> None:
    ec2, table = aws.client("ec2"), tables_of(world)[0]
    made = ec2.create_managed_prefix_list(
        PrefixListName="vips", MaxEntries=2, AddressFamily="IPv4", Entries=[{"Cidr": f"{VIP}/32"}]
    )
    listed = made["PrefixList"]["PrefixListId"]
    named = {"RouteTableId": table, "DestinationPrefixListId": listed}
    ec2.create_route(**named, NetworkInterfaceId=world.nodes["n1"].interface_id)
    ec2.replace_route(**named, NetworkInterfaceId=world.nodes["n2"].interface_id)
    assert route(aws, table, listed)["NetworkInterfaceId"] == world.nodes["n2"].interface_id
    assert route(aws, table)["NetworkInterfaceId"] == world.nodes["n1"].interface_id


def test_descriptions_may_lag_behind_a_change(aws: AwsEmulator, world: World) -> None:
    changed, deleted, created, _ = tables_of(world)
    named = {"RouteTableId": created, "DestinationCidrBlock": "10.99.0.11/32"}
    time.sleep(0.3)
    aws.faults.describe_lag_seconds = 0.3
    lead(aws, world, changed, "n2")
    lead(aws, world, changed, "n1")
    lead(aws, world, changed, "n2")
    aws.client("ec2").delete_route(RouteTableId=deleted, DestinationCidrBlock=f"{VIP}/32")
    aws.client("ec2").create_route(**named, NetworkInterfaceId=world.nodes["n1"].interface_id)
    n1, n2 = (world.nodes[name].interface_id for name in ("n1", "n2"))
    assert [route(aws, table).get("NetworkInterfaceId") for table in (changed, deleted)] == [n1, n1]
    assert route(aws, created, "10.99.0.11/32") == {}
    assert world.route_targets("vip")[changed] == "n2", "what is in force is not late"
    aws.faults.clear()
    assert route(aws, changed)["NetworkInterfaceId"] == n2
    assert route(aws, deleted) == {}
    assert route(aws, created, "10.99.0.11/32")["NetworkInterfaceId"] == n1


def test_a_route_names_its_instance_and_is_a_black_hole_when_that_stops(
    aws: AwsEmulator, world: World
) -> None:
    table, node = tables_of(world)[0], world.nodes["n1"]
    assert (route(aws, table)["InstanceId"], route(aws, table)["State"]) == (
        node.instance_id,
        "active",
    )
    aws.set_instance_state(node.instance_id, "stopped")
    assert route(aws, table)["State"] == "blackhole"


@pytest.mark.parametrize(
    ("mode", "code"), [("error", "Refused"), ("throttle", "RequestLimitExceeded")]
)
def test_changes_of_one_table_fail_and_those_of_the_others_do_not(
    aws: AwsEmulator, world: World, mode: Any, code: str
) -> None:
    refused, other, *_ = tables_of(world)
    aws.faults.set(mode, service="ec2", resource=refused, code="Refused", status=400)
    with pytest.raises(ClientError, match=code):
        lead(aws, world, refused, "n2")
    lead(aws, world, other, "n2")
    assert (world.route_targets("vip")[refused], world.route_targets("vip")[other]) == ("n1", "n2")


def test_a_change_of_one_table_is_answered_late(aws: AwsEmulator, world: World) -> None:
    late, other, *_ = tables_of(world)
    fault = aws.faults.set("slow", operation="ReplaceRoute", resource=late, seconds=0.2)
    lead(aws, world, other, "n2")
    assert fault.hits == 0
    began = time.monotonic()
    lead(aws, world, late, "n2")
    assert time.monotonic() - began >= 0.2
    assert world.route_targets("vip")[late] == "n2"
