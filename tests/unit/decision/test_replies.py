"""The reply that a node gets when it claims a floating IP, and how long a refusal lasts."""

from __future__ import annotations

from typing import Any

import pytest
from eip_arbiter.decision.models import ClusterState, FailoverRequest, Keep, Node, Phase, Update
from eip_contract.reply import Reply

from tests.support.builders import (
    N1,
    N2,
    NOW,
    address,
    claiming,
    get_decision,
    holding,
    snapshot,
    standing_by,
    with_ec2_state,
)

MOVING: dict[str, Any] = {"holder": N2, "phase": Phase.MOVING, "deadline_ms": NOW + 1_000}
REQUEST_FOR_N2 = FailoverRequest("ops-1", N2, True, NOW - 1_000, NOW + 60_000)


def get_reply_reason(cluster: ClusterState) -> str | None:
    """Return the reason in the reply to n2, or None if there is no reply."""
    decision = get_decision(cluster)
    assert isinstance(decision, Keep | Update), decision
    replies = (decision if isinstance(decision, Update) else cluster.addresses["eip"]).replies
    return replies[N2].reason if N2 in replies else None


def banned_claimant(**changes: Any) -> Node:
    """Return n2 after a refused start: its claim is still open, but its resource is stopped."""
    return claiming(state="stopped", pending_claims=(), claim=90, ago_ms=0, **changes)


def previous_reply(reason: str, ago_ms: int = 1_000) -> dict[str, Reply]:
    return {N2: Reply(reason, 1, 90, NOW - ago_ms)}


def test_start_is_refused_only_after_holder_has_reported_since_the_start_began() -> None:
    assert get_reply_reason(snapshot(holding(ago_ms=700), claiming(claim=90))) == "asked"
    assert get_reply_reason(snapshot(holding(ago_ms=500), claiming(claim=90))) == "split"


def test_quorate_claimant_is_not_refused_until_holder_had_time_to_notice_quorum_loss() -> None:
    for for_ms, reason in ((1_500, "asked"), (1_501, "split")):
        claimant = claiming(claim=90, for_ms=for_ms, quorum_mode="majority")
        assert get_reply_reason(snapshot(holding(), claimant)) == reason


def test_reply_is_rewritten_only_for_a_new_claim_and_adds_no_history_entry() -> None:
    at = address(replies=previous_reply("split"))
    assert isinstance(get_decision(snapshot(holding(), claiming(claim=90), at=at)), Keep)
    decision = get_decision(snapshot(holding(), claiming(claim=91), at=at))
    assert isinstance(decision, Update)
    assert decision.is_quiet
    assert decision.replies[N2].is_for_claim((1, 91))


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
        (with_ec2_state("stopping", holding()), "free"),
    ],
)
def test_refusal_lasts_as_long_as_the_holder_is_serving(holder: Node, reason: str) -> None:
    assert (
        get_reply_reason(
            snapshot(holder, banned_claimant(), at=address(replies=previous_reply("split")))
        )
        == reason
    )


def test_refusal_ends_when_partition_heals_or_only_the_refused_node_has_quorum() -> None:
    at = address(replies=previous_reply("split"))
    assert get_reply_reason(snapshot(holding(), banned_claimant(lost=()), at=at)) == "free"
    assert (
        get_reply_reason(
            snapshot(holding(quorate=False), banned_claimant(quorum_mode="majority"), at=at)
        )
        == "free"
    )


@pytest.mark.parametrize("reason", ["split", "ec2"])
def test_failover_request_does_not_withdraw_the_refusal_of_a_pending_start(reason: str) -> None:
    """The node might have read the refusal. It would then get the IP and release it immediately."""
    at = address(replies=previous_reply(reason), request=REQUEST_FOR_N2)
    assert get_reply_reason(snapshot(holding(), claiming(claim=90), at=at)) == reason


@pytest.mark.parametrize(
    ("target", "reason"),
    [
        pytest.param(banned_claimant(), "free", id="start has failed"),
        pytest.param(claiming(claim=91), None, id="next start"),
        pytest.param(claiming(), None, id="start by another resource agent"),
        pytest.param(claiming(state="started", claim=90), None, id="resource is running"),
    ],
)
def test_failover_request_ends_a_refusal_once_the_refused_start_is_over(
    target: Node, reason: str | None
) -> None:
    at = address(replies=previous_reply("split"), request=REQUEST_FOR_N2)
    assert get_reply_reason(snapshot(holding(), target, at=at)) == reason


def test_banned_node_in_a_partition_gets_partition_reply_instead_of_split_brain() -> None:
    assert get_reply_reason(snapshot(holding(), banned_claimant())) == "partition"


def test_refusal_ends_as_soon_as_its_reason_no_longer_applies() -> None:
    assert (
        get_reply_reason(
            snapshot(standing_by(1), banned_claimant(), at=address(replies=previous_reply("place")))
        )
        == "free"
    )


def test_missing_private_ip_causes_a_temporary_refusal_after_a_grace_period() -> None:
    def get_reason_without_private_ip(node: Node, **changes: Any) -> str | None:
        return get_reply_reason(
            snapshot(standing_by(1), node, at=address(private_ip_index=1, **changes))
        )

    assert get_reason_without_private_ip(claiming(claim=90)) is None
    assert get_reason_without_private_ip(claiming(claim=90, for_ms=12_000)) == "place"
    assert (
        get_reason_without_private_ip(banned_claimant(), replies=previous_reply("place")) == "place"
    )
    assert (
        get_reason_without_private_ip(banned_claimant(), replies=previous_reply("place", 20_000))
        == "free"
    )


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
def test_reply_during_an_unfinished_move_depends_on_delay_policy_and_ec2_error(
    changes: dict[str, Any], reason: str
) -> None:
    at = address(**MOVING, **changes)
    assert get_reply_reason(snapshot(standing_by(1), claiming(claim=90), at=at)) == reason


@pytest.mark.parametrize("other", [standing_by(1, could_run=False), standing_by(1, ago_ms=30_000)])
def test_ec2_denial_does_not_fail_the_start_if_no_other_node_could_serve(other: Node) -> None:
    at = address(**MOVING, denied_term=7)
    assert get_reply_reason(snapshot(other, claiming(claim=90), at=at)) == "early"


@pytest.mark.parametrize("holder", [holding(), standing_by(1, for_ms=0)], ids=["runs", "is idle"])
def test_refusal_ends_when_holder_is_reachable_even_if_a_third_node_is_dead(holder: Node) -> None:
    assert (
        get_reply_reason(
            snapshot(
                holder, banned_claimant(lost=("n3",)), at=address(replies=previous_reply("split"))
            )
        )
        == "free"
    )


@pytest.mark.parametrize(("throttled", "reason"), [(False, "ec2"), (True, None)])
def test_earlier_denial_does_not_stop_a_running_service_while_ec2_throttles(
    throttled: bool, reason: str | None
) -> None:
    at = address(**MOVING, denied_term=7, throttled=throttled)
    assert get_reply_reason(snapshot(standing_by(1), claiming(state="started"), at=at)) == reason
