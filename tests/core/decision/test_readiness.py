"""Whether a failover would work now, from the state alone, and each reason why not."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from builders import (
    N2,
    N3,
    NOW,
    POLICY,
    address,
    going,
    holding,
    last_report,
    node,
    snapshot,
    standing_by,
)
from eip_arbiter.decision.case import Case
from eip_arbiter.decision.readiness import IDLE_MS, order_works, problems
from eip_arbiter.decision.snapshot import Address, Node, Order, Phase


def said(
    *nodes: Node,
    at: Address | None = None,
    refusals: dict[str, str] | None = None,
    paused_until_ms: int = 0,
) -> str:
    """The problems of a cluster, in one line."""
    cluster = replace(snapshot(*nodes, at=at), paused_until_ms=paused_until_ms)
    case = Case(cluster, cluster.addresses["eip"], POLICY, NOW)
    return "; ".join(problems(case, refusals or {}))


def test_a_calm_cluster_is_ready() -> None:
    assert said() == ""


@pytest.mark.parametrize(
    ("standby", "why"),
    [
        (standing_by(ago_ms=22_001), "n2 has not reported lately"),
        (node(2, None), f"{N2} has not reported lately"),
        (standing_by(failing=("disk full",)), "n2 is unhealthy (disk full)"),
        (standing_by(pacemaker_state="standby"), "n2 says that its Pacemaker is standby"),
        (standing_by(state="failed"), "n2 failed eip"),
        (going("stopping", standing_by()), "n2 is stopping, says EC2"),
        (replace(standing_by(), nofailover=True), "n2 is tagged nofailover"),
        (
            replace(standing_by(), own_elastic_ips={"10.0.1.10": "198.51.100.7"}),
            "n2 would lose its own Elastic IP 198.51.100.7",
        ),
    ],
    ids=lambda given: given if isinstance(given, str) else "",
)
def test_a_standby_that_is_unfit_is_named(standby: Node, why: str) -> None:
    assert said(holding(), standby) == why


def test_a_report_that_is_just_fresh_counts() -> None:
    assert said(holding(), standing_by(ago_ms=22_000)) == ""


def test_a_standby_without_the_private_address_that_the_tag_wants_is_unfit() -> None:
    at = address(private_ip_index=1)
    assert said(at=at) == "n2 has no private address number 1"


def test_what_ec2_would_refuse_is_a_problem() -> None:
    assert said(refusals={N2: "UnauthorizedOperation"}) == "UnauthorizedOperation"


def test_one_standby_that_could_take_over_is_enough() -> None:
    third = node(3, last_report(3))
    unhealthy = standing_by(failing=("disk full",), next_node="n3")
    assert said(holding(), unhealthy, third) == ""
    to_n2 = node(3, last_report(3, next_node="n2"))
    assert said(holding(), standing_by(), to_n2, refusals={N3: "no"}) == ""
    assert said(holding(), standing_by(failing=("x",)), third, refusals={N3: "no"}) == (
        "n2 is unhealthy (x); no"
    )


def test_a_stuck_move_is_said_however_fit_the_standby_is() -> None:
    stuck = address(phase=Phase.MOVING, deadline_ms=NOW)
    assert said(at=stuck).startswith("the move of 203.0.113.10 under term 7 is")


def test_an_order_that_stands_pins_nothing() -> None:
    order = Order("o-1", N2, False, NOW, NOW + 1)
    assert said(at=address(order=order)) == ""


def test_an_order_works_where_only_automatic_moves_are_held_back() -> None:
    case = Case(replace(snapshot(), paused_until_ms=NOW + 1), address(), POLICY, NOW)
    found = problems(case, {})
    assert found == ("web is paused",)
    assert order_works(case, found)
    assert order_works(case, ())
    assert not order_works(case, problems(case, {N2: "UnauthorizedOperation"}))


def test_of_several_standbys_a_pause_does_not_make_one_that_is_unfit_a_problem() -> None:
    nodes = (
        holding(),
        standing_by(failing=("disk full",), next_node="n3"),
        node(3, last_report(3)),
    )
    assert said(*nodes, paused_until_ms=NOW + 1) == "web is paused"


def test_a_move_that_is_just_under_way_is_no_problem() -> None:
    moving = address(phase=Phase.MOVING, deadline_ms=NOW + 1, changed_at_ms=NOW - 9_999)
    assert said(at=moving) == ""


def test_a_pause_holds_it_back_until_it_ends() -> None:
    assert said(paused_until_ms=NOW + 1) == "web is paused"
    assert said(paused_until_ms=NOW) == ""


def test_a_holder_that_speaks_and_cannot_answer_is_a_problem() -> None:
    elsewhere = node(1, last_report(1, resources={}))
    assert said(elsewhere, standing_by()) == (
        "n1 holds 203.0.113.10 and its agent does not watch eip: see its setting `resources`"
    )
    unread = node(1, last_report(1, state="unknown", pacemaker_state="unknown"))
    assert "cannot read what its Pacemaker makes of eip" in said(unread, standing_by())
    assert said(node(1, last_report(1, resources={}, ago_ms=60_000)), standing_by()) == ""


def test_a_cluster_of_one_node_has_nobody_to_take_over() -> None:
    assert said(holding()) == "the cluster has no other node"


DENIED = "cibadmin failed with 4: Permission denied"
NO_QUORUM = "without n1, the cluster would not be quorate"
BANNED = {"could_run": False, "next_node": "", "why_not": "constraint b keeps eip off"}
UNASKED: dict[str, Any] = {"could_run": None, "next_node": None}


@pytest.mark.parametrize(
    ("word", "why"),
    [
        (BANNED, "n2 could not run eip, says its Pacemaker: constraint b keeps eip off"),
        (UNASKED, "n2 has not said whether its Pacemaker could run eip"),
        (
            {**UNASKED, "why_not": DENIED},
            f"n2 has not said whether its Pacemaker could run eip: {DENIED}",
        ),
        (
            {"next_node": "", "why_not": NO_QUORUM},
            f"n2's Pacemaker would start eip nowhere if n1 failed: {NO_QUORUM}",
        ),
        ({"next_node": None}, "no node has said where Pacemaker would start eip if n1 failed"),
        (
            {"next_node": "n9"},
            "n2's Pacemaker would start eip on n9 if n1 failed, where the address cannot go",
        ),
    ],
)
def test_what_pacemaker_would_not_do_or_nobody_knows_is_no_green(
    word: dict[str, Any], why: str
) -> None:
    assert said(holding(), standing_by(**word)) == why


def test_pacemakers_choice_must_be_a_node_that_the_address_could_go_to() -> None:
    third = node(3, last_report(3))
    assert said(holding(), standing_by(next_node="n3"), going("stopping", third)) == (
        "n2's Pacemaker would start eip on n3 if n1 failed, but n3 is stopping, says EC2; "
        "n3's Pacemaker would start eip on n3 if n1 failed, but n3 is stopping, says EC2"
    )


def test_pacemaker_goes_on_to_the_next_node_where_the_arbiter_refuses_its_choice() -> None:
    third = replace(node(3, last_report(3)), nofailover=True)
    assert said(holding(), standing_by(next_node="n3"), third) == ""


def test_a_node_that_claims_needs_no_other_word_that_it_could_run() -> None:
    starting = standing_by(state="started", **UNASKED)
    assert said(holding(), starting) == ""


def test_back_on_the_holder_is_no_answer_to_its_failure() -> None:
    assert said(holding(), standing_by(next_node="n1")) == (
        "no node has said where Pacemaker would start eip if n1 failed"
    )


LONG = IDLE_MS + 1
BLOCKED = "app is blocked after a failure"
ILL: dict[str, Any] = {"could_run": False, "why_not": BLOCKED}


@pytest.mark.parametrize(
    ("holder", "why"),
    [
        (holding(for_ms=LONG), ""),
        (node(1, last_report(1, state="stopped", for_ms=IDLE_MS - 1_000)), ""),
        (
            node(1, last_report(1, state="stopped", for_ms=LONG)),
            "n1 holds 203.0.113.10, and eip is stopped there",
        ),
        (
            node(1, last_report(1, state="failed", for_ms=LONG)),
            "n1 holds 203.0.113.10, and eip is failed there",
        ),
        (node(1, last_report(1, state="starting", for_ms=30_000, awaiting=("eip",))), ""),
        (
            node(1, last_report(1, state="starting", for_ms=LONG, awaiting=("eip",))),
            "n1 holds 203.0.113.10, and eip is starting there",
        ),
        (
            holding(**ILL),
            "n1 holds 203.0.113.10, and could not run eip as a whole, says its Pacemaker: "
            + BLOCKED,
        ),
        (holding(**ILL, pacemaker_state="maintenance"), ""),
    ],
)
def test_that_nobody_serves_is_no_green(holder: Node, why: str) -> None:
    """The standby could take over, and nothing makes it do so."""
    at = address(changed_at_ms=NOW - 10 * LONG)
    assert said(holder, standing_by(), at=at) == why


@pytest.mark.parametrize(("ago_ms", "lasts"), [(IDLE_MS - 1, False), (IDLE_MS, True)])
def test_an_address_with_nobody_is_no_green_once_that_lasts(ago_ms: int, *, lasts: bool) -> None:
    at = address(holder=None, changed_at_ms=NOW - ago_ms)
    why = "203.0.113.10 is with nobody, and no node claims it" if lasts else ""
    assert said(standing_by(1), standing_by(), at=at) == why


def test_a_standby_that_the_holder_has_lost_is_no_green_before_it_is_silent() -> None:
    """It reported a moment ago, and has no power since."""
    holder = holding(suspects={"n2": 3_000})
    assert said(holder, standing_by(ago_ms=9_000)) == "n2 is out of sight of n1"
    third = node(3, last_report(3, next_node="n3"))
    assert said(holder, standing_by(ago_ms=9_000, next_node="n2"), third) == ""


def test_a_standby_that_speaks_on_is_only_apart() -> None:
    assert said(holding(suspects={"n2": 9_000}), standing_by(ago_ms=1_000)) == ""
