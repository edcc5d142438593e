"""The EC2 tags that configure a cluster. `eip-arbiter join` writes them for the arbiter to read.

Anyone who may edit tags chooses their keys and values. Validate a text before it becomes part of a
message, a command or a setting.
"""

from __future__ import annotations

from typing import NamedTuple

from eip_contract.ec2 import Ec2Object

TAG_PREFIX = "eip-arbiter:"
"""The start of every tag key."""
TAG_CLUSTER = "eip-arbiter:cluster"
"""On an instance, a network interface or an Elastic IP: the ID of its cluster."""
TAG_STACK = "eip-arbiter:stack"
"""On an Elastic IP: the name of the only CloudFormation stack that may move the IP."""
TAG_RESOURCE = "eip-arbiter:resource"
"""On an Elastic IP: the name of the followed resource."""
TAG_PRIVATE_IP_INDEX = "eip-arbiter:private-ip-index"
"""On an Elastic IP: the index of its entry in `Node.private_ips`. By default, 0 is the primary."""
TAG_REPLACES = "eip-arbiter:replaces"
"""On an Elastic IP: the untagged Elastic IP whose place in the cluster it takes."""
TAG_PRIVATE_IP_PREFIX = "eip-arbiter:private-ip:"
"""On an instance, followed by a resource name: the private IP for that resource's Elastic IP."""
TAG_INTERFACE = "eip-arbiter:interface"
"""On an instance: the ID of the network interface for floating IPs, if it is not the primary."""
TAG_ROUTE_PREFIX = "eip-arbiter:route:"
"""On a route table, followed by a route destination: declares an overlay IP."""
TAG_ROUTES = "eip-arbiter:routes"
"""On a route table: permits the arbiter to change the table's routes. The value is ignored.

The keys of the tags that declare overlay IPs vary with the destination. An IAM policy cannot match
such keys, so the policy checks this fixed key instead.
"""
DEFAULT_RESOURCE = "eip"
"""The followed resource of a floating IP whose tags name none."""

MAX_TAGS = 50
"""The most tags that EC2 allows on one resource. Keys that start with `aws:` do not count."""
MAX_TAG_VALUE_LENGTH = 256
"""The most characters that EC2 allows in a tag's value."""
MAX_PRIVATE_IP_INDEX = 63
"""The highest index that gets a private IP, so that a mistyped index cannot inflate the state."""

_MAX_INTEGER_DIGITS = 6
"""The most digits in a numeric tag, which is more than any index needs."""


class RouteDeclaration(NamedTuple):
    """The value of a tag that declares an overlay IP, which is `CLUSTER [NAME=VALUE ...]`.

    Attributes:
        cluster: The ID of the overlay IP's cluster.
        options: The values by name. The valid names are `resource` and `stack`.
    """

    cluster: str
    options: dict[str, str]


def get_tags(item: Ec2Object) -> dict[str, str]:
    """Return the tag values of an EC2 object by key. Network interfaces list tags in `TagSet`."""
    return {tag["Key"]: tag.get("Value", "") for tag in item.get("Tags", item.get("TagSet", []))}


def is_valid_integer(value: str) -> bool:
    """Return True if the value consists of ASCII digits only and is not too long."""
    return value.isascii() and value.isdecimal() and len(value) <= _MAX_INTEGER_DIGITS


def read_private_ip_index(elastic_ip: Ec2Object) -> int:
    """Return the value of `TAG_PRIVATE_IP_INDEX`, or 0 if the tag is missing or invalid."""
    value = get_tags(elastic_ip).get(TAG_PRIVATE_IP_INDEX, "")
    return int(value) if is_valid_integer(value) else 0


def read_route_declarations(table: Ec2Object) -> dict[str, RouteDeclaration]:
    """Return the overlay IPs that a route table's tags declare, by destination.

    A tag with a blank value is ignored. The result is not validated, because an invalid tag of one
    cluster must not affect the other clusters.
    """
    declarations = {}
    for key, value in get_tags(table).items():
        if key.startswith(TAG_ROUTE_PREFIX) and value.strip():
            cluster, *words = value.split()
            options = {name: text for name, _, text in (word.partition("=") for word in words)}
            declarations[key.removeprefix(TAG_ROUTE_PREFIX)] = RouteDeclaration(cluster, options)
    return declarations
