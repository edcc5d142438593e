"""Setup of overlay IPs and their route tables, and tracking of their moves."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from tools.lab.emulator.journal import Move, Reroute

ROUTES_TAG, ROUTE_TAG = "eip-arbiter:routes", "eip-arbiter:route:"


@dataclasses.dataclass(frozen=True, slots=True)
class Overlay:
    """An overlay IP and the route tables that have a route for it."""

    resource: str
    ip: str
    tables: tuple[str, ...]

    @property
    def destination(self) -> str:
        """The destination CIDR block of the routes."""
        return f"{self.ip}/32"


def create_tables(ec2: Any, vpc_id: str, subnets: Sequence[str], count: int) -> tuple[str, ...]:
    """Create route tables, each associated with its own subnet, and return their IDs.

    Args:
        ec2: An EC2 client.
        vpc_id: The VPC, whose range must be 10.0.0.0/16.
        subnets: The existing subnets, one per zone. More are created in those zones if needed.
        count: The number of route tables.
    """
    described = ec2.describe_subnets(SubnetIds=list(subnets))["Subnets"]
    zones = [subnet["AvailabilityZone"] for subnet in described]
    table_ids = []
    for index in range(count):
        if index < len(subnets):
            subnet_id = subnets[index]
        else:
            subnet_id = ec2.create_subnet(
                VpcId=vpc_id,
                CidrBlock=f"10.0.{100 + index}.0/24",
                AvailabilityZone=zones[index % len(zones)],
            )["Subnet"]["SubnetId"]
        table = ec2.create_route_table(VpcId=vpc_id)["RouteTable"]["RouteTableId"]
        ec2.associate_route_table(RouteTableId=table, SubnetId=subnet_id)
        table_ids.append(table)
    return tuple(table_ids)


def declare(ec2: Any, overlay: Overlay, cluster_id: str, interface_id: str) -> None:
    """Tag the route tables for an overlay IP and create its routes, as an operator would."""
    tag_value = f"{cluster_id} resource={overlay.resource}"
    tags = {ROUTES_TAG: "yes", f"{ROUTE_TAG}{overlay.destination}": tag_value}
    ec2.create_tags(
        Resources=list(overlay.tables), Tags=[{"Key": k, "Value": v} for k, v in tags.items()]
    )
    for table in overlay.tables:
        ec2.create_route(
            RouteTableId=table,
            DestinationCidrBlock=overlay.destination,
            NetworkInterfaceId=interface_id,
        )


def discover(ec2: Any, cluster_id: str) -> dict[str, Overlay]:
    """Return a cluster's overlay IPs by resource name, based on the route table tags."""
    overlays: dict[str, Overlay] = {}
    filters = [{"Name": "tag-key", "Values": [ROUTES_TAG]}]
    for table in ec2.describe_route_tables(Filters=filters)["RouteTables"]:
        for tag in table["Tags"]:
            cluster, *options = tag["Value"].split() or [""]
            if not tag["Key"].startswith(ROUTE_TAG) or cluster != cluster_id:
                continue
            resource = dict(option.split("=") for option in options).get("resource", "eip")
            ip = tag["Key"].removeprefix(ROUTE_TAG).removesuffix("/32")
            known = overlays.get(resource, Overlay(resource, ip, ()))
            overlays[resource] = Overlay(resource, ip, (*known.tables, table["RouteTableId"]))
    return overlays


def as_moves(
    overlay: Overlay, reroutes: Iterable[Reroute], instances: Mapping[str, str]
) -> Iterator[Move]:
    """Convert the route changes of an overlay IP to moves of the address as a whole.

    The address counts as unassigned while its route tables have different targets.

    Args:
        overlay: The overlay IP.
        reroutes: All route changes, oldest first, including the creation of its routes.
        instances: Maps interface IDs to instance IDs.
    """
    targets, previous = dict.fromkeys(overlay.tables, ""), ""
    for entry in reroutes:
        if entry.table_id not in targets or entry.destination != overlay.destination:
            continue
        targets[entry.table_id] = entry.to_interface
        distinct = set(targets.values())
        current = distinct.pop() if len(distinct) == 1 else ""
        if current != previous:
            yield Move(
                at=entry.at,
                wall=entry.wall,
                principal=entry.principal,
                operation=entry.operation,
                allocation_id=overlay.destination,
                public_ip=overlay.ip,
                from_interface=previous,
                from_instance=instances.get(previous, ""),
                to_interface=current,
                to_instance=instances.get(current, ""),
                to_private_ip="",
                association_id="",
            )
        previous = current
