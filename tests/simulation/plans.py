"""Derives a cluster and its episodes from a seed."""

# ruff: noqa: S311 - runs must be reproducible, and no random value is a secret

from __future__ import annotations

import math
import random
from dataclasses import dataclass, field, replace

from tests.simulation.faults import DEATHS, KINDS, TAKEOVER_LIMITS, Effect, Fault
from tests.simulation.model.pacemaker import Fencing, Options
from tests.simulation.model.resource_agent import Wait
from tools.lab.limits import Limit

Episode = tuple[Fault, ...]

SINGLE_FAULT_SECONDS = (45.0, 80.0)
"""A single fault outlasts the slowest takeover, so that its end cannot hide a missing takeover."""
OUTAGE_SECONDS = Limit.DOWN_ALERT.seconds + 20.0
"""A single fault that leaves the service down outlasts the limit for DOWN."""
LONG_OUTAGE_SECONDS = (130.0, 160.0)
"""A long outage of the arbiter outlasts the two minutes for which the fallback waits for a peer."""

DEFAULT_TOKEN_SECONDS = 3.0

_ARBITER_OUTAGES = ("dynamodb_outage", "lambda_outage", "dropped_reports")
_MOVES = ("standby_mode", "ban", "cluster_stop", "broken_service", "power_loss", "partition")
_FREQUENT_KINDS = (*_MOVES, "partition", "failover", "switchover", "unreliable_ec2")


@dataclass(frozen=True)
class Plan:
    """All inputs of one run.

    Attributes:
        seed: The seed of all random delays and errors.
        size: The number of nodes.
        ips: The kind of floating IP, `elastic` or `overlay`, by followed resource.
        waits: The followed resources whose start waits for the IP.
        route_tables: The number of route tables of an overlay IP.
        has_fallback: Whether the nodes may move an IP themselves while the arbiter is down.
        max_clock_error_seconds: How far the clock of a Lambda invocation can be off.
        extra_metadata_lag_seconds: How much longer than usual instance metadata lags behind EC2.
        reconciler_after_move: The reconciler also runs this many seconds after EC2 shows a move.
    """

    seed: int = 1
    episodes: tuple[Episode, ...] = ()
    size: int = 2
    options: Options = field(default_factory=Options)
    ips: dict[str, str] = field(default_factory=lambda: {"web": "elastic"})
    waits: dict[str, Wait] = field(default_factory=dict)
    route_tables: int = 2
    has_function_url: bool = True
    has_fallback: bool = False
    max_clock_error_seconds: float = 0.0
    extra_metadata_lag_seconds: float = 0.0
    reconciler_after_move: float = math.inf


def make_plan(seed: int) -> Plan:
    """Return the plan of a seed.

    Reports from before a move can do harm only just after it, and random times rarely hit that
    moment. Most plans therefore place the reconciler's runs or the ends of faults there, and a
    fifth of the plans consists of a move of which the arbiter hears late.
    """
    plan, rng = make_unaimed_plan(seed), random.Random(f"{seed} aim")
    plan = replace(plan, reconciler_after_move=_draw_seconds(rng, 0.7))
    if rng.random() < 0.2:
        plan = _aim_at_unreported_move(plan, rng)

    def aim(episode: Episode) -> Episode:
        # The deadlines of these episodes need faults that outlast the takeover and its waits.
        if len(episode) < 2 or episode[0].kind in TAKEOVER_LIMITS:
            delay_seconds = sum(wait.api_delay_seconds for wait in plan.waits.values())
            return tuple(replace(each, seconds=each.seconds + delay_seconds) for each in episode)
        return tuple(replace(fault, ends_after_move=_draw_seconds(rng, 0.25)) for fault in episode)

    return replace(
        plan,
        options=replace(plan.options, quorum_lag_seconds=rng.choice((0.0, 0.3, 1.0, 3.0))),
        episodes=tuple(map(aim, plan.episodes)),
    )


def _draw_seconds(rng: random.Random, probability: float) -> float:
    """Return a short time with the given probability, and otherwise infinity."""
    return 10 * rng.random() ** 2 if rng.random() < probability else math.inf


def _aim_at_unreported_move(plan: Plan, rng: random.Random) -> Plan:
    """Replace a plan's episodes with one in which the reconciler is first to see a move.

    Most of these plans have overlay IPs, so that the reconciler can see a part of the move.
    """
    if rng.random() < 0.7:
        plan = replace(
            plan,
            ips=dict.fromkeys(plan.ips, "overlay"),
            route_tables=rng.randint(2, 3),
            waits={name: replace(wait, api_delay_seconds=0) for name, wait in plan.waits.items()},
        )
    episode = _extend_for_token(_make_death_without_reports(rng, plan.size), plan.options)
    return replace(
        plan, episodes=(episode,), has_fallback=True, reconciler_after_move=0.2 * rng.random()
    )


def make_unaimed_plan(seed: int) -> Plan:
    """Return a plan with random times. A quarter of the plans keep the stock Dummy of 0.9.0."""
    plan, rng = make_plan_without_waits(seed), random.Random(f"{seed} waits")
    if rng.random() < 0.25:
        return plan
    delay_seconds, timeout_seconds = rng.choice((0, 3, 3, 12, 20)), rng.choice((20, 30, 180))
    # As after `setup`, a start waits only if a part is ordered after it.
    waits = {
        name: Wait(delay_seconds if kind == "elastic" else 0, timeout_seconds)
        for name, kind in plan.ips.items()
        if name != plan.options.parts[-1]
    }
    # A long `api_delay` has an effect only if instance metadata is slow.
    is_slow = any(wait.api_delay_seconds > 10 for wait in waits.values())
    return replace(plan, waits=waits, extra_metadata_lag_seconds=10.0 * is_slow)


def make_plan_without_waits(seed: int) -> Plan:
    """Return the plan of a seed for a cluster in which no start waits for its IP."""
    rng = random.Random(f"{seed} plan")
    size = rng.choice((2, 2, 2, 2, 3, 3, 3, 5))
    parts, followed = rng.choice(
        (
            (("web",), ("web",)),
            (("eip", "web"), ("eip",)),
            (("web", "eip"), ("eip",)),
            (("eip", "vip", "web"), ("eip", "vip")),
        )
    )
    is_cloned = rng.random() < 0.25
    if is_cloned:
        parts = followed = ("web",)
    fencings: tuple[Fencing, ...] = ("none", "none", "none", "power", "network")
    fencing = rng.choice(fencings)
    options = Options(
        parts=parts,
        token_seconds=rng.choice((1.0, 1.0, 3.0, 3.0, 3.0, 5.0, 10.0, 30.0)),
        start_seconds=rng.choice((0.2, 0.5, 2.0, 8.0)),
        stickiness=rng.choice((0, 100)),
        stops_without_quorum=fencing != "none" or rng.random() < 0.5,
        fencing=fencing,
        is_cloned=is_cloned,
    )
    weights = {
        _make_single: 8,
        _make_overlapping: 6,
        _make_witness: 4,
        _make_partition_with_outage: 3,
        _make_move_during_outage: 4,
        _make_move_while_impaired: 4,
        _make_death_without_reports: 4,
        _make_partition_of_standby_node: 10 if is_cloned else 1,
        _make_split_brain: 2,
        _make_doubtful_member: 2,
        _make_unfinished_move: 1,
    }
    chosen = rng.choices(list(weights), list(weights.values()), k=2 if size == 2 else 1)
    return Plan(
        seed=seed,
        episodes=tuple(_extend_for_token(make(rng, size), options) for make in chosen),
        size=size,
        options=options,
        ips={name: "overlay" if rng.random() < 0.25 else "elastic" for name in followed},
        route_tables=rng.randint(1, 3),
        has_function_url=rng.random() < 0.7,
        max_clock_error_seconds=rng.choice((0.0, 0.0, 0.0, 0.25)),
        has_fallback=rng.random() < 0.8,
    )


def _extend_for_token(episode: Episode, options: Options) -> Episode:
    """Extend the faults that must outlast a takeover, if Corosync needs longer than by default."""
    extra_seconds = 2.2 * max(0.0, options.token_seconds - DEFAULT_TOKEN_SECONDS)
    return tuple(
        replace(fault, seconds=fault.seconds + extra_seconds)
        if fault.seconds >= SINGLE_FAULT_SECONDS[0]
        else fault
        for fault in episode
    )


def _make_single(rng: random.Random, size: int) -> Episode:
    """Return one fault. Those that can interrupt clients are more frequent."""
    weights = [1 if kind.effect is Effect.NONE else 3 for kind in KINDS.values()]
    (name,) = rng.choices([*KINDS, *_FREQUENT_KINDS], weights + [3] * len(_FREQUENT_KINDS))
    effect = KINDS[name].effect
    needs_standby_node = effect in (Effect.REQUEST, Effect.DRIFT) or rng.random() < 0.25
    node = rng.randrange(1, size) if needs_standby_node else 0
    seconds = OUTAGE_SECONDS if effect is Effect.OUTAGE else rng.uniform(*SINGLE_FAULT_SECONDS)
    return (Fault(name, 0.0, seconds, node, rng.random()),)


def _make_witness(rng: random.Random, size: int) -> Episode:
    """Return moves to nodes whose agents are dead or slow, so that the arbiter needs a witness."""
    faults = []
    for node in rng.sample(range(1, size), rng.randint(1, size - 1)):
        kind = rng.choice(("dead_agent", "dead_agent", "delayed_reports", "aws_unreachable"))
        seconds = math.inf if kind != "delayed_reports" else 80.0
        faults.append(Fault(kind, rng.uniform(0, 20), seconds, node, rng.random()))
    if rng.random() < 0.5:
        faults.append(Fault("delayed_reports", 0.0, 80.0, rng.randrange(size), rng.random()))
    if rng.random() < 0.5:
        faults.append(Fault("unreliable_reports", 0.0, 80.0, 0, rng.random()))
    at = rng.uniform(15, 30)
    for node in (0, *rng.choices(range(size), k=rng.randint(0, 2))):
        faults.append(Fault(rng.choice(_MOVES), at, rng.uniform(5, 45), node, rng.random()))
        at += rng.choice((0.5, 3.0, 10.0)) * rng.uniform(0.5, 1.5)
    return tuple(faults)


def _make_partition_with_outage(rng: random.Random, size: int) -> Episode:
    """Return an outage of the arbiter that begins before or during a partition."""
    seconds = rng.uniform(*LONG_OUTAGE_SECONDS) if rng.random() < 0.3 else rng.uniform(3, 40)
    outage = Fault(rng.choice(_ARBITER_OUTAGES), rng.uniform(0, 35), seconds)
    partition_seconds = max(70.0, outage.at + seconds + rng.uniform(-20, 10))
    faults = [
        Fault("partition", 10.0, partition_seconds, rng.randrange(size), rng.random()),
        outage,
    ]
    if rng.random() < 0.4:
        name = rng.choice(("agent_restart", "agent_restart", "power_loss", "instance_stop"))
        at = outage.at + seconds * rng.random()
        faults.append(Fault(name, at, outage.at + seconds - at, rng.randrange(size), rng.random()))
    return tuple(faults)


def _make_move_during_outage(rng: random.Random, size: int) -> Episode:
    """Return an outage of the arbiter in which the active node fails, and up to two more faults."""
    seconds = rng.uniform(*LONG_OUTAGE_SECONDS) if rng.random() < 0.15 else rng.uniform(30, 70)
    name = rng.choice(("power_loss", "reboot", "cluster_stop", "instance_stop", *_MOVES))
    faults = [
        Fault(rng.choice(_ARBITER_OUTAGES), 2.0, seconds),
        Fault(name, rng.uniform(0, 25), rng.uniform(15, seconds), 0, rng.random()),
    ]
    for _ in range(rng.choice((0, 0, 1, 1, 2))):
        name = rng.choice(("agent_restart", "reboot", "power_loss", "clone", rng.choice([*KINDS])))
        at, node = rng.uniform(0, seconds - 10), rng.randrange(size)
        faults.append(Fault(name, at, rng.uniform(5, 30), node, rng.random()))
    return _drop_conflicts_with_clones(faults)


def _make_move_while_impaired(rng: random.Random, _size: int) -> Episode:
    """Return slow or lost responses of AWS, during which the active node fails. Usually it dies."""
    name = rng.choice(DEATHS if rng.random() < 0.7 else _MOVES)
    at, seconds = rng.uniform(0, 20), rng.uniform(60, 70)
    return (
        Fault(rng.choice(list(TAKEOVER_LIMITS)), 0.0, at + seconds, amount=rng.uniform(0.3, 1.0)),
        Fault(name, at, seconds, 0, rng.random()),
    )


def _make_death_without_reports(rng: random.Random, _size: int) -> Episode:
    """Return the active node's death while reports are late, or when they stop arriving."""
    at = rng.uniform(25, 35)  # The reconciler ignores drift for a minute after the last move.
    if rng.random() < 0.6:
        name = rng.choice(("dropped_reports", "dropped_reports", "throttled_reports"))
        begins_at = at + rng.uniform(-1, 4)
    else:
        name, begins_at = rng.choice(("report_backlog", "delayed_reports")), rng.uniform(0, at)
    return (
        Fault(name, begins_at, rng.uniform(50, 70), 1, rng.uniform(0.15, 1.0)),
        Fault("power_loss", at, 70.0),
    )


def _make_partition_of_standby_node(rng: random.Random, size: int) -> Episode:
    """Return a standby node's loss of contact, often while the active node cannot report."""
    seconds = rng.uniform(*SINGLE_FAULT_SECONDS)
    partition = Fault("partition", 15.0, seconds, rng.randrange(1, size), rng.random())
    if rng.random() < 0.4:
        return (partition,)
    name = rng.choice(("dead_agent", "frozen_agent", "aws_unreachable", "broken_commands"))
    return Fault(name, rng.uniform(0, 20), seconds, 0, rng.random()), partition


def _make_split_brain(rng: random.Random, size: int) -> Episode:
    """Return a partition, and one more fault while it lasts."""
    name = rng.choice(("failover", "manual_move", rng.choice(_MOVES), rng.choice(list(KINDS))))
    return (
        Fault("partition", 0.0, 70.0, rng.randrange(size), rng.random()),
        Fault(name, rng.uniform(0, 30), rng.uniform(20, 60), rng.randrange(size), rng.random()),
    )


def _make_doubtful_member(rng: random.Random, size: int) -> Episode:
    """Return a move while the arbiter has reason to doubt which instances are members."""
    name = rng.choice(("clone", "removed_tag", "forged_reports"))
    return (
        Fault(name, 0.0, 80.0, rng.randrange(size), rng.random()),
        Fault(rng.choice(_MOVES), rng.uniform(0, 70), rng.uniform(10, 30), 0, rng.random()),
    )


def _make_unfinished_move(rng: random.Random, size: int) -> Episode:
    """Return a move that EC2 cannot make until the service has returned to its first node."""
    name = rng.choice(("power_loss", "standby_mode", "broken_service"))
    return (
        Fault("ec2_outage", 0.0, rng.uniform(60, 75)),
        Fault("standby_mode", 2.0, 15.0),
        *(Fault(name, 20.0, 70.0, node) for node in range(1, size)),
    )


def _make_overlapping(rng: random.Random, size: int) -> Episode:
    """Return two to twelve faults of any kind."""
    count = rng.choice((2, 2, 3, 4, 6, 12))
    names = rng.choices([*KINDS, *_FREQUENT_KINDS * 2], k=count)
    faults = [
        Fault(
            name,
            at=rng.uniform(0, 10 + 4 * count),
            seconds=rng.choice((2.0, 10.0, 40.0, 70.0)) * rng.uniform(0.5, 1.2),
            node=rng.choice((0, rng.randrange(size))),
            amount=rng.random(),
        )
        for name in names
    ]
    return _drop_conflicts_with_clones(faults)


def _drop_conflicts_with_clones(faults: list[Fault]) -> Episode:
    # The members are known only from the table and from each other, so a clone can rightly take
    # over after the table is lost, or after all members are replaced.
    has_clone = any(fault.kind == "clone" for fault in faults)
    return tuple(f for f in faults if not has_clone or f.kind not in ("new_table", "replacement"))
