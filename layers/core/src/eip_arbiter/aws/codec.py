"""Converts a `ClusterState` to its DynamoDB item, the *state item*, and back.

This module works with plain Python values rather than DynamoDB's typed attributes. The keys that
nodes also read are defined in `eip_contract.state`, and the other keys are defined here. Keys are
short and default values are omitted, because DynamoDB charges for a write by the item's size, in
steps of 1 KB. The item of a two-node cluster must stay below 1 KB.

This module defines only how fields are stored. Their meanings are documented in the classes that
have them, in `eip_arbiter.decision.models` and `eip_contract`.

Terms:

- A *key* is the short name of an attribute or a map entry, such as "al", and not a DynamoDB primary
  key. The module imported as `key` has such names, and a `Key` adds conversion options to a name.
- A *record* is the map that stores one object, such as a node or a floating IP (`Address`).
- A *report* is the status message that each node sends periodically.
- A *challenge* is a period in which the node that has an IP must confirm that it is still serving,
  or risk losing the IP. Another node starts it by asking for the IP or by reporting lost contact.
- The *outbox* holds each history entry until the entry has been copied to its own item.
- A *tombstone* identifies the last report of a removed node, so that older reports are rejected.
- The *version* is a counter in the state item. A writer checks it to detect concurrent changes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import MISSING, fields, replace
from typing import Any, Generic, NamedTuple, TypeVar

from eip_contract import state as key
from eip_contract.report import SCHEMA_VERSION, RequestProgress, ResourceState
from eip_contract.service import ServiceInstance, ServiceStatus
from eip_contract.state import to_attribute

from eip_arbiter.decision.models import (
    Address,
    ClusterState,
    FailoverRequest,
    HistoryEntry,
    HistoryFacts,
    InstanceStateEvent,
    LastReport,
    Membership,
    Node,
    Phase,
    Tombstone,
)

CHALLENGES = "al"
"""The key of the map that stores when each challenging node started its challenge."""
INSTANCE_EVENTS = "e"
"""The key of the map that stores the last EC2 shutdown event of each node."""
NODE_MAPS = (key.NODES, key.REPORTS, CHALLENGES, INSTANCE_EVENTS)
"""The keys of the maps that are indexed by the instance IDs of registered nodes."""
OUTBOX = "x"
"""The key of the outbox, which maps a version (as a string) to the history entry written with that
version. The attribute does not exist until the first entry is written."""
GAPS = "g"
"""The key of `ClusterState.gap_ended_at_ms`, which is written together with a report."""
RESUMED_AT = "ra"
"""The key of `ClusterState.resumed_at_ms`, which is written together with a report."""
RECEIVED_AT = "t"
"""In a report's record, the key of `LastReport.received_at_ms`."""
REGION_PLACEHOLDER = "~"
"""Replaces the table's Region in a node's stored zone, so that "eu-central-1a" takes two bytes."""

T = TypeVar("T")

Changes = dict[tuple[str, ...], Any]
"""New values by document path, such as `(key.ADDRESSES, resource)`. None removes the attribute."""


class Key(NamedTuple):
    """Describes how one field of a dataclass is stored.

    Attributes:
        name: The field's key in the stored record.
        decode: Converts the stored value to the field's value. By default, a list becomes a tuple.
        encode: Converts the field's value to the stored value. By default, a tuple becomes a list.
        always: Whether the field is stored even if it has its default value. Such a key is required
            when the record is decoded.
    """

    name: str
    decode: Callable[[Any], Any] = lambda raw: tuple(raw) if isinstance(raw, list) else raw
    encode: Callable[[Any], Any] = lambda value: list(value) if isinstance(value, tuple) else value
    always: bool = False


class Codec(Generic[T]):
    """Converts instances of one dataclass to stored records and back."""

    def __init__(self, record_type: type[T], /, **keys: str | Key) -> None:
        """Define the stored format of the dataclass `record_type`.

        Each keyword argument maps a field name to its stored key. The value is a string, or a `Key`
        if the field needs options. Fields that are not listed are not stored in the record.
        """
        self._record_type = record_type
        self._keys = {name: Key(arg) if isinstance(arg, str) else arg for name, arg in keys.items()}
        self._defaults: dict[str, Any] = {}
        for field in fields(record_type):  # type: ignore[arg-type] # T is always a dataclass
            factory = field.default_factory
            self._defaults[field.name] = field.default if factory is MISSING else factory()

    def encode(self, value: T) -> dict[str, Any]:
        """Return the record for `value`, omitting default values unless their key sets `always`.

        A retried write compares this record with the stored record to detect whether an earlier
        attempt succeeded. The record must therefore use the types that DynamoDB returns, such as
        lists instead of tuples.
        """
        return {
            spec.name: spec.encode(getattr(value, name))
            for name, spec in self._keys.items()
            if spec.always or getattr(value, name) != self._defaults[name]
        }

    def decode(self, record: Mapping[str, Any], /, **other_fields: Any) -> T:
        """Build the dataclass from a record.

        `other_fields` supplies the fields that are stored outside this record.
        """
        values = {
            name: spec.decode(record[spec.name])
            for name, spec in self._keys.items()
            if spec.always or spec.name in record
        }
        return self._record_type(**values, **other_fields)


def _encode_progress(progress: RequestProgress) -> list[str]:
    """Return a node's progress on an operator's failover request as a list.

    To keep the item small, `progress.detail` is stored only for a failure. No other state needs it.
    """
    values = [progress.id, progress.state]
    return [*values, progress.detail] if progress.state == "failed" else values


# The stored format of each record. Any change requires a new `SCHEMA_VERSION`.

NODE = Codec(
    Node,
    interface_id=key.INTERFACE,
    private_ips=key.PRIVATE_IPS,
    primary_private_ip=key.PRIMARY_PRIVATE_IP,
    missing_private_ips=key.MISSING_PRIVATE_IPS,
    own_elastic_ips=key.OWN_ELASTIC_IPS,
    tag_errors=key.TAG_ERRORS,
    source_dest_check_off=key.SOURCE_DEST_CHECK_OFF,
    has_multiple_interfaces="si",
    zone="z",
    registered_incarnation="ri",
)
# The lists are stored as words in one string, which is smaller. An instance is "n1" if it is
# running, and otherwise has the form "n1:stopping:nginx". Valid names contain neither separator.
_SERVICE = Codec(
    ServiceStatus,
    instances=Key(
        "i",
        lambda raw: tuple(ServiceInstance(*word.split(":")) for word in raw.split()),
        lambda instances: " ".join(
            each.node if each == ServiceInstance(each.node) else ":".join(each)
            for each in instances
        ),
    ),
    active_on=Key("a", lambda raw: tuple(raw.split()), " ".join),
    resources=Key("r", lambda raw: tuple(raw.split()), " ".join),
    interrupted_for_ms="f",
    is_disabled="d",
)
_RESOURCE = Codec(
    ResourceState,
    state=key.RESOURCE_STATE,
    for_ms="f",
    group="g",
    service=Key("v", _SERVICE.decode, _SERVICE.encode),
    could_run="c",
    failed_resource="r",
    is_missing="m",
    is_presumed_stopped="p",
    fallback_moved_at_ms="fm",
)
_REPORT = Codec(
    LastReport,
    incarnation=key.INCARNATION,
    seq=key.SEQ,
    node_name=key.NODE_NAME,
    received_at_ms=RECEIVED_AT,
    delay_ms=key.DELAY,
    age_ms="g",
    next_report_within_ms="w",
    pacemaker_state="p",
    quorate="q",
    quorum_mode="qm",
    members=key.PARTITION_MEMBERS,
    resources=Key(
        key.RESOURCES,
        lambda raw: {name: _RESOURCE.decode(record) for name, record in raw.items()},
        lambda resources: {name: _RESOURCE.encode(each) for name, each in resources.items()},
    ),
    suspects=key.SUSPECTS,
    pending_claims="a",
    health_failures="f",
    public_ips="ips",
    agent_version="v",
    fencing="fe",
    has_fallback="b",
    fallback_error="be",
    externally_managed="fo",
    request=Key("o", lambda raw: RequestProgress(*raw), _encode_progress),
)
_FAILOVER_REQUEST = Codec(
    FailoverRequest,
    id=key.REQUEST_ID,
    target=key.REQUEST_TARGET,
    force=key.REQUEST_FORCE,
    issued_at_ms="at",
    until_ms=key.REQUEST_UNTIL,
    is_failback="b",
)
_ADDRESS = Codec(
    Address,
    allocation_id=key.ALLOCATION,
    ip=key.IP,
    kind=key.KIND,
    private_ip_index=Key(
        key.PRIVATE_IP_INDEX,
        # An overlay IP has the index None, which is stored as `NO_PRIVATE_IP`.
        lambda raw: None if raw == key.NO_PRIVATE_IP else raw,
        lambda index: key.NO_PRIVATE_IP if index is None else index,
    ),
    holder=key.HOLDER,
    term=Key(key.TERM, always=True),
    phase=Key(key.PHASE, Phase, lambda phase: phase.value, always=True),
    # `DynamoDbStore.confirm_move` stores "" in these two fields to mean None.
    association_id=Key("as", lambda raw: raw or None),
    interface_id=Key("e", lambda raw: raw or None),
    deadline_ms="d",
    changed_at_ms="ch",
    rule="r",
    request=Key(key.REQUEST, _FAILOVER_REQUEST.decode, _FAILOVER_REQUEST.encode),
    ended_requests="eo",
    split_brain_claimant=key.CLAIMANT,
    granted_at_ms="g",
    consecutive_failovers="n",
    false_drift_count="dn",
    denied_term="no",
    resume_count="rs",
    throttled="tu",
    target_stopped="ts",
    discovered_at_ms="fa",
    is_foreign=key.IS_FOREIGN,
    fallback_moves=key.FALLBACK_MOVES,
    is_location_assumed="la",
)
INSTANCE_EVENT = Codec(InstanceStateEvent, state="s", at_ms="t", incarnation="i")
_HISTORY_ENTRY = Codec(
    HistoryEntry,
    at_ms="at",
    resource="r",
    term="t",
    kind="k",
    evidence="e",
    rule="u",
    facts=Key("f", HistoryFacts.from_json, HistoryFacts.to_json),
)
_TOMBSTONE = Codec(Tombstone, incarnation=key.INCARNATION, seq=key.SEQ, received_at_ms="t")
_MEMBERSHIP = Codec(Membership, members=key.MEMBERS, joining="j", unverified="s", removed="r")
_CLUSTER = Codec(
    ClusterState,
    version=key.VERSION,
    table_id=key.TABLE_ID,
    membership=Key(key.MEMBERSHIP, _MEMBERSHIP.decode, _MEMBERSHIP.encode),
)


def decode_state(cluster_id: str, item: Mapping[str, Any], region: str = "") -> ClusterState:
    """Build a cluster's state from its state item. Sort the outbox and tombstones oldest first.

    `region` is the table's Region, which completes the names of the nodes' zones.
    """
    removed = item.get(key.TOMBSTONES, {})
    tombstones = [(instance_id, _TOMBSTONE.decode(raw)) for instance_id, raw in removed.items()]
    # Each pair is (instance ID, tombstone). Sort by time, and then by instance ID.
    tombstones.sort(key=lambda pair: (pair[1].received_at_ms, pair[0]))
    queued = item.get(OUTBOX, {})
    outbox = [_decode_outbox_entry(cluster_id, int(version), queued[version]) for version in queued]
    addresses = item[key.ADDRESSES]
    return _CLUSTER.decode(
        item,
        cluster_id=cluster_id,
        nodes={instance: _decode_node(instance, item, region) for instance in item[key.NODES]},
        addresses={name: _ADDRESS.decode(raw, resource=name) for name, raw in addresses.items()},
        outbox=tuple(sorted(outbox, key=lambda entry: entry.version)),
        tombstones=dict(tombstones),
        gap_ended_at_ms=item.get(GAPS, {}),
        resumed_at_ms=item.get(RESUMED_AT, 0),
    )


def _decode_node(instance_id: str, item: Mapping[str, Any], region: str) -> Node:
    """Build a node from its entries in the state item's `NODE_MAPS`."""
    report = item[key.REPORTS].get(instance_id)
    event = item[INSTANCE_EVENTS].get(instance_id)
    node = NODE.decode(
        item[key.NODES][instance_id],
        instance_id=instance_id,
        report=None if report is None else _REPORT.decode(report),
        challenge_since_ms=item[CHALLENGES].get(instance_id),
        ec2_event=None if event is None else INSTANCE_EVENT.decode(event),
    )
    return replace(node, zone=node.zone.replace(REGION_PLACEHOLDER, region))


def _decode_outbox_entry(cluster_id: str, version: int, record: Mapping[str, Any]) -> HistoryEntry:
    """Build a history entry from the record that `encode_outbox_entry` returned."""
    # "s" is the message, and "u" is the ID of the decision rule that caused the entry.
    message = strip_rule_prefix(record["s"], rule=record.get("u", ""))
    return _HISTORY_ENTRY.decode(record, cluster_id=cluster_id, version=version, message=message)


def strip_rule_prefix(message: str, rule: str) -> str:
    """Return a history entry's stored message without its rule prefix, such as "R031: "."""
    return message.removeprefix(f"{rule}: ")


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
    attributes = _CLUSTER.encode(state) | {key.TOMBSTONES: _encode_tombstones(state.tombstones)}
    del attributes[key.VERSION]
    top_level: Changes = {(name,): value for name, value in attributes.items()}
    return top_level | encode_addresses(state.addresses.values())


def encode_addresses(addresses: Iterable[Address]) -> Changes:
    """Return the changes that store these floating IPs in the state item."""
    return {(key.ADDRESSES, address.resource): _ADDRESS.encode(address) for address in addresses}


def encode_outbox_entry(entry: HistoryEntry) -> dict[str, Any]:
    """Return the record that stores a history entry in the outbox."""
    # "s" is the message, which is stored with the rule ID as its prefix.
    return {**_HISTORY_ENTRY.encode(entry), "s": entry.prefixed_message}


def _encode_tombstones(tombstones: Mapping[str, Tombstone]) -> dict[str, Any]:
    """Return the records of the removed nodes' tombstones, by instance ID."""
    return {instance: _TOMBSTONE.encode(tombstone) for instance, tombstone in tombstones.items()}


def encode_report(report: LastReport) -> dict[str, Any]:
    """Return the record that stores a node's report."""
    return _REPORT.encode(report)


def encode_state_for_nodes(state: ClusterState) -> dict[str, Any]:
    """Return the attributes of the state item that the agent on each node reads."""
    nodes = state.nodes.values()
    reports = {node.instance_id: encode_report(node.report) for node in nodes if node.report}
    return {
        key.SCHEMA: SCHEMA_VERSION,
        key.VERSION: state.version,
        key.TABLE_ID: state.table_id,
        key.NODES: {node.instance_id: NODE.encode(node) for node in nodes},
        key.REPORTS: reports,
        key.ADDRESSES: {name: _ADDRESS.encode(ip) for name, ip in state.addresses.items()},
        key.TOMBSTONES: _encode_tombstones(state.tombstones),
        key.MEMBERSHIP: _MEMBERSHIP.encode(state.membership),
    }


def encode_state_response(state: ClusterState) -> dict[str, Any]:
    """Return the response body for a node that sent its report to the Lambda function URL.

    The body contains the state that the node would otherwise read from DynamoDB. It has the format
    of a GetItem response, so that the node can parse both sources with the same code.
    """
    item = {name: to_attribute(value) for name, value in encode_state_for_nodes(state).items()}
    return {"Item": item}
