"""Reads the parts of EC2's Describe responses on which the arbiter and the CLI must agree."""

from __future__ import annotations

from collections.abc import Mapping
from ipaddress import IPv4Address, ip_address, ip_network
from typing import Any, Optional

Ec2Object = Mapping[str, Any]
"""An instance, network interface, Elastic IP or route table from an EC2 Describe response."""

DESTINATION_KEYS = ("DestinationCidrBlock", "DestinationIpv6CidrBlock", "DestinationPrefixListId")
"""The fields in which EC2 can return a route's destination."""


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
