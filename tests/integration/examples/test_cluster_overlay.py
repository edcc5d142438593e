"""The classic environment with an overlay address: three route tables lead to the active node."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator

import pytest

from tests.integration.examples.example_cluster import (
    PARAMETERS,
    ROOT,
    TEMPLATE,
    Classic,
    claim,
    deployed,
    say,
    user_data,
)
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.intrinsics import TemplateError
from tools.lab.emulator.stack import deploy_stack

VIP = "10.99.0.10"
TABLES = ("Routes", "FirstClientRoutes", "SecondClientRoutes")


@pytest.fixture(scope="module")
def classic(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Classic]:
    folder = tmp_path_factory.mktemp("classic")
    routes = {"EnableOverlayIps": "true"}
    with AwsEmulator(
        ROOT / "template.yaml", work_dir=folder, minute_seconds=0, parameters=routes
    ) as aws:
        yield deployed(aws, folder, OverlayIp=VIP)


def leads_to(classic: Classic) -> list[str]:
    """The interface to which each table leads, "" without a route."""
    ids = [classic.ref(table) for table in TABLES]
    found = classic.aws.client("ec2").describe_route_tables(RouteTableIds=ids)["RouteTables"]
    by_id = {
        table["RouteTableId"]: route["NetworkInterfaceId"]
        for table in found
        for route in table["Routes"]
        if route.get("DestinationCidrBlock") == f"{VIP}/32"
    }
    return [by_id.get(table, "") for table in ids]


def test_clients_in_both_zones_have_a_table_of_their_own(classic: Classic) -> None:
    ec2 = classic.aws.client("ec2")
    subnets = [classic.ref(f"{which}ClientSubnet") for which in ("First", "Second")]
    found = ec2.describe_subnets(SubnetIds=subnets)["Subnets"]
    assert len({subnet["AvailabilityZone"] for subnet in found}) == 2
    by_subnet = {
        association["SubnetId"]: table["RouteTableId"]
        for table in ec2.describe_route_tables()["RouteTables"]
        for association in table["Associations"]
        if "SubnetId" in association
    }
    assert [by_subnet[subnet] for subnet in subnets] == [classic.ref(t) for t in TABLES[1:]]


def test_the_address_follows_a_claim_in_all_tables_beside_the_elastic_ip(classic: Classic) -> None:
    interfaces = {name: node.interface_id for name, node in classic.world.nodes.items()}
    assert leads_to(classic) == ["", "", ""], "the stack makes no route itself"

    def are_on(node: str) -> bool:
        return leads_to(classic) == [interfaces[node]] * 3 and classic.world.holder() == node

    say(classic, "n2", "vip", public_ips=())
    claim(classic, "n1", lambda: are_on("n1"), "all tables and the Elastic IP lead to n1", "vip")
    say(classic, "n1", "vip", state="stopped", cause="release")
    claim(classic, "n2", lambda: are_on("n2"), "all tables and the Elastic IP lead to n2", "vip")


def test_the_nodes_know_the_address(classic: Classic) -> None:
    text = user_data(classic)
    assert f"\noverlay_address='{VIP}'\nSETTINGS\n" in text
    subprocess.run(["sh", "-n"], input=text, text=True, check=True, timeout=10)


def test_an_address_in_the_vpc_is_refused(classic: Classic) -> None:
    with pytest.raises(TemplateError, match="OverlayIp"):
        deploy_stack(
            classic.aws.context, TEMPLATE, "wrong", {**PARAMETERS, "OverlayIp": "10.0.5.5"}
        )
