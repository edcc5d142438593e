"""The tables of all fault kinds, and the functions that build random schedules from them.

A schedule is a list of plain values, so a failing run can be repeated with one fault removed. The
seeds in regression tests depend on the order of the tables' entries, and on how their names sort.
"""

from __future__ import annotations

import random
from collections.abc import Mapping
from dataclasses import dataclass, replace

from tests.simulation.faults import aws_faults, basic_faults, cluster_faults, targeted_faults


@dataclass(frozen=True, slots=True)
class Fault:
    """One scheduled fault.

    Attributes:
        kind: A key of `INJECTORS`.
        at: The start time, in seconds since the start of the run.
        seconds: The duration.
        cluster: The zero-based index of the target cluster.
        node: The zero-based index of the target node.
        amount: A number from 0 to 1, from which the injector derives a variant or a severity.
    """

    kind: str
    at: float
    seconds: float
    cluster: int
    node: int
    amount: float

    def __str__(self) -> str:
        target = f"c{self.cluster + 1}/n{self.node + 1}"
        timing = f"at {self.at:.2f} s for {self.seconds:.2f} s"
        return f"{self.kind} {timing} on {target}, {self.amount:.3f}"


Kinds = Mapping[str, tuple[tuple[float, float], basic_faults.Injector]]
"""For each kind of fault, the minimum and maximum duration in seconds, and the injector."""

NO_OUTPUT_MODES = ("hangs", "fails")
OUTAGES = ("ec2_outage", "function_outage", "dynamodb_outage")
AWS_FAULTS_DURING_MERGE = (
    *["aws_unreachable"] * 4, "aws_unreachable_for_all", "dynamodb_outage", "function_outage",
    "ec2_outage",
)  # fmt: skip
NODE_FAULTS_DURING_MERGE = (
    "standby", "ban", "restart_agent", "freeze_agent", "crash", "partition", "aws_unreachable",
)  # fmt: skip
BURST_PROBABILITY, BURST_SECONDS = 0.5, 4.0
TARGETED_GAP_SECONDS = (50.0, 70.0)
MAX_ADDED_FAULTS = 3
MAX_SERIAL_FAULT_SECONDS = 25.0
TYPICAL_FAULTS = (
    "crash",
    "stop_instance",
    "stop_stack",
    "kill_corosync",
    "freeze",
    "partition",
    "failover_request",
    "switchover",
    "holder_dies",
    "partition_without_crm_mon",
    "survivor_without_crm_mon",
    "all_but_one_die",
    "two_requests",
    "crm_mon",
    "crm_resource",
    "standby",
    "unmanaged",
    "red",
    "ec2_slow",
    "join",
    "wrong_resource_names",
    "reboot",
)

KINDS: dict[str, tuple[float, tuple[float, float], basic_faults.Injector]] = {
    "crash": (10, (5.0, 90.0), basic_faults.inject_crash),
    "stop_instance": (3, (30.0, 80.0), basic_faults.inject_stop_instance),
    "stop_stack": (6, (5.0, 60.0), basic_faults.inject_stop_stack),
    "kill_corosync": (3, (5.0, 60.0), basic_faults.inject_kill_corosync),
    "freeze": (8, (0.5, 40.0), basic_faults.inject_freeze),
    "freeze_agent": (4, (5.0, 30.0), basic_faults.inject_freeze_agent),
    "restart_agent": (5, (0.0, 0.0), basic_faults.inject_restart_agent),
    "partition": (12, (0.3, 60.0), basic_faults.inject_partition),
    "partition_one_way": (5, (0.3, 60.0), basic_faults.inject_partition_one_way),
    "partition_flapping": (4, (5.0, 40.0), basic_faults.inject_partition_flapping),
    "aws_unreachable": (6, (1.0, 90.0), basic_faults.inject_aws_unreachable),
    "aws_unreachable_for_all": (4, (1.0, 90.0), basic_faults.inject_aws_unreachable_for_all),
    "node_clock": (2, (0.0, 0.0), basic_faults.inject_node_clock),
    "arbiter_clock": (2, (5.0, 60.0), basic_faults.inject_arbiter_clock),
    "failover_request": (6, (0.0, 0.0), basic_faults.inject_failover_request),
    "switchover": (4, (0.0, 0.0), basic_faults.inject_switchover),
    "disable": (3, (10.0, 100.0), basic_faults.inject_disable),
    "long_stop": (2, (0.0, 0.0), basic_faults.inject_long_stop),
    "isolated_restart": (2, (40.0, 80.0), basic_faults.inject_isolated_restart),
    "interface_refused": (3, (10.0, 90.0), basic_faults.inject_interface_refused),
    "delayed_claim": (2, (30.0, 60.0), basic_faults.inject_delayed_claim),
    "stale_cancel": (1, (0.0, 0.0), basic_faults.inject_stale_cancel),
    "drift": (2, (0.0, 0.0), basic_faults.inject_drift),
    "event_loss": (3, (5.0, 40.0), basic_faults.make_error_injector("event_loss", 0.1, 0.6)),
    "event_late": (2, (5.0, 40.0), basic_faults.make_error_injector("event_late", 0.1, 0.5)),
    "event_duplicate": (
        2,
        (5.0, 40.0),
        basic_faults.make_error_injector("event_duplicate", 0.2, 1.0),
    ),
    "event_reordered": (
        2,
        (5.0, 40.0),
        basic_faults.make_error_injector("event_reordered", 0.3, 1.0),
    ),
    "publish_error": (2, (5.0, 40.0), basic_faults.make_error_injector("publish_error", 0.2, 1.0)),
    "invocation_crash": (
        4,
        (5.0, 40.0),
        basic_faults.make_error_injector("invocation_crash", 0.1, 0.8),
    ),
    "invocation_stall": (
        3,
        (5.0, 40.0),
        basic_faults.make_error_injector("invocation_stall", 0.05, 0.4),
    ),
    "move_stall": (3, (5.0, 60.0), basic_faults.make_error_injector("move_stall", 0.3, 1.0)),
    "dynamodb_error": (
        3,
        (5.0, 60.0),
        basic_faults.make_error_injector("dynamodb_error", 0.2, 1.0),
    ),
    "dynamodb_slow": (2, (5.0, 40.0), basic_faults.make_error_injector("dynamodb_slow", 0.1, 0.8)),
    "dynamodb_lost_reply": (
        2,
        (5.0, 40.0),
        basic_faults.make_error_injector("dynamodb_lost_reply", 0.1, 0.5),
    ),
    "dynamodb_retried": (
        2,
        (5.0, 40.0),
        basic_faults.make_error_injector("dynamodb_retried", 0.1, 0.8),
    ),
    "ec2_error": (4, (5.0, 60.0), basic_faults.make_error_injector("ec2_error", 0.3, 1.0)),
    "ec2_lost_reply": (
        3,
        (5.0, 60.0),
        basic_faults.make_error_injector("ec2_lost_reply", 0.3, 1.0),
    ),
    "ec2_late": (3, (5.0, 60.0), basic_faults.make_error_injector("ec2_late", 0.2, 1.0)),
    "ec2_slow": (3, (5.0, 60.0), basic_faults.make_error_injector("ec2_slow", 0.3, 1.0)),
    "function_error": (
        2,
        (5.0, 60.0),
        basic_faults.make_error_injector("function_error", 0.3, 1.0),
    ),
    "crm_mon": (5, (1.0, 40.0), cluster_faults.make_tool_failure_injector("crm_mon")),
    "partition_without_crm_mon": (4, (8.0, 60.0), cluster_faults.inject_partition_without_crm_mon),
    "survivor_without_crm_mon": (2, (20.0, 60.0), cluster_faults.inject_survivor_without_crm_mon),
    "crm_resource": (
        3,
        (5.0, 60.0),
        cluster_faults.make_tool_failure_injector("crm_resource", NO_OUTPUT_MODES),
    ),
    "corosync_tools": (
        2,
        (1.0, 40.0),
        cluster_faults.make_tool_failure_injector("corosync-cfgtool", NO_OUTPUT_MODES),
    ),
    "quorumtool": (
        2,
        (1.0, 40.0),
        cluster_faults.make_tool_failure_injector("corosync-quorumtool", NO_OUTPUT_MODES),
    ),
    "die": (3, (0.0, 0.0), cluster_faults.inject_permanent_power_loss),
    "holder_dies": (3, (20.0, 90.0), cluster_faults.inject_holder_dies),
    "request_target_dies": (3, (20.0, 90.0), cluster_faults.inject_request_target_dies),
    "all_but_one_die": (2, (25.0, 60.0), cluster_faults.inject_all_but_one_die),
    "two_requests": (3, (4.0, 10.0), cluster_faults.inject_two_requests),
    "unmanaged": (3, (5.0, 90.0), cluster_faults.inject_unmanaged),
    "maintenance": (2, (5.0, 90.0), cluster_faults.inject_maintenance),
    "standby": (4, (5.0, 90.0), cluster_faults.inject_standby),
    "ban": (3, (5.0, 90.0), cluster_faults.inject_ban),
    "red": (4, (5.0, 60.0), cluster_faults.inject_red_health),
    "wrong_resource_names": (2, (20.0, 90.0), cluster_faults.inject_wrong_resource_names),
    "duplicate_name": (1, (10.0, 60.0), cluster_faults.inject_duplicate_name),
    "reboot": (3, (20.0, 60.0), cluster_faults.inject_reboot),
    "join": (4, (0.0, 0.0), cluster_faults.inject_join),
    "quorum_device": (2, (10.0, 90.0), cluster_faults.inject_quorum_device),
    "ec2_outage": (2, (20.0, 120.0), aws_faults.make_outage_injector("ec2_error")),
    "function_outage": (2, (20.0, 120.0), aws_faults.make_outage_injector("function_error")),
    "dynamodb_outage": (2, (20.0, 120.0), aws_faults.make_outage_injector("dynamodb_error")),
    "added_address": (4, (0.0, 0.0), aws_faults.inject_added_address),
    "wrong_resource_tag": (1, (5.0, 90.0), aws_faults.inject_wrong_resource_tag),
    "untag_node": (2, (5.0, 120.0), aws_faults.inject_untag_node),
    "new_table": (1, (0.0, 0.0), aws_faults.inject_new_table),
    "forged_counter": (1, (0.0, 0.0), aws_faults.inject_forged_counter),
    "flood": (1, (5.0, 40.0), aws_faults.inject_flood),
    "metadata_error": (
        1,
        (5.0, 60.0),
        basic_faults.make_error_injector("metadata_error", 0.3, 1.0),
    ),
}
"""For each kind of fault, its weight, its range of durations in seconds, and its injector."""

TARGETED: Kinds = {
    "clone": ((90.0, 120.0), targeted_faults.inject_clone),
    "corosync_bounce": ((15.0, 25.0), targeted_faults.inject_corosync_bounce),
    "drifts": ((110.0, 115.0), targeted_faults.inject_drifts),
    "forged_claim": ((40.0, 50.0), targeted_faults.inject_forged_claim),
    "half_a_group": ((110.0, 130.0), targeted_faults.inject_half_a_group),
    "held_reports": ((175.0, 190.0), targeted_faults.inject_held_reports),
    "late_duplicate": ((20.0, 25.0), targeted_faults.inject_late_duplicate),
    "left_alone": ((30.0, 40.0), cluster_faults.inject_all_but_one_die),
    "long_partition": ((100.0, 130.0), targeted_faults.inject_long_partition),
    "long_unresponsive_crm_mon": ((60.0, 70.0), targeted_faults.inject_long_unresponsive_crm_mon),
    "muted_survivor": ((30.0, 40.0), targeted_faults.inject_muted_survivor),
    "needed_after_a_refusal": ((52.0, 56.0), targeted_faults.inject_needed_after_a_refusal),
    "request_during_call": ((15.0, 25.0), targeted_faults.inject_request_during_call),
    "request_while_disabled": ((110.0, 120.0), targeted_faults.inject_request_while_disabled),
    "restart_unseen": ((15.0, 25.0), targeted_faults.inject_restart_unseen),
}
"""Precisely timed sequences of faults. Some runs consist of these only."""

NEEDS_THIRD_PARTY_RESOURCE = ("clone", "half_a_group", "long_partition", "restart_unseen")
"""Targeted faults that need a resource with a resource agent other than ours."""

TRANSPORTS: dict[str, basic_faults.Injector] = {
    "eventbridge_dead": basic_faults.make_error_injector("event_loss", 1.0, 1.0),
    "url_dead": basic_faults.make_error_injector("url_error", 1.0, 1.0),
}
"""Outages of one transport, for runs that use both EventBridge and the function URL."""

ROUTES: Kinds = {
    "manual_route_change": ((0.0, 0.0), aws_faults.inject_manual_route_change),
    "table_refused": ((5.0, 60.0), aws_faults.inject_table_refused),
}
"""Faults that apply only to overlay IPs."""

PACEMAKER: Kinds = {
    "kill_pacemaker": ((0.5, 40.0), basic_faults.inject_kill_pacemaker),
}
"""Faults that affect Pacemaker but not Corosync."""

PERSISTENT = (
    *["partition"] * 5, *["interface_refused", "failover_request", "holder_dies", "standby"] * 2,
    "crash", "stop_stack", "kill_corosync", "kill_pacemaker", "freeze", "restart_agent",
    "partition_one_way", "aws_unreachable", "aws_unreachable_for_all", "switchover",
    "crm_mon", "crm_resource", "corosync_tools", "red", "reboot",
)  # fmt: skip
"""The choices for runs with persistent faults. Repeated entries are more likely."""

WITH_UNVERIFIED_INSTANCES = (
    *["holder_dies"] * 3,
    "stop_stack",
    "standby",
    "reboot",
    "aws_unreachable",
    "partition",
)
"""The choices for runs with unverified instances."""


INJECTORS: dict[str, basic_faults.Injector] = {
    **{kind: injector for kind, (_, _, injector) in KINDS.items()},
    **{kind: injector for kind, (_, injector) in TARGETED.items()},
    **TRANSPORTS,
    **{kind: injector for kind, (_, injector) in {**ROUTES, **PACEMAKER}.items()},
    "unverified_instance": aws_faults.inject_unverified_instance,
}


def schedule_overlapping(
    rng: random.Random, clusters: int, nodes: int, *, begin: float, end: float, count: int
) -> list[Fault]:
    """Return `count` random faults between `begin` and `end`, which may overlap."""
    names, weights = list(KINDS), [weight for weight, _, _ in KINDS.values()]
    faults: list[Fault] = []
    for kind in rng.choices(names, weights, k=count):
        low, high = KINDS[kind][1]
        at, cluster = rng.uniform(begin, end), rng.randrange(clusters)
        if faults and rng.random() < BURST_PROBABILITY:
            # Start this fault while the cluster is still reacting to the previous one.
            at, cluster = faults[-1].at + rng.expovariate(1 / BURST_SECONDS), faults[-1].cluster
            at = at if at < end else rng.uniform(begin, end)
        # Durations are log-uniform, because many races need a fault of a few seconds or less.
        seconds = low * (high / low) ** rng.random() if low else 0.0
        seconds = min(seconds, end - at)
        faults.append(Fault(kind, at, seconds, cluster, rng.randrange(nodes), rng.random()))
    return sorted(faults, key=lambda fault: fault.at)


def schedule_transport_outages(rng: random.Random, *, begin: float, end: float) -> list[Fault]:
    """Return one outage for each transport. The two outages may overlap."""
    faults = []
    for kind in TRANSPORTS:
        at = rng.uniform(begin, end)
        faults.append(Fault(kind, at, min(rng.uniform(10.0, 90.0), end - at), 0, 0, 0.0))
    return faults


def add_faults(
    rng: random.Random,
    faults: tuple[Fault, ...],
    kinds: Kinds,
    *,
    end: float,
    serial: bool,
) -> tuple[Fault, ...]:
    """Return the schedule with a few faults of these kinds, each shortly after an existing one.

    In a serial schedule, the new faults replace existing ones instead. Schedules of targeted faults
    and of long outages are returned unchanged.
    """
    if any(fault.kind in TARGETED for fault in faults) or len(faults) < MAX_ADDED_FAULTS:
        return faults
    chosen = rng.sample(faults, rng.randint(1, MAX_ADDED_FAULTS))
    added = []
    for fault in chosen:
        kind = rng.choice(sorted(kinds))
        low, high = kinds[kind][0]
        at = fault.at if serial else min(fault.at + rng.uniform(0.0, BURST_SECONDS), end)
        seconds = low * (high / low) ** rng.random() if low else 0.0
        seconds = min(seconds, MAX_SERIAL_FAULT_SECONDS if serial else end - at)
        added.append(replace(fault, kind=kind, at=at, seconds=seconds, amount=rng.random()))
    kept = [fault for fault in faults if not serial or fault not in chosen]
    return tuple(sorted([*kept, *added], key=lambda fault: fault.at))


def schedule_merge(rng: random.Random, nodes: int, *, begin: float) -> list[Fault]:
    """Return a partition, an AWS fault that outlasts it, and up to two faults near the merge."""
    node = rng.choice((0, rng.randrange(nodes)))  # The first node is normally active.
    seconds = rng.uniform(4.0, rng.choice((12.0, 40.0)))
    aws_seconds = seconds + rng.uniform(20.0, 90.0)
    faults = [
        Fault(rng.choice(AWS_FAULTS_DURING_MERGE), begin, aws_seconds, 0, node, rng.random()),
        Fault("partition", begin, seconds, 0, node, 0.0),
    ]
    for kind in rng.choices(NODE_FAULTS_DURING_MERGE, k=rng.randint(0, 2)):
        at, length = begin + seconds + rng.uniform(-4.0, 15.0), rng.uniform(1.0, 30.0)
        faults.append(Fault(kind, at, length, 0, rng.randrange(nodes), rng.random()))
    return sorted(faults, key=lambda fault: fault.at)


def schedule_outage(
    rng: random.Random, nodes: int, kind: str, *, begin: float, seconds: float
) -> list[Fault]:
    """Return a long AWS outage, and a power loss of the holder in its first half."""

    def make_fault(name: str, at: float, length: float) -> Fault:
        return Fault(name, at, length, 0, rng.randrange(nodes), rng.random())

    power_loss_at = begin + seconds * rng.random() * 0.5
    power_loss = Fault("holder_dies", power_loss_at, 1.0, 0, 0, 0.5 * rng.random())
    return [make_fault(kind, begin, seconds), power_loss]


def schedule_serial(
    rng: random.Random,
    clusters: int,
    nodes: int,
    *,
    begin: float,
    gap: float,
    clean: bool,
    count: int,
) -> list[Fault]:
    """Return faults with gaps between them, so that each move can be attributed to one fault.

    With `clean`, only typical faults are chosen, and each lasts until the cluster has finished
    reacting to it.
    """
    faults, at = [], begin
    names = TYPICAL_FAULTS if clean else list(KINDS)
    for kind in rng.choices(names, [KINDS[name][0] for name in names], k=count):
        low, high = KINDS[kind][1]
        seconds = low * (high / low) ** rng.random() if low else 0.0
        if clean and low:
            seconds = rng.uniform(25.0, 60.0)
        faults.append(
            Fault(kind, at, seconds, rng.randrange(clusters), rng.randrange(nodes), rng.random())
        )
        at += seconds + gap
    return faults


def schedule_targeted(
    rng: random.Random, nodes: int, kinds: list[str], *, begin: float
) -> list[Fault]:
    """Return one targeted fault of each given kind, with time to recover between them."""
    faults, at = [], begin
    for kind in kinds:
        seconds = rng.uniform(*TARGETED[kind][0])
        faults.append(Fault(kind, at, seconds, 0, rng.randrange(nodes), rng.random()))
        at += seconds + rng.uniform(*TARGETED_GAP_SECONDS)
    return faults
