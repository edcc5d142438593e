"""Draws the plan of a run from a seed: one fault, or two faults that overlap.

A plan does not depend on the state of a cluster. It identifies nodes by their role at the start of
the run, so any run can be repeated alone on a new cluster.
"""

from __future__ import annotations

import random
from collections.abc import Mapping
from dataclasses import dataclass
from functools import partial
from math import inf

HOLDER = 0
"""The role of the node that has the IP at the start of the run. The standby nodes are 1 and 2."""

UNTIL_SETTLED = inf
"""The duration of a fault that lasts until the cluster has settled after the other faults."""

_SECOND_FAULT_PROBABILITY = 0.45
_MAX_DRAWS = 100
_NODE_COMPONENTS = ("stack", "agent", "metadata", "packet_filter", "crm_mon")
_SHARED_COMPONENTS = ("ring", "packet_filter", "services", "events", "cib")


@dataclass(frozen=True)
class FaultKind:
    """How a kind of fault is drawn, and which effects the invariant checks expect from it.

    Attributes:
        weight: The relative probability of drawing this kind.
        seconds: The minimum and maximum duration.
        components: What the fault manipulates. Two faults cannot share a component.
        all_nodes: The fault affects every node.
        ends_service: The fault is a valid reason for the resource to leave the node.
        partitions: The node and its peers may lose contact.
        blocks_reports: The node's reports may not reach the arbiter.
        powers_off: Nothing runs on the node.
        permanent: The fault is not cleared, so the cluster must recover without the node.
        min_nodes: The smallest cluster that supports the fault.
        exclusive: The injector needs healthy peers, so no other fault may overlap with it.
        needs_overlay: The fault applies only to a cluster with an overlay IP.
    """

    weight: int
    seconds: tuple[float, float]
    components: tuple[str, ...]
    all_nodes: bool = False
    ends_service: bool = False
    partitions: bool = False
    blocks_reports: bool = False
    powers_off: bool = False
    permanent: bool = False
    min_nodes: int = 2
    exclusive: bool = False
    needs_overlay: bool = False


_stack_fault = partial(FaultKind, ends_service=True, partitions=True)
_power_fault = partial(_stack_fault, blocks_reports=True, powers_off=True)
_reporting_fault = partial(FaultKind, blocks_reports=True)
_route_fault = partial(FaultKind, components=("services",), all_nodes=True, needs_overlay=True)

# The keys are those of `tools.lab.faults.INJECTORS`. Any change to the order, the weights or the
# durations changes the plans of all seeds.
KINDS: Mapping[str, FaultKind] = {
    "stop": _stack_fault(4, (1, 12), ("stack",)),
    "power_loss": _power_fault(5, (1, 16), _NODE_COMPONENTS),
    "reboot": _power_fault(3, (1, 12), _NODE_COMPONENTS),
    "permanent_power_loss": _power_fault(
        3, (1, 4), (*_NODE_COMPONENTS, "ring", "services", "events", "aws"), permanent=True
    ),
    "leaves_and_joins": _power_fault(4, (1, 8), _NODE_COMPONENTS, min_nodes=3, exclusive=True),
    "freeze": _stack_fault(5, (0.5, 12), ("stack", "agent", "metadata"), blocks_reports=True),
    "kill_corosync": _stack_fault(3, (1, 12), ("stack",)),
    "kill_pacemaker": _stack_fault(3, (1, 12), ("stack",)),
    "partition": FaultKind(6, (0.5, 24), ("ring",), partitions=True),
    "loss_in": FaultKind(3, (0.5, 16), ("ring", "packet_filter"), partitions=True),
    "loss_out": FaultKind(3, (0.5, 16), ("ring", "packet_filter"), partitions=True),
    "kill_agent": _reporting_fault(3, (1, 12), ("agent",)),
    "freeze_agent": _reporting_fault(2, (1, 12), ("agent",)),
    "aws_unreachable": _reporting_fault(2, (1, 14), ("aws",)),
    "aws_refused": _reporting_fault(2, (1, 14), ("aws",)),
    "aws_blackhole": _reporting_fault(3, (1, 14), ("aws",)),
    "aws_blackhole_all": _reporting_fault(2, (1, 14), ("aws",), all_nodes=True),
    "aws_errors": _reporting_fault(3, (1, 12), ("services",), all_nodes=True),
    "aws_throttles": _reporting_fault(3, (1, 12), ("services",), all_nodes=True),
    "ec2_errors": FaultKind(3, (1, 12), ("services",), all_nodes=True),
    "events_lost": _reporting_fault(2, (1, 12), ("events",), all_nodes=True),
    "events_late": _reporting_fault(2, (1, 12), ("events",), all_nodes=True),
    "crm_mon_hangs": FaultKind(4, (1, 20), ("crm_mon",)),
    "crm_mon_fails": FaultKind(3, (1, 20), ("crm_mon",)),
    "crm_mon_not_connected": FaultKind(3, (0.5, 3), ("crm_mon",)),
    "acl_on": FaultKind(2, (1, 20), ("cib",), all_nodes=True),
    "metadata_refused": FaultKind(2, (1, 14), ("metadata",)),
    "metadata_hangs": FaultKind(2, (1, 14), ("metadata",)),
    "table_refused": _route_fault(9, (1, 12)),
    "table_throttled": _route_fault(9, (1, 12)),
    "tables_unreadable": _route_fault(6, (1, 12)),
    "routes_late": _route_fault(9, (1, 12)),
}


@dataclass(frozen=True)
class Fault:
    """A planned fault.

    Attributes:
        kind: A key of `KINDS`.
        role: The target node: `HOLDER`, or the number of a standby node.
        at: When the fault begins, in seconds after the start of the run.
        seconds: How long the fault lasts, or `UNTIL_SETTLED`.
    """

    kind: str
    role: int
    at: float
    seconds: float

    def conflicts_with(self, other: Fault) -> bool:
        """Return True if the two faults cannot be in effect at the same time."""
        kind, other_kind = KINDS[self.kind], KINDS[other.kind]
        if kind.exclusive or other_kind.exclusive:
            return True
        same_node = self.role == other.role or kind.all_nodes or other_kind.all_nodes
        common = set(kind.components) & set(other_kind.components)
        return any(same_node or component in _SHARED_COMPONENTS for component in common)

    def __str__(self) -> str:
        node = "the active node" if self.role == HOLDER else f"standby node {self.role}"
        target = "" if KINDS[self.kind].all_nodes else f" on {node}"
        duration = "until settled" if self.seconds == UNTIL_SETTLED else f"for {self.seconds:.1f} s"
        return f"{self.kind}{target} at {self.at:.1f} s {duration}"


@dataclass(frozen=True)
class Plan:
    """The faults of one run on a cluster of `size` nodes, ordered by start time."""

    seed: int
    number: int
    size: int
    faults: tuple[Fault, ...]

    def __str__(self) -> str:
        return " + ".join(map(str, self.faults))


def get_cluster_size(run_number: int) -> int:
    """Return the number of nodes: two for odd runs and three for even runs."""
    return 2 if run_number % 2 else 3


def create_rng(*seed_parts: object) -> random.Random:
    """Return a random number generator that depends only on the arguments."""
    return random.Random("/".join(map(str, seed_parts)))  # noqa: S311 - Runs must be repeatable.


def draw_name(rng: random.Random, weights: Mapping[str, int]) -> str:
    """Draw one key, with a probability that is proportional to its weight."""
    return rng.choices(list(weights), list(weights.values()))[0]


def draw_plan(seed: int, number: int, *, overlay: bool = False) -> Plan:
    """Draw the plan of a run. With `overlay`, route table faults can be drawn too."""
    rng, size = create_rng(seed, number), get_cluster_size(number)
    weights = {
        name: kind.weight
        for name, kind in KINDS.items()
        if kind.min_nodes <= size and (overlay or not kind.needs_overlay)
    }
    first = _draw_fault(rng, weights, size, at=0.0)
    if rng.random() >= _SECOND_FAULT_PROBABILITY or KINDS[first.kind].exclusive:
        return Plan(seed, number, size, (first,))
    for _ in range(_MAX_DRAWS):
        # The second fault begins while the cluster is still reacting to the first.
        second = _draw_fault(rng, weights, size, at=round(rng.uniform(0.0, first.seconds), 2))
        if not first.conflicts_with(second):
            return Plan(seed, number, size, (first, second))
    raise AssertionError(f"Found no fault that can overlap with {first}")


def _draw_fault(rng: random.Random, weights: Mapping[str, int], size: int, at: float) -> Fault:
    name = draw_name(rng, weights)
    shortest, longest = KINDS[name].seconds
    # The duration is log-uniform, because many races need a fault of only a few seconds.
    seconds = shortest * (longest / shortest) ** rng.random()
    role = HOLDER if rng.random() < 1 / 2 else rng.randrange(1, size)
    return Fault(name, role, at, round(seconds, 2))
