"""Tests of the corrections to moto's route tables, and of faults that affect one table."""

from __future__ import annotations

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
    world = World(aws, tmp_path / "metadata", resources=(), overlays={"vip": VIP}, tables=4)
    world.enable_fallback()
    return world


def get_tables(world: World) -> tuple[str, ...]:
    return world.overlays["vip"].tables


def replace_route(aws: AwsEmulator, world: World, table: str, node: str, **options: Any) -> None:
    aws.client("ec2", "n1").replace_route(
        RouteTableId=table,
        DestinationCidrBlock=f"{VIP}/32",
        NetworkInterfaceId=world.nodes[node].interface_id,
        **options,
    )


def describe_route(aws: AwsEmulator, table: str, destination: str = f"{VIP}/32") -> dict[str, Any]:
    """Return the route as EC2 describes it, or an empty dict if it does not exist."""
    (result,) = aws.client("ec2").describe_route_tables(RouteTableIds=[table])["RouteTables"]
    return next((r for r in result["Routes"] if destination in r.values()), {})


def test_each_table_has_own_subnet_and_initially_routes_to_first_node(
    aws: AwsEmulator, world: World
) -> None:
    result = aws.client("ec2").describe_route_tables(RouteTableIds=list(get_tables(world)))
    subnets = [
        association["SubnetId"] for t in result["RouteTables"] for association in t["Associations"]
    ]
    assert len(set(subnets)) == len(get_tables(world)) == 4
    assert world.holder("vip") == "n1"
    assert [move.to_instance for move in world.moves("vip")] == [world.nodes["n1"].instance_id]


def test_source_dest_check_is_shared_by_instance_and_interface(
    aws: AwsEmulator, world: World
) -> None:
    ids = [world.nodes["n1"].instance_id]
    response = aws.client("ec2").describe_instances(InstanceIds=ids)
    instance = response["Reservations"][0]["Instances"][0]
    checks = {instance["SourceDestCheck"], instance["NetworkInterfaces"][0]["SourceDestCheck"]}
    assert checks == {False}


def test_overlay_ip_has_no_holder_while_tables_differ(aws: AwsEmulator, world: World) -> None:
    since = aws.journal.now()
    first, *others = get_tables(world)
    replace_route(aws, world, first, "n2")
    assert world.route_targets("vip") == {first: "n2", **dict.fromkeys(others, "n1")}
    assert world.holder("vip") is None
    for table in others:
        replace_route(aws, world, table, "n2")
    assert world.holder("vip") == "n2"
    n1, n2 = (world.nodes[name].instance_id for name in ("n1", "n2"))
    moved = [(move.from_instance, move.to_instance) for move in world.moves("vip", since)]
    assert moved == [(n1, ""), ("", n2)]
    assert {entry.principal for entry in aws.journal.reroutes(since=since)} == {"n1"}


def test_dry_run_does_not_change_route(aws: AwsEmulator, world: World) -> None:
    with pytest.raises(ClientError, match="DryRunOperation"):
        replace_route(aws, world, get_tables(world)[0], "n2", DryRun=True)
    assert world.holder("vip") == "n1"


def test_create_rejects_existing_route_and_replace_rejects_missing_route(
    aws: AwsEmulator, world: World
) -> None:
    ec2, table = aws.client("ec2"), get_tables(world)[0]
    params = {"RouteTableId": table, "DestinationCidrBlock": f"{VIP}/32"}
    target = {"NetworkInterfaceId": world.nodes["n2"].interface_id}
    with pytest.raises(ClientError, match="RouteAlreadyExists"):
        ec2.create_route(**params, **target)
    assert world.route_targets("vip")[table] == "n1"
    ec2.delete_route(**params)
    assert world.route_targets("vip")[table] == ""
    with pytest.raises(ClientError, match="There is no route defined"):
        ec2.replace_route(**params, **target)
    ec2.create_route(**params, **target)
    assert world.route_targets("vip")[table] == "n2"


def test_prefix_list_route_is_separate_from_cidr_route(aws: AwsEmulator, world: World) -> None:
    ec2, table = aws.client("ec2"), get_tables(world)[0]
    created = ec2.create_managed_prefix_list(
        PrefixListName="vips", MaxEntries=2, AddressFamily="IPv4", Entries=[{"Cidr": f"{VIP}/32"}]
    )
    prefix_list_id = created["PrefixList"]["PrefixListId"]
    params = {"RouteTableId": table, "DestinationPrefixListId": prefix_list_id}
    ec2.create_route(**params, NetworkInterfaceId=world.nodes["n1"].interface_id)
    ec2.replace_route(**params, NetworkInterfaceId=world.nodes["n2"].interface_id)
    assert (
        describe_route(aws, table, prefix_list_id)["NetworkInterfaceId"]
        == world.nodes["n2"].interface_id
    )
    assert describe_route(aws, table)["NetworkInterfaceId"] == world.nodes["n1"].interface_id


def test_describe_route_tables_can_lag_behind_changes(aws: AwsEmulator, world: World) -> None:
    changed, deleted, created, _ = get_tables(world)
    params = {"RouteTableId": created, "DestinationCidrBlock": "10.99.0.11/32"}
    aws.faults.describe_as_of = aws.journal.now()
    replace_route(aws, world, changed, "n2")
    replace_route(aws, world, changed, "n1")
    replace_route(aws, world, changed, "n2")
    aws.client("ec2").delete_route(RouteTableId=deleted, DestinationCidrBlock=f"{VIP}/32")
    aws.client("ec2").create_route(**params, NetworkInterfaceId=world.nodes["n1"].interface_id)
    n1, n2 = (world.nodes[name].interface_id for name in ("n1", "n2"))
    assert [
        describe_route(aws, table).get("NetworkInterfaceId") for table in (changed, deleted)
    ] == [n1, n1]
    assert describe_route(aws, created, "10.99.0.11/32") == {}
    assert world.route_targets("vip")[changed] == "n2", "the route itself changes immediately"
    aws.faults.clear()
    assert describe_route(aws, changed)["NetworkInterfaceId"] == n2
    assert describe_route(aws, deleted) == {}
    assert describe_route(aws, created, "10.99.0.11/32")["NetworkInterfaceId"] == n1


def test_route_includes_instance_and_becomes_blackhole_when_it_stops(
    aws: AwsEmulator, world: World
) -> None:
    table, node = get_tables(world)[0], world.nodes["n1"]
    assert (describe_route(aws, table)["InstanceId"], describe_route(aws, table)["State"]) == (
        node.instance_id,
        "active",
    )
    aws.set_instance_state(node.instance_id, "stopped")
    assert describe_route(aws, table)["State"] == "blackhole"


@pytest.mark.parametrize(
    ("mode", "code"), [("error", "Refused"), ("throttle", "RequestLimitExceeded")]
)
def test_fault_on_one_table_does_not_affect_other_tables(
    aws: AwsEmulator, world: World, mode: Any, code: str
) -> None:
    refused, other, *_ = get_tables(world)
    aws.faults.set(mode, service="ec2", resource=refused, code="Refused", status=400)
    with pytest.raises(ClientError, match=code):
        replace_route(aws, world, refused, "n2")
    replace_route(aws, world, other, "n2")
    assert (world.route_targets("vip")[refused], world.route_targets("vip")[other]) == ("n1", "n2")
