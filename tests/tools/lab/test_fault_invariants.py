"""The invariant checks accept records of correct runs and reject records of faulty runs.

Every example starts at time 0 with the IP on n1 in term 4.
"""

from __future__ import annotations

import json
from dataclasses import asdict, replace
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
    RunRecord,
)
from tools.lab.random_faults.report import build_json_report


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


THREE_NODES = ("n1", "n2", "n3")
PARTITION = fault("partition", "n1")
STANDBY_PARTITION = fault("partition", "n2")
LONG_PARTITION = fault("partition", "n2", 20)
AWS_OUTAGE = fault("aws_blackhole_all")
POWER_LOSS = fault("power_loss", "n1")
LONG_POWER_LOSS = fault("power_loss", "n1", 16)
FREEZE = fault("freeze", "n1")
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
        ("function fails while AWS fails", {"aws_fault": 1}),
        ("start returns after a freeze", {"node_unreachable": 1, "frozen_start": 1}),
    ],
)
def test_run_counts_only_the_allowances_that_it_needed(name: str, expected: dict[str, int]) -> None:
    assert evaluate_record(CORRECT_RUNS[name]).allowances_used == expected


def test_report_adds_up_allowances() -> None:
    outcomes = [evaluate_record(CORRECT_RUNS["failover after a freeze"])] * 2
    assert build_json_report(outcomes, Suite.FAULTS)["allowances"]["node_unreachable"]["used"] == 2


def test_timeline_lists_all_events_in_time_order() -> None:
    rows = [line.split() for line in evaluate_record(fail_over(POWER_LOSS, started_at=-1)).details]
    assert [float(row[0]) for row in rows] == [0, 1, 4.4, 4.5, 4.6, 4.8, 9]
    assert " ".join(row[2] for row in rows) == "lab lab Pacemaker R070 EC2 Pacemaker lab"


def test_outcome_of_faulty_run_survives_json_encoding() -> None:
    outcome = evaluate_record(fail_over(PARTITION))
    assert outcome.violations
    assert outcome.moves == 1
    assert Outcome(**json.loads(json.dumps(asdict(outcome)))) == outcome
