"""The keys that identify floating IPs, and the first check of the --address values.

An Elastic IP's key is its public IP, and an overlay IP's key is its route destination.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from contextlib import suppress
from ipaddress import ip_interface, ip_network
from itertools import product

from eip_contract.ec2 import find_vpc_block
from eip_contract.responses import AddressStatus

from eip_arbiter_cli.provision.account import (
    Account,
    PreconditionError,
)

_LINK_LOCAL = ip_network("fe80::/10")
_SUPPORTED_ADDRESSES = (
    "Pass an Elastic IP of the stack's region, which may map to a secondary private IP, or an "
    "overlay IP, which is a single IP address outside the VPC's range."
)
"""The remediation for an address that cannot be a floating IP."""


def check_addresses(
    account: Account, addresses: Sequence[str], instance_ids: Collection[str]
) -> None:
    """Raise PreconditionError if an --address value can be neither an Elastic nor an overlay IP.

    `instance_ids` are the --node values. They may be incomplete or wrong, because this check comes
    before all others, so that the user is not asked for arguments that cannot help.
    """
    elastic_ips = account.find_elastic_ips() if addresses else {}
    known = {*elastic_ips, *(item.get("AllocationId") for item in elastic_ips.values())}
    destinations = [parse_destination(address) for address in addresses if address not in known]
    if not destinations:
        return
    nodes = account.find_instances_by_id({*account.members, *instance_ids})
    for table, destination in product(account.find_route_tables(nodes), destinations):
        if block := find_vpc_block(destination, table):
            raise PreconditionError(
                "A private IP of the VPC, such as a secondary private IP, is not supported: "
                f"{destination.partition('/')[0]} is in the range {block} of {table['VpcId']}. "
                + _SUPPORTED_ADDRESSES
            )


def index_registered_addresses(account: Account) -> dict[str, AddressStatus]:
    """Return the addresses in the arbiter's status, by public IP or by route destination."""
    addresses = {}
    for item in account.status["addresses"]:
        is_overlay_ip = item["private_ip_index"] is None
        addresses[parse_destination(item["address"]) if is_overlay_ip else item["address"]] = item
    return addresses


def is_route_destination(address: str) -> bool:
    """Return True if an address's key is an overlay IP."""
    return "/" in address or address.startswith("pl-")


def parse_destination(address: str) -> str:
    """Return an overlay IP as a route destination, such as "10.99.0.10/32" or a prefix list ID.

    Raises:
        PreconditionError: The text is neither a single IP address nor a prefix list ID.
    """
    if address.startswith("pl-"):
        return address
    if address.startswith("eipalloc-"):
        raise PreconditionError(f"{address} does not exist in the stack's account and region")
    problem = f"{address} is not supported"
    with suppress(ValueError):
        if (parsed := ip_interface(address)).ip.is_unspecified:
            problem = f"A default route ({address}) is not supported"
        elif parsed.ip.is_loopback or parsed.ip.is_multicast or parsed.ip in _LINK_LOCAL:
            problem = f"{address} cannot be routed to a node"
        elif parsed.network.num_addresses == 1:
            return str(parsed.network)
    raise PreconditionError(f"{problem}. {_SUPPORTED_ADDRESSES}")
