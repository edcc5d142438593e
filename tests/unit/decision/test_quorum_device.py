"""Who gets the third vote, for how long, and that the addresses go nowhere else."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.decision.models import ClusterState, FailoverRequest, Grant, Node, ReportVersion
from eip_arbiter.decision.quorum_device import decide_vote
from eip_contract.report import ReasonCode
from eip_contract.vote import KEPT, LENT, RECALLED, REFUSED, Ballot, Vote
from support.builders import (
    N1,
    N2,
    NOW,
    POLICY,
    address,
    claiming,
    dead,
    decided,
    going,
    holding,
    snapshot,
    standing_by,
)

WHOLE, ALONE = Ballot(8, 8), Ballot(12, 8)
KEEPS = ALONE._replace(keeps_vote=True)
GAVE_UP: dict[str, Any] = {
    "could_run": False,
    "reason": "db has failed",
    "reason_code": ReasonCode.RESOURCE_FAILED,
    "ballot": ALONE,
}
FORCED = address(request=FailoverRequest("o-1", N2, True, NOW - 1_000, NOW + 60_000))
ORDERED = address(request=FailoverRequest("o-1", N2, False, NOW - 1_000, NOW + 60_000))


def asking(**changes: Any) -> Node:
    """n2, which lost n1 3.5 s ago and starts nothing without a quorum."""
    return claiming(**{"state": "stopped", "awaiting": (), "ballot": ALONE, **changes})


def with_n1(cluster: ClusterState, word: str = LENT, ago_ms: int = 60_000) -> ClusterState:
    return replace(cluster, votes={N1: Vote(word, 12, 0, NOW - ago_ms)})


SILENT = snapshot(dead(ballot=WHOLE), asking())
CASES = {
    "a whole cluster": (snapshot(holding(ballot=WHOLE), standing_by(ballot=WHOLE)), None, None),
    "a cut": (snapshot(holding(ballot=ALONE), asking()), LENT, REFUSED),
    "the holder has yet to ask": (snapshot(holding(ballot=WHOLE), asking()), None, None),
    "the holder's agent is old": (snapshot(holding(), asking()), None, None),
    "the holder is silent": (SILENT, None, LENT),
    "but not for 2.5 s": (snapshot(dead(ballot=WHOLE), asking(alarm_ms=2_500)), None, None),
    "but AWS was away": (
        snapshot(dead(), asking(ballot=ALONE._replace(reconnected=True))),
        None,
        None,
    ),
    "but it is paused": (replace(SILENT, paused_until_ms=NOW + 1), None, None),
    "but n2 is nofailover": (snapshot(dead(), replace(asking(), nofailover=True)), None, None),
    "EC2 calls the holder off": (snapshot(going("stopped", holding()), asking()), None, KEPT),
    "the holder has left": (
        snapshot(standing_by(1, pacemaker_state="offline"), asking()),
        None,
        KEPT,
    ),
    "the peer is long silent": (snapshot(dead(silent_ms=30_000), asking()), None, KEPT),
    "a lease runs": (
        with_n1(snapshot(dead(silent_ms=29_999, ballot=ALONE), asking())),
        LENT,
        REFUSED,
    ),
    "it has lapsed": (
        with_n1(snapshot(dead(silent_ms=30_000, ballot=ALONE), asking())),
        None,
        KEPT,
    ),
    "a kept one does not": (
        with_n1(snapshot(dead(silent_ms=10**8, ballot=KEEPS), asking())),
        LENT,
        REFUSED,
    ),
    "but by EC2's word": (
        with_n1(snapshot(going("stopped", dead(ballot=KEEPS)), asking())),
        REFUSED,
        KEPT,
    ),
    "or by force": (
        with_n1(snapshot(dead(silent_ms=30_000, ballot=KEEPS), asking(), at=FORCED)),
        None,
        KEPT,
    ),
    "which waits for the lease": (
        with_n1(snapshot(dead(ballot=KEEPS), asking(), at=FORCED)),
        LENT,
        REFUSED,
    ),
    "but not by an order without force": (
        with_n1(snapshot(dead(silent_ms=30_000, ballot=KEEPS), asking(), at=ORDERED)),
        LENT,
        REFUSED,
    ),
    "or by a heal that only n2 told of": (
        with_n1(snapshot(dead(ballot=KEEPS), asking(ballot=Ballot(20, 16)))),
        None,
        LENT,
    ),
    "a heal ends it": (
        with_n1(snapshot(holding(ballot=Ballot(16, 16)), standing_by(ballot=Ballot(16, 16)))),
        None,
        None,
    ),
    "the holder's service failed": (
        with_n1(snapshot(standing_by(1, **GAVE_UP), asking())),
        RECALLED,
        REFUSED,
    ),
    "but its quorum is new": (
        with_n1(snapshot(standing_by(1, **GAVE_UP), asking()), ago_ms=14_000),
        LENT,
        REFUSED,
    ),
    "but n2's failed too": (
        with_n1(snapshot(standing_by(1, **GAVE_UP), asking(state="failed"))),
        LENT,
        REFUSED,
    ),
    "or it has had its turn": (
        with_n1(snapshot(standing_by(1, **GAVE_UP), asking(ballot=Ballot(12, 8, 1)))),
        LENT,
        REFUSED,
    ),
    "a winner in standby yields to the holder": (
        with_n1(
            snapshot(
                standing_by(1, pacemaker_state="standby", ballot=ALONE),
                asking(),
                at=address(holder=N2),
            )
        ),
        RECALLED,
        REFUSED,
    ),
    "the address is disabled, and its holder has yet to ask": (
        snapshot(standing_by(1, ballot=WHOLE), asking()),
        None,
        None,
    ),
    "the holder has left in a pause": (
        replace(snapshot(going("stopped", holding()), asking()), paused_until_ms=NOW + 1),
        None,
        KEPT,
    ),
    "a new table knows only where the address is": (
        snapshot(
            holding(ballot=ALONE),
            asking(),
            at=address(holder=None, interface_id="eni-00000000000000002"),
        ),
        REFUSED,
        LENT,
    ),
    "EC2 stops a winner that still asks": (
        with_n1(snapshot(going("stopping", holding(ballot=ALONE)), asking())),
        REFUSED,
        KEPT,
    ),
    "the service has moved on, and its address has yet to": (
        snapshot(standing_by(1, ballot=ALONE), claiming(state="started", ballot=ALONE)),
        REFUSED,
        LENT,
    ),
    "the holder is silent, but n2 is in standby": (
        snapshot(dead(ballot=WHOLE), asking(pacemaker_state="standby")),
        None,
        None,
    ),
    "a winner that may not run the service yields to the holder": (
        with_n1(
            snapshot(
                standing_by(
                    1,
                    could_run=False,
                    reason="banned by cli-ban-eip",
                    reason_code=ReasonCode.BANNED_BY_COMMAND,
                    ballot=ALONE,
                ),
                asking(),
                at=address(holder=N2),
            )
        ),
        RECALLED,
        REFUSED,
    ),
    "a holder that is kept from the service on purpose does not": (
        with_n1(
            snapshot(
                standing_by(
                    1,
                    **GAVE_UP
                    | {"reason": "eip is disabled", "reason_code": ReasonCode.RESOURCE_DISABLED},
                ),
                asking(),
            )
        ),
        LENT,
        REFUSED,
    ),
    "a slow winner, which could not hand the service on": (
        with_n1(snapshot(standing_by(1, **GAVE_UP | {"could_run": True}), asking())),
        LENT,
        REFUSED,
    ),
    "a new disk has begun the rings anew": (
        replace(
            snapshot(holding(ballot=Ballot(4, 0)), asking()), votes={N1: Vote(LENT, 4, 0, NOW)}
        ),
        LENT,
        REFUSED,
    ),
    "or by force for another address": (
        replace(
            with_n1(snapshot(dead(silent_ms=30_000, ballot=KEEPS), asking())),
            addresses={"eip": address(), "other": replace(FORCED, resource="other")},
        ),
        None,
        KEPT,
    ),
    "it only restarts": (with_n1(snapshot(standing_by(1, ballot=ALONE), asking())), LENT, REFUSED),
    "it gave the vote back": (
        with_n1(snapshot(standing_by(1, ballot=Ballot(12, 8, 1)), asking()), RECALLED),
        REFUSED,
        LENT,
    ),
}


@pytest.mark.parametrize(("cluster", "n1", "n2"), CASES.values(), ids=CASES)
def test_what_each_node_is_told(cluster: ClusterState, n1: str | None, n2: str | None) -> None:
    changed = decide_vote(cluster, POLICY, NOW)
    told = changed.votes if changed else cluster.votes
    assert [told[i].state if i in told else None for i in (N1, N2)] == [n1, n2]
    assert decide_vote(replace(cluster, votes=told), POLICY, NOW) is None, (
        "asked again, it writes nothing"
    )


def test_the_history_names_the_rule_that_would_move_the_address() -> None:
    changed = decide_vote(SILENT, POLICY, NOW)
    assert changed is not None
    assert changed.message == (
        "n2 gets the quorum device's vote: n1 stopped reporting (3.4 s) (rule R070)"
    )


def test_no_address_goes_to_a_node_while_the_other_has_the_vote() -> None:
    cluster = snapshot(dead(ballot=ALONE), claiming(ballot=ALONE))
    assert isinstance(decided(cluster), Grant)
    assert not isinstance(decided(with_n1(cluster)), Grant)


def test_with_an_address_on_each_node_the_same_one_wins_whoever_asks_first() -> None:
    addresses = {"eip": address(), "other": address(resource="other", holder=N2)}
    first = replace(snapshot(holding(ballot=WHOLE), asking()), addresses=addresses)
    assert decide_vote(first, POLICY, NOW) is None
    both = decide_vote(
        replace(snapshot(holding(ballot=ALONE), asking()), addresses=addresses), POLICY, NOW
    )
    assert both is not None
    assert both.votes[N1].state == LENT


def test_a_lapsed_vote_is_given_away_only_if_its_node_has_still_said_nothing() -> None:
    lapsed = snapshot(dead(silent_ms=30_000, ballot=ALONE), asking(), at=address(holder=N2))
    changed = decide_vote(with_n1(lapsed), POLICY, NOW)
    assert changed is not None
    assert ReportVersion(N1, 1, 101) in changed.read_set
