"""Reads the parts of EC2's Describe responses on which the arbiter and the CLI must agree."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from ipaddress import IPv4Address, ip_address, ip_network
from typing import Any, Optional

Ec2Object = Mapping[str, Any]
"""An instance, network interface, Elastic IP or route table from an EC2 Describe response."""

DESTINATION_KEYS = ("DestinationCidrBlock", "DestinationIpv6CidrBlock", "DestinationPrefixListId")
"""The fields in which EC2 can return a route's destination."""
MAX_FILTER_VALUES = 200
"""The most values that EC2 accepts in all filters of one Describe call."""
LEAVE_USER_AGENT = "eip-agent-leave"
"""The word in the User-Agent of the calls with which `eip-agent setup --leave` checks permissions.

The fallback's policy does not apply to these calls, so they have only the permissions that remain.
"""
_PREFIX_LIST_PATTERN = re.compile(r"pl-[0-9a-f]+")


def get_public_ip(description: Ec2Object) -> str:
    """Return the public IP in EC2's description of an address or an association, or "".

    In an AWS Wavelength Zone, EC2 returns a carrier IP instead of a public IP.
    """
    return str(description.get("PublicIp") or description.get("CarrierIp", ""))


def list_private_ips(interface: Ec2Object) -> tuple[str, ...]:
    """Return the interface's primary private IP, followed by the others in numeric order.

    EC2 lists the IPs in no particular order. On a new node, this order gives each private IP its
    index. The result is empty for an IPv6-only interface, which cannot receive an Elastic IP.
    """
    private_ips = {entry["PrivateIpAddress"] for entry in interface.get("PrivateIpAddresses", [])}
    primary = interface.get("PrivateIpAddress")
    return (primary, *sorted(private_ips - {primary}, key=IPv4Address)) if primary else ()


def select_interface(instance: Ec2Object, preferred_id: Optional[str]) -> Ec2Object:
    """Return the instance's network interface with `preferred_id`, or else its primary one."""
    interfaces: list[Ec2Object] = instance["NetworkInterfaces"]
    matches = (each for each in interfaces if each["NetworkInterfaceId"] == preferred_id)
    return next(matches, min(interfaces, key=_get_attachment_order))


def _get_attachment_order(interface: Ec2Object) -> tuple[int, int]:
    """Return (network card index, device index), a sort key that puts the primary interface first.

    The device index alone is not enough, because each network card can have a device 0.
    """
    attachment = interface.get("Attachment", {})
    return attachment.get("NetworkCardIndex", 0), attachment.get("DeviceIndex", 0)


def find_vpc_block(destination: str, table: Ec2Object) -> str:
    """Return the VPC's CIDR block that contains a route destination, or "" if there is none.

    EC2 does not accept a route to a single address in such a block. The blocks are taken from the
    table's routes that have the target "local". A prefix list ID is not checked.
    """
    if destination.startswith("pl-"):
        return ""
    ip = ip_address(destination.partition("/")[0])
    for route in table.get("Routes", []):
        block = route.get("DestinationCidrBlock") or route.get("DestinationIpv6CidrBlock")
        if route.get("GatewayId") == "local" and block and ip in ip_network(block):
            return str(block)
    return ""


def is_prefix_list(destination: str) -> bool:
    """Return True if a route destination, which might come from a tag, is a prefix list's ID."""
    return _PREFIX_LIST_PATTERN.fullmatch(destination) is not None


def index_routes(table: Ec2Object) -> dict[str, Ec2Object]:
    """Return a table's routes by destination, except those that a gateway has propagated."""
    return {
        route[key]: route
        for route in table.get("Routes", [])
        for key in DESTINATION_KEYS
        if route.get(key) and route.get("Origin") != "EnableVgwRoutePropagation"
    }


@dataclass(frozen=True)
class RouteConflict:
    """A route that keeps an address of a prefix list from moving with that list.

    Attributes:
        prefix_list: The ID of the prefix list that is an overlay IP.
        address: The list's entry, which is a /32 or a /128.
        table_id: The table that has the conflicting route.
        destination: That route's destination, which is `address` or another prefix list.
        is_overlay_ip: Whether the table declares `destination` as another overlay IP.
        target: The ID of that route's target, or "" if the route is a blackhole or is missing.
        has_list_route: Whether the table has a route to `prefix_list`.
        list_target: The target that the list's route has or should get, or "" if it is unknown.
        region: The table's region.
    """

    prefix_list: str
    address: str
    table_id: str
    destination: str
    is_overlay_ip: bool = False
    target: str = ""
    has_list_route: bool = False
    list_target: str = ""
    region: str = ""

    @property
    def is_deletable(self) -> bool:
        """Return True if the route serves no other address, and no arbiter would recreate it."""
        return self.destination == self.address and not self.is_overlay_ip

    def describe(self) -> str:
        """Return the conflict as a sentence without its period."""
        route = f"{self.destination} in {self.table_id}"
        if not self.is_deletable:
            other = "overlay IP" if self.is_overlay_ip else "route to"
            return (
                f"The {other} {route} competes with the prefix list {self.prefix_list} for "
                f"{self.address}, which must belong to only one of them"
            )
        return (
            f"The route to {route} overrides the prefix list {self.prefix_list}, so its traffic "
            f"goes to {self.target or 'a stopped or deleted target'}, whichever node is active"
        )

    def advise(self) -> tuple[str, str]:
        """Return the instruction, without its colon, and the command that delete the route.

        The command first creates the list's route if that is missing, so that clients have a route
        at all times. Call this method only if `is_deletable` is True.
        """
        table, region = f"--route-table-id {self.table_id}", f"--region {self.region}"
        option = "ipv6-cidr-block" if ":" in self.address else "cidr-block"
        command = f"aws ec2 delete-route {table} --destination-{option} {self.address} {region}"
        permissions, list_target = "ec2:DeleteRoute", self.list_target or "INTERFACE_ID"
        if not self.has_list_route:
            permissions = f"ec2:CreateRoute and {permissions}"
            command = (
                f"aws ec2 create-route {table} --destination-prefix-list-id {self.prefix_list} "
                f"--network-interface-id {list_target} {region} && {command}"
            )
        if not self.list_target:
            action = "Replace INTERFACE_ID with the active node's network interface, and run"
        elif self.target in ("", self.list_target):
            action = "Run"
        else:
            action = f"If {list_target} is the interface that should serve {self.address}, run"
        instruction = (
            "Do not delete the route while a resource agent such as aws-vpc-move-ip moves it. "
            f"You need {permissions}. {action}"
        )
        return instruction, command


def find_route_conflicts(
    prefix_list: str,
    tables: Collection[Ec2Object],
    declared: Mapping[str, Collection[str]],
    read_entries: Callable[[str], Iterable[str]],
    region: str,
) -> Iterator[RouteConflict]:
    """Yield the routes that compete with a prefix list's route. A failover does not move them.

    AWS prefers a static route to a list's route, even if it is a blackhole, and chooses between two
    lists at random. A wider route and a propagated route lose against the list's entry. See
    https://docs.aws.amazon.com/vpc/latest/userguide/route-tables-priority.html

    Args:
        prefix_list: The list's ID.
        tables: All route tables of the VPC. Clients can also use a table that has no tags.
        declared: The destinations of the overlay IPs that each table declares, by table ID.
        read_entries: Returns the CIDR blocks of any prefix list.
        region: The tables' region.
    """

    def read_addresses(destination: str) -> set[str]:
        blocks = read_entries(destination) if is_prefix_list(destination) else [destination]
        return set(filter(None, map(_normalize_single_address, blocks)))

    addresses = read_addresses(prefix_list)
    by_table = {table["RouteTableId"]: index_routes(table) for table in tables}
    list_routes = (routes[prefix_list] for routes in by_table.values() if prefix_list in routes)
    list_targets = {_get_target(route) for route in list_routes}
    for table_id, routes in sorted(by_table.items()):
        overlay_ips = set(declared.get(table_id, ()))
        destinations = overlay_ips | routes.keys()
        if prefix_list not in destinations:
            destinations -= overlay_ips  # Separate tables can use one address for two services.
        for destination in sorted(destinations - {prefix_list}):
            route = routes.get(destination, {})
            target = "" if route.get("State") == "blackhole" else _get_target(route)
            if prefix_list in routes:
                list_target = _get_target(routes[prefix_list])
            else:
                list_target = min(list_targets) if len(list_targets) == 1 else target
                list_target = list_target if list_target.startswith("eni-") else ""
            for address in sorted(addresses & read_addresses(destination)):
                yield RouteConflict(
                    prefix_list,
                    address,
                    table_id,
                    destination if is_prefix_list(destination) else address,
                    is_overlay_ip=destination in overlay_ips,
                    target=target,
                    has_list_route=prefix_list in routes,
                    list_target=list_target,
                    region=region,
                )


def _normalize_single_address(block: str) -> str:
    """Return a /32 or a /128 in its canonical form, and "" for any other text."""
    try:
        network = ip_network(block)
    except ValueError:
        return ""
    return str(network) if network.num_addresses == 1 else ""


def _get_target(route: Ec2Object) -> str:
    """Return the ID of a route's network interface or other target, or "" for an empty route."""
    target = route.get("NetworkInterfaceId") or route.get("GatewayId")
    return str(target or route.get("TransitGatewayId") or ("another target" if route else ""))
