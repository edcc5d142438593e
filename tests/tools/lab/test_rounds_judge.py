"""The judge of the fault rounds, fed with made rounds: each wrong one is complained about."""

from __future__ import annotations

import dataclasses
import json
import shutil
from collections.abc import Sequence
from math import inf
from typing import Any

import pytest

from tests.support.prerequisites import require
from tools.lab.emulator.connectivity import OfflinePeriod
from tools.lab.limits import AllowanceLedger
from tools.lab.random_faults import report as show
from tools.lab.random_faults.analysis import Story
from tools.lab.random_faults.invariants import INVARIANTS, find_violations
from tools.lab.random_faults.outcome import from_json, outcome_of, timeline, to_json
from tools.lab.random_faults.plan import Fault, Plan
from tools.lab.random_faults.record import End, Line, Move, Operation, Put, RunRecord, Span, Voting
from tools.spec.spinning import TOOLS

BEGAN = 1000.0


def put(kind: str, node: str, at: float, seconds: float, **more: Any) -> Put:
    began = BEGAN + at
    return Put(kind, node, began, began + 0.1, began + seconds, began + seconds + 0.2, **more)


def op(at: float, node: str, action: str, rc: int | None = None) -> Operation:
    return Operation(BEGAN + at, node, action, rc)


def move(at: float, source: str, target: str, **more: Any) -> Move:
    facts = {"operation": "AssociateAddress", "principal": "Arbitration", **more}
    return Move(at=BEGAN + at, source=source, target=target, **facts)


def grant(at: float, term: int, node: str, rule: str = "R070") -> Line:
    return Line(BEGAN + at, "grant", term, rule, f"{node} gets 203.0.113.1 (eip)", node)


def told(version: int, term: int, node: str, rule: str = "R070") -> dict[str, Any]:
    sentence = (
        f"{rule}: {node} gets 203.0.113.1 (eip) under term {term}: n1 stopped reporting (3 s)"
    )
    at_ms = 1000 * version
    line = {"kind": "grant", "resource": "eip", "term": term, "message": sentence}
    return {**line, "version": version, "at_ms": at_ms, "cluster": "lab"}


def end(node: str, term: int, **more: Any) -> End:
    return dataclasses.replace(End(3.0, "", (node,), node, node, term, "settled"), **more)


def calm(*puts: Put, nodes: Sequence[str] = ("n1", "n2"), **more: Any) -> RunRecord:
    """A round on n1, term 4, in which nothing came of the faults."""
    faults = tuple(Fault(p.kind_name, 0, 0.0, 1.0) for p in puts)
    facts = RunRecord(
        plan=Plan(1, 1, len(nodes), faults),
        nodes=tuple(nodes),
        holder="n1",
        term=4,
        began_at=BEGAN,
        agents_ended=(),
        faults=puts,
        operations=(),
        moves=(),
        history=(),
        heard=(),
        function_errors=(),
        calls=frozenset({("n1", "events:PutEvents"), ("Arbitration", "ec2:AssociateAddress")}),
        mark_before=1.0,
        mark_after=1.0,
        end=end("n1", 4),
    )
    return dataclasses.replace(facts, **more)


def takeover(*puts: Put, at: float = 3.5, **more: Any) -> RunRecord:
    """The same, but n2 took over from n1, in good order."""
    changes: dict[str, Any] = {
        "operations": (op(at - 0.1, "n2", "start"), op(at + 0.3, "n2", "start", 0)),
        "lines": (grant(at, 5, "n2"),),
        "moves": (move(at + 0.1, "n1", "n2"),),
        "mark_after": None,
        "end": end("n2", 5),
    }
    return calm(*puts, **{**changes, **more})


def with_overlay(*puts: Put, **more: Any) -> RunRecord:
    """The same, and an overlay address went along a moment later; changes are of that one."""
    changes: dict[str, Any] = {
        "resource": "vip",
        "turn": 1,
        "operations": (op(3.8, "n2", "start"), op(6.2, "n2", "start", 0)),
        "lines": (grant(4.0, 5, "n2"),),
        "moves": (move(4.1, "n1", "n2", operation="ReplaceRoute"),),
        "torn": ((BEGAN + 4.08, BEGAN + 4.1),),
        "calls": frozenset(),
    }
    return takeover(*puts, others=(takeover(*puts, **{**changes, **more}),))


def healed(refused_at: float, *more: Put) -> RunRecord:
    """A partition of 3 s; n2 began a start, and what comes after the address restarted on n1."""
    cut = put("partition", "n2", 0, 3)
    began, ended = op(refused_at - 0.3, "n2", "start"), op(refused_at, "n2", "start", 1)
    restarted = (op(7, "n1", "stop"), op(7.1, "n1", "stop", 0), op(9, "n1", "start", 0))
    other = calm(cut, *more, resource="vip", turn=1, operations=restarted)
    return calm(cut, *more, operations=(began, ended), others=(other,))


def voted(
    facts: RunRecord,
    n1_until: float = inf,
    n2_since: float | None = None,
    policy: str = "freeze",
    alone: Sequence[str] = ("n2",),
    *,
    alone_since: float = 2.5,
) -> RunRecord:
    """The same round with the third vote: when the database ran, and who was quorate alone."""
    copies = [Span("n1", 0.0, BEGAN + n1_until)]
    copies += [] if n2_since is None else [Span("n2", BEGAN + n2_since, inf)]
    quorate = tuple(Span(node, BEGAN + alone_since, BEGAN + 20) for node in alone)
    ended = dataclasses.replace(facts.end, seconds=20.0)
    return dataclasses.replace(facts, end=ended, voting=Voting(policy, tuple(copies), quorate))


CUT = put("partition", "n2", 0, 20)
UNHEARD = put("aws_blackhole", "n1", 0, 14)
POWER_LOSS = put("power_loss", "n1", 0, 8)
GOOD = {
    "a vote too late for a takeover": voted(
        calm(put("power_loss", "n1", 0, 16)), 0.1, alone_since=13
    ),
    "a cut in which the holder gets the vote": voted(calm(CUT), alone=["n1"]),
    "a cut in which nobody gets an answer": voted(calm(CUT, UNHEARD), alone=[]),
    "the same, where the policy stops all": voted(calm(CUT, UNHEARD), 4, None, "stop", []),
    "two copies until the loser has stopped": voted(takeover(CUT, UNHEARD), 8, 3, "stop"),
    "two copies until the old one has an answer": voted(takeover(CUT, UNHEARD), 18, 3),
    "two copies while the old one's agent hangs": voted(
        takeover(CUT, put("freeze_agent", "n1", 0, 14)), 18, 3
    ),
    "two copies until a frozen node has joined": voted(takeover(put("freeze", "n1", 0, 12)), 20, 3),
    "two copies while Corosync is dead": voted(takeover(put("kill_corosync", "n1", 0, 12)), 20, 3),
    "and until AWS answers the start": voted(
        takeover(put("kill_pacemaker", "n1", 0, 2), put("aws_throttles", "", 1, 9)), 19, 3
    ),
    "a power loss that n2 takes over": takeover(POWER_LOSS),
    "a freeze that n2 takes over": takeover(put("freeze", "n1", 0, 8)),
    "a partition that moves nothing": calm(put("partition", "n1", 0, 8)),
    "AWS is away": calm(put("aws_blackhole_all", "", 0, 8)),
    "a lab that stood still": calm(
        put("partition", "n1", 0, 8),
        function_errors=((BEGAN + 4, "Arbitration: DynamoDB call failed"),),
        stalls=((BEGAN + 1, BEGAN + 4),),
        end=end("n1", 4, dead_letters=1),
    ),
    "the holder's quorum is lost": takeover(put("partition", "n1", 0, 8), nodes=("n1", "n2", "n3")),
    "a partition while the holder is not heard": takeover(
        put("partition", "n2", 0, 8), put("aws_blackhole", "n1", 0, 8)
    ),
    "a planned stop": takeover(
        put("stop", "n1", 0, 8),
        at=0.4,
        operations=(
            op(0.1, "n1", "stop"),
            op(0.2, "n1", "stop", 0),
            op(0.3, "n2", "start"),
            op(0.7, "n2", "start", 0),
        ),
    ),
    "a power loss that takes an overlay address along": with_overlay(POWER_LOSS),
    "a start without its address while EC2 throttles its moves": with_overlay(
        POWER_LOSS,
        put("table_throttled", "", 0, 8),
        moves=(move(9.0, "n1", "n2", operation="ReplaceRoute"),),
        torn=((BEGAN + 4.1, BEGAN + 9.0),),
    ),
    "route tables that differ for a moment, long after the fault": with_overlay(
        POWER_LOSS, torn=((BEGAN + 18.28, BEGAN + 18.3),)
    ),
    "a start that began as the nodes joined": healed(4.0),
    "a start that nobody could refuse before": healed(1.0, put("aws_refused", "n2", 0, 4)),
    "services that fail fail functions": calm(
        put("aws_errors", "", 0, 8), function_errors=((BEGAN + 2, "Arbitration: no"),)
    ),
}
TWICE = "one_copy_of_the_service"
BAD = {
    "a vote in time, and no takeover": (
        "the_lost_is_taken_over",
        voted(calm(put("power_loss", "n1", 0, 16)), 0.1),
    ),
    "no vote after a long power loss": (
        "the_lost_is_taken_over",
        voted(calm(put("power_loss", "n1", 0, 16)), 0.1, alone=[]),
    ),
    "two copies in a cut": (TWICE, voted(takeover(CUT), 10, 3)),
    "two copies to the end": (TWICE, voted(takeover(put("partition", "n2", 0, 5)), inf, 3)),
    "two copies long after AWS is back": (
        TWICE,
        voted(takeover(CUT, put("aws_blackhole", "n1", 0, 5)), 12, 3),
    ),
    "two copies where the policy stops all": (TWICE, voted(takeover(CUT, UNHEARD), 14, 3, "stop")),
    "two copies while only the new one has no answer": (
        TWICE,
        voted(takeover(CUT, put("aws_blackhole", "n2", 0, 14)), 14, 3),
    ),
    "two copies without AWS in a whole ring": (TWICE, voted(takeover(UNHEARD), 14, 3)),
    "two copies long after a crash": (
        TWICE,
        voted(takeover(put("kill_pacemaker", "n1", 0, 2), put("aws_throttles", "", 3, 9)), 19, 3),
    ),
    "two copies long after a thaw": (TWICE, voted(takeover(put("freeze", "n1", 0, 5)), 18, 3)),
    "two quorate halves": ("one_half_is_quorate", voted(calm(CUT), alone=["n1", "n2"])),
    "a database that stops for want of an answer": (
        "healthy_copy_is_left_alone",
        voted(calm(CUT, UNHEARD), 4, alone=[]),
    ),
    "a database that the heal stops": (
        "healthy_copy_is_left_alone",
        voted(calm(CUT), 22, None, "stop", ["n1"]),
    ),
    "a second copy next to a holder that is heard": (
        "healthy_copy_is_left_alone",
        voted(calm(put("partition", "n2", 0, 4)), inf, 3),
    ),
    "a start that was refused long before the heal": ("healthy_service_is_left_alone", healed(1.0)),
    "a history that the specification does not allow": (
        "steps_are_specified",
        takeover(POWER_LOSS, export=json.dumps([told(1, 4, "n1", "R050"), told(2, 6, "n2")])),
    ),
    "a history that is none": ("steps_are_specified", takeover(POWER_LOSS, export="[1]")),
    "a move to a node that Pacemaker starts nothing on": (
        "moves_follow_claims",
        takeover(POWER_LOSS, operations=()),
    ),
    "a move to a node that has been without power": (
        "moves_follow_claims",
        takeover(
            POWER_LOSS,
            put("power_loss", "n2", 0.2, 12),
            at=9.0,
            operations=(op(0.1, "n2", "start"), op(14.0, "n2", "start", 0)),
        ),
    ),
    "a move to a node that has long been frozen": (
        "moves_follow_claims",
        takeover(
            POWER_LOSS,
            put("freeze", "n2", 1.0, 12),
            at=9.0,
            operations=(op(0.9, "n2", "start"), op(14.0, "n2", "start", 0)),
        ),
    ),
    "a move off a holder in a two-node partition": (
        "holders_are_kept",
        takeover(put("partition", "n1", 0, 8)),
    ),
    "a move off a holder that has long got its way back": (
        "holders_are_kept",
        takeover(
            put("partition", "n2", 0, 20),
            at=15.0,
            mute=(
                OfflinePeriod("n1", BEGAN, BEGAN + 6.0),
                OfflinePeriod("n2", BEGAN, BEGAN + 30.0),
            ),
        ),
    ),
    "a move off a holder before it could have answered": (
        "holders_are_kept",
        takeover(put("freeze", "n1", 0, 8), at=1.5),
    ),
    "a move off a quorate holder of three": (
        "holders_are_kept",
        takeover(put("partition", "n2", 0, 8), nodes=("n1", "n2", "n3")),
    ),
    "a move off a holder that is long heard again": (
        "holders_are_kept",
        takeover(put("freeze", "n1", 0, 4), at=20.0),
    ),
    "a move because AWS was away": (
        "healthy_service_is_left_alone",
        takeover(put("aws_blackhole_all", "", 0, 8)),
    ),
    "a restart because the agent was killed": (
        "healthy_service_is_left_alone",
        calm(put("kill_agent", "n1", 0, 8), mark_after=2.0),
    ),
    "a monitor that fails because the metadata service is away": (
        "healthy_service_is_left_alone",
        calm(put("metadata_hangs", "n1", 0, 8), operations=(op(5, "n1", "monitor", 7),)),
    ),
    "a holder stopped by the heal": (
        "healthy_service_is_left_alone",
        calm(
            put("partition", "n2", 0, 8),
            operations=(op(9, "n1", "stop"), op(9.1, "n1", "stop", 0), op(9.2, "n1", "start")),
        ),
    ),
    "a move that comes twice": (
        "one_move_a_fault",
        takeover(
            POWER_LOSS,
            history=(grant(3.5, 5, "n2"), grant(5, 6, "n1"), grant(6, 7, "n2")),
            moves=(move(3.6, "n1", "n2"), move(5.1, "n2", "n1"), move(6.1, "n1", "n2")),
            end=end("n2", 7),
        ),
    ),
    "a move back at the heal": (
        "one_move_a_fault",
        takeover(
            put("freeze", "n1", 0, 8),
            operations=(
                *(op(3.4, "n2", "start"), op(3.8, "n2", "start", 0)),
                *(op(9, "n2", "stop"), op(9.1, "n2", "stop", 0)),
            ),
            history=(grant(3.5, 5, "n2"), grant(9.1, 6, "n1", "R061")),
            moves=(move(3.6, "n1", "n2"), move(9.2, "n2", "n1")),
            end=end("n1", 6),
        ),
    ),
    "an association without a grant": (
        "moves_are_told",
        takeover(POWER_LOSS, history=(), end=end("n2", 4)),
    ),
    "an association elsewhere than granted": (
        "moves_are_told",
        takeover(POWER_LOSS, history=(grant(3.5, 5, "n1"),)),
    ),
    "an association long after its grant": (
        "moves_are_told",
        takeover(POWER_LOSS, moves=(move(40, "n1", "n2"),)),
    ),
    "a term that is given twice": (
        "terms_grow",
        takeover(POWER_LOSS, history=(grant(3.5, 4, "n2"),)),
    ),
    "a table that forgets a term": ("terms_grow", takeover(POWER_LOSS, end=end("n2", 4))),
    "a disassociation": (
        "never_with_nobody",
        takeover(
            POWER_LOSS,
            moves=(move(1, "n1", "", operation="DisassociateAddress"), move(3.6, "", "n2")),
        ),
    ),
    "a node that calls EC2": (
        "only_the_arbiter_calls_ec2",
        calm(put("aws_blackhole_all", "", 0, 8), calls=frozenset({("n2", "ec2:AssociateAddress")})),
    ),
    "somebody else who moves the address": (
        "only_the_arbiter_calls_ec2",
        takeover(POWER_LOSS, moves=(move(3.6, "n1", "n2", principal="n2"),)),
    ),
    "a start that succeeds where the address is not": (
        "starts_succeed_where_granted",
        calm(
            put("partition", "n2", 0, 8), operations=(op(3, "n2", "start"), op(5, "n2", "start", 0))
        ),
    ),
    "a start that succeeds after a freeze on a node that never had the IP": (
        "starts_succeed_where_granted",
        calm(
            put("freeze", "n2", 0, 8), operations=(op(-0.1, "n2", "start"), op(9, "n2", "start", 0))
        ),
    ),
    "a stop that nobody takes over": (
        "the_lost_is_taken_over",
        calm(put("stop", "n1", 0, 8), operations=(op(0.1, "n1", "stop"), op(0.2, "n1", "stop", 0))),
    ),
    "a long power loss that nobody takes over": (
        "the_lost_is_taken_over",
        calm(put("power_loss", "n1", 0, 16)),
    ),
    "two that run it at the end": (
        "all_is_well_again",
        calm(put("partition", "n1", 0, 8), end=end("n1", 4, started_on=("n1", "n2"))),
    ),
    "an address that lies elsewhere": (
        "all_is_well_again",
        calm(put("partition", "n1", 0, 8), end=end("n1", 4, ec2_holder="n2")),
    ),
    "a table that says something else": (
        "all_is_well_again",
        calm(put("partition", "n1", 0, 8), end=end("n1", 4, table_holder="n2")),
    ),
    "a failure that bans a node": (
        "all_is_well_again",
        calm(put("partition", "n1", 0, 8), end=end("n1", 4, failures=("eip_start_0 on n2",))),
    ),
    "a ban that is left": (
        "all_is_well_again",
        calm(put("partition", "n1", 0, 8), end=end("n1", 4, constraints=1)),
    ),
    "a cluster that does not become whole": (
        "all_is_well_again",
        calm(put("partition", "n1", 0, 8), end=end("n1", 4, trouble="n2 is offline")),
    ),
    "a function that fails while all services are well": (
        "functions_do_not_fail",
        calm(put("partition", "n1", 0, 8), function_errors=((BEGAN + 2, "Arbitration: no"),)),
    ),
    "a function that fails long after the lab stood still": (
        "functions_do_not_fail",
        calm(
            put("partition", "n1", 0, 8),
            function_errors=((BEGAN + 9, "Arbitration: no"),),
            stalls=((BEGAN + 1, BEGAN + 3),),
        ),
    ),
    "a dead letter": (
        "functions_do_not_fail",
        calm(put("aws_errors", "", 0, 8), end=end("n1", 4, dead_letters=1)),
    ),
    "an agent that ends by itself": (
        "agents_do_not_end",
        calm(put("partition", "n1", 0, 8), agents_ended=("n2",)),
    ),
    "route tables that differ long after the fault": (
        "tables_agree",
        with_overlay(
            POWER_LOSS, put("table_refused", "", 0, 8), torn=((BEGAN + 4.1, BEGAN + 18.3),)
        ),
    ),
    "an overlay address that stays where it was": (
        "all_is_well_again",
        with_overlay(POWER_LOSS, end=end("n2", 5, ec2_holder="n1")),
    ),
    "a fault that was none": (
        "faults_were_real",
        calm(put("partition", "n1", 0, 8, not_real="the ring gave ['refused']")),
    ),
}


@pytest.mark.parametrize("facts", GOOD.values(), ids=GOOD.keys())
def test_a_round_that_went_as_it_must_is_not_complained_about(facts: RunRecord) -> None:
    assert find_violations(facts) == ()


@pytest.mark.parametrize(("invariant", "facts"), BAD.values(), ids=BAD.keys())
def test_a_round_that_went_wrong_is_complained_about(invariant: str, facts: RunRecord) -> None:
    if facts.export:
        for tool in TOOLS:
            require(tool, available=shutil.which(tool) is not None)
    assert invariant in {violation.partition(":")[0] for violation in find_violations(facts)}


def test_grant_is_attributed_by_its_node_field_and_not_by_its_message() -> None:
    reworded = dataclasses.replace(grant(3.5, 5, "n2"), sentence="n1 lost the address")
    assert list(find_violations(takeover(POWER_LOSS, history=(reworded,)))) == []


def test_who_lost_its_way_to_aws_by_a_move_is_excused_for_as_long_as_it_was_gone() -> None:
    cut = put("partition", "n2", 0, 20)
    story = Story(takeover(cut, mute=(OfflinePeriod("n1", BEGAN + 1.0, BEGAN + 7.0),)))
    excused = [story.excuse("n1", BEGAN + at) for at in (2.0, 5.0, 11.0, 13.0)]
    assert [bool(excuse) for excuse in excused] == [False, True, True, False]


def test_every_invariant_is_seen_to_be_violated() -> None:
    assert {invariant for invariant, _ in BAD.values()} == set(INVARIANTS)


THAWED_START = (op(3.4, "n2", "start"), op(3.8, "n2", "start", 0), op(8.5, "n1", "start", 0))


@pytest.mark.parametrize(
    ("facts", "expected"),
    [
        (GOOD["AWS is away"], {}),
        (GOOD["a power loss that n2 takes over"], {}),
        (GOOD["a freeze that n2 takes over"], {"node_unreachable": 1}),
        (GOOD["a vote too late for a takeover"], {"late_quorum": 1}),
        (GOOD["a start that began as the nodes joined"], {"start_during_rejoin": 1}),
        (GOOD["services that fail fail functions"], {"aws_fault": 1}),
        (
            takeover(put("freeze", "n1", 0, 8), operations=THAWED_START),
            {"node_unreachable": 1, "frozen_start": 1},
        ),
    ],
)
def test_run_counts_only_the_allowances_that_it_needed(
    facts: RunRecord, expected: dict[str, int]
) -> None:
    ledger = AllowanceLedger()
    assert find_violations(facts, ledger) == ()
    assert ledger.used == expected


def test_summary_adds_up_the_allowances_of_all_runs() -> None:
    outcome = outcome_of(takeover(POWER_LOSS), (), 12.0, allowances_used={"reconnect": 2})
    received = from_json(json.loads(json.dumps(to_json(outcome))))
    assert show.count_allowances([received, received]) == {"reconnect": 4}


def test_the_summary_counts_each_excuse_for_two_copies() -> None:
    outcome = outcome_of(voted(takeover(CUT, UNHEARD), 18, 3), (), 12.0)
    assert from_json(json.loads(json.dumps(to_json(outcome)))) == outcome
    assert [" ".join(row.split()) for row in show.two_copies([outcome] * 2).splitlines()] == [
        "two copies of the database: 2 times",
        "cut off, and no answer from AWS 2 times, 11.2 s at most",
        "the loser learns it and stops 2 times, 3.8 s at most",
    ]
    assert "--quorum-device freeze" in outcome.replay


def test_the_timeline_tells_everything_in_the_order_of_time() -> None:
    told = list(timeline(takeover(POWER_LOSS)))
    seconds = [float(line.split()[0]) for line in told]
    assert seconds == sorted(seconds)
    marks = [line.split()[2] for line in told]
    assert marks == ["fault", "crm", "R070", "EC2", "crm", "fault"]


def test_an_outcome_survives_its_way_from_the_cluster_s_process() -> None:
    outcome = outcome_of(takeover(POWER_LOSS), ("a: b",), 12.0)
    assert from_json(to_json(outcome)) == outcome
    assert (outcome.moves, outcome.ok) == (1, False)
    assert outcome.faults == "power_loss n1 (holder) 7.9 s"
