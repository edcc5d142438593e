"""The state in DynamoDB: one item a cluster, each write one conditional call.

Keys: `cluster#<id>`/`state` is the item, `cluster#<id>`/`history#...` its history and
`instance#<id>`/`member` points from an instance to its cluster, for EC2's own events.
"""

from __future__ import annotations

import secrets
from collections.abc import Callable, Collection, Mapping
from typing import Any

from eip_contract import state_item as key
from eip_contract.report import NodeReport

from eip_arbiter.aws import state_item as shape
from eip_arbiter.aws.change import Change, removed
from eip_arbiter.aws.state_table import Item, Refused, StateTable, Written
from eip_arbiter.decision.forgetting import build_tombstones, release_addresses
from eip_arbiter.decision.last_report import LastReport
from eip_arbiter.decision.membership import Membership
from eip_arbiter.decision.outcome import ReportVersion, get_report_versions
from eip_arbiter.decision.snapshot import (
    Address,
    ClusterState,
    HistoryEntry,
    InstanceStateEvent,
    Node,
    list_superseded_states,
)
from eip_arbiter.decision.votes import VoteDecision
from eip_arbiter.ports import (
    NOTHING_SAID,
    Committed,
    Conflict,
    PauseSaid,
    StaleReport,
    Unregistered,
)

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
            "sentence": entry.prefixed_message,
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
