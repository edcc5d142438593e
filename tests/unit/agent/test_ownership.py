"""Only positive evidence grants, loses or forgets: the tables of truth."""

from __future__ import annotations

import dataclasses
from typing import Any

import pytest
from eip_agent.ownership import (
    can_retry_start,
    decide_monitor,
    decide_start,
    has_lost_grant,
    is_failure_cleared,
)
from eip_agent.state import NEVER, ImdsObservation, LastAction, NodeState
from eip_contract.reply import Reply
from support.agent.records import with_fields
from unit.agent.test_report_fields import ME, PEER, sight, status, with_reports, with_view

LAG = 10.0


def starting(**changes: Any) -> NodeState:
    base = sight(
        last_actions={"eip": LastAction("starting", 90.0, claim=(1, 9))},
        arbiter__status=status(ME),
        arbiter__read_at=95.0,
    )
    return with_fields(base, **changes)


def test_a_start_is_granted_by_a_later_status_that_has_seen_the_claim() -> None:
    verdict = decide_start(starting(), "eip", LAG)
    assert (verdict.outcome, verdict.term, verdict.public_ip) == ("granted", 3, "203.0.113.7")


@pytest.mark.parametrize(
    ("changes", "says"),
    [
        ({"arbiter__status": None, "arbiter__read_at": NEVER}, "does not know this cluster"),
        ({"arbiter__read_at": 89.0}, "did not answer"),
        ({"last_actions": {"eip": LastAction("starting", 90.0, claim=(2, 0))}}, "did not answer"),
        ({"errors__publish": "dns: x"}, "granted"),
        ({"arbiter__status": status(ME, phase="moving")}, "EC2 has not moved"),
        ({"arbiter__status": status(None)}, "is on no node"),
        ({"arbiter__status": status(PEER)}, "203.0.113.7 is on n2"),
    ],
)
def test_a_start_waits_on_anything_less(changes: dict[str, Any], says: str) -> None:
    verdict = decide_start(starting(**changes), "eip", LAG)
    assert verdict.outcome == ("granted" if says == "granted" else "waiting")
    assert says in verdict.reason


def test_a_start_that_cannot_be_granted_says_what_is_in_the_way() -> None:
    unknown = with_reports(status(PEER), {PEER: (1, 5)})
    verdict = decide_start(starting(arbiter__status=unknown), "eip", LAG)
    assert verdict.outcome == "waiting"
    assert "look at the instance's tag eip-arbiter:cluster" in verdict.reason


def test_while_the_state_cannot_be_read_a_start_believes_that_its_address_has_come() -> None:
    unread = starting(
        arbiter__status=status(PEER),
        arbiter__read_at=94.0,
        errors__status_read="connect: x",
        now=99.0,
    )
    came = with_fields(unread, imds__observations={"eip": ImdsObservation(True, 95.0, 95.0, True)})
    verdict = decide_start(came, "eip", LAG)
    assert (verdict.outcome, verdict.term) == ("granted", 3), "a later term of n2 prevails"
    less: list[dict[str, Any]] = [
        {"imds__observations": {}},
        {"imds__observations": {"eip": ImdsObservation(False, 92.0, 95.0, True)}},
        {"arbiter__read_at": 96.0},  # the state was read since, and says otherwise
        {"now": 95.5},  # the state may be read yet
        {"arbiter__status": None},
    ]
    for changes in less:
        assert decide_start(with_fields(came, **changes), "eip", LAG).outcome == "waiting"


def test_while_the_state_cannot_be_read_a_start_believes_in_an_address_that_stayed() -> None:
    """Its holder was booted, or restarts its service, and nobody answers for the control plane."""
    stayed = starting(
        arbiter__read_at=NEVER,
        errors__status_read="connect: x",
        now=92.0 + LAG,
        imds__observations={"eip": ImdsObservation(True, 92.0, 92.0)},
        imds__public_ips=("203.0.113.7",),
    )
    verdict = decide_start(stayed, "eip", LAG)
    assert (verdict.outcome, verdict.term) == ("granted", 3)
    assert "has been on this instance" in verdict.reason
    less: list[dict[str, Any]] = [
        {"now": 91.9 + LAG},  # the metadata service may lag
        {"imds__public_ips": None},  # or does not answer any more
        {"imds__public_ips": ("198.51.100.1",)},
        {
            "arbiter__read_at": 93.0,
            "arbiter__status": status(PEER),
        },  # the state was read since, and says otherwise
        {"imds__observations": {}},
        # It lost its tag, or was forgotten: nobody takes in what it says, and nobody should.
        {"arbiter__status": with_reports(status(None), {PEER: (1, 5)})},
    ]
    for changes in less:
        assert decide_start(with_fields(stayed, **changes), "eip", LAG).outcome == "waiting"


def test_a_start_gives_up_at_once_when_the_holder_is_back_and_runs_the_resource() -> None:
    back = with_view(resources__running_on={"eip": frozenset({"n2"})})
    whole = starting(
        arbiter__status=status(PEER), pacemaker=back, arbiter__report_seen_at={PEER: 99.0}
    )
    verdict = decide_start(whole, "eip", LAG)
    assert verdict.outcome == "refused"
    assert "it runs there" in verdict.reason
    for changes in (
        {"corosync__links": {2: False}},
        {"pacemaker": with_fields(back, resources__running_on={"eip": frozenset()})},
        {"pacemaker": with_fields(back, membership__members=("n1",))},
        {"poll__read_at": 89.0},
    ):
        assert decide_start(with_fields(whole, **changes), "eip", LAG).outcome == "waiting"


@pytest.mark.parametrize(
    ("answer", "outcome", "says"),
    [
        (Reply("split", 1, 9), "refused", "split-brain"),
        (Reply("tag", 1, 9), "refused", "nofailover"),
        (Reply("paused", 2, 0), "refused", "paused"),
        (Reply("asked", 1, 9), "waiting", "a few more seconds to report"),
        pytest.param(Reply("split", 1, 8), "waiting", "is on n2", id="to an earlier start"),
        pytest.param(Reply("early", 1, 9), "waiting", "is on n2", id="without the grant"),
        (Reply("of a later version", 1, 9), "waiting", "requires a newer version"),
    ],
)
def test_a_start_obeys_the_answer_to_its_own_claim(answer: Reply, outcome: str, says: str) -> None:
    s = starting(arbiter__status=status(PEER, replies={ME: answer}), now=95.5)
    verdict = decide_start(s, "eip", LAG)
    assert verdict.outcome == outcome
    assert says in verdict.reason


def started(**changes: Any) -> NodeState:
    base = sight(
        last_actions={"eip": LastAction("started", 80.0, term=3, public_ip="203.0.113.7")},
        arbiter__status=status(ME),
        arbiter__read_at=99.0,
    )
    return with_fields(base, **changes)


LATER_TERM = status(PEER, term=4)
ABSENT: dict[str, Any] = {"imds__observations": {"eip": ImdsObservation(False, 97.0, 99.5)}}
UNREADABLE: dict[str, Any] = {"errors__status_read": "timeout: x", "arbiter__read_at": 80.5}


@pytest.mark.parametrize(
    ("changes", "outcome"),
    [
        ({}, "holds"),
        ({"arbiter__status": LATER_TERM}, "lost"),
        ({"arbiter__status": status(PEER, term=3)}, "unknown"),
        ({"arbiter__status": LATER_TERM, "arbiter__read_at": 79.0}, "unknown"),
        (
            {"arbiter__status": LATER_TERM, "last_actions": {"eip": LastAction("started", 80.0)}},
            "lost",
        ),
        ({"arbiter__status": status(None)}, "unknown"),
        ({"arbiter__status": status(None), **ABSENT}, "unknown"),
        ({"arbiter__status": None, "arbiter__read_at": NEVER}, "unknown"),
        ({**UNREADABLE}, "unknown"),
        ({**ABSENT}, "holds"),
        ({**ABSENT, "errors__status_read": "one failed read"}, "holds"),
        ({**ABSENT, **UNREADABLE}, "lost"),
        (
            {"imds__observations": {"eip": ImdsObservation(False, 99.5, 99.5)}, **UNREADABLE},
            "unknown",
        ),
        (
            {"imds__observations": {"eip": ImdsObservation(False, 82.0, 95.0)}, **UNREADABLE},
            "unknown",
        ),
        ({**ABSENT, **UNREADABLE, "arbiter__read_at": 84.9}, "unknown"),
        ({**ABSENT, "arbiter__read_at": 80.5}, "lost"),
        (
            {**ABSENT, **UNREADABLE, "last_actions": {"eip": LastAction("started", 95.0, term=3)}},
            "unknown",
        ),
        (
            {
                **ABSENT,
                **UNREADABLE,
                "last_actions": {"eip": LastAction("started", 5.0, term=3, granted_at=95.0)},
            },
            "unknown",
        ),
    ],
)
def test_an_address_is_lost_only_by_positive_evidence(
    changes: dict[str, Any], outcome: str
) -> None:
    assert decide_monitor(started(**changes), "eip", LAG).outcome == outcome


def in_table(table_id: str, term: int, *, heard: bool = True, phase: str = "settled") -> Any:
    """The status of a table in which the peer holds the address."""
    found = dataclasses.replace(status(PEER, term=term, phase=phase), table_id=table_id)
    return found if heard else with_reports(found, {PEER: (1, 5)})


@pytest.mark.parametrize(
    ("found", "lost"),
    [
        (in_table("t", 4), True),
        (in_table("t", 3), False),
        (in_table("t", 4, heard=False), True),
        (in_table("new", 1), True),
        (in_table("new", 1, heard=False), False),
        (in_table("new", 1, phase="moving"), False),
        (in_table("new", 9, phase="moving"), False),
    ],
)
def test_a_term_means_something_only_in_its_own_table(found: Any, lost: bool) -> None:
    word = LastAction("started", 80.0, term=3, public_ip="203.0.113.7", table_id="t")
    s = started(arbiter__status=found, last_actions={"eip": word})
    assert (decide_monitor(s, "eip", LAG).outcome == "lost") is lost
    assert has_lost_grant(s, "eip") is lost


def test_a_grant_is_remembered_with_its_table() -> None:
    found = dataclasses.replace(status(ME), table_id="t")
    assert decide_start(starting(arbiter__status=found), "eip", LAG).table_id == "t"


PAUSED = dataclasses.replace(status(PEER), paused_until_ms=2_000)
APART = with_view(membership__members=("n1",), membership__lost=frozenset({"n2"}))


def test_a_blocked_copy_beside_the_holder_is_cleared_whatever_the_refusal() -> None:
    refused = status(PEER, replies={ME: Reply("ec2", 1, 9)})
    banned = starting(
        last_actions={"eip": LastAction("stopped", 90.0, claim=(1, 9))}, arbiter__status=refused
    )
    for role in ("failed", "stopped"):
        view = with_view(
            resources__roles={"eip": role}, resources__running_on={"eip": frozenset({"n2"})}
        )
        is_cleared = can_retry_start(dataclasses.replace(banned, pacemaker=view), "eip")
        assert is_cleared == (role == "failed")


def test_a_refused_start_is_forgotten_only_when_the_arbiter_says_so() -> None:
    banned = starting(last_actions={"eip": LastAction("stopped", 90.0, claim=(1, 9))})
    free = with_fields(banned, arbiter__status=status(PEER, replies={ME: Reply("free", 1, 9)}))
    assert can_retry_start(free, "eip")
    less: list[dict[str, Any]] = [
        {"arbiter__status": status(PEER)},
        {"arbiter__status": status(PEER, replies={ME: Reply("split", 1, 9)})},
        {"arbiter__status": status(PEER, replies={ME: Reply("free", 1, 8)})},
        {"now": 111.0},
        {"errors__publish": "dns: x"},
        {"pacemaker": with_view(state="maintenance")},
        {"pacemaker": with_view(state="pending")},
    ]
    for change in less:
        assert not can_retry_start(with_fields(free, **change), "eip"), change


def test_a_failure_that_pacemaker_no_longer_shows_needs_no_clean_up() -> None:
    assert is_failure_cleared(sight(), "eip", since=80.0)
    assert not is_failure_cleared(sight(), "eip", since=90.0)
    shown = with_view(resources__failed_here=frozenset({"eip"}))
    assert not is_failure_cleared(sight(pacemaker=shown), "eip", since=80.0)


def test_a_start_serves_without_its_address_only_by_an_answer_of_just_now() -> None:
    early = status(ME, phase="moving", replies={ME: Reply("early", 1, 9)})
    verdict = decide_start(starting(arbiter__status=early, now=96.0), "eip", LAG)
    assert (verdict.outcome, verdict.public_ip) == ("granted", "")
    assert decide_start(starting(arbiter__status=early, now=97.0), "eip", LAG).outcome == "waiting"


def test_a_copy_by_the_metadata_services_word_outlasts_a_grant_of_before() -> None:
    """The last state that was read before an outage need not know of the last grant before it."""
    word = LastAction("started", 80.0, term=0, public_ip="203.0.113.7", unconfirmed=True)
    s = started(arbiter__status=status(PEER, term=1), last_actions={"eip": word})
    for absent, lost in (
        ({}, False),
        ({"eip": ImdsObservation(False, 99.5, 99.5)}, False),
        ({"eip": ImdsObservation(False, 97.0, 99.5)}, True),
        ({"eip": ImdsObservation(False, 90.0, 94.0)}, False),
    ):
        seen = with_fields(s, imds__observations=absent)
        assert (decide_monitor(seen, "eip", LAG).outcome == "lost") is lost
        assert has_lost_grant(seen, "eip") is lost


def test_a_state_that_nobody_writes_is_one_of_before() -> None:
    """Lambda is gone, and DynamoDB can be read: no claim comes into the state."""
    waits = starting(
        last_actions={"eip": LastAction("starting", 80.0, claim=(2, 0))},
        imds__public_ips=("203.0.113.7",),
        imds__observations={"eip": ImdsObservation(True, 81.0, 81.0)},
        arbiter__read_at=99.9,
    )
    assert decide_start(waits, "eip", LAG).outcome == "granted", "it was this node's all along"
    young = with_fields(waits, now=89.9, arbiter__read_at=89.8)
    assert decide_start(young, "eip", LAG).outcome == "waiting", "it may be taken in yet"
    lost = with_fields(waits, arbiter__status=status(PEER))
    assert decide_start(dataclasses.replace(lost, now=90.5), "eip", LAG).outcome == "waiting"
    brought = with_fields(lost, imds__observations={"eip": ImdsObservation(True, 95.0, 95.0, True)})
    assert decide_start(brought, "eip", LAG).outcome == "granted", "a person brought it"


def test_a_copy_by_the_metadata_services_word_ends_where_a_later_grant_is_carried_out() -> None:
    """EC2 moves nothing for hours, so the address does not tell; the other node serves by then."""
    word = LastAction("started", 80.0, term=3, public_ip="203.0.113.7", unconfirmed=True)
    s = started(arbiter__status=status(PEER, term=4, phase="moving"), last_actions={"eip": word})
    assert decide_monitor(s, "eip", LAG).outcome == "unknown"
    speaks = with_fields(s, arbiter__report_seen_at={PEER: 98.0})
    assert decide_monitor(speaks, "eip", LAG).outcome == "lost"
    assert has_lost_grant(speaks, "eip")
