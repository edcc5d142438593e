"""Stores cluster state in DynamoDB: one item for each cluster, one conditional call for each write.

The table has these items (partition key / sort key):

- `cluster#<id>` / `state`: the cluster's state.
- `cluster#<id>` / `history#...`: one history entry.
- `instance#<id>` / `member`: the instance's cluster, which EC2's events do not name.

Never use transactions on the state item. They would conflict with the frequent reports during a
failover.
"""

from __future__ import annotations

import secrets
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Any, NamedTuple

from botocore.exceptions import BotoCoreError, ClientError
from eip_contract import state as key
from eip_contract.report import NodeReport

from eip_arbiter.aws import codec
from eip_arbiter.aws.codec import Changes
from eip_arbiter.decision.models import (
    Address,
    ClusterState,
    HistoryEntry,
    InstanceStateEvent,
    LastReport,
    Node,
    ReportVersion,
    list_superseded_states,
)
from eip_arbiter.ports import Committed, Conflict, StaleReport, StoreError, Unregistered

if TYPE_CHECKING:
    from mypy_boto3_dynamodb import DynamoDBClient

HISTORY_DAYS = 90
MEMBER_SORT_KEY = "member"

Item = Mapping[str, Any]
"""An item with plain Python values instead of DynamoDB's typed attributes."""


class Expression:
    """A condition or a computed value in DynamoDB's expression syntax.

    The operands fill the template's fields, as in `str.format`. A tuple is a document path, another
    `Expression` is inserted as it is, and anything else is a value. boto3's `Attr` is not used
    because it splits paths at dots, and Pacemaker resource names may contain dots.
    """

    def __init__(self, template: str, *operands: Any) -> None:
        self.template, self.operands = template, operands


class UpdateResult(NamedTuple):
    """The result of an UpdateItem call.

    Attributes:
        item: The item after the call, also if the condition failed. Empty if there is no item.
        is_applied: Whether the update was applied, by this attempt or by an earlier one.
        was_retried: Whether the condition failed after an earlier attempt got no response.
    """

    item: Item
    is_applied: bool
    was_retried: bool = False


_INCREMENT_VERSION: Changes = {(key.VERSION,): Expression("{} + {}", (key.VERSION,), 1)}


class Table:
    """Reads and writes plain items. Every method raises `StoreError` if DynamoDB fails."""

    def __init__(self, client: DynamoDBClient, table_name: str) -> None:
        self._client, self._table = client, table_name

    def _get(self, partition_key: str, sort_key: str) -> Item:
        """Return an item by a consistent read, or an empty item if it does not exist."""
        item_key = encode_item({"pk": partition_key, "sk": sort_key})
        with translate_errors():
            response = self._client.get_item(
                TableName=self._table, Key=item_key, ConsistentRead=True
            )
        return decode_item(response.get("Item", {}))

    def _put(self, item: Item) -> Item:
        """Write an item unconditionally, and return the item that it replaced."""
        with translate_errors():
            response = self._client.put_item(
                TableName=self._table, Item=encode_item(item), ReturnValues="ALL_OLD"
            )
        return decode_item(response.get("Attributes", {}))

    def _put_if_absent(self, item: Item) -> None:
        """Write an item unless an item with its key exists."""
        is_absent = "attribute_not_exists(pk)"
        with translate_errors(), suppress(self._client.exceptions.ConditionalCheckFailedException):
            self._client.put_item(
                TableName=self._table, Item=encode_item(item), ConditionExpression=is_absent
            )

    def _update(
        self,
        cluster_id: str,
        changes: Changes,
        conditions: Sequence[Expression] = (),
        is_own_write: Callable[[Item], bool] = lambda _item: False,
        sort_key: str = key.STATE_SORT_KEY,
    ) -> UpdateResult:
        """Apply changes to one of a cluster's items with one UpdateItem, if all conditions hold.

        If a response is lost, botocore sends the request again, and the conditions then fail
        against the first attempt's own result. The update counts as applied in that case if
        `is_own_write` recognizes the item.
        """
        with translate_errors():
            try:
                response = self._client.update_item(
                    TableName=self._table,
                    Key=encode_item({"pk": key.cluster_partition_key(cluster_id), "sk": sort_key}),
                    ReturnValues="ALL_NEW",
                    ReturnValuesOnConditionCheckFailure="ALL_OLD",
                    **_build_expressions(changes, conditions),
                )
            except self._client.exceptions.ConditionalCheckFailedException as error:
                failure: Any = error.response
                item = decode_item(failure.get("Item", {}))
                was_retried = failure["ResponseMetadata"].get("RetryAttempts", 0) > 0
                is_applied = bool(was_retried and item and is_own_write(item))
                return UpdateResult(item, is_applied, was_retried)
        return UpdateResult(decode_item(response.get("Attributes", {})), is_applied=True)


class DynamoDbStore(Table):
    """Implements `ports.Store`, which documents the contract of each method."""

    def read(self, cluster_id: str) -> ClusterState | None:
        """Read a cluster's state with one consistent GetItem."""
        item = self._get(key.cluster_partition_key(cluster_id), key.STATE_SORT_KEY)
        return codec.decode_state(cluster_id, item) if item else None

    def write(
        self,
        before: ClusterState,
        after: ClusterState,
        read_set: Collection[ReportVersion] = (),
        entry: HistoryEntry | None = None,
    ) -> Committed | Conflict:
        """Write the difference between two states with one conditional UpdateItem."""
        cluster_id, version = before.cluster_id, before.version + 1
        conditions = [_equals((key.VERSION,), before.version)]
        for report in read_set:
            path = (key.REPORTS, report.instance_id)
            conditions.append(_equals((*path, key.INCARNATION), report.incarnation))
            conditions.append(_equals((*path, key.SEQ), report.seq))

        content = codec.diff_states(before, after)
        flushed = [each.version for each in before.outbox if each not in after.outbox]
        changes = content | _remove_entries(flushed) | {(key.VERSION,): version}
        # The signature distinguishes this write from another writer's write of the same content.
        signature: Changes = {(key.VERSION,): version}
        if entry:
            if entry.version != version:
                raise ValueError(f"history entry has version {entry.version}, expected {version}")
            record = codec.encode_outbox_entry(entry)
            signature = {(codec.OUTBOX, str(version)): record}
            # The outbox map may not exist yet. Replacing an empty outbox loses nothing, because a
            # write that adds an entry also raises the version.
            changes |= signature if before.outbox else {(codec.OUTBOX,): {str(version): record}}

        def is_own_write(item: Item) -> bool:
            if after.table_id != before.table_id:  # A new table ID is random, which is proof.
                return _contains(item, {(key.TABLE_ID,): after.table_id})
            # The caller acts on a committed write, so its content must still be in effect. A write
            # without content requires that the whole state is as the caller expects.
            differing = codec.diff_states(codec.decode_state(cluster_id, item), after)
            is_in_effect = differing.keys().isdisjoint(content) if content else not differing
            return is_in_effect and _contains(item, signature)

        item, is_applied, was_retried = self._update(cluster_id, changes, conditions, is_own_write)
        if is_applied:
            return Committed(codec.decode_state(cluster_id, item))
        return Conflict(may_have_committed=was_retried and item.get(key.VERSION, 0) > version)

    def confirm_move(
        self, state: ClusterState, address: Address, flushed: Collection[int] = ()
    ) -> Committed | Conflict:
        """Write only the fields that a move changes, so that a new failover request is kept."""
        path, granted = (key.ADDRESSES, address.resource), state.addresses[address.resource]
        fields: Changes = {
            (*path, key.TERM): address.term,
            (*path, key.PHASE): address.phase.value,
            (*path, "ch"): address.changed_at_ms,
            (*path, "as"): address.association_id or "",
            (*path, "e"): address.interface_id or "",
            (*path, "dn"): address.false_drift_count,
        }
        if granted.throttled:
            fields[*path, "tu"] = address.throttled
        is_same_move = [
            _equals((*path, key.TERM), address.term),
            _equals((*path, key.PHASE), key.MOVING),
            _equals((*path, "ch"), granted.changed_at_ms),
            _equals((*path, "d"), granted.deadline_ms),
        ]
        changes = fields | _remove_entries(flushed) | _INCREMENT_VERSION
        item, is_applied, _ = self._update(
            state.cluster_id, changes, is_same_move, lambda item: _contains(item, fields)
        )
        return Committed(codec.decode_state(state.cluster_id, item)) if is_applied else Conflict()

    def record_report(
        self, report: NodeReport, received_at_ms: int, late_ms: int = 0
    ) -> Committed | StaleReport | Unregistered:
        """Store a report with one UpdateItem, which is the whole cost of a heartbeat."""
        instance_id = report.instance_id
        last_report = LastReport.from_report(report, received_at_ms, late_ms)
        record: Changes = {(key.REPORTS, instance_id): codec.encode_report(last_report)}
        challenge = (codec.CHALLENGES, instance_id)
        since = Expression("if_not_exists({}, {})", challenge, received_at_ms)
        item, is_applied, _ = self._update(
            report.cluster_id,
            record | {challenge: since if report.opens_challenge else None},
            [
                _exists(key.NODES, instance_id),
                _is_newer(report, than=key.REPORTS),
                _is_newer(report, than=key.TOMBSTONES),
            ],
            # The record includes the time of receipt, so a duplicate is not mistaken for a retry.
            lambda item: _contains(item, record),
        )
        if is_applied:
            return Committed(codec.decode_state(report.cluster_id, item))
        known = _find(item, key.REPORTS, instance_id) or _find(item, key.TOMBSTONES, instance_id)
        if known is None or _find(item, key.NODES, instance_id) is None:
            return Unregistered()
        return StaleReport(known[key.INCARNATION], known[key.SEQ])

    def record_instance_state(
        self, instance_id: str, state: str, at_ms: int
    ) -> ClusterState | None:
        """Store an EC2 event with two reads and a write. Events about a cluster's node are rare."""
        pointer = self._get(key.instance_partition_key(instance_id), MEMBER_SORT_KEY)
        before = self.read(pointer["c"]) if pointer else None
        node = before.nodes.get(instance_id) if before else None
        if before is None or node is None:
            return None
        event = InstanceStateEvent(state, at_ms, node.report.incarnation if node.report else 0)
        path, superseded = (codec.INSTANCE_EVENTS, instance_id), list_superseded_states(state)
        template = "(attribute_not_exists({0}) OR {0}.t < {1} OR ({0}.t = {1} AND {0}.s IN ({2})))"
        is_newer = Expression(template, path, at_ms, _join(", ", superseded))
        changes: Changes = {path: codec.EC2_EVIDENCE.write(event)}
        conditions = [_exists(key.NODES, instance_id), is_newer]
        # An outdated event changes nothing, but the response still contains the current state.
        item = self._update(before.cluster_id, changes, conditions).item
        return codec.decode_state(before.cluster_id, item) if item else None

    def register(self, cluster_id: str, node: Node, addresses: tuple[Address, ...]) -> str | None:
        """Register a node with at most four writes, each of which is safe to repeat."""
        pointer_key = {"pk": key.instance_partition_key(node.instance_id), "sk": MEMBER_SORT_KEY}
        previous_cluster = self._put({**pointer_key, "c": cluster_id}).get("c")
        state_key = {"pk": key.cluster_partition_key(cluster_id), "sk": key.STATE_SORT_KEY}
        maps: Item = {name: {} for name in (*codec.NODE_MAPS, key.ADDRESSES)}
        table_id = secrets.token_hex(4)
        self._put_if_absent({**state_key, **maps, key.VERSION: 0, key.TABLE_ID: table_id})

        add_node = _INCREMENT_VERSION | {(key.NODES, node.instance_id): codec.NODE.write(node)}
        add_all = add_node | codec.encode_addresses(addresses)
        has_no_addresses = [_exists("pk"), Expression("size({}) = {}", (key.ADDRESSES,), 0)]
        if not (addresses and self._update(cluster_id, add_all, has_no_addresses).is_applied):
            self._update(cluster_id, add_node, [_exists("pk")])
        return previous_cluster if isinstance(previous_cluster, str) else None

    def append_history(self, entry: HistoryEntry) -> None:
        """Write a history entry. Its key identifies the step, so a repeated write is ignored."""
        position = f"{entry.at_ms:013d}#{entry.version:010d}"
        item = {
            "pk": key.cluster_partition_key(entry.cluster_id),
            "sk": f"history#{position}#{entry.resource}#{entry.term}#{entry.kind}",
            "kind": entry.kind,
            "rule": entry.rule,
            "facts": entry.facts.to_json(),
            "message": entry.prefixed_message,
            "evidence": entry.evidence,
            "ttl": entry.at_ms // 1000 + HISTORY_DAYS * 86_400,
        }
        self._put_if_absent(item)

    def remove_from_outbox(self, cluster_id: str, flushed: Collection[int]) -> None:
        """Remove outbox entries. The version stays, because no decision depends on the outbox."""
        has_outbox = Expression("attribute_type({}, {})", (codec.OUTBOX,), "M")
        self._update(cluster_id, _remove_entries(flushed), [has_outbox])


def _remove_entries(versions: Collection[int]) -> Changes:
    return {(codec.OUTBOX, str(version)): None for version in versions}


def _is_newer(report: NodeReport, than: str) -> Expression:
    """Return the condition that a report is newer than its node's record in the map `than`."""
    path = (than, report.instance_id)
    template = "(attribute_not_exists({0}) OR {1} < {2} OR ({1} = {2} AND {3} < {4}))"
    incarnation, seq = (*path, key.INCARNATION), (*path, key.SEQ)
    return Expression(template, path, incarnation, report.incarnation, seq, report.seq)


def _equals(path: tuple[str, ...], value: Any) -> Expression:
    return Expression("{} = {}", path, value)


def _exists(*path: str) -> Expression:
    return Expression("attribute_exists({})", path)


def _join(separator: str, operands: Sequence[Any]) -> Expression:
    return Expression(separator.join("{}" for _ in operands), *operands)


def _build_expressions(changes: Changes, conditions: Sequence[Expression]) -> dict[str, Any]:
    """Return the expression parameters of an UpdateItem call."""
    names: dict[str, str] = {}
    values: dict[str, Any] = {}

    def render(operand: Any) -> str:
        if isinstance(operand, Expression):
            return operand.template.format(*map(render, operand.operands))
        if isinstance(operand, tuple):
            return ".".join(names.setdefault(name, f"#n{len(names)}") for name in operand)
        placeholder = f":v{len(values)}"
        values[placeholder] = operand
        return placeholder

    actions = {
        "SET": [render(_equals(path, new)) for path, new in changes.items() if new is not None],
        "REMOVE": [render(path) for path, new in changes.items() if new is None],
    }
    clauses = [f"{action} {', '.join(parts)}" for action, parts in actions.items() if parts]
    parameters = {
        "UpdateExpression": " ".join(clauses),
        "ConditionExpression": render(_join(" AND ", conditions)),
        "ExpressionAttributeNames": {placeholder: name for name, placeholder in names.items()},
        "ExpressionAttributeValues": encode_item(values),
    }
    # DynamoDB rejects empty parameters.
    return {name: value for name, value in parameters.items() if value}


def _find(item: Any, *path: str) -> Any:
    """Return the value at a document path, or None if there is none."""
    for name in path:
        item = (item or {}).get(name)
    return item


def _contains(item: Item, changes: Changes) -> bool:
    return all(_find(item, *path) == value for path, value in changes.items())


@contextmanager
def translate_errors() -> Iterator[None]:
    """Raise `StoreError` for every error of the DynamoDB client."""
    try:
        yield
    except (ClientError, BotoCoreError) as error:
        raise StoreError(f"DynamoDB did not answer: {type(error).__name__}: {error}") from error


def encode_item(item: Item) -> dict[str, Any]:
    """Convert plain values to DynamoDB's typed attributes."""
    return {name: key.to_attribute(value) for name, value in item.items()}


def decode_item(item: Item) -> dict[str, Any]:
    """Convert DynamoDB's typed attributes to plain values."""
    return {name: key.from_attribute(value) for name, value in item.items()}
