"""Rules R010 and R020: pauses and failover requests."""

from __future__ import annotations

from dataclasses import replace

import pytest
from eip_arbiter.decision.models import Address, ClusterState, Grant, Node, Phase, Resume, Update
from eip_contract.report import RequestProgress

from tests.support.builders import (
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
from tests.unit.decision.expected import granted_to, kept, order


class TestR020FailoverRequest:
    """Cases that tests/unit/rules/corpus/r020-failover-request.yaml does not cover."""

    def test_target_whose_start_was_already_refused_does_not_get_the_ip(self) -> None:
        at = address(request=order(), replies=refused(N2))
        assert decided(snapshot(holding(), claiming(), at=at)).rule == "R072"

    def test_target_without_the_private_ip_does_not_get_the_ip(self) -> None:
        at = address(request=order(force=True), private_ip_index=1)
        assert not isinstance(decided(snapshot(holding(), claiming(), at=at)), Grant)

    def test_request_waits_while_an_earlier_ec2_call_may_still_take_effect(self) -> None:
        at = address(request=order(), phase=Phase.MOVING, deadline_ms=NOW + 1)
        assert decided(snapshot(holding(), claiming(), at=at)).rule == "R030"
        timed_out = replace(at, deadline_ms=NOW)
        assert granted_to(decided(snapshot(holding(), claiming(), at=timed_out)), "R020") == N2

    @pytest.mark.parametrize(
        ("target", "reason"),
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
    def test_forced_request_ends_with_a_reason_when_the_target_cannot_take_over(
        self, target: Node, reason: str
    ) -> None:
        decision = decided(snapshot(holding(), target, at=address(request=order(force=True))))
        assert isinstance(decision, Update)
        assert (decision.message, decision.request) == (
            f"failover request ops-1 ended: n2 {reason}",
            None,
        )

    def test_ending_a_request_is_conditional_on_the_targets_last_report(self) -> None:
        """The store then rejects the decision if the target has withdrawn its claim meanwhile."""
        decision = decided(
            snapshot(standing_by(1), holding(2), at=address(holder=N2, request=order()))
        )
        assert isinstance(decision, Update)
        assert decision.request is None
        assert N2 in {version.instance_id for version in decision.read_set}

    def test_claim_from_before_the_grant_does_not_complete_the_request(self) -> None:
        at = address(holder=N2, request=order(), changed_at_ms=NOW - 500)
        for ago_ms, is_completed in ((499, True), (501, False)):
            decision = decided(snapshot(standing_by(1), holding(2, ago_ms=ago_ms), at=at))
            assert ("served by n2" in decision.message) is is_completed

    def test_failure_of_another_request_does_not_end_the_pending_request(self) -> None:
        target = standing_by(request=RequestProgress("ops-0", "failed"))
        assert kept(decided(snapshot(holding(), target, at=address(request=order())))) == "R999"

    def test_unfinished_move_is_resumed_unless_ec2_denied_it(self) -> None:
        at = address(holder=N2, request=order(), phase=Phase.MOVING, changed_at_ms=NOW - 500)
        assert isinstance(decided(snapshot(standing_by(1), claiming(), at=at)), Resume)
        denied = decided(snapshot(at=replace(at, denied_term=at.term)))
        assert denied.message.startswith("failover request ops-1 ended: n2 was refused by EC2")


class TestR010Paused:
    def paused(self, *nodes: Node, at: Address | None = None) -> ClusterState:
        return replace(snapshot(*nodes, at=at), paused_until_ms=NOW + 60_000)

    def test_pause_blocks_the_grant_and_message_names_the_rule_that_would_apply(self) -> None:
        decision = decided(self.paused(dead(), claiming()))
        assert kept(decision) == "R010"
        assert "R070 would apply: n2 gets 203.0.113.10" in decision.message

    def test_failover_request_is_granted_during_a_pause(self) -> None:
        cluster = self.paused(holding(), claiming(), at=address(request=order()))
        assert granted_to(decided(cluster), "R020") == N2

    def test_move_granted_before_the_pause_is_resumed(self) -> None:
        at = address(phase=Phase.MOVING, deadline_ms=NOW)
        assert isinstance(decided(self.paused(holding(), claiming(), at=at)), Resume)

    def test_drift_is_not_repaired_during_a_pause(self) -> None:
        assert kept(decided(self.paused(holding(public_ips=()), standing_by()))) == "R010"

    def test_expired_pause_does_not_block_a_grant(self) -> None:
        expired = replace(snapshot(dead(), claiming()), paused_until_ms=NOW)
        assert granted_to(decided(expired), "R070") == N2
