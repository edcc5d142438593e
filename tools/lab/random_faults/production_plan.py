"""Draws the plans of runs on a production cluster.

Independent faults rarely make partitions merge while AWS is unavailable, although that is when
Pacemaker is most likely to stop a healthy service. Most plans therefore arrange such a merge.
Some others prevent a takeover for so long that a DOWN alert is due.
"""

from __future__ import annotations

import random

from tools.lab.production.variants import Variant
from tools.lab.random_faults.plan import (
    HOLDER,
    KINDS,
    UNTIL_SETTLED,
    Fault,
    Plan,
    create_rng,
    draw_name,
    draw_plan,
    get_cluster_size,
)

_COMPONENTS_OUTSIDE_NODES = {"ring", "aws", "services", "events"}
_MERGE_PLAN_PROBABILITY = 0.7
_DEAD_AGENT_PROBABILITY = 0.25
_SEPARATION_WEIGHTS = {"partition": 12, "kill_corosync": 4, "loss_in": 1, "freeze": 1}
_OUTAGE_WEIGHTS = {"aws_errors": 4, "aws_blackhole_all": 3, "aws_throttles": 1, "ec2_errors": 1}
_NODE_OUTAGE_WEIGHTS = {"aws_blackhole": 2, "aws_refused": 1}
_AWS_ACCESS_WEIGHTS = {"outage": 3, "isolation": 3, "late_outage": 2, "standby": 1, "working": 1}
# With Corosync's default token timeout, the standby node begins its start after about 7 s.
_SHORT_SECONDS = 4.0, 14.0
_FAILOVER_SECONDS = 14.0, 30.0
_BEYOND_START_TIMEOUT_SECONDS = 62.0, 75.0
# This applies to the plans without an arranged merge.
_LONG_OUTAGE_PROBABILITY = 0.4
_LONG_OUTAGE_SECONDS = 60.0, 140.0
_NODE_LOSS_WEIGHTS = {"power_loss": 2, "stop": 2, "reboot": 1}
_TAKEOVER_BLOCKER_WEIGHTS = {**_NODE_LOSS_WEIGHTS, "ec2_errors": 3}
# Pacemaker has a race if two nodes shut down at the same time.
_BLOCKER_LEAD_SECONDS = 10.0


def is_supported(kind_name: str, variant: Variant) -> bool:
    """Return True if a kind of fault can be injected into a variant's cluster and cleared again.

    Fencing can power a node off at any time, after which no injector could clear a fault inside it.
    """
    kind = KINDS[kind_name]
    survives_fencing = kind.permanent or set(kind.components) <= _COMPONENTS_OUTSIDE_NODES
    return (
        kind.min_nodes <= variant.size
        and not kind.needs_overlay
        and (survives_fencing or not variant.has_fencing)
    )


def draw_production_plan(seed: int, number: int, variant: Variant) -> Plan:
    """Draw the plan of a run. With fencing, no merge is arranged, because one node is fenced."""
    rng, size = create_rng("merge", seed, number), get_cluster_size(number)
    if variant.has_fencing:
        return draw_plan(seed, number)
    if rng.random() >= _MERGE_PLAN_PROBABILITY:
        if rng.random() < _LONG_OUTAGE_PROBABILITY:
            return Plan(seed, number, size, _draw_long_outage(rng, size))
        return draw_plan(seed, number)
    separation, *others = _draw_merge(rng, size)
    if rng.random() < _DEAD_AGENT_PROBABILITY:
        at = rng.uniform(0, separation.seconds)
        seconds = separation.seconds - at + rng.uniform(10, 30)
        dead_agent = Fault("kill_agent", rng.randrange(size), round(at, 2), round(seconds, 2))
        if not dead_agent.conflicts_with(separation):
            others.append(dead_agent)
    return Plan(seed, number, size, (separation, *sorted(others, key=lambda fault: fault.at)))


def _draw_long_outage(rng: random.Random, size: int) -> tuple[Fault, Fault]:
    """Draw a fault that prevents a takeover, followed by the loss of the active node."""
    blocker, loss = draw_name(rng, _TAKEOVER_BLOCKER_WEIGHTS), draw_name(rng, _NODE_LOSS_WEIGHTS)
    seconds = round(rng.uniform(*_LONG_OUTAGE_SECONDS), 2)
    # Either fault can end first.
    blocker_seconds = round(seconds + rng.uniform(0, 2 * _BLOCKER_LEAD_SECONDS), 2)
    first = Fault(blocker, rng.randrange(1, size), 0.0, blocker_seconds)
    second = Fault(loss, HOLDER, _BLOCKER_LEAD_SECONDS, seconds)
    return _draw_long_outage(rng, size) if first.conflicts_with(second) else (first, second)


def _draw_merge(rng: random.Random, size: int) -> list[Fault]:
    """Draw a fault that separates the nodes, followed by the AWS faults that outlast it."""
    access = draw_name(rng, _AWS_ACCESS_WEIGHTS)
    isolates_holder = access in ("isolation", "late_outage")
    durations = _SHORT_SECONDS, _FAILOVER_SECONDS, _BEYOND_START_TIMEOUT_SECONDS
    (bounds,) = rng.choices(durations, (1, 4, 0) if isolates_holder else (7, 2, 1))
    seconds = round(rng.uniform(*bounds), 2)
    role = HOLDER if isolates_holder else rng.randrange(size)
    faults = [Fault(draw_name(rng, _SEPARATION_WEIGHTS), role, 0.0, seconds)]
    if access == "outage":
        faults.append(Fault(draw_name(rng, _OUTAGE_WEIGHTS), HOLDER, 0.0, UNTIL_SETTLED))
    elif access != "working":
        role = HOLDER if isolates_holder else rng.randrange(1, size)
        faults.append(Fault(draw_name(rng, _NODE_OUTAGE_WEIGHTS), role, 0.0, UNTIL_SETTLED))
    if access == "late_outage":
        # The new active node also loses AWS, shortly before the former active node rejoins.
        at = round(seconds - rng.uniform(0, 3), 2)
        faults.append(Fault("aws_errors", HOLDER, at, UNTIL_SETTLED))
    return faults
