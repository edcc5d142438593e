"""Converts a `ClusterState` to its DynamoDB item, the *state item*, and back.

The attributes have the names of the fields of `ClusterState`. docs/internals/architecture.md shows
a sample item. The item's layout differs from `ClusterState` in two ways:

- A node's report, challenge and EC2 event are not in its entry of `nodes`, but in separate maps
  (`NODE_MAPS`). A node can therefore be registered again without overwriting those values.
- The outbox is a map whose keys are the versions of the history entries, so that a writer can
  remove an entry without knowing which other entries exist.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from eip_contract.address import Address
from eip_contract.records import from_map, to_map
from eip_contract.report import SchemaVersionError
from eip_contract.state import ClusterState, Node
from eip_contract.validation import MAX_COUNTER

TABLE_VERSION = 7
"""The `schema_version` of a state item, which covers the format of the whole table.

Raise it only for a change that `records` describes as incompatible. That release and every later
one must still read all earlier versions from 7 on.
"""

STATE_SORT_KEY = "state"
"""The sort key of the state item."""

_SEPARATE_NODE_FIELDS = {
    "reports": "report",
    "challenge_since_ms": "challenge_since_ms",
    "ec2_events": "ec2_event",
}
"""The fields of `Node` that are stored in maps of their own, by the name of the map."""

NODE_MAPS = ("nodes", *_SEPARATE_NODE_FIELDS)
"""The attributes that are maps by the instance IDs of registered nodes."""


def cluster_partition_key(cluster_id: str) -> str:
    """Return the partition key of all items that belong to a cluster."""
    return f"cluster#{cluster_id}"


def decode_state(cluster_id: str, item: Mapping[str, Any]) -> ClusterState:
    """Build a cluster's state from a state item whose attributes are plain Python values.

    Raises:
        LookupError, TypeError, ValueError, AttributeError: The item is malformed.
    """
    nodes = {
        instance_id: {**record, "instance_id": instance_id}
        for instance_id, record in item["nodes"].items()
    }
    for map_name, field_name in _SEPARATE_NODE_FIELDS.items():
        for instance_id, node in nodes.items():
            node[field_name] = item.get(map_name, {}).get(instance_id)
    addresses = {name: {**record, "resource": name} for name, record in item["addresses"].items()}
    # A DynamoDB map has no order, but both of these must be sorted oldest first.
    outbox = sorted(item.get("outbox", {}).values(), key=lambda entry: entry["version"])
    tombstones = sorted(
        item.get("tombstones", {}).items(), key=lambda pair: (pair[1]["received_at_ms"], pair[0])
    )
    values = {"nodes": nodes, "addresses": addresses, "outbox": outbox}
    values["tombstones"] = dict(tombstones)
    return from_map(ClusterState, {**item, **values}, cluster_id=cluster_id)


def parse_state_item(cluster_id: str, item: Mapping[str, Mapping[str, Any]]) -> ClusterState:
    """Parse a state item in DynamoDB's JSON format for an agent, which needs no outbox.

    Raises:
        SchemaVersionError: The item has another schema version.
        LookupError, TypeError, ValueError, AttributeError: The item is malformed.
    """
    require_schema_version(item)
    values = {name: from_attribute(value) for name, value in item.items() if name != "outbox"}
    return decode_state(cluster_id, values)


def encode_node(node: Node) -> dict[str, Any]:
    """Return a node's entry in `nodes`, which has the node's EC2 data."""
    not_stored = ("tagged_private_ips", "tag_keys", "attached_interface_ids")
    return to_map(node, omit=("instance_id", *_SEPARATE_NODE_FIELDS.values(), *not_stored))


def encode_address(address: Address) -> dict[str, Any]:
    """Return a floating IP's entry in `addresses`."""
    return to_map(address, omit=("resource",))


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
        SchemaVersionError: The item does not have `TABLE_VERSION`.
    """
    attribute = item.get("schema_version")
    if attribute != to_attribute(TABLE_VERSION):
        try:
            version = attribute and from_attribute(attribute)
        except ValueError:
            version = attribute
        raise SchemaVersionError("the cluster's stored state", version, TABLE_VERSION)
