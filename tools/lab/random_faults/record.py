"""The record of a run, which is the only input of the invariant checks.

Timestamps are `time.monotonic()` values. Nodes are identified by their Pacemaker names, and an
empty name means no node.
"""

from __future__ import annotations

from dataclasses import dataclass

from tools.lab.emulator.connectivity import OfflinePeriod
from tools.lab.random_faults.plan import KINDS, FaultKind, Plan

OCF_SUCCESS = 0

Interval = tuple[float, float]
"""A start time and an end time. The end is infinite if the interval has not ended."""


@dataclass(frozen=True)
class InjectedFault:
    """A fault with its measured times.

    Attributes:
        name: A key of `KINDS`.
        node: The target node.
        started_at: When the injector started.
        effective_at: When the fault was fully in effect.
        clearing_at: When the injector started to clear the fault.
        cleared_at: When the fault was fully cleared.
        verification_error: Why the fault did not take effect. Empty if it did.
    """

    name: str
    node: str
    started_at: float
    effective_at: float
    clearing_at: float
    cleared_at: float
    verification_error: str = ""

    @property
    def kind(self) -> FaultKind:
        """The properties of this kind of fault."""
        return KINDS[self.name]

    def affects(self, node: str) -> bool:
        """Return True if the fault was injected on this node or on all nodes."""
        return self.node == node or self.kind.all_nodes

    def overlaps(self, start: float, end: float) -> bool:
        """Return True if the fault was present during any part of the interval."""
        return self.started_at <= end and self.cleared_at >= start

    def __str__(self) -> str:
        return self.name if self.kind.all_nodes else f"{self.name} on {self.node}"


@dataclass(frozen=True)
class Operation:
    """An entry in Pacemaker's log: a resource operation began (`rc` is None) or returned `rc`."""

    at: float
    node: str
    action: str
    rc: int | None


@dataclass(frozen=True)
class Move:
    """An EC2 call by `principal` that moved the IP from the node `source` to the node `target`."""

    at: float
    operation: str
    principal: str
    source: str
    target: str

    def __str__(self) -> str:
        return f"{self.operation} from {self.source or 'no node'} to {self.target or 'no node'}"


@dataclass(frozen=True)
class HistoryEntry:
    """An entry in the arbiter's history. For a grant, `node` is the node that gets the IP."""

    at: float
    kind: str
    term: int
    rule: str
    message: str
    node: str


@dataclass(frozen=True)
class FinalState:
    """The state of the cluster at the end of a run.

    Attributes:
        recovery_seconds: How long the run waited for recovery after the last fault.
        problem: Why the cluster was still unhealthy. Empty if it recovered.
        started_on: The nodes on which Pacemaker runs the resource.
        ec2_holder: The node that has the IP according to EC2.
        table_holder: The node that has the IP according to the arbiter's DynamoDB table.
        table_term: The term in that table.
        phase: The phase of the IP in that table.
        failures: The failed operations that Pacemaker still lists.
        constraints: The number of constraints that moves and bans left behind.
        dead_letters: The number of messages that the run added to the dead-letter queue.
    """

    recovery_seconds: float
    problem: str
    started_on: tuple[str, ...]
    ec2_holder: str
    table_holder: str
    table_term: int
    phase: str
    failures: tuple[str, ...] = ()
    constraints: int = 0
    dead_letters: int = 0


@dataclass(frozen=True)
class RunRecord:
    """What happened to one floating IP during a run.

    Attributes:
        plan: The planned faults.
        nodes: All nodes of the cluster.
        holder: The node that had the IP at the start of the run.
        term: The arbiter's term at the start of the run.
        started_at: When the run started.
        faults: The injected faults, ordered by start time.
        final: The state at the end of the run.
        resource: The Pacemaker resource of the IP.
        group_position: How many IPs Pacemaker starts before this one.
        operations: Pacemaker's operations on the resource.
        moves: The moves of the IP. An overlay IP has moved once all of its routes have changed.
        history: The arbiter's history entries for the IP.
        route_mismatches: When the routes of an overlay IP pointed to different nodes.
        offline_periods: When a node could not reach AWS because a move had removed its public IP.
        stalls: When the lab's own process was stalled.
        other_ips: The records of the cluster's other IPs. This field and all following fields
            describe the whole cluster, and are set only in the record of the first IP.
        crashed_agents: The nodes whose agent exited although no fault killed it.
        reports: The time and summary of each report that differed from the node's previous one.
        function_errors: The time and message of each failed Lambda invocation.
        calls: The AWS calls, as pairs of principal and "service:Operation".
        service_start_before: When the service on `holder` was last started, read before the run.
        service_start_after: The same time, read after the run. None if the service is stopped.
    """

    plan: Plan
    nodes: tuple[str, ...]
    holder: str
    term: int
    started_at: float
    faults: tuple[InjectedFault, ...]
    final: FinalState
    resource: str = "eip"
    group_position: int = 0
    operations: tuple[Operation, ...] = ()
    moves: tuple[Move, ...] = ()
    history: tuple[HistoryEntry, ...] = ()
    route_mismatches: tuple[Interval, ...] = ()
    offline_periods: tuple[OfflinePeriod, ...] = ()
    stalls: tuple[Interval, ...] = ()
    other_ips: tuple[RunRecord, ...] = ()
    crashed_agents: tuple[str, ...] = ()
    reports: tuple[tuple[float, str], ...] = ()
    function_errors: tuple[tuple[float, str], ...] = ()
    calls: frozenset[tuple[str, str]] = frozenset()
    service_start_before: float | None = None
    service_start_after: float | None = None

    @property
    def grants(self) -> tuple[HistoryEntry, ...]:
        """The history entries that assign the IP to a node."""
        return tuple(entry for entry in self.history if entry.kind == "grant")

    @property
    def faults_cleared_at(self) -> float:
        """The time at which the last fault was cleared."""
        return max((fault.cleared_at for fault in self.faults), default=self.started_at)

    def count_moves(self) -> int:
        """Count the moves, except those that left the IP on the same node."""
        return sum(move.source != move.target for move in self.moves)

    def format_time(self, at: float) -> str:
        """Format a timestamp relative to the start of the run, as in the timeline."""
        return f"{at - self.started_at:+.2f} s"
