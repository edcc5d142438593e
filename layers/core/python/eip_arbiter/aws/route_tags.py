"""Describe and validate the overlay IPs that the tags of route tables declare.

The target of an overlay IP's routes is the active node's network interface. Their destination lies
outside the VPC's CIDR range, and is a /32, a /128, or a prefix list of such addresses.

Operators declare an overlay IP with a tag on each route table. The tag's key contains the
destination. The tag's value contains the cluster ID, followed by any options. (For an Elastic IP,
each option is a separate tag.) For example:

    eip-arbiter:route:10.99.0.10/32 = web resource=vip

The functions here only read EC2's descriptions of the tables. `routes` makes the calls.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from ipaddress import ip_network
from typing import TYPE_CHECKING

from eip_contract.address import Ec2Observation, Location, OverlayIp
from eip_contract.ec2 import DESTINATION_KEYS, RouteConflict, find_vpc_block
from eip_contract.tags import (
    DEFAULT_RESOURCE,
    TAG_PREFIX,
    TAG_RESOURCE,
    TAG_ROUTE_PREFIX,
    TAG_ROUTES,
    TAG_STACK,
    RouteDeclaration,
    get_tags,
    read_route_declarations,
)

from eip_arbiter.aws.tags import (
    INVALID_NAME,
    list_absent_tags,
    read_name,
    validate_address_tags,
    validate_stack_tag,
)
from eip_arbiter.ports import Association, TaggedAddress

if TYPE_CHECKING:
    from mypy_boto3_ec2.type_defs import RouteTableTypeDef, RouteTypeDef

_OPTION_KEYS = (TAG_RESOURCE, TAG_STACK)
"""The Elastic IP tags that are also valid as options in a route tag."""


@dataclass(frozen=True, slots=True)
class RouteTag:
    """The parsed value of a route table tag that declares an overlay IP.

    Attributes:
        cluster: The ID of the cluster that the overlay IP belongs to.
        options: The options, keyed like the tags of an Elastic IP. For example, `resource=vip`
            is stored as `{"eip-arbiter:resource": "vip"}`.
    """

    cluster: str
    options: Mapping[str, str] = field(default_factory=dict)

    @classmethod
    def from_declaration(cls, declaration: RouteDeclaration) -> RouteTag:
        """Return the tag, with `INVALID_NAME` instead of each invalid name."""
        options = {TAG_PREFIX + read_name(name): text for name, text in declaration.options.items()}
        return cls(read_name(declaration.cluster), options)

    @property
    def resource(self) -> str:
        """Return the name of the Pacemaker resource that the overlay IP follows."""
        return self.options.get(TAG_RESOURCE) or DEFAULT_RESOURCE

    def validate(self, destination: str) -> str:
        """Describe the errors in the tag's destination and options, or return "" if there are none.

        No defaults replace invalid values, because the arbiter does not apply an invalid tag.
        """
        errors = []
        if not _is_movable_destination(destination):
            errors.append("the destination must be a /32, a /128 or a prefix list")
        if unknown := [key for key in self.options if key not in _OPTION_KEYS]:
            # Name the first unknown option, without the prefix that `from_declaration` added.
            errors.append(f"the route tag has the unknown option {unknown[0].rpartition(':')[2]}")
        errors.append(validate_address_tags(self.options))
        return "; ".join(filter(None, errors))


@dataclass(frozen=True, slots=True)
class PrefixList:
    """The result of reading a prefix list.

    Attributes:
        entries: The list's CIDR blocks.
        error_code: The code with which EC2 has refused to return the entries, or "".
    """

    entries: tuple[str, ...] = ()
    error_code: str = ""

    def validate(self) -> str:
        """Describe why the list cannot be an overlay IP, or return "" if it can."""
        if self.error_code:
            return f"the prefix list cannot be read: {self.error_code}"
        for entry in self.entries:
            if not _is_movable_destination(entry):
                return f"prefix list entry {entry} is not a single address"
        return ""


@dataclass(frozen=True, slots=True)
class TaggedOverlayIp:
    """An overlay IP together with EC2's current description of its route tables.

    Attributes:
        overlay: The overlay IP's table IDs, destination and cluster.
        tables: The DescribeRouteTables entries of the tables that declare the overlay IP.
        tags: The tag that declares the overlay IP in each table, in the order of `tables`.
    """

    overlay: OverlayIp
    tables: tuple[RouteTableTypeDef, ...]
    tags: tuple[RouteTag, ...]

    @property
    def vpc_id(self) -> str:
        """Return the ID of the VPC that contains the tables."""
        return self.tables[0].get("VpcId", "")

    def validate(self) -> str:
        """Describe why the overlay IP's declaration is invalid, or return "" if it is valid."""
        destination = self.overlay.destination
        if any(tag != self.tags[0] for tag in self.tags):
            return f"the route tables have different values for tag {TAG_ROUTE_PREFIX}{destination}"
        tag_errors = self.tags[0].validate(destination)
        return tag_errors or _validate_outside_vpc(destination, self.tables[0])

    def to_address(self, prefix_list_error: str = "", stack: str = "") -> TaggedAddress:
        """Convert the overlay IP to the record that the arbiter uses for any floating IP.

        Args:
            prefix_list_error: Why the destination's prefix list is invalid. It is "" if the list is
                valid or the destination is not a prefix list.
            stack: The name of this CloudFormation stack, to compare with the tag's `stack` option.
        """
        tag = self.tags[0]
        association = build_association(self.overlay, self.tables)
        if all(_is_blackhole(table, self.overlay) for table in self.tables):
            # Every route has a stopped or deleted target, such as the interface of a terminated
            # node. That interface might belong to no current node, so the IP would appear to be in
            # use outside the cluster. Treat the IP as unassociated instead.
            association = None
        error = self.validate() or prefix_list_error or validate_stack_tag(tag.options, stack)
        observed = Ec2Observation()
        if association:
            observed = Ec2Observation(association.location, association.association_id or None)
        return TaggedAddress(
            resource=tag.resource,
            floating_ip=self.overlay,
            ip=self.overlay.destination.partition("/")[0],
            tag_errors=error,
            absent_tags=list_absent_tags(tag.options),
            observed=observed,
        )

    def find_untagged_routes(
        self, vpc_tables: Iterable[RouteTableTypeDef]
    ) -> dict[str, tuple[str, ...]]:
        """Return the missing tag keys of each table that has a route to the IP, by table ID."""
        destination, untagged = self.overlay.destination, {}
        for table in vpc_tables:
            missing = [] if TAG_ROUTES in get_tags(table) else [TAG_ROUTES]
            if destination not in parse_route_tags(table):
                missing.append(TAG_ROUTE_PREFIX + destination)
            if missing and _find_route(table, destination):
                untagged[table["RouteTableId"]] = tuple(missing)
        return untagged

    def find_retagged_routes(self, vpc_tables: Iterable[RouteTableTypeDef]) -> dict[str, str]:
        """Return the value of `TaggedAddress.retagged_routes`."""
        destination, targets = self.overlay.destination, {}
        for table in vpc_tables:
            tag = parse_route_tags(table).get(destination)
            target = _get_route_target(table, destination)
            if target and tag and tag.cluster != self.overlay.cluster_id:
                targets[table["RouteTableId"]] = (
                    "" if _is_blackhole(table, self.overlay) else target
                )
        return targets

    def check_reachability(
        self, vpc_tables: Collection[RouteTableTypeDef], conflicts: Collection[RouteConflict]
    ) -> tuple[str, bool]:
        """Check which subnets can reach the IP, and return (message, is_ok).

        The message describes the finding. `is_ok` is False if the finding is an error.
        `vpc_tables` are all route tables of the IP's VPC, including the untagged tables.
        `conflicts` are the routes in those tables that compete with the IP's prefix list.
        """
        ip = self.overlay.destination.partition("/")[0]
        in_use = {table["RouteTableId"] for table in vpc_tables if table.get("Associations")}
        tagged = set(self.overlay.route_table_ids)
        if not in_use & tagged:
            return f"{ip} is unreachable because no subnet uses {', '.join(sorted(tagged))}", False
        if blackholes := ", ".join(
            table["RouteTableId"] for table in self.tables if _is_blackhole(table, self.overlay)
        ):
            return f"the route to {ip} in {blackholes} targets a stopped or terminated node", False
        if unmanaged := ", ".join(
            table["RouteTableId"]
            for table in vpc_tables
            if table["RouteTableId"] not in tagged and _find_route(table, self.overlay.destination)
        ):
            return f"the route to {ip} in {unmanaged} has no route tag and will not be moved", False
        if competing := ", ".join(sorted({conflict.table_id for conflict in conflicts})):
            return f"other routes in {competing} keep addresses of {ip} from moving", False
        # Subnets that use an untagged table cannot reach the IP. That is not an error, because the
        # operator might have excluded those subnets on purpose.
        if untagged := ", ".join(sorted(in_use - tagged)):
            return f"subnets that use {untagged} (not tagged for {ip}) cannot reach that IP", True
        return f"all subnets of the VPC can reach {ip}", True


# Parsing and validation of route tags.


def find_overlay_ips(tables: Iterable[RouteTableTypeDef]) -> Iterator[TaggedOverlayIp]:
    """Yield the overlay IPs that the tables' tags declare.

    Tables share an overlay IP if they are in the same VPC and declare the same destination for the
    same cluster.
    """
    # The (table, tag) pairs that declare each overlay IP, by (cluster ID, VPC ID, destination).
    groups: dict[tuple[str, str, str], list[tuple[RouteTableTypeDef, RouteTag]]] = {}
    for table in sorted(tables, key=lambda table: table["RouteTableId"]):
        for destination, tag in parse_route_tags(table).items():
            key = tag.cluster, table.get("VpcId", ""), destination
            groups.setdefault(key, []).append((table, tag))
    for (cluster, _, destination), declarations in sorted(groups.items()):
        group_tables, group_tags = zip(*declarations, strict=True)
        table_ids = tuple(table["RouteTableId"] for table in group_tables)
        overlay = OverlayIp(destination, table_ids, cluster, group_tables[0].get("OwnerId", ""))
        yield TaggedOverlayIp(overlay, group_tables, group_tags)


def parse_route_tags(table: RouteTableTypeDef) -> dict[str, RouteTag]:
    """Return a table's route tags by destination. Tags with a blank value are ignored."""
    return {
        _normalize_destination(destination): RouteTag.from_declaration(declaration)
        for destination, declaration in read_route_declarations(table).items()
    }


def is_declared(table: RouteTableTypeDef, overlay: OverlayIp, stack: str) -> bool:
    """Return True if the table's tag declares this overlay IP for this cluster.

    A tag whose `stack` option names a different stack does not count.
    """
    tag = parse_route_tags(table).get(overlay.destination)
    if tag is None:
        return False
    return tag.cluster == overlay.cluster_id and not validate_stack_tag(tag.options, stack)


def _normalize_destination(destination: str) -> str:
    """Return a CIDR block in the canonical form that EC2 uses, and a prefix list ID unchanged.

    Text with any other characters becomes `INVALID_NAME`. `ip_network` cannot make that check,
    because it accepts any text as the scope of an IPv6 address.
    """
    if not re.fullmatch(r"[A-Za-z0-9.:/-]+", destination):
        return INVALID_NAME
    try:
        return str(ip_network(destination))
    except ValueError:
        return destination


def _is_movable_destination(destination: str) -> bool:
    """Return True if the destination is a single address or a prefix list.

    Moving a route for a wider range would also redirect traffic that is meant for other hosts.
    The entries of a prefix list are validated separately.
    """
    if destination.startswith("pl-"):
        return True
    try:
        network = ip_network(destination)
    except ValueError:
        return False
    return network.prefixlen == network.max_prefixlen


def _validate_outside_vpc(destination: str, table: RouteTableTypeDef) -> str:
    """Return an error message if the destination is inside the VPC's CIDR range, or else ""."""
    block = find_vpc_block(destination, table)
    return f"an overlay IP must be outside the VPC's CIDR range {block}" if block else ""


# Inspection of routes.


def build_association(
    overlay: OverlayIp, tables: Iterable[RouteTableTypeDef]
) -> Association | None:
    """Return the target of an overlay IP's routes, or None if no table has a route for the IP."""
    location = Location.from_routes(get_targets(tables, overlay.destination))
    return Association(location, location.interface_id) if location else None


def get_targets(tables: Iterable[RouteTableTypeDef], destination: str) -> dict[str, str]:
    """Return the target of each table's route to the destination, keyed by table ID."""
    return {table["RouteTableId"]: _get_route_target(table, destination) for table in tables}


def _get_route_target(table: RouteTableTypeDef, destination: str) -> str:
    """Return the ID of the interface or gateway that the table's route to the destination targets.

    Return "" if there is no such route, and "another-target" for any other type of target.
    """
    route = _find_route(table, destination)
    if route is None:
        return ""
    return route.get("NetworkInterfaceId") or route.get("GatewayId") or "another-target"


def _find_route(table: RouteTableTypeDef, destination: str) -> RouteTypeDef | None:
    """Return the table's route for exactly this destination, or None if it has no such route."""
    for route in table.get("Routes", []):
        if any(route.get(key) == destination for key in DESTINATION_KEYS):
            return route
    return None


def _is_blackhole(table: RouteTableTypeDef, overlay: OverlayIp) -> bool:
    """Return True if the table's route for the overlay IP has a stopped or deleted target."""
    route = _find_route(table, overlay.destination)
    return route is not None and route.get("State") == "blackhole"
