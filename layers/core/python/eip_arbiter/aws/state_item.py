"""Converts a `ClusterState` to its DynamoDB item, the *state item*, and back.

The attributes have the names of the fields in `eip_arbiter.decision.models`, which documents their
meanings. The `records` module converts each object to a map. docs/internals/architecture.md shows
a sample item. Agents read a part of the item; see `eip_contract.state`.

The item's layout differs from `ClusterState` in two ways:

- A node's report, challenge and EC2 event are not in its entry of `nodes`, but in separate maps
  (`NODE_MAPS`). A node can therefore be registered again without overwriting those values.
- The outbox is a map whose keys are the versions of the history entries, so that a writer can
  remove an entry without knowing which other entries exist.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from eip_contract.report import SCHEMA_VERSION
from eip_contract.state import to_attribute

from eip_arbiter.aws.records import from_map, to_map
from eip_arbiter.decision.models import (
    Address,
    ClusterState,
    HistoryEntry,
    InstanceStateEvent,
    LastReport,
    Node,
    Tombstone,
)

NODE_MAPS = ("nodes", "reports", "challenge_since_ms", "ec2_events")
"""The attributes that are maps by the instance IDs of registered nodes."""

_UNUSED_BY_AGENTS = ("rule", "move_reason", "checked_at_ms", "is_location_verified")
"""The fields of an address that are left out of responses, to keep each heartbeat small."""

Changes = dict[tuple[str, ...], Any]
"""New values by document path, such as `("addresses", "eip")`. None removes the attribute."""


def decode_state(cluster_id: str, item: Mapping[str, Any]) -> ClusterState:
    """Build a cluster's state from its state item. Sort the outbox and tombstones oldest first."""
    removed = item.get("tombstones", {})
    tombstones = [(instance_id, from_map(Tombstone, each)) for instance_id, each in removed.items()]
    # Each pair is (instance ID, tombstone). Sort by time, and then by instance ID.
    tombstones.sort(key=lambda pair: (pair[1].received_at_ms, pair[0]))
    outbox = [from_map(HistoryEntry, each) for each in item.get("outbox", {}).values()]
    addresses = item["addresses"]
    return from_map(
        ClusterState,
        item,
        cluster_id=cluster_id,
        nodes={instance_id: _decode_node(instance_id, item) for instance_id in item["nodes"]},
        addresses={name: from_map(Address, addresses[name], resource=name) for name in addresses},
        outbox=tuple(sorted(outbox, key=lambda entry: entry.version)),
        tombstones=dict(tombstones),
    )


def _decode_node(instance_id: str, item: Mapping[str, Any]) -> Node:
    """Build a node from its entries in the state item's `NODE_MAPS`."""
    report = item["reports"].get(instance_id)
    event = item["ec2_events"].get(instance_id)
    return from_map(
        Node,
        item["nodes"][instance_id],
        instance_id=instance_id,
        report=None if report is None else from_map(LastReport, report),
        challenge_since_ms=item["challenge_since_ms"].get(instance_id),
        ec2_event=None if event is None else from_map(InstanceStateEvent, event),
    )


def encode_node(node: Node) -> dict[str, Any]:
    """Return a node's entry in `nodes`, which has the node's EC2 data."""
    stored_elsewhere = ("instance_id", "report", "challenge_since_ms", "ec2_event")
    not_stored = ("tagged_private_ips", "tag_keys", "attached_interface_ids")
    return to_map(node, omit=(*stored_elsewhere, *not_stored))


def encode_address(address: Address) -> dict[str, Any]:
    """Return a floating IP's entry in `addresses`."""
    return to_map(address, omit=("resource", "tag_errors", "absent_tags", "untagged_routes"))


def encode_addresses(addresses: Iterable[Address]) -> Changes:
    """Return the changes that store these floating IPs in the state item."""
    return {("addresses", address.resource): encode_address(address) for address in addresses}


def diff_states(before: ClusterState, after: ClusterState) -> Changes:
    """Return the changes that turn the state item of `before` into the state item of `after`.

    The result excludes the version and the outbox, because the caller updates both.

    The result also never sets a report, a challenge or an EC2 event. Other writers store those
    without incrementing the version, so the copies in `after` might be outdated and would overwrite
    newer data. However, if a node was removed, the result deletes the node's report, challenge and
    EC2 event, even if they were stored after `before` was read.
    """
    old, new = _encode_versioned_attributes(before), _encode_versioned_attributes(after)
    changes = {path: new.get(path) for path in old | new if old.get(path) != new.get(path)}
    removed = [instance_id for instance_id in before.nodes if instance_id not in after.nodes]
    return changes | {(name, instance_id): None for instance_id in removed for name in NODE_MAPS}


def _encode_versioned_attributes(state: ClusterState) -> Changes:
    """Return the attributes that `diff_states` compares, by document path.

    Every change to these attributes increments the version. A write that checks the version can
    therefore overwrite each attribute as a whole without losing another writer's change.
    """
    top_level: Changes = {(name,): value for name, value in _encode_cluster(state).items()}
    return top_level | encode_addresses(state.addresses.values())


def _encode_cluster(state: ClusterState) -> dict[str, Any]:
    """Return the versioned attributes that belong to no registered node and to no floating IP."""
    return {
        "table_id": state.table_id,
        "membership": to_map(state.membership),
        "tombstones": {instance_id: to_map(each) for instance_id, each in state.tombstones.items()},
    }


def encode_state_for_nodes(state: ClusterState) -> dict[str, Any]:
    """Return the attributes of the state item that the agent on each node reads."""
    nodes = state.nodes.values()
    return {
        "schema_version": SCHEMA_VERSION,
        "version": state.version,
        "nodes": {node.instance_id: encode_node(node) for node in nodes},
        "reports": {node.instance_id: to_map(node.report) for node in nodes if node.report},
        "addresses": {name: encode_address(each) for name, each in state.addresses.items()},
        **_encode_cluster(state),
    }


def encode_state_response(state: ClusterState) -> dict[str, Any]:
    """Return the response body for a node that sent its report to the Lambda function URL.

    The body contains the state that the node would otherwise read from DynamoDB. It has the format
    of a GetItem response, so that the node can parse both sources with the same code.
    """
    item = encode_state_for_nodes(state)
    for address in item["addresses"].values():
        for name in _UNUSED_BY_AGENTS:
            address.pop(name, None)
    return {"Item": {name: to_attribute(value) for name, value in item.items()}}
