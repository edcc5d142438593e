"""A store in memory with the conditions of `eip_arbiter.aws.dynamodb`, one call one step.

`test_store_contract` holds the two together. Snapshots are immutable, so a reader keeps what it
read while others write.
"""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from typing import Any

from eip_contract.report import NodeReport
from eip_contract.state import ClusterStatus, read_plain_status, to_attribute

from tests.simulation.product import (
    Address,
    ClusterState,
    Committed,
    Conflict,
    HistoryEntry,
    InstanceStateEvent,
    LastReport,
    Node,
    Phase,
    ReportVersion,
    StaleReport,
    Tombstone,
    Unregistered,
    encode_state_for_nodes,
    list_superseded_states,
)


class MemoryStore:
    """Implements `eip_arbiter.ports.Store`."""

    _ids = itertools.count(1)

    def __init__(self) -> None:
        self._table_id = f"memory-{next(self._ids)}"
        self._clusters: dict[str, ClusterState] = {}
        self._members: dict[str, str] = {}
        self.history: dict[tuple[str, int, int, str, int, str], HistoryEntry] = {}
        self.is_retried = False

    @contextlib.contextmanager
    def retried(self) -> Iterator[None]:
        """What is written meanwhile is sent again by the client, which had no reply before.

        As in DynamoDB the condition then fails against its own first sending, and whoever finds
        just what it meant to write takes it for that.
        """
        self.is_retried = True
        try:
            yield
        finally:
            self.is_retried = False

    def record_report(
        self, report: NodeReport, received_at_ms: int, late_ms: int = 0
    ) -> Committed | StaleReport | Unregistered:
        """Keeps a report if it is newer than the node's last one."""
        before = self._clusters.get(report.cluster_id)
        node = before.nodes.get(report.instance_id) if before else None
        if before is None or node is None:
            return Unregistered()
        known = node.report
        heard = LastReport.from_report(report, received_at_ms, late_ms)
        if known and not self.is_newer(known, report):
            if self.is_retried and known == heard:
                return Committed(before)
            return StaleReport(known.incarnation, known.seq)
        former = before.tombstones.get(report.instance_id)
        if former and not self.is_newer(former, report):
            return StaleReport(former.incarnation, former.seq)
        alarm = None
        if report.opens_challenge:
            alarm = received_at_ms if node.challenge_since_ms is None else node.challenge_since_ms
        after = replace(node, report=heard, challenge_since_ms=alarm)
        return Committed(self._put_node(before, after))

    @staticmethod
    def is_newer(known: LastReport | Tombstone, report: NodeReport) -> bool:
        """The condition of a report's write."""
        return (known.incarnation, known.seq) < (report.incarnation, report.seq)

    def record_instance_state(
        self, instance_id: str, state: str, at_ms: int
    ) -> ClusterState | None:
        """Keeps EC2's word about an instance, unless a newer one is known."""
        before = self._clusters.get(self._members.get(instance_id, ""))
        node = before.nodes.get(instance_id) if before else None
        if before is None or node is None:
            return None
        if node.ec2_event and (
            node.ec2_event.at_ms > at_ms
            or (
                node.ec2_event.at_ms == at_ms
                and node.ec2_event.state not in list_superseded_states(state)
            )
        ):
            return before
        incarnation = node.report.incarnation if node.report else 0
        evidence = InstanceStateEvent(state, at_ms, incarnation)
        return self._put_node(before, replace(node, ec2_event=evidence))

    def read(self, cluster_id: str) -> ClusterState | None:
        """The newest state of a cluster."""
        return self._clusters.get(cluster_id)

    def register(self, cluster_id: str, node: Node, addresses: tuple[Address, ...]) -> str | None:
        """Adds or refreshes a node; takes the addresses where the state has none at all."""
        former = self._members.get(node.instance_id)
        self._members[node.instance_id] = cluster_id
        before = self._clusters.get(cluster_id) or ClusterState(
            cluster_id, 0, table_id=self._table_id
        )
        known = before.nodes.get(node.instance_id)
        if known:
            node = replace(
                node,
                report=known.report,
                challenge_since_ms=known.challenge_since_ms,
                ec2_event=known.ec2_event,
            )
        self._clusters[cluster_id] = replace(
            before,
            version=before.version + 1,
            nodes={**before.nodes, node.instance_id: node},
            addresses=before.addresses or {a.resource: a for a in addresses},
        )
        return former

    def write(
        self,
        before: ClusterState,
        after: ClusterState,
        read_set: Collection[ReportVersion] = (),
        entry: HistoryEntry | None = None,
    ) -> Committed | Conflict:
        """Apply the difference between two states if the version and the read set are current."""
        now = self._clusters.get(before.cluster_id)
        if now is None:
            return Conflict()
        if self.may_commit(now, before, tuple(read_set)):
            flushed = [each.version for each in before.outbox if each not in after.outbox]
            return self._put(_apply_difference(now, before, after), entry, flushed)
        if not self.is_retried:
            return Conflict()
        if _is_own_write(now, before, after, entry):
            return Committed(now)
        return Conflict(may_have_committed=now.version > before.version + 1)

    @staticmethod
    def may_commit(
        now: ClusterState, seen: ClusterState, rested_on: tuple[ReportVersion, ...]
    ) -> bool:
        """The condition of a commit."""
        return now.version == seen.version and MemoryStore.still_newest(now, rested_on)

    @staticmethod
    def still_newest(now: ClusterState, rested_on: tuple[ReportVersion, ...]) -> bool:
        """Whether each report that a decision rested on is its node's newest."""
        for seen in rested_on:
            node = now.nodes.get(seen.instance_id)
            newest = node.report if node else None
            if newest is None or (newest.incarnation, newest.seq) != (seen.incarnation, seen.seq):
                return False
        return True

    def confirm_move(
        self, snapshot: ClusterState, address: Address, told: Collection[int] = ()
    ) -> Committed | Conflict:
        """Writes where EC2 has the address, if its grant is still the one in force and moving."""
        now = self._clusters.get(snapshot.cluster_id)
        known = now.addresses.get(address.resource) if now else None
        granted = snapshot.addresses[address.resource]
        if now is None or known is None:
            return Conflict()
        settled = replace(
            known,
            phase=address.phase,
            changed_at_ms=address.changed_at_ms,
            association_id=address.association_id or None,
            interface_id=address.interface_id or None,
            false_drift_count=address.false_drift_count,
            throttled=address.throttled,
        )
        if not self.may_settle(known, granted):
            its_own = settled == known and known.term == address.term
            return Committed(now) if self.is_retried and its_own else Conflict()
        return self._put_address(now, settled, None, told)

    @staticmethod
    def may_settle(known: Address, granted: Address) -> bool:
        """The condition of a settlement."""
        return (
            known.term == granted.term
            and known.phase is Phase.MOVING
            and known.changed_at_ms == granted.changed_at_ms
            and known.deadline_ms == granted.deadline_ms
        )

    def append_history(self, entry: HistoryEntry) -> None:
        """Adds a line; a repeated step keeps its first one."""
        step = (entry.at_ms, entry.version, entry.resource, entry.term, entry.kind)
        self.history.setdefault((entry.cluster_id, *step), entry)

    def remove_from_outbox(self, cluster_id: str, told: Collection[int]) -> None:
        """Ends the waiting of lines that are in the history."""
        now = self._clusters.get(cluster_id)
        if now is not None:
            left = tuple(line for line in now.outbox if line.version not in told)
            self._clusters[cluster_id] = replace(now, outbox=left)

    def status(self, cluster_id: str) -> ClusterStatus | None:
        """What `eip_contract.state.read_status` makes of the cluster's item."""
        snapshot = self._clusters.get(cluster_id)
        return None if snapshot is None else to_status(snapshot)

    def _put_node(self, before: ClusterState, node: Node) -> ClusterState:
        after = replace(before, nodes={**before.nodes, node.instance_id: node})
        self._clusters[before.cluster_id] = after
        return after

    def _put_address(
        self,
        before: ClusterState,
        address: Address,
        line: HistoryEntry | None = None,
        told: Collection[int] = (),
    ) -> Committed:
        addresses = {**before.addresses, address.resource: address}
        return self._put(replace(before, addresses=addresses), line, told)

    def _put(
        self, changed: ClusterState, line: HistoryEntry | None, told: Collection[int] = ()
    ) -> Committed:
        """A change on a version, with the line that tells of it."""
        left = tuple(waiting for waiting in changed.outbox if waiting.version not in told)
        after = replace(
            changed, version=changed.version + 1, outbox=(*left, line) if line else left
        )
        self._clusters[changed.cluster_id] = after
        return Committed(after)


_VERSIONED_FIELDS = (
    "table_id",
    "paused_until_ms",
    "paused_by",
    "replaced_pause",
    "membership",
    "votes",
    "tombstones",
)


def _list_differences(one: ClusterState, other: ClusterState) -> set[tuple[str, str]]:
    """Return the fields and addresses that differ, and the nodes that `other` lacks."""
    resources = one.addresses.keys() | other.addresses.keys()
    return {
        *(("field", f) for f in _VERSIONED_FIELDS if getattr(one, f) != getattr(other, f)),
        *(("address", r) for r in resources if one.addresses.get(r) != other.addresses.get(r)),
        *(("node", i) for i in one.nodes if i not in other.nodes),
    }


def _apply_difference(now: ClusterState, before: ClusterState, after: ClusterState) -> ClusterState:
    """Return the current state with only the changes from `before` to `after`."""
    changed = _list_differences(before, after)
    fields = {name: getattr(after, name) for kind, name in changed if kind == "field"}
    nodes = {i: node for i, node in now.nodes.items() if ("node", i) not in changed}
    addresses = dict(after.addresses)
    addresses |= {r: a for r, a in now.addresses.items() if ("address", r) not in changed}
    return replace(now, nodes=nodes, addresses=addresses, **fields)


def _is_own_write(
    now: ClusterState, before: ClusterState, after: ClusterState, entry: HistoryEntry | None
) -> bool:
    """Return True if a retried write finds the result of its first attempt still in effect."""
    if after.table_id != before.table_id:
        return now.table_id == after.table_id
    content, differing = _list_differences(before, after), _list_differences(now, after)
    is_in_effect = differing.isdisjoint(content) if content else not differing
    return is_in_effect and (entry in now.outbox if entry else now.version == before.version + 1)


def to_status(snapshot: ClusterState) -> ClusterStatus:
    """What a node reads of a snapshot: the shipped item, by the shipped reader."""
    return read_item(encode_state_for_nodes(snapshot))


def read_item(plain: Mapping[str, Any]) -> ClusterStatus:
    """Return what `read_status` returns for this item, without encoding and decoding it."""
    return replace(read_plain_status(plain), item=_EncodedItem(plain))


class _EncodedItem(Mapping[str, Any]):
    """An item in DynamoDB's JSON. It is encoded on access, which only a restarted agent needs."""

    def __init__(self, plain: Mapping[str, Any]) -> None:
        self._plain = plain

    def __getitem__(self, key: str) -> Any:
        return to_attribute(self._plain[key])

    def __iter__(self) -> Iterator[str]:
        return iter(self._plain)

    def __len__(self) -> int:
        return len(self._plain)
