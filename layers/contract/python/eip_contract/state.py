"""The part of a cluster's state item in DynamoDB that nodes read, and its parser.

The arbiter (the Lambda function that assigns floating IPs) stores each cluster in one item. A
node's agent reads that item with one `GetItem` call to learn which node has each IP. The item omits
optional attributes that are empty. `eip_arbiter.aws.state_item` defines the whole item.

Terms:

- A node *claims* a floating IP when Pacemaker starts or runs the followed resource on that node.
- The arbiter *grants* the IP to one node, the *holder*. Each grant increments the IP's *term*.
- A node's reports are ordered by `(incarnation, seq)`. The *incarnation* increases whenever the
  agent restarts, and `seq` counts the reports within one incarnation.
- An *overlay IP* is a floating IP that is moved by changing VPC routes, unlike an Elastic IP.
- A *failover request* is an operator's request to move an IP to a particular node.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, ClassVar, NamedTuple, Union

from eip_contract.report import SCHEMA_VERSION, SchemaVersionError
from eip_contract.validation import MAX_COUNTER

STATE_SORT_KEY = "state"
"""The sort key of the state item."""

SETTLED, MOVING = "settled", "moving"
"""The phases of an IP, which is `MOVING` from the grant until EC2 confirms the move."""

MAX_DELAY_MS = 5_000
"""The longest delivery delay at which a report still proves that its node is alive."""


@dataclass(frozen=True)
class ElasticIp:
    """An Elastic IP, which is moved by associating it with a private IP of a node.

    Attributes:
        allocation_id: The Elastic IP's allocation ID.
        private_ip_index: Which of a node's `private_ips` the Elastic IP is associated with. By
            default, 0 is the primary private IP.
    """

    kind: ClassVar[str] = "elastic-ip"
    allocation_id: str
    private_ip_index: int

    @property
    def id(self) -> AddressId:
        """Return the value that identifies the IP in EC2, regardless of its settings."""
        return self.allocation_id


@dataclass(frozen=True)
class OverlayIp:
    """An overlay IP, which is moved by pointing its routes to a node's network interface.

    Attributes:
        destination: The destination of the routes, which is a CIDR block or a prefix list ID.
        route_table_ids: The IDs of the route tables whose tags declare the IP, in sorted order.
        cluster_id: The cluster that those tags name.
    """

    kind: ClassVar[str] = "route"
    destination: str
    route_table_ids: tuple[str, ...]
    cluster_id: str

    @property
    def id(self) -> AddressId:
        """Return the value that identifies the IP's routes in EC2, regardless of their cluster."""
        return self.destination, self.route_table_ids

    def build_request(self, table_id: str, interface_id: str) -> dict[str, str]:
        """Return the parameters of ReplaceRoute or CreateRoute for one table and a new target."""
        if self.destination.startswith("pl-"):
            key = "DestinationPrefixListId"
        else:
            key = "DestinationIpv6CidrBlock" if ":" in self.destination else "DestinationCidrBlock"
        return {"RouteTableId": table_id, key: self.destination, "NetworkInterfaceId": interface_id}


FloatingIp = Union[ElasticIp, OverlayIp]  # noqa: UP007 - Python 3.9
AddressId = Union[str, tuple[str, tuple[str, ...]]]  # noqa: UP007 - Python 3.9
"""The `id` of a floating IP, for comparisons and as a dictionary key."""


@dataclass(frozen=True)
class AddressStatus:
    """One floating IP in the state item.

    Attributes:
        resource: The name of the Pacemaker resource that the IP follows.
        ip: The Elastic IP, or the route destination of an overlay IP.
        floating_ip: The type of the IP, and the values that EC2 needs to move it.
        holder: The ID of the instance that has been granted the IP, or None if there is none.
        term: The number of the current grant.
        phase: `MOVING` while the IP is being moved to the holder, and otherwise `SETTLED`.
        request_id: The ID of the pending failover request, or None if no request is pending.
        request_target: The ID of that request's target instance, or None if no request is pending.
        request_force: Whether the operator made the request with `--force`.
        is_contested: Another node claims the IP while the holder still reports being active. The
            holder must then keep reporting at the fast interval to show that it is alive.
        is_foreign: The IP has never been granted, and is in use outside the cluster.
        fallback_moves: The last `fallback_moved_at_ms` that the arbiter has recorded for each node,
            by instance ID.
    """

    resource: str
    ip: str
    floating_ip: FloatingIp
    holder: str | None
    term: int
    phase: str
    request_id: str | None
    request_target: str | None
    request_force: bool = False
    is_contested: bool = False
    is_foreign: bool = False
    fallback_moves: Mapping[str, int] = field(default_factory=dict)


class NodeStatus(NamedTuple):
    """One node in the state item: its last report, and what EC2 last returned for its instance.

    This is a named tuple because agents read the item often, and tuples are cheap to create.

    Attributes:
        name: The Pacemaker node name; empty if the item has no report from the node.
        last_report: The `(incarnation, seq)` of the newest report that the arbiter has accepted,
            or None if the item has no report from the node. A reader that sees this value advance
            knows that the node is still reporting.
        is_late: That report was delivered too late to prove that the node is alive now.
        interface_id: The network interface that receives floating IPs.
        private_ips: The private IPs of that interface, by `ElasticIp.private_ip_index`; None if the
            instance is not registered.
        endangered_ip: The instance's own Elastic IP that EC2 would disassociate if a floating IP
            moved to this node, because EC2 allows only one Elastic IP per private IP. The value is
            "" if no Elastic IP is at risk.
        tag_errors: A message that lists the instance's invalid tags, if any.
        source_dest_check_off: EC2's source/destination check is off, as an overlay IP requires.
        primary_private_ip: The primary private IP, or "" if it is the first of `private_ips`.
        missing_private_ips: The entries of `private_ips` that are not assigned to the interface.
        reachable_nodes: The names of the nodes that this node could reach in its last report.
        active_resources: The followed resources that were starting or started in that report.
    """

    name: str = ""
    last_report: tuple[int, int] | None = None
    is_late: bool = False
    interface_id: str = ""
    private_ips: tuple[str, ...] | None = None
    endangered_ip: str = ""
    tag_errors: str = ""
    source_dest_check_off: bool = False
    primary_private_ip: str = ""
    missing_private_ips: tuple[str, ...] = ()
    reachable_nodes: tuple[str, ...] = ()
    active_resources: tuple[str, ...] = ()


def get_private_ip(private_ips: tuple[str, ...], index: int) -> str:
    """Return the entry of a node's stored private IPs at an index, or "" if there is none."""
    return private_ips[index] if 0 <= index < len(private_ips) else ""


def describe_private_ip_problem(
    private_ips: tuple[str, ...], missing_ips: tuple[str, ...], index: int
) -> str:
    """Return why a node has no usable private IP at an index, to follow its name, or ""."""
    ip = get_private_ip(private_ips, index)
    if not ip:
        return f"has no private IP at index {index}"
    return f"does not have the private IP {ip}" if ip in missing_ips else ""


UNKNOWN_NODE = NodeStatus()
"""The record for an instance that is not in the state item."""


@dataclass(frozen=True)
class ClusterStatus:
    """The part of a cluster's state that nodes read.

    Attributes:
        version: The version of the state item.
        addresses: The floating IPs, by resource name.
        nodes: The nodes that are registered or have a report, by instance ID.
        table_id: A random ID that changes if the item is created again, which resets the terms.
        tombstones: The last `(incarnation, seq)` of each removed node, by instance ID.
        members: The IDs of the instances that have shared a Corosync membership with a member.
    """

    version: int
    addresses: Mapping[str, AddressStatus]
    nodes: Mapping[str, NodeStatus]
    table_id: str = ""
    tombstones: Mapping[str, tuple[int, int]] = field(default_factory=dict)
    members: tuple[str, ...] = ()

    def node(self, instance_id: str | None) -> NodeStatus:
        """Return the node with this instance ID, or an empty record if there is none."""
        return self.nodes.get(instance_id or "", UNKNOWN_NODE)

    def interface_problem(self, instance_id: str, resource: str) -> str:
        """Return why the instance's network interface cannot accept the resource's floating IP.

        The caller puts the node's name before the returned phrase. The result is "" if the stored
        EC2 data shows no problem. It is also "" if the instance or the resource is unknown.
        """
        address = self.addresses.get(resource)
        node = self.node(instance_id)
        if address is None or node.private_ips is None:
            return ""
        if isinstance(address.floating_ip, OverlayIp):
            return "" if node.source_dest_check_off else "has EC2's source/destination check on"
        index = address.floating_ip.private_ip_index
        return describe_private_ip_problem(node.private_ips, node.missing_private_ips, index)


def cluster_partition_key(cluster_id: str) -> str:
    """Return the partition key of all items that belong to a cluster."""
    return f"cluster#{cluster_id}"


def to_attribute(value: Any) -> dict[str, Any]:
    """Convert a Python value to a DynamoDB attribute value, such as `5` to `{"N": "5"}`.

    Raises:
        TypeError: The state item does not use values of this type.
    """
    if value is None:
        return {"NULL": True}
    if isinstance(value, bool):
        return {"BOOL": value}
    if isinstance(value, int):
        return {"N": str(value)}
    if isinstance(value, str):
        return {"S": value}
    if isinstance(value, (list, tuple)):
        return {"L": [to_attribute(entry) for entry in value]}
    if isinstance(value, Mapping):
        return {"M": {key: to_attribute(entry) for key, entry in value.items()}}
    raise TypeError(f"{type(value).__name__} is not supported in the state item")


def from_attribute(attribute: Mapping[str, Any]) -> Any:
    """Convert a DynamoDB attribute value to a Python value, such as `{"N": "5"}` to `5`.

    Raises:
        ValueError: The state item does not use this attribute type, or a number is not an integer
            within the supported range.
    """
    # An attribute value has exactly one key, which names its type.
    ((kind, value),) = attribute.items()
    if kind == "N":
        number = int(value)
        if abs(number) > MAX_COUNTER:
            # `!a:.40` formats the value with `ascii()` and keeps only the first 40 characters.
            raise ValueError(f"{value!a:.40} is out of range for the state item")
        return number
    if kind in ("S", "BOOL"):
        return value
    if kind == "NULL":
        return None
    if kind == "L":
        return [from_attribute(entry) for entry in value]
    if kind == "M":
        return {key: from_attribute(entry) for key, entry in value.items()}
    raise ValueError(f"attribute type {kind} is not supported in the state item")


def require_schema_version(item: Mapping[str, Mapping[str, Any]]) -> None:
    """Check the version of a state item in DynamoDB's JSON format, before anything else is read.

    Raises:
        SchemaVersionError: The item does not have `SCHEMA_VERSION`.
    """
    attribute = item.get("schema_version")
    if attribute != to_attribute(SCHEMA_VERSION):
        try:
            version = attribute and from_attribute(attribute)
        except ValueError:
            version = attribute
        raise SchemaVersionError("the cluster's stored state", version)


def read_status(item: Mapping[str, Mapping[str, Any]]) -> ClusterStatus:
    """Parse a state item in DynamoDB's JSON format, as `GetItem` returns it.

    Raises:
        SchemaVersionError: The item has another schema version.
        KeyError, ValueError: The item is malformed.
        TypeError, AttributeError: An attribute has the wrong type.
    """
    require_schema_version(item)
    return read_plain_status({key: from_attribute(value) for key, value in item.items()})


def read_plain_status(item: Mapping[str, Any]) -> ClusterStatus:
    """Parse a state item whose attributes are already converted to Python values.

    This does not check the schema version, but otherwise raises the same errors as `read_status`.
    """
    addresses = {name: _read_address(name, record) for name, record in item["addresses"].items()}
    floating_ips = (address.floating_ip for address in addresses.values())
    used_indexes = {ip.private_ip_index for ip in floating_ips if isinstance(ip, ElasticIp)}
    nodes = {
        instance_id: _read_node(record, used_indexes)
        for instance_id, record in item.get("nodes", {}).items()
    }
    for instance_id, record in item["reports"].items():
        nodes[instance_id] = nodes.get(instance_id, UNKNOWN_NODE)._replace(
            name=_require_str(record["node_name"]),
            last_report=_read_report_number(record),
            is_late=record.get("delay_ms", 0) > MAX_DELAY_MS,
            reachable_nodes=tuple(
                name for name in record["members"] if name not in record.get("suspects", {})
            ),
            active_resources=tuple(
                name
                for name, resource in record["resources"].items()
                if resource["state"] in ("starting", "started")
            ),
        )
    tombstones = item.get("tombstones", {})
    return ClusterStatus(
        version=_require_int(item["version"]),
        addresses=addresses,
        nodes=nodes,
        table_id=_require_str(item.get("table_id", "")),
        tombstones={node: _read_report_number(record) for node, record in tombstones.items()},
        members=tuple(map(_require_str, item.get("membership", {}).get("members", ()))),
    )


def _read_address(resource: str, record: Mapping[str, Any]) -> AddressStatus:
    """Parse the entry of `addresses` for a followed resource."""
    request = record.get("request") or {}
    return AddressStatus(
        resource=resource,
        ip=_require_str(record["ip"]),
        floating_ip=read_floating_ip(record["floating_ip"]),
        holder=_require_optional_str(record.get("holder")),
        term=_require_int(record.get("term", 0)),
        phase=_require_str(record["phase"]),
        request_id=_require_optional_str(request.get("id")),
        request_target=_require_optional_str(request.get("target")),
        request_force=bool(request.get("force", False)),
        is_contested=bool(record.get("split_brain_claimant")),
        is_foreign=bool(record.get("is_foreign")),
        fallback_moves=dict(record.get("fallback_moves", {})),
    )


def read_floating_ip(record: Mapping[str, Any]) -> FloatingIp:
    """Parse a map that has the fields of either `ElasticIp` or `OverlayIp`.

    Raises:
        KeyError, TypeError: The map is malformed.
    """
    if "allocation_id" in record:
        index = _require_int(record["private_ip_index"])
        return ElasticIp(_require_str(record["allocation_id"]), index)
    return OverlayIp(
        destination=_require_str(record["destination"]),
        route_table_ids=tuple(map(_require_str, record["route_table_ids"])),
        cluster_id=_require_str(record["cluster_id"]),
    )


def _read_node(record: Mapping[str, Any], used_indexes: set[int]) -> NodeStatus:
    """Parse an entry of `nodes`. The caller adds the fields that come from the node's report.

    Args:
        record: The stored EC2 data of the instance.
        used_indexes: The `private_ip_index` of each of the cluster's Elastic IPs.
    """
    elastic_ips = record.get("own_elastic_ips", {})
    private_ips = tuple(record["private_ips"])
    # A floating IP that moves to this node replaces the node's own Elastic IP on the same private
    # IP. If several Elastic IPs are at risk, only the last one is returned.
    used_private_ips = (ip for index, ip in enumerate(private_ips) if index in used_indexes)
    endangered_ips = [elastic_ips[ip] for ip in used_private_ips if elastic_ips.get(ip)]
    return NodeStatus(
        interface_id=_require_str(record.get("interface_id", "")),
        private_ips=private_ips,
        primary_private_ip=_require_str(record.get("primary_private_ip", "")),
        missing_private_ips=tuple(record.get("missing_private_ips", ())),
        endangered_ip=endangered_ips[-1] if endangered_ips else "",
        tag_errors=_require_str(record.get("tag_errors", "")),
        source_dest_check_off=bool(record.get("source_dest_check_off")),
    )


def _read_report_number(record: Mapping[str, Any]) -> tuple[int, int]:
    """Return the `(incarnation, seq)` of an entry of `reports` or `tombstones`."""
    return _require_int(record["incarnation"]), _require_int(record["seq"])


def _require_int(value: Any) -> int:
    """Return the value if it is an integer, and otherwise raise `TypeError`."""
    if not isinstance(value, int):
        # `!a:.40` formats the value with `ascii()` and keeps only the first 40 characters.
        raise TypeError(f"{value!a:.40} is not an integer")
    return value


def _require_str(value: Any) -> str:
    """Return the value if it is a string, and otherwise raise `TypeError`."""
    if not isinstance(value, str):
        # `!a:.40` formats the value with `ascii()` and keeps only the first 40 characters.
        raise TypeError(f"{value!a:.40} is not a string")
    return value


def _require_optional_str(value: Any) -> str | None:
    """Return the value if it is a string or None, and otherwise raise `TypeError`."""
    return None if value is None else _require_str(value)
