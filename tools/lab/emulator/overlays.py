"""The overlay addresses of a world: route tables that declare them, and where their routes lead."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from tools.lab.emulator.journal import Move, Reroute

ROUTES_TAG, ROUTE_TAG = "eip-arbiter:routes", "eip-arbiter:route:"


@dataclasses.dataclass(frozen=True, slots=True)
class Overlay:
    """One overlay address, and the route tables that carry it."""

    resource: str
    ip: str
    tables: tuple[str, ...]

    @property
    def destination(self) -> str:
        """As EC2's routes have it."""
        return f"{self.ip}/32"


def make_tables(ec2: Any, vpc_id: str, subnets: Sequence[str], count: int) -> tuple[str, ...]:
    """So many route tables, each with a subnet: these first, then new ones in their zones.

    Args:
        ec2: A client of EC2.
        vpc_id: The VPC, whose range is 10.0.0.0/16.
        subnets: Its subnets, one in each zone.
        count: How many.
    """
    described = ec2.describe_subnets(SubnetIds=list(subnets))["Subnets"]
    zones = [subnet["AvailabilityZone"] for subnet in described]
    made = []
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
        made.append(table)
    return tuple(made)


def declare(ec2: Any, overlay: Overlay, cluster_id: str, interface_id: str) -> None:
    """Declares an address in each of its tables as a person would, with a first route there."""
    said = f"{cluster_id} resource={overlay.resource}"
    tags = {ROUTES_TAG: "yes", f"{ROUTE_TAG}{overlay.destination}": said}
    ec2.create_tags(
        Resources=list(overlay.tables), Tags=[{"Key": k, "Value": v} for k, v in tags.items()]
    )
    for table in overlay.tables:
        ec2.create_route(
            RouteTableId=table,
            DestinationCidrBlock=overlay.destination,
            NetworkInterfaceId=interface_id,
        )


def declared(ec2: Any, cluster_id: str) -> dict[str, Overlay]:
    """The overlay addresses of a cluster by the tags of its route tables, by resource."""
    found: dict[str, Overlay] = {}
    tagged = [{"Name": "tag-key", "Values": [ROUTES_TAG]}]
    for table in ec2.describe_route_tables(Filters=tagged)["RouteTables"]:
        for tag in table["Tags"]:
            cluster, *options = tag["Value"].split() or [""]
            if not tag["Key"].startswith(ROUTE_TAG) or cluster != cluster_id:
                continue
            resource = dict(option.split("=") for option in options).get("resource", "eip")
            ip = tag["Key"].removeprefix(ROUTE_TAG).removesuffix("/32")
            known = found.get(resource, Overlay(resource, ip, ()))
            found[resource] = Overlay(resource, ip, (*known.tables, table["RouteTableId"]))
    return found


def as_moves(
    overlay: Overlay, reroutes: Iterable[Reroute], instances: Mapping[str, str]
) -> Iterator[Move]:
    """What became of an address as a whole: it is nowhere while its tables differ.

    Args:
        overlay: The address.
        reroutes: All changes of routes since its own were made, oldest first.
        instances: By interface, its instance.
    """
    leads, was = dict.fromkeys(overlay.tables, ""), ""
    for entry in reroutes:
        if entry.table_id not in leads or entry.destination != overlay.destination:
            continue
        leads[entry.table_id] = entry.to_interface
        different = set(leads.values())
        now = different.pop() if len(different) == 1 else ""
        if now != was:
            yield Move(
                at=entry.at,
                wall=entry.wall,
                principal=entry.principal,
                operation=entry.operation,
                allocation_id=overlay.destination,
                public_ip=overlay.ip,
                from_interface=was,
                from_instance=instances.get(was, ""),
                to_interface=now,
                to_instance=instances.get(now, ""),
                to_private_ip="",
                association_id="",
            )
        was = now
