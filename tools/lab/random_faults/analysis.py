"""Derives from the record of a run what each node was doing, and could do, at a given time."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from math import inf

from tools.lab.limits import ROUNDING_SECONDS, Allowance, AllowanceLedger, Limit
from tools.lab.random_faults.record import (
    OCF_SUCCESS,
    HistoryEntry,
    InjectedFault,
    Interval,
    Move,
    Operation,
    RunRecord,
)

API_FAULTS = ("aws_errors", "aws_throttles", "ec2_errors", "tables_unreadable")
"""Faults that can make a Lambda invocation fail."""

_EC2_FAULTS = (*API_FAULTS, "table_refused", "table_throttled", "routes_late")
"""Faults that can prevent EC2 from moving an IP."""

_CLAIM_VALID_SECONDS = 2 * Limit.CLAIM_REPORT.seconds + Limit.CLAIM_MARGIN.seconds
"""How long a claim is valid after the arbiter received it."""

_MIN_NODES_FOR_MAJORITY = 3
"""With at least this many nodes, only one side of a partition has quorum."""

Transition = tuple[float, bool]
"""A timestamp, and whether a condition holds from then on."""


def find_intervals(transitions: Iterable[Transition]) -> Iterator[Interval]:
    """Yield the intervals during which a condition held, given its transitions in time order."""
    start = None
    for at, holds in (*transitions, (inf, False)):
        if holds and start is None:
            start = at
        elif not holds and start is not None:
            yield start, at
            start = None


class RunAnalysis:
    """Queries on the record of one IP. The ledger counts the allowances that the queries use."""

    def __init__(self, record: RunRecord, ledger: AllowanceLedger) -> None:
        self.record = record
        self.ledger = ledger
        self._has_majority_quorum = len(record.nodes) >= _MIN_NODES_FOR_MAJORITY

    def get_reconnect_deadline(self, fault_ended_at: float) -> float:
        """Return the time by which a node must report again after a fault."""
        return fault_ended_at + self.ledger.extra_seconds(Allowance.RECONNECT)

    def list_operations(self, node: str) -> list[Operation]:
        """Return Pacemaker's operations on a node, oldest first."""
        return [operation for operation in self.record.operations if operation.node == node]

    def locate_ip(self, at: float) -> str:
        """Return the node that had the IP according to EC2."""
        targets = [move.target for move in self.record.moves if move.at <= at]
        return targets[-1] if targets else self.record.holder

    def find_last_grant(self, at: float) -> HistoryEntry | None:
        """Return the most recent grant at this time, if the run has had one."""
        return next((grant for grant in reversed(self.record.grants) if grant.at <= at), None)

    def find_decision_time(self, move: Move) -> float:
        """Return the time of the grant that caused a move, or of the move if there is no grant."""
        return (self.find_last_grant(move.at + ROUNDING_SECONDS) or move).at

    def was_lab_stalled(self, at: float) -> bool:
        """Return True if AWS calls may have timed out because the lab's own process stalled."""
        stalls = self.record.stalls
        stalled = any(start <= at <= self.get_reconnect_deadline(end) for start, end in stalls)
        return self.ledger.allows(Allowance.LAB_STALL, stalled)

    def had_valid_claim(self, node: str, at: float) -> bool:
        """Return True if the node had recently been starting or running the resource."""
        is_delayed = any(fault.name == "events_late" for fault in self.record.faults)
        max_age = _CLAIM_VALID_SECONDS + self.ledger.extra_seconds(Allowance.SLOW_DELIVERY)
        max_age += self.ledger.extra_seconds(Allowance.INJECTED_DELAY, is_delayed)
        claims = find_intervals(sorted(self._find_claim_transitions(node)))
        return any(start - ROUNDING_SECONDS <= at <= end + max_age for start, end in claims)

    def was_waiting_for_ec2(self, node: str, at: float) -> bool:
        """Return True if the node had the grant, but a fault may have blocked the move.

        The service then starts without its IP, unless the IP's tags forbid that.
        """
        grant = self.find_last_grant(at)
        is_waiting = (
            grant is not None
            and grant.node == node
            and any(f.name in _EC2_FAULTS and f.overlaps(grant.at, at) for f in self.record.faults)
        )
        return self.ledger.allows(Allowance.AWS_FAULT, is_waiting)

    def was_frozen_with_ip(self, node: str, at: float) -> bool:
        """Return True if the node has just resumed from a freeze in which it had the IP or a grant.

        Its start may then end with a result that was correct before the freeze ended.
        """
        record = self.record
        arrivals = [(move.at, move.target) for move in record.moves]
        arrivals += [(grant.at, grant.node) for grant in record.grants]
        for fault in self._list_faults(node, "freeze", "freeze_agent"):
            elapsed = at - fault.cleared_at
            if at < fault.started_at or not self.ledger.covers(Allowance.FROZEN_START, elapsed):
                continue
            # The metadata service may already have been out of date when the node froze.
            since = fault.started_at - self.ledger.extra_seconds(Allowance.METADATA_LAG)
            earlier = [grant.node for grant in record.grants if grant.at <= since]
            later = [target for arrived_at, target in arrivals if since < arrived_at <= at]
            if node in (self.locate_ip(since), *earlier[-1:], *later):
                return True
        return False

    def may_lose_ip(self, node: str, at: float) -> bool:
        """Return True if the arbiter had a valid reason to move the IP off this node.

        The valid reasons are: the node was not running the resource, its Pacemaker was dead, it
        had lost contact with both its peers and the arbiter, or it had no quorum.
        """
        if not self._was_running(node, at):
            return True
        for fault in self._list_faults(node, "kill_corosync", "kill_pacemaker"):
            if fault.started_at <= at <= self.get_reconnect_deadline(fault.cleared_at):
                return True
        partitioned, silent = self._was_partitioned(at), self._was_unable_to_report(node, at)
        return (partitioned and silent) or self._was_in_minority(node, at)

    def may_interrupt_service(self) -> bool:
        """Return True if a fault justifies stopping the service on the initial holder."""
        holder, faults = self.record.holder, self.record.faults
        justified = False
        for fault in faults:
            loses_quorum = self._has_majority_quorum and fault.kind.partitions
            justified |= fault.node == holder and (fault.kind.ends_service or loses_quorum)
            during_partition = any(
                other.overlaps(fault.started_at - self._get_partition_margin(), fault.cleared_at)
                for other in faults
                if other is not fault and other.kind.partitions
            )
            justified |= fault.affects(holder) and fault.kind.blocks_reports and during_partition
        return justified

    def _list_faults(self, node: str, *names: str) -> list[InjectedFault]:
        return [f for f in self.record.faults if f.name in names and f.affects(node)]

    def _was_running(self, node: str, at: float) -> bool:
        transitions = sorted(self._find_resource_transitions(node))
        return [is_running for changed_at, is_running in transitions if changed_at <= at][-1]

    def _find_resource_transitions(self, node: str) -> Iterator[Transition]:
        """Yield when the resource started or stopped running on a node, in no particular order."""
        yield -inf, node == self.record.holder
        for operation in self.list_operations(node):
            action, rc = operation.action, operation.rc
            if rc == OCF_SUCCESS and action in ("start", "monitor", "probe"):
                yield operation.at, True
            elif rc is None and action == "stop":
                yield operation.at, False
            elif rc not in (None, OCF_SUCCESS) and action in ("start", "monitor"):
                # The agent reports the failure to the arbiter before Pacemaker logs it.
                lead_seconds = self.ledger.extra_seconds(Allowance.MONITOR_RESULT)
                yield operation.at - lead_seconds - ROUNDING_SECONDS, False
        for fault in self.record.faults:
            if fault.kind.powers_off and fault.node == node:
                yield fault.effective_at if fault.name == "reboot" else fault.started_at, False

    def _find_claim_transitions(self, node: str) -> Iterator[Transition]:
        """Yield when a node started or stopped claiming the IP, in no particular order."""
        yield from self._find_resource_transitions(node)
        for operation in self.list_operations(node):
            if operation.action == "start" and operation.rc is None:
                yield operation.at, True
        for fault in self._list_faults(node, "freeze"):
            yield fault.effective_at, False
            # A node that resumes may still be starting or running the resource.
            yield fault.clearing_at, True

    def _was_unable_to_report(self, node: str, at: float) -> bool:
        """Return True if the node's reports had been blocked long enough to miss a deadline."""
        if not self.ledger.allows(Allowance.NODE_UNREACHABLE):
            return False
        outages = [(o.since, o.until) for o in self.record.offline_periods if o.node == node]
        outages += [
            (fault.started_at, fault.cleared_at)
            for fault in self.record.faults
            if fault.affects(node) and fault.kind.blocks_reports
        ]
        # The node's last report may already be one interval old when the outage begins.
        min_seconds = Limit.RESPONSE.seconds - Limit.FAST_REPORT.seconds
        return any(
            start + min_seconds <= at <= self.get_reconnect_deadline(end) for start, end in outages
        )

    def _get_partition_margin(self) -> float:
        return self.ledger.extra_seconds(Allowance.AFTER_PARTITION)

    def _was_partitioned(self, at: float) -> bool:
        """Return True if any nodes may have been out of contact at this time or shortly before."""
        for fault in self.record.faults:
            end = self.get_reconnect_deadline(fault.cleared_at) + self._get_partition_margin()
            if fault.kind.partitions and fault.started_at <= at <= end:
                return True
        return False

    def _was_in_minority(self, node: str, at: float) -> bool:
        return self._has_majority_quorum and any(
            fault.started_at <= at <= fault.cleared_at + self._get_partition_margin()
            for fault in self._list_faults(node, "partition", "loss_in", "loss_out")
        )
