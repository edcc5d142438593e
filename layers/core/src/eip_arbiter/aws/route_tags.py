"""What a route table's tags declare: which addresses its routes are, and whose.

One tag for each address: the key names the destination, the value the cluster, and then what an
Elastic IP would have as tags of its own: `eip-arbiter:route:10.99.0.10/32` = `web resource=vip`.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from ipaddress import ip_network
from typing import TYPE_CHECKING

from eip_arbiter.aws.tags import (
    DEFAULT_RESOURCE,
    TAG_RESOURCE,
    TAG_SERVE_WITHOUT,
    TAG_STACK,
    read_boolean,
    tags_to_dict,
    validate_address_tags,
)

if TYPE_CHECKING:
    from mypy_boto3_ec2.type_defs import RouteTableTypeDef

TAG_ROUTES = "eip-arbiter:routes"
"""On each table whose routes the arbiter may change, whatever its value: a policy cannot ask for
the keys below, which name the destinations."""
ROUTE_TAG_PREFIX = "eip-arbiter:route:"
_OPTIONS = (TAG_RESOURCE, TAG_SERVE_WITHOUT, TAG_STACK)


@dataclass(frozen=True, slots=True)
class RouteTag:
    """What one table says of one destination; `options` are by the keys of an address's tags."""

    cluster: str
    options: Mapping[str, str] = field(default_factory=dict)

    @property
    def resource(self) -> str:
        """Pacemaker's resource."""
        return self.options.get(TAG_RESOURCE) or DEFAULT_RESOURCE

    @property
    def serve_without(self) -> bool:
        """Whether the service may start before the routes lead to its node."""
        return read_boolean(self.options, TAG_SERVE_WITHOUT, default=True)

    def wrong_of(self, destination: str) -> str:
        """Which of it cannot be taken; "" for nothing. Nothing can be taken instead."""
        unknown = [key for key in self.options if key not in _OPTIONS]
        found = [
            "" if _is_single(destination) else "only a /32, a /128 or a prefix list is moved",
            f"nobody knows its {unknown[0].rpartition(':')[2]}" if unknown else "",
            validate_address_tags(self.options),
        ]
        return "; ".join(text for text in found if text)


def declared(table: RouteTableTypeDef) -> dict[str, RouteTag]:
    """By destination, what a table's tags say; a value without a cluster declares nothing."""
    tags = tags_to_dict(table.get("Tags", []))
    return {
        _canonical(key.removeprefix(ROUTE_TAG_PREFIX)): _read(value)
        for key, value in tags.items()
        if key.startswith(ROUTE_TAG_PREFIX) and value.split()
    }


def _read(value: str) -> RouteTag:
    cluster, *options = value.split()
    pairs = (option.partition("=") for option in options)
    return RouteTag(cluster, {f"eip-arbiter:{name}": said for name, _, said in pairs})


def _canonical(destination: str) -> str:
    """As EC2 writes it."""
    try:
        return str(ip_network(destination))
    except ValueError:
        return destination


def wrong_entries(entries: Iterable[str]) -> str:
    """Why a prefix list with these entries cannot be moved, "" if it can."""
    ranges = [entry for entry in entries if not _is_single(entry)]
    return f"{ranges[0]} in it is no single address" if ranges else ""


def _is_single(destination: str) -> bool:
    """Whether a route to it takes nobody else's packets; of a prefix list its own entries tell."""
    if destination.startswith("pl-"):
        return True
    try:
        network = ip_network(destination)
    except ValueError:
        return False
    return network.prefixlen == network.max_prefixlen
