"""Rules R071 and R072: two nodes claim the floating IP, and the holder is still reporting."""

from __future__ import annotations

from dataclasses import replace

from eip_arbiter.decision.models import ClusterState, Update

from tests.support.builders import (
    N2,
    NOW,
    address,
    claiming,
    dead,
    decided,
    holding,
    refused,
    snapshot,
)
from tests.unit.decision.expected import granted_to, kept


class TestR071QuorateSide:
    def build_partition(
        self, *, holder: bool, claimant: bool, mode: str = "majority"
    ) -> ClusterState:
        return snapshot(
            holding(ago_ms=100, quorate=holder, quorum_mode=mode),
            claiming(quorate=claimant, quorum_mode=mode),
        )

    def test_only_quorate_partition_wins_even_if_the_holder_is_reporting(self) -> None:
        assert granted_to(decided(self.build_partition(holder=False, claimant=True)), "R071") == N2

    def test_two_quorate_partitions_are_a_split_brain(self) -> None:
        assert decided(self.build_partition(holder=True, claimant=True)).rule == "R072"

    def test_quorum_in_two_node_mode_does_not_decide_the_winner(self) -> None:
        cluster = self.build_partition(holder=False, claimant=True, mode="two_node")
        assert decided(cluster).rule == "R072"

    def test_claimant_that_can_reach_the_holder_again_does_not_win_by_quorum(self) -> None:
        cluster = snapshot(
            holding(ago_ms=100, quorate=False, quorum_mode="majority"),
            claiming(lost=(), quorate=True, quorum_mode="majority"),
        )
        assert decided(cluster).rule != "R071"

    def test_claimant_without_quorum_does_not_get_the_ip(self) -> None:
        assert decided(self.build_partition(holder=False, claimant=False)).rule == "R072"


class TestR072SplitBrain:
    def build_split_brain(self) -> ClusterState:
        return snapshot(holding(ago_ms=200, next_report_within_ms=1_000), claiming())

    def test_reporting_holder_keeps_the_ip_and_the_refusal_is_recorded(self) -> None:
        decision = decided(self.build_split_brain())
        assert isinstance(decision, Update)
        assert decision.rule == "R072"
        assert decision.replies[N2] == ("split", 1, 102, NOW)

    def test_same_refusal_is_recorded_only_once(self) -> None:
        cluster = self.build_split_brain()
        with_refusal = address(replies=refused(N2, NOW - 500))
        again = replace(cluster, addresses={"eip": with_refusal})
        assert kept(decided(again)) == "R072"

    def test_holders_report_from_before_the_challenge_is_not_a_response(self) -> None:
        cluster = snapshot(holding(ago_ms=1_000), claiming(alarm_ms=500))
        assert kept(decided(cluster)) == "R999"

    def test_last_report_of_the_previous_holder_is_not_a_challenge(self) -> None:
        at = address(holder=N2, term=8, changed_at_ms=NOW - 4_999)
        cluster = snapshot(dead(1, silent_ms=5_000), claiming(2, ago_ms=10), at=at)
        assert kept(decided(cluster)) == "R999"

    def test_late_heartbeat_of_a_dead_former_holder_does_not_move_the_ip_back(self) -> None:
        # n1 assumed that it still held the IP, so its report is not waiting for the IP.
        at = address(holder=N2, term=8, changed_at_ms=NOW - 20_000)
        late = holding(1, ago_ms=100)
        silent = dead(2, silent_ms=15_000)
        assert kept(decided(snapshot(late, silent, at=at))) == "R999"

    def test_late_claim_from_before_the_grant_is_not_a_split_brain(self) -> None:
        at = address(holder=N2, term=8, changed_at_ms=NOW - 5_000)
        holder = holding(2, ago_ms=0)
        before = claiming(1, lost=("n2",), alarm_ms=20_000, ago_ms=0, delay_ms=5_000)
        assert kept(decided(snapshot(before, holder, at=at))) == "R999"
        after = claiming(1, lost=("n2",), alarm_ms=20_000, ago_ms=0, delay_ms=4_999)
        assert decided(snapshot(after, holder, at=at)).rule == "R072"

    def test_refusal_is_cleared_when_no_node_claims_the_ip_anymore(self) -> None:
        decision = decided(snapshot(at=address(replies=refused(N2, NOW - 9_000))))
        assert isinstance(decision, Update)
        assert not decision.replies


def test_holders_report_from_before_its_grant_is_not_a_response_to_a_challenge() -> None:
    granted = address(changed_at_ms=NOW - 1_000)
    before, after = (snapshot(holding(ago_ms=ms), claiming(), at=granted) for ms in (1_500, 500))
    assert (decided(before).rule, decided(after).rule) == ("R999", "R072")


def test_drift_is_not_repaired_while_the_holders_response_is_outstanding() -> None:
    """The holder may be dead, and the repair would keep the claimant waiting."""
    holder = holding(ago_ms=2_000, public_ips=())
    assert decided(snapshot(holder, claiming(alarm_ms=1_000))).rule == "R999"
