"""Follows the tutorial's steps that add IPv6 to a cluster's network."""

from __future__ import annotations

from collections.abc import Callable
from ipaddress import ip_network
from typing import Any

from tests.docs.pages import read_blocks
from tools.lab.emulator.world import World


def add_ipv6(ec2: Any, world: World, run_block: Callable[..., str]) -> None:
    """Run each step with `run_block(block, **variables)`, which returns the step's output."""
    add_range, show_range, add_subnet, add_route, allow, assign = read_blocks(
        "network.md", "Add IPv6"
    )
    ids = [node.interface_id for node in world.nodes.values()]
    interfaces = ec2.describe_network_interfaces(NetworkInterfaceIds=ids)["NetworkInterfaces"]
    vpc = interfaces[0]["VpcId"]
    in_vpc = [{"Name": "vpc-id", "Values": [vpc]}]
    (table,) = ec2.describe_route_tables(Filters=in_vpc)["RouteTables"]
    (gateway,) = {route["GatewayId"] for route in table["Routes"]} - {"local"}
    (group,) = ec2.describe_security_groups(Filters=in_vpc)["SecurityGroups"]

    run_block(add_range, VPC=vpc)
    ranges = ip_network(run_block(show_range, VPC=vpc).strip()).subnets(new_prefix=64)
    for interface in interfaces:
        run_block(add_subnet, SUBNET=interface["SubnetId"], RANGE=str(next(ranges)))
    run_block(add_route, TABLE=table["RouteTableId"], GATEWAY=gateway)
    run_block(allow, GROUP=group["GroupId"])
    for interface in interfaces:
        run_block(assign, INTERFACE=interface["NetworkInterfaceId"])
