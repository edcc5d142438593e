"""Rules R030, R031 and R080: moves that are in progress, and drift."""

from __future__ import annotations

from dataclasses import replace

from eip_arbiter.decision.models import Phase, Resume

from tests.support.builders import (
    N1,
    N2,
    NOW,
    address,
    claiming,
    dead,
    decided,
    holding,
    snapshot,
    standing_by,
)
from tests.unit.decision.expected import granted_to, kept


class TestR030AndR031Moving:
    def test_move_is_not_interrupted_before_its_deadline(self) -> None:
        at = address(phase=Phase.MOVING, deadline_ms=NOW + 1)
        assert kept(decided(snapshot(dead(), claiming(), at=at))) == "R030"

    def test_move_is_resumed_at_its_deadline(self) -> None:
        at = address(phase=Phase.MOVING, deadline_ms=NOW)
        decision = decided(snapshot(holding(), claiming(), at=at))
        assert isinstance(decision, Resume)
        assert decision.rule == "R031"

    def test_move_to_a_silent_holder_is_replaced_by_a_failover(self) -> None:
        at = address(phase=Phase.MOVING, deadline_ms=NOW)
        assert granted_to(decided(snapshot(dead(), claiming(), at=at)), "R070") == N2


class TestR080Drift:
    def test_ip_that_is_missing_from_its_holder_is_restored(self) -> None:
        at = address(changed_at_ms=NOW - 16_000)
        cluster = snapshot(holding(public_ips=()), standing_by(), at=at)
        assert granted_to(decided(cluster), "R080") == N1

    def test_ip_that_is_on_its_holder_is_not_moved(self) -> None:
        holder = holding(public_ips=("198.51.100.1", "203.0.113.10"))
        assert kept(decided(snapshot(holder, standing_by()))) == "R999"

    def test_ip_that_another_resource_agent_moves_is_not_restored(self) -> None:
        at = address(changed_at_ms=NOW - 16_000)
        cluster = snapshot(holding(public_ips=(), followed=("eip",)), standing_by(), at=at)
        assert kept(decided(cluster)) == "R999"

    def test_unavailable_instance_metadata_is_not_drift(self) -> None:
        assert kept(decided(snapshot(holding(public_ips=None), standing_by()))) == "R999"

    def test_delayed_report_is_evaluated_as_of_when_it_was_sent(self) -> None:
        at = address(changed_at_ms=NOW - 20_000)
        before = holding(public_ips=(), ago_ms=0, delay_ms=5_000)
        assert kept(decided(snapshot(before, standing_by(), at=at))) == "R999"
        after = holding(public_ips=(), ago_ms=0, delay_ms=4_999)
        assert granted_to(decided(snapshot(after, standing_by(), at=at)), "R080") == N1

    def test_missing_ip_is_not_drift_while_instance_metadata_may_lag_behind_a_move(self) -> None:
        at = address(changed_at_ms=NOW - 15_000)
        cluster = snapshot(holding(public_ips=(), ago_ms=0), standing_by(), at=at)
        assert kept(decided(cluster)) == "R999"

    def test_drift_is_repaired_despite_a_refused_or_ineligible_claim(self) -> None:
        at = address(changed_at_ms=NOW - 16_000)
        holder = holding(public_ips=(), ago_ms=100)
        for other in (claiming(), replace(claiming(), nofailover=True)):
            assert granted_to(decided(snapshot(holder, other, at=at)), "R080") == N1

    def test_drift_is_not_repaired_until_holder_responds_to_the_challenge(self) -> None:
        at = address(changed_at_ms=NOW - 16_000)
        silent = holding(public_ips=(), ago_ms=2_500)
        assert decided(snapshot(silent, claiming(alarm_ms=2_000), at=at)).rule == "R999"
