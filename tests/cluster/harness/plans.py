"""Generates a scenario from a seed: a variant, one or two faults, and the limits that follow.

The seed selects the variant and the shape of the plan in turn, so that `FULL_CYCLE` consecutive
seeds include every combination. The faults and their times are random.
"""

from __future__ import annotations

import random
from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum, auto

from tests.cluster.harness.alert_checks import ALERT_CHECKS, OUTAGE_CHECKS, STATUS_CHECKS
from tests.cluster.harness.checks import UPPER_LIMITS, Limits
from tests.cluster.harness.variants import VARIANTS, Variant

CRASHES = ("stop", "power_loss", "reboot", "freeze", "kill_corosync", "kill_pacemaker")
PARTITIONS = ("partition", "loss_in", "loss_out")
AWS_FAULTS = (
    *("aws_refused", "aws_blackhole", "aws_blackhole_all", "aws_errors", "aws_throttles"),
    *("ec2_errors", "events_lost", "events_late"),
)
ARBITER_OUTAGES = ("lambda_errors", "dynamodb_errors")
AGENT_FAULTS = (
    *("kill_agent", "freeze_agent", "metadata_refused", "metadata_hangs"),
    *("crm_mon_hangs", "crm_mon_fails", "crm_mon_not_connected", "acl_on"),
)
ROUTE_FAULTS = ("table_refused", "table_throttled", "tables_unreadable", "routes_late")

TAKEOVER_SECONDS = {
    "reference": 30,
    "web": 30,
    "two-ips": 30,
    "overlay": 40,
    "three-nodes": 45,
    "postgres": 85,
    "redis": 100,
}
"""The downtime limit for a crash of the active node, by variant."""

# After a fault, the next report or the next attempt of a move can take this long.
_RETRY_SECONDS = 20
# Replication is asynchronous, so a crash can lose the last writes. 20 writes take two seconds.
_LOST_WRITES_IN_CRASH = 20


class Shape(Enum):
    """The kinds of plans. A *disturbance* is a fault of AWS or of an agent."""

    CRASH = auto()
    DISTURBANCE = auto()
    LONG_OUTAGE = auto()
    PARTITION = auto()
    CRASH_AND_DISTURBANCE = auto()
    PARTITION_AND_DISTURBANCE = auto()
    CRASH_WITHOUT_ARBITER = auto()
    PARTITION_WITHOUT_ARBITER = auto()


FULL_CYCLE = len(TAKEOVER_SECONDS) * len(Shape)
"""The two numbers have no common factor, so this many seeds include every combination."""


@dataclass(frozen=True)
class Fault:
    """A planned fault.

    Attributes:
        kind: A key of `INJECTORS`.
        is_on_active_node: False if the fault is on the standby node. Some faults affect all nodes.
        at: When the fault begins, in seconds after the start of the scenario.
        seconds: How long the fault lasts at least.
    """

    kind: str
    is_on_active_node: bool
    at: float
    seconds: float

    @property
    def lasts_until_takeover(self) -> bool:
        """True for a crash of the active node, whose return would hide a failed takeover."""
        return self.kind in CRASHES and self.is_on_active_node


@dataclass(frozen=True)
class Plan:
    """A generated scenario."""

    variant: str
    faults: tuple[Fault, ...]

    def derive_limits(self) -> Limits:
        """Return the limits for these faults. Disturbances alone must have no effect at all."""
        variant, takeover_seconds = VARIANTS[self.variant], TAKEOVER_SECONDS[self.variant]
        main_faults = [fault for fault in self.faults if fault.kind in CRASHES + PARTITIONS]
        if not main_faults:
            return Limits()
        (main_fault,), fenced_nodes = main_faults, int(variant.has_fencing)
        disturbances = [fault for fault in self.faults if fault is not main_fault]
        if main_fault.kind in CRASHES and not main_fault.is_on_active_node:
            return Limits(fenced_nodes=fenced_nodes)
        # On these variants, the service survives a partition and the merge without a restart.
        # Without fencing, the standby node starts its own instance during the partition.
        survives = variant.has_fencing or self.variant in ("reference", "web")
        if main_fault.kind in PARTITIONS and survives and not disturbances:
            return Limits(restarts=int(not variant.has_fencing), fenced_nodes=fenced_nodes)
        # The fallback does not wait for the end of the arbiter's outage.
        delays = [fault for fault in disturbances if fault.kind not in ARBITER_OUTAGES]
        delay_seconds = sum(fault.seconds + _RETRY_SECONDS for fault in delays)
        if main_fault.kind in PARTITIONS:
            delay_seconds += main_fault.seconds
        # Without the arbiter, the standby node takes the IP in a partition. If the nodes merge
        # before it has written its preference, Pacemaker keeps the other instance, and the IP
        # returns.
        has_outage = any(fault.kind in ARBITER_OUTAGES for fault in disturbances)
        may_return = main_fault.kind in PARTITIONS and has_outage and not variant.has_fencing
        return Limits(
            downtime_seconds=takeover_seconds + delay_seconds,
            lost_writes=_LOST_WRITES_IN_CRASH,
            moves=2 if may_return else 1,
            restarts=2,  # The takeover, and one restart when the old node rejoins.
            fenced_nodes=fenced_nodes,
        )


def draw_plan(seed: int) -> Plan:
    """Return the plan of a seed. The same seed always has the same plan."""
    rng = random.Random(seed)  # noqa: S311 - Runs must be repeatable.
    name = list(TAKEOVER_SECONDS)[seed % len(TAKEOVER_SECONDS)]
    shape, variant = list(Shape)[seed % len(Shape)], VARIANTS[name]
    aws_faults = AWS_FAULTS + (ROUTE_FAULTS if variant.has_overlay_ip else ())
    if shape is Shape.DISTURBANCE:
        return Plan(name, (_draw_fault(rng, aws_faults + AGENT_FAULTS),))
    if shape in (Shape.CRASH_WITHOUT_ARBITER, Shape.PARTITION_WITHOUT_ARBITER):
        return Plan(name, _draw_faults_without_arbiter(rng, shape, variant))
    is_partition = shape in (Shape.PARTITION, Shape.PARTITION_AND_DISTURBANCE)
    if variant.has_fencing:
        # Fencing needs EC2, and it can power off a node before a fault inside that node has ended.
        return Plan(name, (_draw_fault(rng, ("partition" if is_partition else "power_loss",)),))
    if shape is Shape.LONG_OUTAGE:
        outage = Fault("ec2_errors", True, 0, round(rng.uniform(110, 125), 1))
        return Plan(name, (outage, Fault("power_loss", True, 1, 0)))
    first = _draw_fault(rng, PARTITIONS if is_partition else CRASHES)
    if shape in (Shape.CRASH, Shape.PARTITION):
        return Plan(name, (first,))
    # The second fault begins while the cluster is reacting to the first. It is outside of the
    # nodes, so that the two faults never change the same process or packet filter.
    return Plan(name, (first, _draw_fault(rng, aws_faults, at=rng.uniform(0, first.seconds))))


def list_unevaluated_checks(evaluated_by_run: Iterable[set[str]]) -> list[str]:
    """Return the checks that had nothing to check in any run, and therefore could not fail."""
    required = {"no_gap", *UPPER_LIMITS, *STATUS_CHECKS, *OUTAGE_CHECKS, *ALERT_CHECKS}
    return sorted(required.difference(*evaluated_by_run))


def _draw_faults_without_arbiter(
    rng: random.Random, shape: Shape, variant: Variant
) -> tuple[Fault, Fault]:
    """Return an outage that ends before, during or after the reaction to the second fault."""
    is_partition = shape is Shape.PARTITION_WITHOUT_ARBITER
    kinds: tuple[str, ...] = PARTITIONS if is_partition else CRASHES
    if variant.has_fencing:
        kinds = ("partition" if is_partition else "power_loss",)
    outage = Fault(rng.choice(ARBITER_OUTAGES), True, 0, round(rng.uniform(10, 50), 1))
    return outage, _draw_fault(rng, kinds, at=rng.uniform(0, 10))


def _draw_fault(rng: random.Random, kinds: tuple[str, ...], at: float = 0) -> Fault:
    # The duration is log-uniform between 1 and 24 s, because many races need a short fault.
    seconds = 24 ** rng.random()
    return Fault(rng.choice(kinds), rng.random() < 2 / 3, round(at, 1), round(seconds, 1))
