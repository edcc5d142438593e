"""The state item's shape: snapshot to item and back. Only the DynamoDB store imports this.

Keys that nodes read are the contract's; the others are named here. They are short because a
two-node item has to stay below 1 KB, one write unit; defaults are left out.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import MISSING, fields, replace
from typing import Any, Generic, NamedTuple, TypeVar

from eip_contract import state as key
from eip_contract.reply import Reply
from eip_contract.report import ReasonCode, RequestProgress, ResourceState
from eip_contract.state import to_attribute
from eip_contract.vote import Ballot, Vote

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
    Takeover,
    Tombstone,
)

# Writes a dataclass as a map with short keys, and reads it back, from one table of its fields.

T = TypeVar("T")


class Key(NamedTuple):
    """The key of a field, and how its value is converted. The table returns lists for tuples."""

    name: str
    read: Callable[[Any], Any] = lambda raw: tuple(raw) if isinstance(raw, list) else raw
    write: Callable[[Any], Any] = lambda value: list(value) if isinstance(value, tuple) else value
    always: bool = False


class Codec(Generic[T]):
    """Leaves out a field that has its default, unless `always`. Ignores keys that it lacks."""

    def __init__(self, of: type[T], /, **keys: str | Key) -> None:
        self._of = of
        self._keys = {name: Key(key) if isinstance(key, str) else key for name, key in keys.items()}
        self._defaults = {
            each.name: each.default if each.default_factory is MISSING else each.default_factory()
            for each in fields(of)  # type: ignore[arg-type] # only dataclasses come here
        }

    def write(self, value: T) -> dict[str, Any]:
        """The map, exactly as the table returns it: a repeated write knows its work by that."""
        return {
            key.name: key.write(getattr(value, name))
            for name, key in self._keys.items()
            if key.always or getattr(value, name) != self._defaults[name]
        }

    def read(self, raw: Mapping[str, Any], /, **given: Any) -> T:
        """The value; `given` are the fields that are stored outside this map."""
        found = {
            name: key.read(raw[key.name])
            for name, key in self._keys.items()
            if key.always or key.name in raw
        }
        return self._of(**found, **given)


def read_positional(record_type: type[T], values: Sequence[Any]) -> T:
    """Build a dataclass or named tuple from a list of its fields in declaration order.

    New fields are only ever appended, so extra values come from a newer version and are ignored.
    """
    known = len(record_type.__match_args__)  # type: ignore[attr-defined] # both kinds have it
    return record_type(*values[:known])


CHALLENGES, INSTANCE_EVENTS, MEMBERSHIP_KEY = "al", "e", "w"
NODE_MAPS = (key.NODES, key.REPORTS, CHALLENGES, INSTANCE_EVENTS)
"""The maps of the state item whose keys are instance IDs of registered nodes."""
PAUSED_BY, PAUSE_REPLACED = "pb", "pr"
OUTBOX = "x"
"""Lines by their version, as text; not there before the first one."""
STATES, CHANCES = "k", "c"
"""In a report's record, by resource: the required fields of its state, and the optional ones."""
REASON_CODES = "rc"
"""In a report's record, by resource. An older stack would reject a longer list in `CHANCES`."""


def _from_progress(order: RequestProgress) -> list[str]:
    """Only of a failure does anybody ask why; the item has to stay small."""
    return [order.id, order.state, *([order.detail] if order.state == "failed" else [])]


def _by_instance(name: str, of: type[Reply | Takeover | Vote]) -> Key:
    return Key(
        name,
        lambda raw: {instance: read_positional(of, fields) for instance, fields in raw.items()},
        lambda values: {instance: list(value) for instance, value in values.items()},
    )


NODE = Codec(
    Node,
    interface_id=key.INTERFACE,
    private_ips=key.PRIVATE_IPS,
    priority="p",
    nofailover=key.NOFAILOVER,
    own_elastic_ips=key.OWN_ELASTIC_IPS,
    tag_errors=key.TAG_ERRORS,
    source_dest_check_off=key.SOURCE_DEST_CHECK_OFF,
    has_multiple_interfaces="si",
    registered_incarnation="ri",
)
_REPORT = Codec(
    LastReport,
    incarnation=key.INCARNATION,
    seq=key.SEQ,
    node_name=key.NODE_NAME,
    received_at_ms="t",
    delay_ms=key.DELAY,
    next_report_within_ms="w",
    pacemaker_state="p",
    quorate="q",
    quorum_mode="qm",
    members="m",
    suspects="u",
    awaiting="a",
    failing="f",
    public_ips="ips",
    left="lf",
    followed="fo",
    ballot=Key(key.BALLOT, lambda raw: read_positional(Ballot, raw)),
    request=Key("o", lambda raw: read_positional(RequestProgress, raw), _from_progress),
)
_ORDER = Codec(
    FailoverRequest,
    id=key.REQUEST_ID,
    target=key.REQUEST_TARGET,
    force=key.REQUEST_FORCE,
    issued_at_ms="at",
    until_ms=key.REQUEST_UNTIL,
    previous_holder="h",
)
ADDRESS = Codec(
    Address,
    allocation_id=key.ALLOCATION,
    ip=key.IP,
    kind=key.KIND,
    private_ip_index=Key(
        key.PRIVATE_IP_INDEX,
        lambda raw: None if raw == key.NO_PRIVATE_IP else raw,
        lambda index: key.NO_PRIVATE_IP if index is None else index,
    ),
    require_address="w",
    holder=key.HOLDER,
    term=Key(key.TERM, always=True),
    phase=Key(key.PHASE, Phase, lambda phase: phase.value, always=True),
    association_id=Key("as", lambda raw: raw or None),
    interface_id=Key("e", lambda raw: raw or None),
    deadline_ms="d",
    changed_at_ms="ch",
    rule="r",
    request=Key(key.REQUEST, _ORDER.read, _ORDER.write),
    ended_requests="eo",
    replies=_by_instance(key.REPLIES, Reply),
    takeovers=_by_instance("tk", Takeover),
    granted_at_ms="g",
    consecutive_failovers="n",
    false_drift_count="dn",
    denied_term="no",
    throttled=Key("tu", bool),
    target_stopped=key.TARGET_STOPPED,
    discovered_at_ms="fa",
    is_foreign="fo",
)
EC2_EVIDENCE = Codec(InstanceStateEvent, state="s", at_ms="t", incarnation="i")
_LINE = Codec(
    HistoryEntry,
    at_ms="at",
    resource="r",
    term="t",
    kind="k",
    evidence="e",
    rule="u",
    facts=Key("f", HistoryFacts.from_json, HistoryFacts.to_json),
)
_FORMER = Codec(Tombstone, incarnation=key.INCARNATION, seq=key.SEQ, received_at_ms="t")
MEMBERSHIP = Codec(Membership, members="m", joining="j", unverified="s")
VOTES = _by_instance(key.VOTES, Vote)
_CLUSTER = Codec(
    ClusterState,
    version=key.VERSION,
    table_id=key.TABLE_ID,
    paused_until_ms=key.PAUSED_UNTIL,
    paused_by=PAUSED_BY,
    replaced_pause=PAUSE_REPLACED,
    membership=Key(MEMBERSHIP_KEY, MEMBERSHIP.read, MEMBERSHIP.write),
    votes=VOTES,
)


def decode_state(cluster_id: str, item: Mapping[str, Any]) -> ClusterState:
    """The snapshot of a plain item."""
    former = [
        (instance, _FORMER.read(raw)) for instance, raw in item.get(key.TOMBSTONES, {}).items()
    ]
    lines = [
        _to_line(cluster_id, int(version), raw) for version, raw in item.get(OUTBOX, {}).items()
    ]
    return _CLUSTER.read(
        item,
        cluster_id=cluster_id,
        nodes={instance: _to_node(instance, item) for instance in item[key.NODES]},
        addresses={r: ADDRESS.read(raw, resource=r) for r, raw in item[key.ADDRESSES].items()},
        outbox=tuple(sorted(lines, key=lambda line: line.version)),
        tombstones=dict(sorted(former, key=lambda entry: (entry[1].received_at_ms, entry[0]))),
    )


Changes = dict[tuple[str, ...], Any]
"""New values by document path, such as `(key.ADDRESSES, resource)`. None removes the attribute."""


def diff_states(before: ClusterState, after: ClusterState) -> Changes:
    """Return the changes that turn the item of `before` into the item of `after`.

    The version and the outbox are left to the store. Reports, challenges and EC2 events change
    without a new version, so they are never written here. They are removed with their node, even
    if they arrived after `before` was read.
    """
    old, new = _encode_versioned(before), _encode_versioned(after)
    changes = {path: new.get(path) for path in old | new if old.get(path) != new.get(path)}
    removed = [instance_id for instance_id in before.nodes if instance_id not in after.nodes]
    return changes | {(name, instance_id): None for instance_id in removed for name in NODE_MAPS}


def _encode_versioned(state: ClusterState) -> Changes:
    """Return the attributes that `Store.write` can set, each of which is written as a whole."""
    attributes = _CLUSTER.write(state) | {key.TOMBSTONES: encode_tombstones(state.tombstones)}
    del attributes[key.VERSION]
    top_level: Changes = {(name,): value for name, value in attributes.items()}
    return top_level | encode_addresses(state.addresses.values())


def encode_addresses(addresses: Iterable[Address]) -> Changes:
    """Return the changes that write these addresses."""
    return {(key.ADDRESSES, address.resource): ADDRESS.write(address) for address in addresses}


def encode_outbox_entry(entry: HistoryEntry) -> dict[str, Any]:
    """Return the record of a history entry that waits in the state item."""
    return {**_LINE.write(entry), "s": entry.prefixed_message}


def _to_line(cluster_id: str, version: int, raw: Mapping[str, Any]) -> HistoryEntry:
    text = strip_rule_prefix(raw["s"], raw.get("u", ""))
    return _LINE.read(raw, cluster_id=cluster_id, version=version, message=text)


def strip_rule_prefix(sentence: str, rule: str) -> str:
    """Return a history entry's text without the rule, which is also stored in front of it.

    The previous release expects that prefix, so entries stay readable after a rollback.
    """
    return sentence.removeprefix(f"{rule}: ")


def _to_node(instance: str, item: Mapping[str, Any]) -> Node:
    report, evidence = item[key.REPORTS].get(instance), item[INSTANCE_EVENTS].get(instance)
    return NODE.read(
        item[key.NODES][instance],
        instance_id=instance,
        report=None if report is None else _to_report(report),
        challenge_since_ms=item[CHALLENGES].get(instance),
        ec2_event=None if evidence is None else EC2_EVIDENCE.read(evidence),
    )


def _to_report(raw: Mapping[str, Any]) -> LastReport:
    chances = raw.get(CHANCES, {})
    codes = {name: ReasonCode.parse(code) for name, code in raw.get(REASON_CODES, {}).items()}
    resources = {
        name: replace(
            read_positional(ResourceState, [state, for_ms, *chances.get(name, ())]),
            reason_code=codes.get(name),
        )
        for name, (state, for_ms, *_newer) in raw[STATES].items()
    }
    return _REPORT.read(raw, resources=resources)


def encode_state_for_nodes(snapshot: ClusterState) -> dict[str, Any]:
    """What nodes read of the item, as the table has it after this snapshot."""
    nodes = snapshot.nodes.values()
    return {
        key.VERSION: snapshot.version,
        key.TABLE_ID: snapshot.table_id,
        key.PAUSED_UNTIL: snapshot.paused_until_ms,
        key.NODES: {node.instance_id: NODE.write(node) for node in nodes},
        key.REPORTS: {n.instance_id: encode_report(n.report) for n in nodes if n.report},
        key.ADDRESSES: {name: ADDRESS.write(a) for name, a in snapshot.addresses.items()},
        key.TOMBSTONES: encode_tombstones(snapshot.tombstones),
        **({key.VOTES: VOTES.write(snapshot.votes)} if snapshot.votes else {}),
    }


def encode_tombstones(former: Mapping[str, Tombstone]) -> dict[str, Any]:
    """What forgotten nodes had said last."""
    return {instance: _FORMER.write(report) for instance, report in former.items()}


def encode_report(report: LastReport) -> dict[str, Any]:
    """A report's record."""
    raw = _REPORT.write(report)
    raw[STATES] = {name: [r.state, r.for_ms] for name, r in report.resources.items()}
    chances = {name: said for name, r in report.resources.items() if (said := _from_chance(r))}
    codes = {name: r.reason_code.value for name, r in report.resources.items() if r.reason_code}
    optional = {CHANCES: chances, REASON_CODES: codes}
    return raw | {name: value for name, value in optional.items() if value}


def _from_chance(state: ResourceState) -> list[Any]:
    """The optional fields, without what is not said at the end."""
    said = [state.could_run, state.next_node, state.reason, state.claim, state.group]
    while said and said[-1] in (None, ""):
        said.pop()
    return said


# What a node is answered that reports by the function's URL: the state that it would read next.
#
# The state has the shape of the table's own answer, so that a node has one reader for both.


def encode_state_response(state: ClusterState) -> dict[str, Any]:
    """Return the body of the function URL's response, in the shape of a `GetItem` response."""
    item = {name: to_attribute(value) for name, value in encode_state_for_nodes(state).items()}
    return {"Item": item}
