"""The checks that a service keeps running on a healthy node that has the IP.

A node is healthy except while a fault has stopped or killed its cluster stack, or powered it off.
A partition, an AWS fault, a dead agent or a fault on another node never justifies a stop. Fencing
needs no exception, because it powers a node off without a stop operation.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from math import inf

from tools.lab.limits import Limit
from tools.lab.random_faults.analysis import find_intervals
from tools.lab.random_faults.record import OCF_SUCCESS, InjectedFault, Interval, Operation

MERGING_FAULTS = ("partition", "loss_in", "loss_out", "freeze", "kill_corosync", "kill_pacemaker")
"""Faults that end in a merge: a node rejoins the cluster, and its resources may still be active."""


@dataclass(frozen=True)
class ServiceRecord:
    """What happened to the service of a production cluster during a run. Sequences are in order.

    Attributes:
        holder: The node that had the IP and ran the service at the start of the run.
        started_at: When the run started.
        ended_at: When the observation ended.
        faults: The injected faults.
        operations: Pacemaker's operations on the service.
        ip_operations: Pacemaker's operations on the IP's resource.
        ip_locations: The time of each change in EC2, and the node that had the IP afterward.
        merged_at: When the nodes were seen in one membership again, with no fault left except
            AWS faults. None if the run had no merge.
        stalls: When the lab's own process was stalled.
        is_promotable: True if the service runs from its promotion until its demotion.
        may_restart_at_merge: False for a group of an Elastic IP followed by one service.
    """

    holder: str
    started_at: float
    ended_at: float
    faults: tuple[InjectedFault, ...]
    operations: tuple[Operation, ...] = ()
    ip_operations: tuple[Operation, ...] = ()
    ip_locations: tuple[tuple[float, str], ...] = ()
    merged_at: float | None = None
    stalls: tuple[Interval, ...] = ()
    is_promotable: bool = False
    may_restart_at_merge: bool = False

    def locate_ip(self, at: float) -> str:
        """Return the node that had the IP according to EC2."""
        return [self.holder, *(node for since, node in self.ip_locations if since <= at)][-1]

    def list_active_periods(self, node: str) -> list[Interval]:
        """Return the periods from each completed start on a node until a stop or a power loss."""
        activation = "promote" if self.is_promotable else "start"
        transitions = [(-inf, node == self.holder)]
        for operation in (each for each in self.operations if each.node == node):
            if operation.action == activation and operation.rc == OCF_SUCCESS:
                transitions.append((operation.at, True))
            elif operation.action == "probe" and operation.rc == OCF_SUCCESS:
                # The result of a start is not logged if Pacemaker crashes during the start.
                transitions += [] if self.is_promotable else [(operation.at, True)]
            elif operation.action in ("stop", "demote") and operation.rc is None:
                transitions.append((operation.at, False))
        for fault in self.faults:
            if fault.node == node and fault.kind.powers_off:
                transitions.append((fault.effective_at, False))
        return list(find_intervals(sorted(transitions)))

    def is_healthy(self, node: str, at: float) -> bool:
        """Return True unless a fault had ended the node's cluster stack at this time."""
        return not any(
            fault.node == node and fault.kind.ends_service and fault.overlaps(at, at)
            for fault in self.faults
            if fault.name != "freeze"
        )


def check_service_keeps_running(record: ServiceRecord) -> Iterator[str]:
    """Check that Pacemaker does not stop the service on a healthy node that has the IP.

    If the service may restart at a merge, each merge justifies one stop within the recovery limit.
    """
    stops = sorted(
        (at, node)
        for node in {operation.node for operation in record.operations}
        for _, at in record.list_active_periods(node)
        if at < inf and record.locate_ip(at) == node and record.is_healthy(node, at)
    )
    merges = sorted(fault.clearing_at for fault in record.faults if fault.name in MERGING_FAULTS)
    deadline = _find_recovery_start(record) + Limit.SERVICE_AFTER_MERGE.seconds
    for at, node in stops:
        if record.may_restart_at_merge and merges and merges[0] <= at <= deadline:
            del merges[0]
        else:
            yield (
                f"Pacemaker stopped the service on {node} at {at - record.started_at:.1f} s, "
                "although that node was healthy and had the IP"
            )


def check_service_returns_after_merge(record: ServiceRecord) -> Iterator[str]:
    """Check that the service runs on the node that has the IP soon after a merge, without AWS.

    The limit counts from the merge, or from the end of a start of the IP that was waiting then.
    The service's own operations and the stalls of the lab do not count.
    """
    if record.merged_at is None:
        return
    since = _find_recovery_start(record)
    own_operations = _find_operation_periods(
        record.operations, "start", "stop", "promote", "demote"
    )
    excluded = [*own_operations, *record.stalls]
    seconds = sum(
        _measure_uncovered(max(start, since), min(end, record.ended_at), excluded)
        for start, end in _find_outages(record)
    )
    if seconds > Limit.SERVICE_AFTER_MERGE.seconds:
        yield (
            f"after {since - record.started_at:.1f} s, the node with the IP did not run the "
            f"service for {seconds:.1f} s, not counting the service's own stop and start"
        )


def find_service_violations(record: ServiceRecord) -> list[str]:
    """Return the violations of a run, each prefixed with the name of its invariant."""
    return [
        f"{check.__name__.removeprefix('check_')}: {violation}"
        for check in (check_service_keeps_running, check_service_returns_after_merge)
        for violation in check(record)
    ]


def _find_recovery_start(record: ServiceRecord) -> float:
    """Return the time of the last merge, or the end of a start of the IP that was waiting then."""
    if record.merged_at is None:
        return -inf
    starts = _find_operation_periods(record.ip_operations, "start")
    return max([record.merged_at, *(end for start, end in starts if start <= record.merged_at)])


def _find_outages(record: ServiceRecord) -> Iterator[Interval]:
    """Yield the periods in which the service did not run on the node that had the IP."""
    nodes = {record.holder, *(node for _, node in record.ip_locations)}
    periods = {node: record.list_active_periods(node) for node in nodes}
    changes = {at for node in nodes for period in periods[node] for at in period if at < inf}
    changes.update(at for at, _ in record.ip_locations)
    return find_intervals(
        (at, not any(start <= at < end for start, end in periods[record.locate_ip(at)]))
        for at in sorted(changes)
    )


def _find_operation_periods(operations: tuple[Operation, ...], *actions: str) -> Iterator[Interval]:
    """Yield the beginning and the end of each operation that has a result."""
    began_at: dict[tuple[str, str], float] = {}
    for operation in operations:
        key = operation.node, operation.action
        if operation.rc is None:
            began_at[key] = operation.at
        elif operation.action in actions and key in began_at:
            yield began_at.pop(key), operation.at


def _measure_uncovered(start: float, end: float, intervals: list[Interval]) -> float:
    """Return the seconds between two times that none of the intervals covers."""
    seconds = 0.0
    for since, until in sorted([*intervals, (end, end)]):
        seconds += max(0.0, min(since, end) - start)
        start = max(start, until)
    return seconds
