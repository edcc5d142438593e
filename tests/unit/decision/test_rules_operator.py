"""R010, R020: what operators set or ordered."""

from __future__ import annotations

from dataclasses import replace

import pytest
from eip_arbiter.decision.models import Address, ClusterState, Grant, Node, Phase, Resume, Update
from eip_contract.report import RequestProgress
from support.builders import (
    N2,
    NOW,
    address,
    claiming,
    dead,
    decided,
    going,
    holding,
    refused,
    snapshot,
    standing_by,
)
from unit.decision.expected import granted_to, kept, order


class TestR020Order:
    """What tests/unit/rules/corpus/r020-order.yaml does not say."""

    def test_a_start_that_was_refused_already_gets_nothing(self) -> None:
        at = address(request=order(), replies=refused(N2))
        assert decided(snapshot(holding(), claiming(), at=at)).rule == "R072"

    def test_nor_does_a_target_without_the_private_address(self) -> None:
        at = address(request=order(force=True), private_ip_index=1)
        assert not isinstance(decided(snapshot(holding(), claiming(), at=at)), Grant)

    def test_an_order_waits_for_a_move_whose_call_may_still_land(self) -> None:
        at = address(request=order(), phase=Phase.MOVING, deadline_ms=NOW + 1)
        assert decided(snapshot(holding(), claiming(), at=at)).rule == "R030"
        late = replace(at, deadline_ms=NOW)
        assert granted_to(decided(snapshot(holding(), claiming(), at=late)), "R020") == N2

    @pytest.mark.parametrize(
        ("target", "why"),
        [
            (going("stopping", standing_by()), "is stopping according to EC2"),
            (standing_by(failing=("disk",)), "is unhealthy: its agent reports “disk”"),
            (standing_by(quorate=False, quorum_mode="device"), "does not have quorum, but n1 does"),
            (
                standing_by(request=RequestProgress("ops-1", "failed", "no")),
                "did not take over: its agent reports “no”",
            ),
        ],
    )
    def test_even_a_forced_order_ends_with_the_reason(self, target: Node, why: str) -> None:
        decision = decided(snapshot(holding(), target, at=address(request=order(force=True))))
        assert isinstance(decision, Update)
        assert (decision.message, decision.request) == (
            f"failover request ops-1 ended: n2 {why}",
            None,
        )

    def test_a_claim_that_is_withdrawn_meanwhile_ends_no_order(self) -> None:
        """The store refuses a decision if a report that it rests on is no longer the newest."""
        end = decided(snapshot(standing_by(1), holding(2), at=address(holder=N2, request=order())))
        assert isinstance(end, Update)
        assert end.request is None
        assert N2 in {seen.instance_id for seen in end.read_set}

    def test_a_claim_from_before_the_grant_ends_no_order(self) -> None:
        at = address(holder=N2, request=order(), changed_at_ms=NOW - 500)
        for ago_ms, ends in ((499, True), (501, False)):
            decision = decided(snapshot(standing_by(1), holding(2, ago_ms=ago_ms), at=at))
            assert ("served by n2" in decision.message) is ends

    def test_the_failure_of_another_order_does_not_end_it(self) -> None:
        target = standing_by(request=RequestProgress("ops-0", "failed"))
        assert kept(decided(snapshot(holding(), target, at=address(request=order())))) == "R999"

    def test_an_unfinished_move_is_resumed_unless_ec2_said_no(self) -> None:
        at = address(holder=N2, request=order(), phase=Phase.MOVING, changed_at_ms=NOW - 500)
        assert isinstance(decided(snapshot(standing_by(1), claiming(), at=at)), Resume)
        denied = decided(snapshot(at=replace(at, denied_term=at.term)))
        assert denied.message.startswith("failover request ops-1 ended: n2 was refused by EC2")


class TestR010Paused:
    def paused(self, *nodes: Node, at: Address | None = None) -> ClusterState:
        return replace(snapshot(*nodes, at=at), paused_until_ms=NOW + 60_000)

    def test_nothing_is_granted_and_the_sentence_says_what_would_have_been(self) -> None:
        decision = decided(self.paused(dead(), claiming()))
        assert kept(decision) == "R010"
        assert "R070 would apply: n2 gets 203.0.113.10" in decision.message

    def test_an_order_is_carried_out_all_the_same(self) -> None:
        cluster = self.paused(holding(), claiming(), at=address(request=order()))
        assert granted_to(decided(cluster), "R020") == N2

    def test_a_move_that_was_granted_before_goes_on(self) -> None:
        at = address(phase=Phase.MOVING, deadline_ms=NOW)
        assert isinstance(decided(self.paused(holding(), claiming(), at=at)), Resume)

    def test_drift_is_not_repaired_meanwhile(self) -> None:
        assert kept(decided(self.paused(holding(public_ips=()), standing_by()))) == "R010"

    def test_it_ends_by_itself(self) -> None:
        over = replace(snapshot(dead(), claiming()), paused_until_ms=NOW)
        assert granted_to(decided(over), "R070") == N2
