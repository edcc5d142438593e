"""The invariant checks accept records of correct runs and reject records of faulty runs.

Every example starts at time 0 with the IP on n1 in term 4.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import asdict, replace
from math import inf
from typing import Any

import pytest

from tools.lab.emulator.connectivity import OfflinePeriod
from tools.lab.limits import AllowanceLedger, Suite
from tools.lab.random_faults.analysis import RunAnalysis
from tools.lab.random_faults.invariants import INVARIANTS, find_violations
from tools.lab.random_faults.outcome import Outcome, evaluate_record
from tools.lab.random_faults.plan import Fault, Plan
from tools.lab.random_faults.record import (
    FinalState,
    HistoryEntry,
    InjectedFault,
    Move,
    Operation,
    QuorumRecord,
    RunRecord,
    Span,
)
from tools.lab.random_faults.report import build_json_report, format_summary


def fault(name: str, node: str = "", seconds: float = 8, at: float = 0) -> InjectedFault:
    return InjectedFault(name, node, at, at + 0.1, at + seconds, at + seconds + 0.2)


def start(node: str, at: float, until: float, rc: int = 0) -> tuple[Operation, ...]:
    return Operation(at, node, "start", None), Operation(until, node, "start", rc)


def stop(node: str, at: float) -> tuple[Operation, ...]:
    return Operation(at, node, "stop", None), Operation(at + 0.1, node, "stop", 0)


def move(at: float, source: str = "n1", target: str = "n2", caller: str = "Arbitration") -> Move:
    return Move(at, "AssociateAddress", caller, source, target)


def grant(at: float, term: int, node: str) -> HistoryEntry:
    # The message is misleading on purpose. The checks must use the `node` field.
    return HistoryEntry(at, "grant", term, "R070", "n1 lost the address", node)


def end_on(node: str = "n1", term: int = 4, **changes: Any) -> FinalState:
    return replace(FinalState(3.0, "", (node,), node, node, term, "settled"), **changes)


def build_run_without_move(*faults: InjectedFault, **changes: Any) -> RunRecord:
    """Build a run in which the IP stays on n1."""
    record = RunRecord(
        plan=Plan(1, 1, 2, tuple(Fault(injected.name, 0, 0.0, 1.0) for injected in faults)),
        nodes=("n1", "n2"),
        holder="n1",
        term=4,
        started_at=0.0,
        faults=faults,
        final=end_on("n1"),
        calls=frozenset({("n1", "events:PutEvents"), ("Arbitration", "ec2:AssociateAddress")}),
        service_start_before=-60.0,
        service_start_after=-60.0,
    )
    return replace(record, **changes)


def fail_over(*faults: InjectedFault, at: float = 3.5, **changes: Any) -> RunRecord:
    """Build a run in which n2 takes over."""
    record = build_run_without_move(
        *faults,
        operations=start("n2", at - 0.1, at + 0.3),
        history=(grant(at, 5, "n2"),),
        moves=(move(at + 0.1),),
        service_start_after=None,
        final=end_on("n2", 5),
    )
    return replace(record, **changes)


def fail_over_two_ips(*faults: InjectedFault, **overlay_changes: Any) -> RunRecord:
    """Build a run in which n2 takes over the Elastic IP and then an overlay IP."""
    overlay = fail_over(*faults, at=4.0, resource="vip", group_position=1)
    overlay = replace(overlay, operations=start("n2", 3.8, 6.2), route_mismatches=((4.08, 4.1),))
    return fail_over(*faults, other_ips=(replace(overlay, **overlay_changes),))


def restart_second_ip(refused_at: float, *other_faults: InjectedFault) -> RunRecord:
    """Build a 3 s partition in which n2's start is refused, and n1 then restarts its second IP."""
    faults = fault("partition", "n2", 3), *other_faults
    restart = stop("n1", 7) + start("n1", 8, 9)
    second_ip = build_run_without_move(
        *faults, resource="vip", group_position=1, operations=restart
    )
    refused = start("n2", refused_at - 0.3, refused_at, rc=1)
    return build_run_without_move(*faults, operations=refused, other_ips=(second_ip,))


def add_quorum(
    record: RunRecord,
    n1_stops_at: float = inf,
    *,
    n2_starts_at: float | None = None,
    policy: str = "freeze",
    quorate: Sequence[str] = ("n2",),
    quorate_at: float = 2.5,
) -> RunRecord:
    """Add when the database stops on n1 and starts on n2, and which nodes have quorum alone."""
    database = [Span("n1", -60, n1_stops_at)]
    if n2_starts_at is not None:
        database.append(Span("n2", n2_starts_at, inf))
    quorate_alone = tuple(Span(node, quorate_at, 20) for node in quorate)
    quorum = QuorumRecord(policy, tuple(database), quorate_alone, quorate_alone)
    return replace(record, final=replace(record.final, recovery_seconds=20.0), quorum=quorum)


def build_overlapping_run(
    *faults: InjectedFault, until: float, policy: str = "freeze"
) -> RunRecord:
    """Build a failover in which the database runs on both nodes from time 3 to `until`."""
    return add_quorum(fail_over(*faults), until, n2_starts_at=3, policy=policy)


def wait_for_vote(seconds: float, policy: str, *other_faults: InjectedFault) -> RunRecord:
    """Build a partition in which n1 gets the vote, and n2 keeps its previous quorum for a while."""
    voter, waiting = Span("n1", 2, 20), Span("n2", 2, 2 + seconds)
    quorum = QuorumRecord(policy, (Span("n1", -60, inf),), (voter,), (voter, waiting))
    return build_run_without_move(LONG_PARTITION, *other_faults, quorum=quorum)


THREE_NODES = ("n1", "n2", "n3")
PARTITION = fault("partition", "n1")
STANDBY_PARTITION = fault("partition", "n2")
LONG_PARTITION = fault("partition", "n2", 20)
N1_LOSES_AWS = fault("aws_blackhole", "n1", 14)
AWS_OUTAGE = fault("aws_blackhole_all")
POWER_LOSS = fault("power_loss", "n1")
LONG_POWER_LOSS = fault("power_loss", "n1", 16)
FREEZE = fault("freeze", "n1")
PACEMAKER_CRASH = fault("kill_pacemaker", "n1", 2)
ERROR = "Arbitration: DynamoDB call failed"

CORRECT_RUNS = {
    "failover after a power loss": fail_over(POWER_LOSS),
    "failover after a freeze": fail_over(FREEZE),
    "failover after a clean stop": fail_over(
        fault("stop", "n1"), at=0.4, operations=stop("n1", 0.1) + start("n2", 0.3, 0.7)
    ),
    "failover from a node without quorum": fail_over(PARTITION, nodes=THREE_NODES),
    "failover from a node without peers and AWS": fail_over(
        STANDBY_PARTITION, fault("aws_blackhole", "n1")
    ),
    "no move in a partition": build_run_without_move(PARTITION),
    "no move in an AWS outage": build_run_without_move(AWS_OUTAGE),
    "function fails while AWS fails": build_run_without_move(
        fault("aws_errors"), function_errors=((2, ERROR),)
    ),
    "function fails while the lab is stalled": build_run_without_move(
        PARTITION, function_errors=((4, ERROR),), stalls=((1, 4),), final=end_on(dead_letters=1)
    ),
    "start returns after a freeze": fail_over(
        FREEZE, operations=(*start("n2", 3.4, 3.8), Operation(8.5, "n1", "start", 0))
    ),
    # Clusters with an overlay IP.
    "both IPs fail over": fail_over_two_ips(POWER_LOSS),
    "start without the IP while EC2 throttles": fail_over_two_ips(
        POWER_LOSS, fault("table_throttled"), moves=(move(9),), route_mismatches=((4.1, 9),)
    ),
    "routes differ briefly": fail_over_two_ips(POWER_LOSS, route_mismatches=((18.28, 18.3),)),
    # Clusters with the quorum device.
    "vote is too late for a failover": add_quorum(
        build_run_without_move(LONG_POWER_LOSS), 0.1, quorate_at=13
    ),
    "holder gets the vote": add_quorum(build_run_without_move(LONG_PARTITION), quorate=["n1"]),
    "no node gets the vote": add_quorum(
        build_run_without_move(LONG_PARTITION, N1_LOSES_AWS), quorate=[]
    ),
    "policy stops the database without a vote": add_quorum(
        build_run_without_move(LONG_PARTITION, N1_LOSES_AWS), 13, policy="stop", quorate=[]
    ),
    "overlap until n1 has stopped": add_quorum(
        fail_over(LONG_PARTITION, N1_LOSES_AWS, at=13), 17, n2_starts_at=12, policy="stop"
    ),
    "n2 waits for the vote with the freeze policy": wait_for_vote(3, "freeze"),
    "n2 waits for the vote with the stop policy": wait_for_vote(10, "stop"),
    "n2 freezes while it waits": wait_for_vote(9, "freeze", fault("freeze", "n2", at=3)),
    "overlap until n1 reaches AWS": build_overlapping_run(LONG_PARTITION, N1_LOSES_AWS, until=18),
    "overlap with a frozen agent": build_overlapping_run(
        LONG_PARTITION, fault("freeze_agent", "n1", 14), until=18
    ),
    "overlap until a frozen node rejoins": build_overlapping_run(
        fault("freeze", "n1", 12), until=20
    ),
    "overlap while Corosync is dead": build_overlapping_run(
        fault("kill_corosync", "n1", 12), until=20
    ),
    "overlap while a start waits for AWS": build_overlapping_run(
        PACEMAKER_CRASH, fault("aws_throttles", seconds=9, at=1), until=19
    ),
}

# For each invariant, the runs that its check must reject.
FAULTY_RUNS = {
    "faults_took_effect": {
        "verification failed": build_run_without_move(
            replace(PARTITION, verification_error="ring probes: open")
        ),
        "fault was not injected": replace(build_run_without_move(PARTITION), faults=()),
    },
    "terms_increase": {
        "term is reused": fail_over(POWER_LOSS, history=(grant(3.5, 4, "n2"),)),
        "table has an old term": fail_over(POWER_LOSS, final=end_on("n2", 4)),
    },
    "moves_match_grants": {
        "no grant": fail_over(POWER_LOSS, history=(), final=end_on("n2", 4)),
        "grant is for another node": fail_over(POWER_LOSS, history=(grant(3.5, 5, "n1"),)),
        "move is long after the grant": fail_over(POWER_LOSS, moves=(move(40),)),
    },
    "only_arbiter_calls_ec2": {
        "node calls EC2": build_run_without_move(
            AWS_OUTAGE, calls=frozenset({("n2", "ec2:AssociateAddress")})
        ),
        "node moves the IP": fail_over(POWER_LOSS, moves=(move(3.6, caller="n2"),)),
    },
    "ip_stays_assigned": {
        "disassociation": fail_over(POWER_LOSS, moves=(move(1, "n1", ""), move(3.6, "", "n2"))),
    },
    "moves_follow_claims": {
        "target starts nothing": fail_over(POWER_LOSS, operations=()),
        "target is powered off": fail_over(
            POWER_LOSS, fault("power_loss", "n2", 12, at=0.2), at=9, operations=start("n2", 0.1, 14)
        ),
        "target is frozen": fail_over(
            POWER_LOSS, fault("freeze", "n2", 12, at=1), at=9, operations=start("n2", 0.9, 14)
        ),
    },
    "healthy_holder_keeps_ip": {
        "two-node partition": fail_over(PARTITION),
        "holder has quorum": fail_over(STANDBY_PARTITION, nodes=THREE_NODES),
        "holder had no time to respond": fail_over(FREEZE, at=1.5),
        "holder resumed long ago": fail_over(fault("freeze", "n1", 4), at=20),
        "holder reconnected long ago": fail_over(
            LONG_PARTITION,
            at=15,
            offline_periods=(OfflinePeriod("n1", 0, 6), OfflinePeriod("n2", 0, 30)),
        ),
    },
    "service_not_interrupted": {
        "move in an AWS outage": fail_over(AWS_OUTAGE),
        "restart after an agent crash": build_run_without_move(
            fault("kill_agent", "n1"), service_start_after=2.0
        ),
        "monitor fails without instance metadata": build_run_without_move(
            fault("metadata_hangs", "n1"), operations=(Operation(5, "n1", "monitor", 7),)
        ),
        "stop when the nodes rejoin": build_run_without_move(
            STANDBY_PARTITION, operations=stop("n1", 9)
        ),
        "start begins as the nodes rejoin": restart_second_ip(refused_at=4),
        "start has no AWS until the rejoin": restart_second_ip(1, fault("aws_refused", "n2", 4)),
        "start was refused long before the rejoin": restart_second_ip(refused_at=1),
    },
    "one_move_per_fault": {
        "IP moves back and forth": fail_over(
            POWER_LOSS,
            history=(grant(3.5, 5, "n2"), grant(5, 6, "n1"), grant(6, 7, "n2")),
            moves=(move(3.6), move(5.1, "n2", "n1"), move(6.1)),
            final=end_on("n2", 7),
        ),
        "IP moves back when the nodes rejoin": fail_over(
            FREEZE,
            operations=start("n2", 3.4, 3.8) + stop("n2", 9),
            history=(grant(3.5, 5, "n2"), grant(9.1, 6, "n1")),
            moves=(move(3.6), move(9.2, "n2", "n1")),
            final=end_on("n1", 6),
        ),
    },
    "start_requires_ip": {
        "standby node starts": build_run_without_move(
            STANDBY_PARTITION, operations=start("n2", 3, 5)
        ),
        "frozen standby node starts": build_run_without_move(
            fault("freeze", "n2"), operations=start("n2", -0.1, 9)
        ),
    },
    "failover_happens": {
        "no move after a clean stop": build_run_without_move(
            fault("stop", "n1"), operations=stop("n1", 0.1)
        ),
        "no move after a power loss": build_run_without_move(LONG_POWER_LOSS),
        "no move despite a timely vote": add_quorum(build_run_without_move(LONG_POWER_LOSS), 0.1),
        "no vote after a power loss": add_quorum(
            build_run_without_move(LONG_POWER_LOSS), 0.1, quorate=[]
        ),
    },
    "routes_agree": {
        "routes differ long after the fault": fail_over_two_ips(
            POWER_LOSS, fault("table_refused"), route_mismatches=((4.1, 18.3),)
        ),
    },
    "cluster_recovers": {
        "active on both nodes": build_run_without_move(
            PARTITION, final=end_on(started_on=("n1", "n2"))
        ),
        "EC2 disagrees": build_run_without_move(PARTITION, final=end_on(ec2_holder="n2")),
        "table disagrees": build_run_without_move(PARTITION, final=end_on(table_holder="n2")),
        "move is unfinished": build_run_without_move(PARTITION, final=end_on(phase="moving")),
        "failure remains": build_run_without_move(
            PARTITION, final=end_on(failures=("eip_start_0 on n2",))
        ),
        "ban remains": build_run_without_move(PARTITION, final=end_on(constraints=1)),
        "node stays offline": build_run_without_move(
            PARTITION, final=end_on(problem="n2 is offline")
        ),
        "overlay IP stays": fail_over_two_ips(POWER_LOSS, final=end_on("n2", 5, ec2_holder="n1")),
    },
    "functions_succeed": {
        "error while AWS is healthy": build_run_without_move(
            PARTITION, function_errors=((2, ERROR),)
        ),
        "error long after a stall": build_run_without_move(
            PARTITION, function_errors=((9, ERROR),), stalls=((1, 3),)
        ),
        "dead letter without an error": build_run_without_move(
            fault("aws_errors"), final=end_on(dead_letters=1)
        ),
    },
    "agents_keep_running": {
        "agent crashes": build_run_without_move(PARTITION, crashed_agents=("n2",))
    },
    "single_database": {
        "in a plain partition": build_overlapping_run(LONG_PARTITION, until=10),
        "until the run ends": build_overlapping_run(fault("partition", "n2", 5), until=inf),
        "long after AWS is back": build_overlapping_run(
            LONG_PARTITION, fault("aws_blackhole", "n1", 5), until=12
        ),
        "despite the stop policy": build_overlapping_run(
            LONG_PARTITION, N1_LOSES_AWS, until=14, policy="stop"
        ),
        "only n2 lost AWS": build_overlapping_run(
            LONG_PARTITION, fault("aws_blackhole", "n2", 14), until=14
        ),
        "without a partition": build_overlapping_run(N1_LOSES_AWS, until=14),
        "long after a crash": build_overlapping_run(
            PACEMAKER_CRASH, fault("aws_throttles", "", 9, at=3), until=19
        ),
        "long after a freeze": build_overlapping_run(fault("freeze", "n1", 5), until=18),
    },
    "single_quorate_partition": {
        "n2 waits too long with the freeze policy": wait_for_vote(3.6, "freeze"),
        "n2 waits too long with the stop policy": wait_for_vote(10.6, "stop"),
        "n2 waits long after a freeze": wait_for_vote(9, "freeze", fault("freeze", "n2", 2, at=3)),
    },
    "single_voter": {
        "both nodes vote": add_quorum(build_run_without_move(LONG_PARTITION), quorate=["n1", "n2"]),
    },
    "database_not_interrupted": {
        "stops without a response": add_quorum(
            build_run_without_move(LONG_PARTITION, N1_LOSES_AWS), 4, quorate=[]
        ),
        "stops before sync_timeout ends": add_quorum(
            build_run_without_move(LONG_PARTITION, N1_LOSES_AWS), 6, policy="stop", quorate=[]
        ),
        "stops after a short outage": add_quorum(
            build_run_without_move(LONG_PARTITION, fault("aws_errors", "", 3)), 13, policy="stop"
        ),
        "stops at the rejoin": add_quorum(
            build_run_without_move(LONG_PARTITION), 22, policy="stop", quorate=["n1"]
        ),
        "starts while n1 is healthy": add_quorum(
            build_run_without_move(fault("partition", "n2", 4)), n2_starts_at=3
        ),
    },
}


@pytest.mark.parametrize("name", CORRECT_RUNS)
def test_correct_run_has_no_violations(name: str) -> None:
    assert find_violations(CORRECT_RUNS[name]) == ()


@pytest.mark.parametrize(
    ("invariant", "name"), [(key, name) for key, runs in FAULTY_RUNS.items() for name in runs]
)
def test_faulty_run_violates_its_invariant(invariant: str, name: str) -> None:
    record = FAULTY_RUNS[invariant][name]
    assert invariant in {violation.partition(":")[0] for violation in find_violations(record)}


def test_every_invariant_has_a_faulty_example() -> None:
    assert {invariant for invariant, runs in FAULTY_RUNS.items() if runs} == set(INVARIANTS)


def test_partitioned_holder_may_lose_ip_only_while_it_cannot_reach_aws() -> None:
    record = fail_over(LONG_PARTITION, offline_periods=(OfflinePeriod("n1", 1, 7),))
    run = RunAnalysis(record, AllowanceLedger())
    assert [run.may_lose_ip("n1", at) for at in (2, 5, 11, 13)] == [False, True, True, False]


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("no move in an AWS outage", {}),
        ("failover after a power loss", {}),
        ("failover after a freeze", {"node_unreachable": 1}),
        ("vote is too late for a failover", {"late_quorum": 1}),
        ("function fails while AWS fails", {"aws_fault": 1}),
        ("start returns after a freeze", {"node_unreachable": 1, "frozen_start": 1}),
    ],
)
def test_run_counts_only_the_allowances_that_it_needed(name: str, expected: dict[str, int]) -> None:
    assert evaluate_record(CORRECT_RUNS[name]).allowances_used == expected


def test_report_adds_up_allowances_and_database_overlaps() -> None:
    outcomes = [evaluate_record(CORRECT_RUNS["overlap until n1 reaches AWS"])] * 2
    assert build_json_report(outcomes, Suite.FAULTS)["allowances"]["no_vote_response"]["used"] == 2
    assert (
        "The database was active on both nodes 2 times:\n"
        "  partitioned, and AWS does not respond: 2 times, at most 11.2 s\n"
        "  the losing node is stopping the database: 2 times, at most 3.8 s\n"
    ) in "\n".join(format_summary(outcomes, Suite.FAULTS))


def test_timeline_lists_all_events_in_time_order() -> None:
    rows = [line.split() for line in evaluate_record(fail_over(POWER_LOSS, started_at=-1)).details]
    assert [float(row[0]) for row in rows] == [0, 1, 4.4, 4.5, 4.6, 4.8, 9]
    assert " ".join(row[2] for row in rows) == "lab lab Pacemaker R070 EC2 Pacemaker lab"


def test_outcome_of_faulty_run_survives_json_encoding() -> None:
    outcome = evaluate_record(build_overlapping_run(LONG_PARTITION, until=10))
    assert outcome.violations
    assert outcome.moves == 1
    assert Outcome(**json.loads(json.dumps(asdict(outcome)))) == outcome
