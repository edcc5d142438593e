"""What a node is told that asks for an address, and for how long."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.decision.models import ClusterState, Keep, Node, Phase, Update
from eip_contract.reply import Reply
from support.builders import (
    N1,
    N2,
    NOW,
    address,
    claiming,
    decided,
    going,
    holding,
    snapshot,
    standing_by,
)

MOVING: dict[str, Any] = {"holder": N2, "phase": Phase.MOVING, "deadline_ms": NOW + 1_000}


def told(cluster: ClusterState) -> str | None:
    """The reason of n2's answer."""
    decision = decided(cluster)
    assert isinstance(decision, Keep | Update), decision
    answers = (decision if isinstance(decision, Update) else cluster.addresses["eip"]).replies
    return answers[N2].reason if N2 in answers else None


def banned(**changes: Any) -> Node:
    return claiming(state="stopped", awaiting=(), claim=90, ago_ms=0, **changes)


def was(reason: str, ago_ms: int = 1_000) -> dict[str, Reply]:
    return {N2: Reply(reason, 1, 90, NOW - ago_ms)}


def test_a_start_is_refused_only_once_the_holder_has_answered_since_it_began() -> None:
    assert told(snapshot(holding(ago_ms=700), claiming(claim=90))) == "asked"
    assert told(snapshot(holding(ago_ms=500), claiming(claim=90))) == "split"


def test_the_quorate_side_gives_the_holder_time_to_learn_that_it_has_no_quorum() -> None:
    for for_ms, reason in ((1_500, "asked"), (1_501, "split")):
        start = claiming(claim=90, for_ms=for_ms, quorum_mode="majority")
        assert told(snapshot(holding(), start)) == reason


def test_an_answer_is_written_again_only_for_a_new_start_and_makes_no_history_then() -> None:
    at = address(replies=was("split"))
    assert isinstance(decided(snapshot(holding(), claiming(claim=90), at=at)), Keep)
    again = decided(snapshot(holding(), claiming(claim=91), at=at))
    assert isinstance(again, Update)
    assert again.is_quiet
    assert again.replies[N2].is_for_claim((1, 91))


@pytest.mark.parametrize(
    ("holder", "reason"),
    [
        (holding(), "split"),
        (standing_by(1, for_ms=3_899), "split"),
        (standing_by(1, for_ms=3_900), "free"),
        (standing_by(1, for_ms=0, pacemaker_state="offline"), "free"),
        (standing_by(1, state="unknown", for_ms=9_899, next_report_within_ms=1_000), "split"),
        (standing_by(1, state="unknown", for_ms=9_900, next_report_within_ms=1_000), "free"),
        (holding(ago_ms=9_999, next_report_within_ms=1_000), "split"),
        (holding(ago_ms=10_000, next_report_within_ms=1_000), "free"),
        (going("stopping", holding()), "free"),
    ],
)
def test_a_refusal_lasts_as_long_as_the_holder_serves(holder: Node, reason: str) -> None:
    assert told(snapshot(holder, banned(), at=address(replies=was("split")))) == reason


def test_a_refusal_ends_when_the_nodes_join_or_only_the_refused_one_has_quorum() -> None:
    at = address(replies=was("split"))
    assert told(snapshot(holding(), banned(lost=()), at=at)) == "free"
    assert told(snapshot(holding(quorate=False), banned(quorum_mode="majority"), at=at)) == "free"


def test_a_node_that_lost_the_address_stays_banned_behind_a_cut_without_an_alarm() -> None:
    assert told(snapshot(holding(), banned())) == "partition"


@pytest.mark.parametrize("node", [claiming(claim=90), banned()], ids=["starts", "is banned"])
def test_a_tag_and_a_pause_are_named(node: Node) -> None:
    assert told(snapshot(standing_by(1), replace(node, nofailover=True))) == "tag"
    assert told(replace(snapshot(standing_by(1), node), paused_until_ms=NOW + 1)) == "paused"


@pytest.mark.parametrize("reason", ["tag", "place", "paused"])
def test_a_refusal_ends_as_soon_as_its_reason_is_gone(reason: str) -> None:
    assert told(snapshot(standing_by(1), banned(), at=address(replies=was(reason)))) == "free"


def test_a_missing_private_address_has_time_to_float_in_and_bans_nobody_for_good() -> None:
    def without(node: Node, **changes: Any) -> str | None:
        return told(snapshot(standing_by(1), node, at=address(private_ip_index=1, **changes)))

    assert without(claiming(claim=90)) is None
    assert without(claiming(claim=90, for_ms=12_000)) == "place"
    assert without(banned(), replies=was("place")) == "place"
    assert without(banned(), replies=was("place", 20_000)) == "free"


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"changed_at_ms": NOW - 3_999}, None),
        ({"changed_at_ms": NOW - 4_000}, "early"),
        ({"changed_at_ms": NOW, "throttled": True}, "early"),
        ({"require_address": True}, None),
        ({"denied_term": 7}, "ec2"),
        ({"denied_term": 6}, "early"),
        ({"denied_term": 7, "replies": {N1: Reply("ec2")}}, "early"),
    ],
)
def test_a_start_whose_address_ec2_has_not_moved(changes: dict[str, Any], reason: str) -> None:
    at = address(**MOVING, **changes)
    assert told(snapshot(standing_by(1), claiming(claim=90), at=at)) == reason


@pytest.mark.parametrize("other", [standing_by(1, could_run=False), standing_by(1, ago_ms=30_000)])
def test_ec2s_no_fails_no_start_where_no_other_node_could_serve(other: Node) -> None:
    at = address(**MOVING, denied_term=7)
    assert told(snapshot(other, claiming(claim=90), at=at)) == "early"


@pytest.mark.parametrize("holder", [holding(), standing_by(1, for_ms=0)], ids=["runs", "is idle"])
def test_a_holder_in_sight_ends_a_refusal_though_a_third_node_is_dead(holder: Node) -> None:
    assert told(snapshot(holder, banned(lost=("n3",)), at=address(replies=was("split")))) == "free"
