"""What really happened in a run, noted as it happens; `safety` judges it.

Truth is the modelled EC2's journal, the modelled nodes, and what the store took in and when in true
time. The arbiter's own state is looked at only to know which grant was in force.
"""

from __future__ import annotations

import math
from collections import Counter, deque
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from eip_contract.report import NodeReport

from tests.simulation.event_log import Field
from tests.simulation.invariants import bounds
from tests.simulation.model.clock import EPOCH_SECONDS
from tests.simulation.model.ec2 import AssociationChange
from tests.simulation.product import Address
from tools.lab.limits import Allowance, AllowanceLedger

if TYPE_CHECKING:
    from tests.simulation.faults.schedules import Fault
    from tests.simulation.invariants.stopped_target import CallDecision
    from tests.simulation.model.node import Node
    from tests.simulation.world import SimulatedCluster, World

NEVER = -1e9


@dataclass(frozen=True, slots=True)
class ReceivedReport:
    """A report that the store took in, and when in true time the arbiter had it."""

    at: float
    report: NodeReport


@dataclass(frozen=True, slots=True)
class Grant:
    """A grant that was committed."""

    at: float
    holder: str | None
    before: Address
    after: Address


@dataclass
class Observer:
    """Notes of one run."""

    world: World
    violations: list[str] = field(default_factory=list)
    allowances: AllowanceLedger = field(default_factory=AllowanceLedger)
    last_reports: dict[str, ReceivedReport] = field(default_factory=dict)
    last_claims: dict[tuple[str, str], ReceivedReport] = field(default_factory=dict)
    """The last claim of each node for each resource: nothing else is a holder's answer."""

    recent_reports: deque[NodeReport] = field(default_factory=lambda: deque(maxlen=60))
    grants: dict[tuple[str, int], Grant] = field(default_factory=dict)
    """By allocation and term: a tag may give an address another name meanwhile."""

    call_decisions: dict[tuple[str, int], list[CallDecision]] = field(default_factory=dict)
    """The commits that allowed an EC2 call, by allocation ID and term."""

    starts: dict[tuple[str, str], float] = field(default_factory=dict)
    not_running: dict[tuple[str, str], float] = field(default_factory=dict)
    """Since when the resource agent says so; Pacemaker's stop may come later."""

    accepted_requests: dict[str, float] = field(default_factory=dict)
    _sent_reports: dict[tuple[str, int, int], NodeReport] = field(default_factory=dict)
    reused_report_keys: set[tuple[str, int, int]] = field(default_factory=set)

    stopping_instances: dict[str, int] = field(default_factory=dict)
    """Instances that EC2 said go away, with the incarnation that their agents had."""

    canceled_requests: set[str] = field(default_factory=set)
    paused_from: dict[str, float] = field(default_factory=dict)
    resumed_at: dict[str, float] = field(default_factory=dict)
    clock_jumps: list[tuple[float, float]] = field(default_factory=list)
    disturbed_at: dict[str, float] = field(default_factory=dict)
    region_disturbed_at: float = NEVER
    faults: list[Fault] = field(default_factory=list)
    sent_at: dict[tuple[str, int, int], float] = field(default_factory=dict)
    """When each report left its node."""

    released_at: dict[tuple[str, str], float] = field(default_factory=dict)
    """When a node last reported a resource as stopped."""

    recovered_at: dict[str, float] = field(default_factory=dict)
    ran_when_sent: dict[tuple[str, int, int], frozenset[str]] = field(default_factory=dict)
    """The resources that ran unharmed where and when it left."""

    changed_just_before: set[tuple[tuple[str, int, int], str]] = field(default_factory=set)
    """Reports and resources of `ran_when_sent` whose state the agent may not have polled yet."""

    last_granted: dict[str, tuple[float, str | None]] = field(default_factory=dict)
    """By allocation: when, and who had it before."""

    moves: list[tuple[float, str, AssociationChange]] = field(default_factory=list)
    newest_report_ids: dict[str, tuple[int, int]] = field(default_factory=dict)
    """The newest report of each node that ever came in."""

    replaced_at: float = float("-inf")
    """When the table was replaced last."""

    planned_stops: dict[tuple[str, str], float] = field(default_factory=dict)
    """When Pacemaker last stopped a copy that was well, by its own will."""

    faults_during_reconnect: set[Fault] = field(default_factory=set)
    starts_failed_during_reconnect: set[tuple[str, str]] = field(default_factory=set)
    """Nodes whose start gave up while its own move kept the grant from it, with the resource."""

    moved_by_pacemaker: set[tuple[str, int]] = field(default_factory=set)
    """Grants that only followed such a stop: allocation and term."""

    moved_during_reconnect: set[tuple[str, int]] = field(default_factory=set)
    """Grants that took the IP from a node in `starts_failed_during_reconnect`."""

    granted_to_dead: set[tuple[str, int]] = field(default_factory=set)

    _arrived: set[tuple[str, int]] = field(default_factory=set)
    """Grants of overlay addresses that were carried out once."""

    _clusters_with_duplicates: set[str] = field(default_factory=set)
    untagged_since: dict[str, float] = field(default_factory=dict)
    ec2_calls: Counter[tuple[str, str, int]] = field(default_factory=Counter)
    alert_counts: Counter[tuple[str, str, str, int]] = field(default_factory=Counter)
    old_grants: dict[tuple[str, int], Grant] = field(default_factory=dict)
    """Of a table that was replaced: what was under way may still land."""

    def __post_init__(self) -> None:
        self.report_checker = bounds.ReportChecker(self)

    @property
    def now(self) -> float:
        """True time."""
        return self.world.loop.now

    def record(self, kind: str, /, **fields: Field) -> None:
        """Add an event to the run's event log, and so to its digest."""
        self.world.event_log.record(self.now, kind, **fields)

    def check(self, judge: Callable[..., str | None], *arguments: Any) -> None:
        """Evaluate an invariant, and record its violation or the allowances that it needed.

        The invariant may be called several times, so it must not change anything.
        """
        for problem in self.allowances.evaluate(lambda: [judge(self, *arguments)]):
            self.record_violation(f"{judge.__name__.removeprefix('check_')}: {problem}")

    def record_violation(self, text: str) -> None:
        """Notes a violation."""
        self.world.log(f"VIOLATION {text}")
        self.violations.append(f"{self.now:.3f} s: {text}")

    def node(self, instance_id: str) -> Node:
        """The node of an instance."""
        clusters = self.world.clusters + self.world.unverified
        return next(n for c in clusters for n in c.nodes if n.instance_id == instance_id)

    def get_cluster(self, node: Node) -> SimulatedCluster:
        """The cluster of a node."""
        return next(c for c in self.world.clusters + self.world.unverified if node in c.nodes)

    def is_unverified(self, node: Node) -> bool:
        """Whether a node has the tag of a cluster that it is no member of."""
        return any(node in cluster.nodes for cluster in self.world.unverified)

    def is_paused(self, cluster: SimulatedCluster) -> bool:
        """Whether the state says so now, whatever an operator was told."""
        snapshot = self.world.region.store.read(cluster.cluster_id)
        now_ms = (self.now + EPOCH_SECONDS) * 1000
        return snapshot is not None and snapshot.paused_until_ms > now_ms

    def clock_error(self, since: float) -> float:
        """By how much the arbiter's clock may have misjudged a duration that began then."""
        clock_skews = self.world.setup.clock_skews
        apart = max(clock_skews) - min(clock_skews) if clock_skews else 0.0
        error = apart + math.fsum(seconds for at, seconds in self.clock_jumps if at >= since)
        return error if self.allowances.allows(Allowance.CLOCK_ERROR, error) else 0.0

    def is_move_excused(self, ip_change: AssociationChange) -> bool:
        """Return True if an allowance keeps this move from counting as the arbiter's own."""
        key, allows = (ip_change.allocation_id, ip_change.term), self.allowances.allows
        return allows(Allowance.PACEMAKER_MOVE, key in self.moved_by_pacemaker) or allows(
            Allowance.MOVE_AFTER_PATH_CUT, key in self.moved_during_reconnect
        )
