"""Tests for the example cluster with an overlay IP, which uses three route tables."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator

import pytest

from tests import ROOT
from tests.examples.example_cluster import ExampleCluster, deploy_example
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.intrinsics import TemplateError

OVERLAY_IP = "10.99.0.10"
TABLES = ("Routes", "FirstClientRoutes", "SecondClientRoutes")


@pytest.fixture(scope="module")
def example(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ExampleCluster]:
    folder = tmp_path_factory.mktemp("example")
    parameters = {"EnableOverlayIps": "true"}
    with AwsEmulator(
        ROOT / "template.yaml", work_dir=folder, minute_seconds=0, parameters=parameters
    ) as aws:
        yield ExampleCluster(aws, folder, OverlayIp=OVERLAY_IP)


def read_route_targets(example: ExampleCluster) -> list[str]:
    """Return the overlay IP's target interface in each route table, or "" if it has no route."""
    ids = [example.ref(table) for table in TABLES]
    descriptions = example.aws.client("ec2").describe_route_tables(RouteTableIds=ids)["RouteTables"]
    by_id = {
        table["RouteTableId"]: route["NetworkInterfaceId"]
        for table in descriptions
        for route in table["Routes"]
        if route.get("DestinationCidrBlock") == f"{OVERLAY_IP}/32"
    }
    return [by_id.get(table, "") for table in ids]


def test_each_zone_has_a_client_subnet_with_its_own_route_table(example: ExampleCluster) -> None:
    ec2 = example.aws.client("ec2")
    subnets = [example.ref(f"{prefix}ClientSubnet") for prefix in ("First", "Second")]
    descriptions = ec2.describe_subnets(SubnetIds=subnets)["Subnets"]
    assert len({subnet["AvailabilityZone"] for subnet in descriptions}) == 2
    by_subnet = {
        association["SubnetId"]: table["RouteTableId"]
        for table in ec2.describe_route_tables()["RouteTables"]
        for association in table["Associations"]
        if "SubnetId" in association
    }
    assert [by_subnet[subnet] for subnet in subnets] == [example.ref(t) for t in TABLES[1:]]


def test_switchover_moves_all_routes_and_the_elastic_ip(example: ExampleCluster) -> None:
    interfaces = {name: node.interface_id for name, node in example.world.nodes.items()}
    assert read_route_targets(example) == ["", "", ""], "the stack must not create the routes"
    example.assert_switchover_works(
        lambda node: read_route_targets(example) == [interfaces[node]] * 3
    )


def test_user_data_contains_the_overlay_ip(example: ExampleCluster) -> None:
    text = example.read_user_data()
    assert f"\noverlay_address='{OVERLAY_IP}'\nSETTINGS\n" in text
    subprocess.run(["sh", "-n"], input=text, text=True, check=True, timeout=10)


def test_overlay_ip_inside_the_vpc_range_is_rejected(example: ExampleCluster) -> None:
    with pytest.raises(TemplateError, match="OverlayIp"):
        deploy_example(example.aws, "invalid", OverlayIp="10.0.5.5")
