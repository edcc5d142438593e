"""The record of what actually happened in a run, which the invariant checks evaluate.

The evidence comes from the simulated EC2's journal, the simulated nodes, and the writes to the
store, all timed by the simulation's clock. The arbiter's own state is used only to determine which
grant was current.
"""

from __future__ import annotations

import math
from collections import Counter, deque
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from eip_contract.report import NodeReport

from tests.simulation.invariants import NOT_APPLICABLE, bounds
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
    """A stored report, and the simulation time at which the arbiter received it."""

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
    """The evidence and the violations of one run."""

    world: World
    violations: list[str] = field(default_factory=list)
    allowances: AllowanceLedger = field(default_factory=AllowanceLedger)
    last_reports: dict[str, ReceivedReport] = field(default_factory=dict)
    last_claims: dict[tuple[str, str], ReceivedReport] = field(default_factory=dict)
    """The last claim by instance ID and resource. Only a claim defends against a challenge."""

    recent_reports: deque[NodeReport] = field(default_factory=lambda: deque(maxlen=60))
    grants: dict[tuple[str, int], Grant] = field(default_factory=dict)
    """Grants by allocation ID and term. The resource name is no key, since a tag can change it."""

    call_decisions: dict[tuple[str, int], list[CallDecision]] = field(default_factory=dict)
    """The commits that allowed an EC2 call, by allocation ID and term."""

    starts: dict[tuple[str, str], float] = field(default_factory=dict)
    not_running: dict[tuple[str, str], float] = field(default_factory=dict)
    """When the resource agent reported a stop or failure. Pacemaker may record it later."""

    accepted_requests: dict[str, float] = field(default_factory=dict)
    _sent_reports: dict[tuple[str, int, int], NodeReport] = field(default_factory=dict)
    reused_report_keys: set[tuple[str, int, int]] = field(default_factory=set)

    stopping_instances: dict[str, int] = field(default_factory=dict)
    """The agent's incarnation on each instance that EC2 reported as stopping or terminating."""

    canceled_requests: set[str] = field(default_factory=set)
    clock_jumps: list[tuple[float, float]] = field(default_factory=list)
    disturbed_at: dict[str, float] = field(default_factory=dict)
    region_disturbed_at: float = NEVER
    faults: list[Fault] = field(default_factory=list)
    sent_at: dict[tuple[str, int, int], float] = field(default_factory=dict)
    """When each report left its node."""

    released_at: dict[tuple[str, str], float] = field(default_factory=dict)
    """When a node last reported a resource as stopped."""

    ran_when_sent: dict[tuple[str, int, int], frozenset[str]] = field(default_factory=dict)
    """For each report, the resources that were running and healthy when the node sent it."""

    changed_just_before: set[tuple[tuple[str, int, int], str]] = field(default_factory=set)
    """Reports and resources of `ran_when_sent` whose state the agent may not have polled yet."""

    last_granted: dict[str, tuple[float, str | None]] = field(default_factory=dict)
    """The time of the last grant and the previous holder, by allocation ID."""

    moves: list[tuple[float, str, AssociationChange]] = field(default_factory=list)
    newest_report_ids: dict[str, tuple[int, int]] = field(default_factory=dict)
    """The highest incarnation and sequence number ever stored for each node."""

    replaced_at: float = float("-inf")
    """When the state table was last replaced."""

    planned_stops: dict[tuple[str, str], float] = field(default_factory=dict)
    """When Pacemaker last stopped a healthy resource, by instance ID and resource."""

    faults_during_reconnect: set[Fault] = field(default_factory=set)
    starts_failed_during_reconnect: set[tuple[str, str]] = field(default_factory=set)
    """Instance ID and resource of starts that failed while a move disconnected the node."""

    moved_by_pacemaker: set[tuple[str, int]] = field(default_factory=set)
    """Allocation ID and term of the grants that followed a stop in `planned_stops`."""

    moved_during_reconnect: set[tuple[str, int]] = field(default_factory=set)
    """Grants that took the IP from a node in `starts_failed_during_reconnect`."""

    granted_to_dead: set[tuple[str, int]] = field(default_factory=set)

    _completed_overlay_grants: set[tuple[str, int]] = field(default_factory=set)
    """Grants of overlay IPs whose move has completed at least once."""

    _clusters_with_duplicates: set[str] = field(default_factory=set)
    untagged_since: dict[str, float] = field(default_factory=dict)
    ec2_calls: Counter[tuple[str, str, int]] = field(default_factory=Counter)
    alert_counts: Counter[tuple[str, str, str, int]] = field(default_factory=Counter)
    old_grants: dict[tuple[str, int], Grant] = field(default_factory=dict)
    """Grants from a replaced table. Their EC2 calls may still take effect."""

    def __post_init__(self) -> None:
        self.report_checker = bounds.ReportChecker(self)

    @property
    def now(self) -> float:
        """The simulation time in seconds, which no clock fault affects."""
        return self.world.loop.now

    def check(self, invariant: Callable[..., str | None], *arguments: Any) -> None:
        """Evaluate an invariant, and record its violation or the allowances that it needed.

        The invariant may be called several times, so it must not change anything.
        """
        name = invariant.__name__.removeprefix("check_")
        if name not in self.world.result.applied and invariant(self, *arguments) != NOT_APPLICABLE:
            self.mark_applied(name)
        for problem in self.allowances.evaluate(lambda: [invariant(self, *arguments)]):
            self.record_violation(f"{name}: {problem}")

    def mark_applied(self, name: str) -> None:
        """Record that this run reached a situation in which the named check could have failed."""
        self.world.result.applied.add(name)

    def record_violation(self, text: str) -> None:
        """Record a violation. The text must start with the name of the check and a colon."""
        self.world.log(f"VIOLATION {text}")
        self.violations.append(f"{self.now:.3f} s: {text}")

    def node(self, instance_id: str) -> Node:
        """Return the node with this instance ID."""
        clusters = self.world.clusters + self.world.unverified
        return next(n for c in clusters for n in c.nodes if n.instance_id == instance_id)

    def get_cluster(self, node: Node) -> SimulatedCluster:
        """Return the Corosync cluster that the node belongs to."""
        return next(c for c in self.world.clusters + self.world.unverified if node in c.nodes)

    def is_unverified(self, node: Node) -> bool:
        """Return True if the node is tagged for a cluster of which it is not a member."""
        return any(node in cluster.nodes for cluster in self.world.unverified)

    def clock_error(self, since: float) -> float:
        """Return the arbiter's maximum error, in seconds, in measuring the time since `since`."""
        clock_skews = self.world.setup.clock_skews
        max_skew = max(clock_skews) - min(clock_skews) if clock_skews else 0.0
        error = max_skew + math.fsum(seconds for at, seconds in self.clock_jumps if at >= since)
        return error if self.allowances.allows(Allowance.CLOCK_ERROR, error) else 0.0

    def is_move_excused(self, ip_change: AssociationChange) -> bool:
        """Return True if an allowance keeps this move from counting as the arbiter's own."""
        key, allows = (ip_change.allocation_id, ip_change.term), self.allowances.allows
        return allows(Allowance.PACEMAKER_MOVE, key in self.moved_by_pacemaker) or allows(
            Allowance.MOVE_AFTER_PATH_CUT, key in self.moved_during_reconnect
        )
