"""The state in DynamoDB: one item a cluster, each write one conditional call.

Keys: `cluster#<id>`/`state` is the item, `cluster#<id>`/`history#...` its history and
`instance#<id>`/`member` points from an instance to its cluster, for EC2's own events.
"""

from __future__ import annotations

import secrets
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, cast

from botocore.exceptions import BotoCoreError, ClientError
from eip_contract import state as key
from eip_contract.report import NodeReport

from eip_arbiter.aws import codec as shape
from eip_arbiter.decision.models import (
    Address,
    ClusterState,
    HistoryEntry,
    InstanceStateEvent,
    LastReport,
    Membership,
    Node,
    ReportVersion,
    build_tombstones,
    get_report_versions,
    list_superseded_states,
    release_addresses,
)
from eip_arbiter.decision.quorum_device import VoteDecision
from eip_arbiter.ports import (
    NOTHING_SAID,
    Committed,
    Conflict,
    PauseSaid,
    StaleReport,
    StoreError,
    Unregistered,
)

if TYPE_CHECKING:
    from mypy_boto3_dynamodb import DynamoDBClient

# The table's calls, each once with what botocore makes of it: its errors, and its own retries.
#
# A conditional write whose reply was lost is sent again by the client itself. Its condition then
# fails against its own first sending, so each write says what its own work looks like.

Item = Mapping[str, Any]
"""A plain item, without DynamoDB's types."""


@dataclass(frozen=True, slots=True)
class Written:
    """The item after a write."""

    item: dict[str, Any]


@dataclass(frozen=True, slots=True)
class Refused:
    """The item as it is, since the condition did not hold; empty if there is none.

    `retried`: the client had sent the write before, and had no reply to it.
    """

    item: dict[str, Any]
    retried: bool


class StateTable:
    """The table's calls; each raises `StoreUnansweredError`."""

    def __init__(self, client: DynamoDBClient, table_name: str) -> None:
        self._client = client
        self._table = table_name

    def _put(self, item: Item) -> Item:
        """Writes an item, whatever is there; returns what was there."""
        with answered():
            answer = self._client.put_item(
                TableName=self._table, Item=_attributes(item), ReturnValues="ALL_OLD"
            )
        return plain(answer.get("Attributes", {}))

    def _put_new(self, item: Item) -> None:
        """Writes an item unless there is one; the one that is there stays."""
        with answered(), suppress(self._client.exceptions.ConditionalCheckFailedException):
            self._client.put_item(
                TableName=self._table,
                Item=_attributes(item),
                ConditionExpression="attribute_not_exists(pk)",
            )

    def _get(self, partition: str, sort: str) -> dict[str, Any]:
        """An item; empty if there is none."""
        with answered():
            answer = self._client.get_item(
                TableName=self._table,
                Key={"pk": {"S": partition}, "sk": {"S": sort}},
                ConsistentRead=True,
            )
        return plain(answer.get("Item", {}))

    def _update(
        self,
        cluster_id: str,
        update: str,
        condition: str,
        names: dict[str, str],
        values: Item,
        *,
        is_done: Callable[[Item], bool] = lambda _item: False,
    ) -> Written | Refused:
        """One UpdateItem of a cluster's state.

        Args:
            cluster_id: whose.
            update: the UpdateExpression.
            condition: the ConditionExpression.
            names: the ExpressionAttributeNames.
            values: the plain ExpressionAttributeValues.
            is_done: whether an item already holds exactly what is to be written. After a retry the
                first sending did it then.
        """
        try:
            answer = self._client.update_item(
                TableName=self._table,
                Key={
                    "pk": {"S": key.cluster_partition_key(cluster_id)},
                    "sk": {"S": key.STATE_SORT_KEY},
                },
                UpdateExpression=update,
                ConditionExpression=condition,
                ExpressionAttributeNames=names,
                ExpressionAttributeValues=_attributes(values),
                ReturnValues="ALL_NEW",
                ReturnValuesOnConditionCheckFailure="ALL_OLD",
            )
        except self._client.exceptions.ConditionalCheckFailedException as error:
            item = plain(cast("dict[str, Any]", error.response).get("Item", {}))
            retried = error.response["ResponseMetadata"].get("RetryAttempts", 0) > 0
            return Written(item) if retried and item and is_done(item) else Refused(item, retried)
        except (ClientError, BotoCoreError) as error:
            raise _unanswered(error) from error
        return Written(plain(answer["Attributes"]))


@contextmanager
def answered() -> Iterator[None]:
    """Within it, whatever the client raises is a `StoreUnansweredError`."""
    try:
        yield
    except (ClientError, BotoCoreError) as error:
        raise _unanswered(error) from error


def _unanswered(error: Exception) -> StoreError:
    return StoreError(f"DynamoDB did not answer: {type(error).__name__}: {error}")


def _attributes(item: Item) -> dict[str, Any]:
    return {name: key.to_attribute(value) for name, value in item.items()}


def plain(item: Item) -> dict[str, Any]:
    """An item without DynamoDB's types."""
    return {name: key.from_attribute(value) for name, value in item.items()}


# What the writes to the state item have in common: their conditions, version and line.


class Change:
    """What every change on a version writes beside its own content: the next one, and its line."""

    def __init__(self, snapshot: ClusterState, line: HistoryEntry | None) -> None:
        self.snapshot = snapshot
        self._version = snapshot.version + 1
        self.clauses = ["#v = :v"]
        self.names = {"#v": key.VERSION}
        self.values: dict[str, Any] = {":v": snapshot.version, ":next": self._version}
        self.sets = "#v = :next"
        self._line = shape.encode_outbox_entry(line) if line else None
        if line is None:
            return
        if line.version != self._version:
            raise ValueError(f"a line of version {line.version} in the change to {self._version}")
        if snapshot.outbox:
            self.names["#x"] = str(line.version)
            self.values[":x"] = self._line
            self.sets += f", {shape.OUTBOX}.#x = :x"
        else:
            # Whatever is there was told: who adds a line adds a version.
            self.values[":x"] = {str(line.version): self._line}
            self.sets += f", {shape.OUTBOX} = :x"

    def rest_on(self, seen: Collection[ReportVersion]) -> None:
        """Makes it conditional on these reports being the newest of their nodes."""
        for index, report in enumerate(seen):
            self.names |= {f"#j{index}": report.instance_id, "#inc": key.INCARNATION}
            self.names["#seq"] = key.SEQ
            self.values |= {f":inc{index}": report.incarnation, f":seq{index}": report.seq}
            self.clauses.append(f"{key.REPORTS}.#j{index}.#inc = :inc{index}")
            self.clauses.append(f"{key.REPORTS}.#j{index}.#seq = :seq{index}")

    def is_in(self, item: Item) -> bool:
        """Whether this change made the item: by its line, which no other change has."""
        version, lines = int(item[key.VERSION]), item.get(shape.OUTBOX, {})
        if self._line is None:
            return version == self._version
        return bool(lines.get(str(self._version)) == self._line)


def removed(told: Collection[int], names: dict[str, str]) -> str:
    """The clause that drops waiting lines; adds their names."""
    if not told:
        return ""
    numbered = {f"#w{index}": str(version) for index, version in enumerate(told)}
    names |= numbered
    return " REMOVE " + ", ".join(f"{shape.OUTBOX}.{name}" for name in numbered)


HISTORY_DAYS = 90
MEMBER_SORT_KEY = "member"

# One clause a line; each names what it protects from.
_KNOWN_NODE = f"attribute_exists({key.NODES}.#i)"
_NEWER_REPORT, _NEWER_THAN_BEFORE = (
    f"(attribute_not_exists({known}.#i) OR {known}.#i.#inc < :inc"
    f" OR ({known}.#i.#inc = :inc AND {known}.#i.#seq < :seq))"
    for known in (key.REPORTS, key.TOMBSTONES)
)


class DynamoDbStore(StateTable):
    """Implements `ports.Store`."""

    def record_report(
        self, report: NodeReport, received_at_ms: int, late_ms: int = 0
    ) -> Committed | StaleReport | Unregistered:
        """One UpdateItem: the whole cost of a calm heartbeat."""
        record = shape.encode_report(LastReport.from_report(report, received_at_ms, late_ms))
        values: dict[str, Any] = {":r": record, ":inc": report.incarnation, ":seq": report.seq}
        alarm = f" REMOVE {shape.CHALLENGES}.#i"
        if report.opens_challenge:
            alarm = f", {shape.CHALLENGES}.#i = if_not_exists({shape.CHALLENGES}.#i, :now)"
            values[":now"] = received_at_ms
        item = self._update(
            report.cluster_id,
            f"SET {key.REPORTS}.#i = :r{alarm}",
            f"{_KNOWN_NODE} AND {_NEWER_REPORT} AND {_NEWER_THAN_BEFORE}",
            {"#i": report.instance_id, "#inc": key.INCARNATION, "#seq": key.SEQ},
            values,
            # With the time of receipt: another delivery of the same report is another write.
            is_done=lambda item: item.get(key.REPORTS, {}).get(report.instance_id) == record,
        )
        if isinstance(item, Written):
            return Committed(shape.decode_state(report.cluster_id, item.item))
        known = item.item.get(key.REPORTS, {}).get(report.instance_id)
        known = known or item.item.get(key.TOMBSTONES, {}).get(report.instance_id)
        if report.instance_id not in item.item.get(key.NODES, {}) or known is None:
            return Unregistered()
        return StaleReport(known[key.INCARNATION], known[key.SEQ])

    def record_instance_state(
        self, instance_id: str, state: str, at_ms: int
    ) -> ClusterState | None:
        """Two reads and a write; EC2's events are rare, and most are about other instances."""
        pointer = self._get(key.instance_partition_key(instance_id), MEMBER_SORT_KEY)
        before = self.read(pointer["c"]) if pointer else None
        node = before.nodes.get(instance_id) if before else None
        if before is None or node is None:
            return None
        incarnation = node.report.incarnation if node.report else 0
        known, evidence = (
            f"{shape.INSTANCE_EVENTS}.#i",
            InstanceStateEvent(state, at_ms, incarnation),
        )
        overtaken = {f":s{n}": earlier for n, earlier in enumerate(list_superseded_states(state))}
        written = self._update(
            before.cluster_id,
            f"SET {known} = :e",
            f"{_KNOWN_NODE} AND (attribute_not_exists({known}) OR {known}.t < :t"
            f" OR ({known}.t = :t AND {known}.s IN ({', '.join(overtaken)})))",
            {"#i": instance_id},
            {":e": shape.EC2_EVIDENCE.write(evidence), ":t": at_ms, **overtaken},
        )
        # An older event than the one known changes nothing, but its snapshot is as good as any.
        return shape.decode_state(before.cluster_id, written.item) if written.item else None

    def read(self, cluster_id: str) -> ClusterState | None:
        """One consistent GetItem."""
        item = self._get(key.cluster_partition_key(cluster_id), key.STATE_SORT_KEY)
        return shape.decode_state(cluster_id, item) if item else None

    def register(self, cluster_id: str, node: Node, addresses: tuple[Address, ...]) -> str | None:
        """Four writes at the most, each harmless if it is done again after a crash."""
        pointer = {
            "pk": key.instance_partition_key(node.instance_id),
            "sk": MEMBER_SORT_KEY,
            "c": cluster_id,
        }
        before = self._put(pointer)
        empty = {
            "pk": key.cluster_partition_key(cluster_id),
            "sk": key.STATE_SORT_KEY,
            key.VERSION: 0,
            key.TABLE_ID: secrets.token_hex(4),
            **{part: {} for part in (key.NODES, key.REPORTS, key.ADDRESSES)},
            **{part: {} for part in (shape.CHALLENGES, shape.INSTANCE_EVENTS)},
        }
        self._put_new(empty)
        if not (addresses and self._add(cluster_id, node, addresses)):
            self._add(cluster_id, node, ())
        former = before.get("c")
        return former if isinstance(former, str) else None

    def _add(self, cluster_id: str, node: Node, addresses: tuple[Address, ...]) -> bool:
        """Whether the node is written, with the addresses if any: these need a state without."""
        names = {"#i": node.instance_id, "#v": key.VERSION}
        values: dict[str, Any] = {":n": shape.NODE.write(node), ":one": 1}
        sets, condition = [f"{key.NODES}.#i = :n", "#v = #v + :one"], "attribute_exists(pk)"
        if addresses:
            condition += f" AND size({key.ADDRESSES}) = :zero"
            values[":zero"] = 0
        for index, address in enumerate(addresses):
            names[f"#a{index}"] = address.resource
            values[f":a{index}"] = shape.ADDRESS.write(address)
            sets.append(f"{key.ADDRESSES}.#a{index} = :a{index}")
        update = f"SET {', '.join(sets)}"
        return isinstance(self._update(cluster_id, update, condition, names, values), Written)

    def admit(self, snapshot: ClusterState, membership: Membership) -> Committed | Conflict:
        """One UpdateItem, conditional on the version."""
        change, record = Change(snapshot, None), shape.MEMBERSHIP.write(membership)
        change.values[":who"] = record
        update = f"SET {shape.MEMBERSHIP_KEY} = :who, {change.sets}"
        return self._changed(change, update, lambda item: item.get(shape.MEMBERSHIP_KEY) == record)

    def vote(
        self, snapshot: ClusterState, count: VoteDecision, line: HistoryEntry | None
    ) -> Committed | Conflict:
        """One UpdateItem, conditional on the version and on every report that counted."""
        change, record = Change(snapshot, line), shape.VOTES.write(count.votes)
        change.values[":votes"] = record
        change.rest_on(count.read_set)
        update = f"SET {key.VOTES} = :votes, {change.sets}"
        return self._changed(change, update, lambda item: item.get(key.VOTES) == record)

    def readdress(
        self, snapshot: ClusterState, addresses: Mapping[str, Address]
    ) -> Committed | Conflict:
        """One UpdateItem, conditional on the version."""
        change = Change(snapshot, None)
        entries = {resource: shape.ADDRESS.write(a) for resource, a in addresses.items()}
        change.values[":all"] = entries
        return self._changed(
            change,
            f"SET {key.ADDRESSES} = :all, {change.sets}",
            lambda item: item[key.ADDRESSES] == entries,
        )

    def forget(
        self,
        snapshot: ClusterState,
        instance_ids: Collection[str],
        line: HistoryEntry | None = None,
    ) -> Committed | Conflict:
        """One UpdateItem, conditional on the version and on what each of them said last."""
        change = Change(snapshot, line)
        names = {f"#i{index}": instance for index, instance in enumerate(instance_ids)}
        parts = (key.NODES, key.REPORTS, shape.CHALLENGES, shape.INSTANCE_EVENTS)
        gone = ", ".join(f"{part}.{name}" for name in names for part in parts)
        former = shape.encode_tombstones(build_tombstones(snapshot, instance_ids))
        change.values[":former"] = former
        change.rest_on(get_report_versions(snapshot, instance_ids))
        sets = f"{change.sets}, {key.TOMBSTONES} = :former"
        for index, address in enumerate(release_addresses(snapshot, instance_ids)):
            names[f"#a{index}"] = address.resource
            change.values[f":a{index}"] = shape.ADDRESS.write(address)
            sets += f", {key.ADDRESSES}.#a{index} = :a{index}"
        change.names |= names
        return self._changed(
            change,
            f"SET {sets} REMOVE {gone}",
            lambda item: not set(instance_ids) & item[key.NODES].keys(),
        )

    def commit(
        self,
        snapshot: ClusterState,
        address: Address,
        rested_on: tuple[ReportVersion, ...],
        line: HistoryEntry | None = None,
        told: Collection[int] = (),
    ) -> Committed | Conflict:
        """One UpdateItem, conditional on the version and on every report that counted."""
        change, record = Change(snapshot, line), shape.ADDRESS.write(address)
        change.names["#r"], change.values[":a"] = address.resource, record
        change.rest_on(rested_on)
        return self._changed(
            change,
            f"SET {key.ADDRESSES}.#r = :a, {change.sets}{removed(told, change.names)}",
            lambda item: item[key.ADDRESSES].get(address.resource) == record,
        )

    def confirm_move(
        self, snapshot: ClusterState, address: Address, told: Collection[int] = ()
    ) -> Committed | Conflict:
        """One UpdateItem of the fields that a move changes: an order that came meanwhile stays."""
        path, granted = f"{key.ADDRESSES}.#r", snapshot.addresses[address.resource]
        written = {
            key.TERM: address.term,
            key.PHASE: address.phase.value,
            "ch": address.changed_at_ms,
            "as": address.association_id or "",
            "e": address.interface_id or "",
            "dn": address.false_drift_count,
        }
        if granted.throttled:
            written["tu"] = address.throttled
        # "as" is a reserved word of expressions, so the fields go by names.
        names = {"#v": key.VERSION, "#r": address.resource} | {f"#{k}": k for k in written}
        values = {f":{k}": value for k, value in written.items()}
        values |= {":one": 1, ":term": address.term, ":moving": key.MOVING}
        values |= {":granted": granted.changed_at_ms, ":deadline": granted.deadline_ms}
        sets = ", ".join(f"{path}.#{k} = :{k}" for k in written)
        outcome = self._update(
            snapshot.cluster_id,
            f"SET {sets}, #v = #v + :one{removed(told, names)}",
            f"{path}.#t = :term AND {path}.#p = :moving AND {path}.ch = :granted"
            f" AND {path}.d = :deadline",
            names,
            values,
            is_done=lambda item: (
                written.items() <= item[key.ADDRESSES].get(address.resource, {}).items()
            ),
        )
        if isinstance(outcome, Refused):
            return Conflict()
        return Committed(shape.decode_state(snapshot.cluster_id, outcome.item))

    def pause(
        self,
        snapshot: ClusterState,
        until_ms: int,
        line: HistoryEntry | None = None,
        said: PauseSaid = NOTHING_SAID,
    ) -> Committed | Conflict:
        """One UpdateItem, conditional on the version."""
        change = Change(snapshot, line)
        change.values[":until"] = until_ms
        sets, empty = f"SET {key.PAUSED_UNTIL} = :until, {change.sets}", list[str]()
        for name, text in ((shape.PAUSED_BY, said.by), (shape.PAUSE_REPLACED, said.replaced)):
            if text:
                change.values[f":{name}"] = text
                sets += f", {name} = :{name}"
            else:
                empty.append(name)
        return self._changed(
            change,
            sets + (f" REMOVE {', '.join(empty)}" if empty else ""),
            lambda item: item.get(key.PAUSED_UNTIL, 0) == until_ms,
        )

    def append_history(self, entry: HistoryEntry) -> None:
        """One PutItem; the key says which step it was, so a repeated step keeps its first line."""
        which = f"{entry.at_ms:013d}#{entry.version:010d}"
        item = {
            "pk": key.cluster_partition_key(entry.cluster_id),
            "sk": f"history#{which}#{entry.resource}#{entry.term}#{entry.kind}",
            "kind": entry.kind,
            "rule": entry.rule,
            "facts": entry.facts.to_json(),
            "message": entry.prefixed_message,
            "evidence": entry.evidence,
            "ttl": entry.at_ms // 1000 + HISTORY_DAYS * 86_400,
        }
        self._put_new(item)

    def remove_from_outbox(self, cluster_id: str, told: Collection[int]) -> None:
        """One UpdateItem; it changes no version, as it changes nothing that is decided on."""
        names = {"#x": shape.OUTBOX}
        update = removed(told, names).lstrip()
        self._update(cluster_id, update, "attribute_type(#x, :map)", names, {":map": "M"})

    def _changed(
        self, change: Change, update: str, holds: Callable[[Item], bool]
    ) -> Committed | Conflict:
        """A write on condition of the version; `holds`: whether an item has its content."""
        cluster_id, next_version = change.snapshot.cluster_id, change.snapshot.version + 1
        outcome = self._update(
            cluster_id,
            update,
            " AND ".join(change.clauses),
            change.names,
            change.values,
            is_done=lambda item: holds(item) and change.is_in(item),
        )
        if isinstance(outcome, Written):
            return Committed(shape.decode_state(cluster_id, outcome.item))
        newest = outcome.item.get(key.VERSION, 0)
        return Conflict(may_have_committed=outcome.retried and newest > next_version)
