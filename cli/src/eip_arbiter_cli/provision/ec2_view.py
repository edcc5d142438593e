"""What EC2 and the arbiter show of a cluster's floating IPs before a command changes them."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial

from eip_contract.ec2 import DESTINATION_KEYS, Ec2Object
from eip_contract.tags import (
    DEFAULT_RESOURCE,
    TAG_CLUSTER,
    TAG_REPLACES,
    TAG_RESOURCE,
    TAG_ROUTE_PREFIX,
    TAG_STACK,
    get_tags,
    read_private_ip_index,
    read_route_declarations,
)

from eip_arbiter_cli.provision.account import (
    Account,
    PreconditionError,
    validate_tag,
)
from eip_arbiter_cli.provision.addresses import (
    index_registered_addresses,
    parse_destination,
)

_DESTINATION_PATTERN = re.compile(r"(pl-[0-9a-f]+|[0-9A-Fa-f.:/]+)\Z")
"""The characters of a route destination. `ip_network` alone accepts any text as an IPv6 scope."""
_ROUTE_OPTION_PATTERN = re.compile(r"(cluster|resource|stack)=[A-Za-z0-9._-]*\Z")
"""One of the options of a `RouteDeclaration`, as NAME=VALUE."""


@dataclass(frozen=True)
class Ec2View:
    """What EC2 shows.

    Attributes:
        elastic_ips: All Elastic IPs in the region, by public IP.
        route_tables: All route tables in the nodes' VPCs.
    """

    elastic_ips: Mapping[str, Ec2Object]
    route_tables: Sequence[Ec2Object] = ()

    def find_targets(self, address: str) -> dict[str, str]:
        """Return the network interfaces that currently receive the traffic for an address.

        For an overlay IP, the result maps each route table ID to the route's target. For an Elastic
        IP, the only key is the address itself. The result is empty if the address is not in use.
        A target that is not a network interface is given as an association ID or as "a gateway".
        """
        if elastic_ip := self.elastic_ips.get(address):
            target = elastic_ip.get("NetworkInterfaceId") or elastic_ip.get("AssociationId")
            return {address: target} if target else {}
        return {
            table["RouteTableId"]: route.get("NetworkInterfaceId") or "a gateway"
            for table in self.route_tables
            for route in table.get("Routes", [])
            if address in (route.get(key) for key in DESTINATION_KEYS)
        }

    def get_key(self, argument: str) -> str:
        """Return the public IP for an allocation ID, and any other argument unchanged."""
        public_ips = {item.get("AllocationId"): ip for ip, item in self.elastic_ips.items()}
        return public_ips.get(argument, argument)


@dataclass
class ClusterAddresses:
    """The settings of a cluster's floating IPs.

    Attributes:
        resources: The ID of the Pacemaker resource that each address follows, by address.
        private_ip_indexes: The value of `TAG_PRIVATE_IP_INDEX` for each of the cluster's Elastic
            IPs. Index 0 stands for the interface's primary private IP.
        overlay_tables: The IDs of the route tables that have each overlay IP, by address.
    """

    resources: dict[str, str] = field(default_factory=dict)
    private_ip_indexes: dict[str, int] = field(default_factory=dict)
    overlay_tables: dict[str, set[str]] = field(default_factory=dict)

    def remove(self, address: str) -> None:
        """Forget an address, if the cluster has it."""
        for settings in (self.resources, self.private_ip_indexes, self.overlay_tables):
            settings.pop(address, None)


def read_tagged_addresses(account: Account, view: Ec2View) -> ClusterAddresses:
    """Return the addresses that are tagged for the cluster.

    Raises:
        PreconditionError: An address belongs to another stack or has an invalid tag.
    """
    found = ClusterAddresses()
    for ip, address in view.elastic_ips.items():
        if (tags := get_tags(address)).get(TAG_CLUSTER) == account.cluster:
            account.check_stack(ip, tags.get(TAG_STACK))
            resource = tags.get(TAG_RESOURCE) or DEFAULT_RESOURCE
            found.resources[ip] = validate_tag(ip, TAG_RESOURCE, resource)
            found.private_ip_indexes[ip] = read_private_ip_index(address)
    for table in view.route_tables:
        for destination, (cluster, settings) in read_route_declarations(table).items():
            if cluster == account.cluster:
                validate = partial(validate_tag, table["RouteTableId"], f"{TAG_ROUTE_PREFIX}*")
                overlay_ip = parse_destination(validate(destination, _DESTINATION_PATTERN))
                for name, value in settings.items():
                    validate(f"{name}={value}", _ROUTE_OPTION_PATTERN)
                account.check_stack(overlay_ip, settings.get("stack"))
                found.resources[overlay_ip] = validate(settings.get("resource") or DEFAULT_RESOURCE)
                found.overlay_tables.setdefault(overlay_ip, set()).add(table["RouteTableId"])
    return found


def read_addresses(account: Account, view: Ec2View, requested: Collection[str]) -> ClusterAddresses:
    """Return the tagged addresses and those of the arbiter, whose settings override the tags.

    Raises:
        PreconditionError: The arbiter knows the cluster, and a tagged address is neither one of
            the cluster's addresses nor in `requested`.
    """
    found, registered = read_tagged_addresses(account, view), index_registered_addresses(account)
    if registered and (others := found.resources.keys() - {*registered, *requested}):
        problem = f"{min(others)} is tagged for {account.cluster}, but is not registered"
        advice = "Add it with --address, or remove its tag."
        if any(TAG_REPLACES in get_tags(view.elastic_ips.get(ip, {})) for ip in found.resources):
            advice = "If `join --replace` was interrupted, run it again. Otherwise, remove the tag."
        raise PreconditionError(f"{problem}. {advice}")
    for key, address in registered.items():
        found.resources[key] = address["resource"]
        if key in view.elastic_ips:
            found.private_ip_indexes[key] = address["private_ip_index"] or 0
        elif key not in found.overlay_tables:
            # The overlay IP has lost its tags, or another account owns them.
            found.overlay_tables[key] = set(view.find_targets(key))
    return found
