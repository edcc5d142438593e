"""Only positive evidence grants, loses or forgets: the tables of truth."""

from __future__ import annotations

import dataclasses
from typing import Any

import pytest
from agent.conclude.test_view import ME, PEER, sight, status, with_reports, with_view
from eip_agent.conclude.verdicts import (
    failure_is_gone,
    may_start_again,
    monitor_verdict,
    start_verdict,
    taken_away,
)
from eip_agent.remember.sight import NEVER, Sight, Sighting, Word
from eip_contract.reply import Reply

LAG = 10.0


def starting(**changes: Any) -> Sight:
    base = sight(
        words={"eip": Word("starting", 90.0, claim=(1, 9))}, status=status(ME), status_at=95.0
    )
    return dataclasses.replace(base, **changes)


def test_a_start_is_granted_by_a_later_status_that_has_seen_the_claim() -> None:
    verdict = start_verdict(starting(), "eip", LAG)
    assert (verdict.outcome, verdict.term, verdict.public_ip) == ("granted", 3, "203.0.113.7")


@pytest.mark.parametrize(
    ("changes", "says"),
    [
        ({"status": None, "status_at": NEVER}, "does not know this cluster"),
        ({"status_at": 89.0}, "did not answer"),
        ({"words": {"eip": Word("starting", 90.0, claim=(2, 0))}}, "did not answer"),
        ({"publish_trouble": "dns: x"}, "granted"),
        ({"status": status(ME, phase="moving")}, "EC2 has not moved"),
        ({"status": status(None)}, "is on no node"),
        ({"status": status(PEER)}, "203.0.113.7 is on n2"),
    ],
)
def test_a_start_waits_on_anything_less(changes: dict[str, Any], says: str) -> None:
    verdict = start_verdict(starting(**changes), "eip", LAG)
    assert verdict.outcome == ("granted" if says == "granted" else "waiting")
    assert says in verdict.reason


def test_a_start_that_cannot_be_granted_says_what_is_in_the_way() -> None:
    unknown = with_reports(status(PEER), {PEER: (1, 5)})
    verdict = start_verdict(starting(status=unknown), "eip", LAG)
    assert verdict.outcome == "waiting"
    assert "look at the instance's tag eip-arbiter:cluster" in verdict.reason


def test_while_the_state_cannot_be_read_a_start_believes_that_its_address_has_come() -> None:
    unread = starting(status=status(PEER), status_at=94.0, status_trouble="connect: x", now=99.0)
    came = dataclasses.replace(unread, sightings={"eip": Sighting(True, 95.0, 95.0, True)})
    verdict = start_verdict(came, "eip", LAG)
    assert (verdict.outcome, verdict.term) == ("granted", 3), "a later term of n2 prevails"
    less: list[dict[str, Any]] = [
        {"sightings": {}},
        {"sightings": {"eip": Sighting(False, 92.0, 95.0, True)}},
        {"status_at": 96.0},  # the state was read since, and says otherwise
        {"now": 95.5},  # the state may be read yet
        {"status": None},
    ]
    for changes in less:
        assert start_verdict(dataclasses.replace(came, **changes), "eip", LAG).outcome == "waiting"


def test_while_the_state_cannot_be_read_a_start_believes_in_an_address_that_stayed() -> None:
    """Its holder was booted, or restarts its service, and nobody answers for the control plane."""
    stayed = starting(
        status_at=NEVER,
        status_trouble="connect: x",
        now=92.0 + LAG,
        sightings={"eip": Sighting(True, 92.0, 92.0)},
        public_ips=("203.0.113.7",),
    )
    verdict = start_verdict(stayed, "eip", LAG)
    assert (verdict.outcome, verdict.term) == ("granted", 3)
    assert "has been on this instance" in verdict.reason
    less: list[dict[str, Any]] = [
        {"now": 91.9 + LAG},  # the metadata service may lag
        {"public_ips": None},  # or does not answer any more
        {"public_ips": ("198.51.100.1",)},
        {"status_at": 93.0, "status": status(PEER)},  # the state was read since, and says otherwise
        {"sightings": {}},
        # It lost its tag, or was forgotten: nobody takes in what it says, and nobody should.
        {"status": with_reports(status(None), {PEER: (1, 5)})},
    ]
    for changes in less:
        assert (
            start_verdict(dataclasses.replace(stayed, **changes), "eip", LAG).outcome == "waiting"
        )


def test_a_start_gives_up_at_once_when_the_holder_is_back_and_runs_the_resource() -> None:
    back = with_view(running_on={"eip": frozenset({"n2"})})
    whole = starting(status=status(PEER), pacemaker=back, advanced_at={PEER: 99.0})
    verdict = start_verdict(whole, "eip", LAG)
    assert verdict.outcome == "refused"
    assert "it runs there" in verdict.reason
    for changes in (
        {"links": {2: False}},
        {"pacemaker": dataclasses.replace(back, running_on={"eip": frozenset()})},
        {"pacemaker": dataclasses.replace(back, members=("n1",))},
        {"pacemaker_at": 89.0},
    ):
        assert start_verdict(dataclasses.replace(whole, **changes), "eip", LAG).outcome == "waiting"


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
    s = starting(status=status(PEER, replies={ME: answer}), now=95.5)
    verdict = start_verdict(s, "eip", LAG)
    assert verdict.outcome == outcome
    assert says in verdict.reason


def started(**changes: Any) -> Sight:
    base = sight(
        words={"eip": Word("started", 80.0, term=3, public_ip="203.0.113.7")},
        status=status(ME),
        status_at=99.0,
    )
    return dataclasses.replace(base, **changes)


LATER_TERM = status(PEER, term=4)
ABSENT: dict[str, Any] = {"sightings": {"eip": Sighting(False, 97.0, 99.5)}}
UNREADABLE: dict[str, Any] = {"status_trouble": "timeout: x", "status_at": 80.5}


@pytest.mark.parametrize(
    ("changes", "outcome"),
    [
        ({}, "holds"),
        ({"status": LATER_TERM}, "lost"),
        ({"status": status(PEER, term=3)}, "unknown"),
        ({"status": LATER_TERM, "status_at": 79.0}, "unknown"),
        ({"status": LATER_TERM, "words": {"eip": Word("started", 80.0)}}, "lost"),
        ({"status": status(None)}, "unknown"),
        ({"status": status(None), **ABSENT}, "unknown"),
        ({"status": None, "status_at": NEVER}, "unknown"),
        ({**UNREADABLE}, "unknown"),
        ({**ABSENT}, "holds"),
        ({**ABSENT, "status_trouble": "one failed read"}, "holds"),
        ({**ABSENT, **UNREADABLE}, "lost"),
        ({"sightings": {"eip": Sighting(False, 99.5, 99.5)}, **UNREADABLE}, "unknown"),
        ({"sightings": {"eip": Sighting(False, 82.0, 95.0)}, **UNREADABLE}, "unknown"),
        ({**ABSENT, **UNREADABLE, "status_at": 84.9}, "unknown"),
        ({**ABSENT, "status_at": 80.5}, "lost"),
        (
            {**ABSENT, **UNREADABLE, "words": {"eip": Word("started", 95.0, term=3)}},
            "unknown",
        ),
        (
            {
                **ABSENT,
                **UNREADABLE,
                "words": {"eip": Word("started", 5.0, term=3, granted_at=95.0)},
            },
            "unknown",
        ),
    ],
)
def test_an_address_is_lost_only_by_positive_evidence(
    changes: dict[str, Any], outcome: str
) -> None:
    assert monitor_verdict(started(**changes), "eip", LAG).outcome == outcome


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
    word = Word("started", 80.0, term=3, public_ip="203.0.113.7", table_id="t")
    s = started(status=found, words={"eip": word})
    assert (monitor_verdict(s, "eip", LAG).outcome == "lost") is lost
    assert taken_away(s, "eip") is lost


def test_a_grant_is_remembered_with_its_table() -> None:
    found = dataclasses.replace(status(ME), table_id="t")
    assert start_verdict(starting(status=found), "eip", LAG).table_id == "t"


PAUSED = dataclasses.replace(status(PEER), paused_until_ms=2_000)
APART = with_view(members=("n1",), lost=frozenset({"n2"}))


def test_a_blocked_copy_beside_the_holder_is_cleared_whatever_the_refusal() -> None:
    refused = status(PEER, replies={ME: Reply("ec2", 1, 9)})
    banned = starting(words={"eip": Word("stopped", 90.0, claim=(1, 9))}, status=refused)
    for role in ("failed", "stopped"):
        view = with_view(roles={"eip": role}, running_on={"eip": frozenset({"n2"})})
        is_cleared = may_start_again(dataclasses.replace(banned, pacemaker=view), "eip")
        assert is_cleared == (role == "failed")


def test_a_refused_start_is_forgotten_only_when_the_arbiter_says_so() -> None:
    banned = starting(words={"eip": Word("stopped", 90.0, claim=(1, 9))})
    free = dataclasses.replace(banned, status=status(PEER, replies={ME: Reply("free", 1, 9)}))
    assert may_start_again(free, "eip")
    less: list[dict[str, Any]] = [
        {"status": status(PEER)},
        {"status": status(PEER, replies={ME: Reply("split", 1, 9)})},
        {"status": status(PEER, replies={ME: Reply("free", 1, 8)})},
        {"now": 111.0},
        {"publish_trouble": "dns: x"},
        {"pacemaker": with_view(state="maintenance")},
        {"pacemaker": with_view(state="pending")},
    ]
    for change in less:
        assert not may_start_again(dataclasses.replace(free, **change), "eip"), change


def test_a_failure_that_pacemaker_no_longer_shows_needs_no_clean_up() -> None:
    assert failure_is_gone(sight(), "eip", since=80.0)
    assert not failure_is_gone(sight(), "eip", since=90.0)
    shown = with_view(failed_here=frozenset({"eip"}))
    assert not failure_is_gone(sight(pacemaker=shown), "eip", since=80.0)


def test_a_start_serves_without_its_address_only_by_an_answer_of_just_now() -> None:
    early = status(ME, phase="moving", replies={ME: Reply("early", 1, 9)})
    verdict = start_verdict(starting(status=early, now=96.0), "eip", LAG)
    assert (verdict.outcome, verdict.public_ip) == ("granted", "")
    assert start_verdict(starting(status=early, now=97.0), "eip", LAG).outcome == "waiting"


def test_a_copy_by_the_metadata_services_word_outlasts_a_grant_of_before() -> None:
    """The last state that was read before an outage need not know of the last grant before it."""
    word = Word("started", 80.0, term=0, public_ip="203.0.113.7", unread=True)
    s = started(status=status(PEER, term=1), words={"eip": word})
    for absent, lost in (
        ({}, False),
        ({"eip": Sighting(False, 99.5, 99.5)}, False),
        ({"eip": Sighting(False, 97.0, 99.5)}, True),
        ({"eip": Sighting(False, 90.0, 94.0)}, False),
    ):
        seen = dataclasses.replace(s, sightings=absent)
        assert (monitor_verdict(seen, "eip", LAG).outcome == "lost") is lost
        assert taken_away(seen, "eip") is lost


def test_a_state_that_nobody_writes_is_one_of_before() -> None:
    """Lambda is gone, and DynamoDB can be read: no claim comes into the state."""
    waits = starting(
        words={"eip": Word("starting", 80.0, claim=(2, 0))},
        public_ips=("203.0.113.7",),
        sightings={"eip": Sighting(True, 81.0, 81.0)},
        status_at=99.9,
    )
    assert start_verdict(waits, "eip", LAG).outcome == "granted", "it was this node's all along"
    young = dataclasses.replace(waits, now=89.9, status_at=89.8)
    assert start_verdict(young, "eip", LAG).outcome == "waiting", "it may be taken in yet"
    lost = dataclasses.replace(waits, status=status(PEER))
    assert start_verdict(dataclasses.replace(lost, now=90.5), "eip", LAG).outcome == "waiting"
    brought = dataclasses.replace(lost, sightings={"eip": Sighting(True, 95.0, 95.0, True)})
    assert start_verdict(brought, "eip", LAG).outcome == "granted", "a person brought it"


def test_a_copy_by_the_metadata_services_word_ends_where_a_later_grant_is_carried_out() -> None:
    """EC2 moves nothing for hours, so the address does not tell; the other node serves by then."""
    word = Word("started", 80.0, term=3, public_ip="203.0.113.7", unread=True)
    s = started(status=status(PEER, term=4, phase="moving"), words={"eip": word})
    assert monitor_verdict(s, "eip", LAG).outcome == "unknown"
    speaks = dataclasses.replace(s, advanced_at={PEER: 98.0})
    assert monitor_verdict(speaks, "eip", LAG).outcome == "lost"
    assert taken_away(speaks, "eip")
