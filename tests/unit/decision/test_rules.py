"""Rules R050 to R070 and R999: claims when there is no holder, or the holder is down or silent."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from tests.support.builders import (
    N1,
    N2,
    N3,
    NOW,
    address,
    claiming,
    dead,
    decided,
    going,
    holding,
    last_report,
    node,
    snapshot,
    standing_by,
)
from tests.unit.decision.expected import granted_to, kept, order


def test_healthy_cluster_keeps_the_ip_on_its_holder() -> None:
    assert kept(decided(snapshot())) == "R999"


class TestR050Unclaimed:
    def test_first_claim_is_granted_when_ip_has_no_holder(self) -> None:
        cluster = snapshot(holding(), standing_by(), at=address(holder=None))
        assert granted_to(decided(cluster), "R050") == N1

    def test_ip_is_not_granted_without_a_claim(self) -> None:
        cluster = snapshot(standing_by(1), standing_by(2), at=address(holder=None))
        assert kept(decided(cluster)) == "R999"

    def test_stale_claim_is_ignored(self) -> None:
        stale = claiming(ago_ms=3_001)  # The limit is twice 500 ms, plus 2 s.
        cluster = snapshot(standing_by(1), stale, at=address(holder=None))
        assert kept(decided(cluster)) == "R999"

    def test_node_tagged_nofailover_does_not_get_the_ip(self) -> None:
        cluster = snapshot(
            standing_by(1), replace(claiming(), nofailover=True), at=address(holder=None)
        )
        assert kept(decided(cluster)) == "R999"

    def test_node_that_would_lose_its_own_elastic_ip_wins_only_as_the_sole_claimant(self) -> None:
        with_own_ip = replace(claiming(), own_elastic_ips={"10.0.1.10": "198.51.100.7"})
        cluster = snapshot(standing_by(1), with_own_ip, at=address(holder=None))
        assert granted_to(decided(cluster), "R050") == N2
        other_claimant = replace(claiming(3), priority=-1)
        cluster = snapshot(standing_by(1), with_own_ip, other_claimant, at=address(holder=None))
        assert granted_to(decided(cluster), "R050") == N3

    @pytest.mark.parametrize(
        ("better", "worse"),
        [
            ({"quorate": True}, {"quorate": False}),
            ({"members": ("n2", "n3")}, {"members": ("n3",)}),
            ({"for_ms": 900}, {"for_ms": 100}),
        ],
        ids=["quorate", "larger membership", "earlier claim"],
    )
    def test_best_ranked_claimant_gets_the_ip(
        self, better: dict[str, Any], worse: dict[str, Any]
    ) -> None:
        defaults: dict[str, Any] = {"members": ("n2", "n3"), "for_ms": 500}
        for first, second, best in ((better, worse, N2), (worse, better, N3)):
            cluster = snapshot(
                claiming(2, **(defaults | first)),
                claiming(3, **(defaults | second)),
                at=address(holder=None),
            )
            assert granted_to(decided(cluster), "R050") == best

    def test_higher_priority_wins_over_an_earlier_claim(self) -> None:
        cluster = snapshot(
            claiming(2, for_ms=900), replace(claiming(3), priority=5), at=address(holder=None)
        )
        assert granted_to(decided(cluster), "R050") == N3


class TestR060InstanceShutdown:
    @pytest.mark.parametrize("state", ["stopping", "stopped", "shutting-down", "terminated"])
    def test_claim_is_granted_immediately_when_ec2_reports_holder_shutdown(
        self, state: str
    ) -> None:
        cluster = snapshot(going(state, holding()), claiming(alarm_ms=100))
        assert granted_to(decided(cluster), "R060") == N2

    def test_running_state_from_ec2_does_not_shorten_the_challenge(self) -> None:
        cluster = snapshot(going("running", dead()), claiming(alarm_ms=100))
        assert kept(decided(cluster)) == "R999"

    def test_shutdown_event_is_ignored_after_the_agent_restarts(self) -> None:
        stopped = going("stopped", holding(ago_ms=10))
        assert stopped.report is not None
        restarted = replace(stopped, report=replace(stopped.report, incarnation=2))
        decision = decided(snapshot(restarted, claiming()))
        assert decision.rule == "R072"

    def test_claimant_whose_instance_is_stopping_does_not_get_the_ip(self) -> None:
        cluster = snapshot(dead(silent_ms=9_000), going("stopping", claiming()))
        assert kept(decided(cluster)) == "R999"

    def test_ip_stays_on_a_terminated_holder_without_a_claim(self) -> None:
        assert kept(decided(snapshot(going("terminated", dead()), standing_by()))) == "R999"


class TestR061Released:
    @pytest.mark.parametrize(
        "changes",
        [
            {"resources": {}, "pacemaker_state": "offline"},
            {"failing": ("nginx.service",)},
        ],
        ids=["pacemaker offline", "unhealthy"],
    )
    def test_claim_is_granted_when_holder_cannot_serve(self, changes: dict[str, Any]) -> None:
        assert granted_to(decided(snapshot(holding(**changes), claiming())), "R061") == N2

    def test_holder_that_is_rejoining_after_a_partition_keeps_the_ip(self) -> None:
        joining = holding(pacemaker_state="pending", ago_ms=10, next_report_within_ms=1_000)
        assert decided(snapshot(joining, claiming())).rule == "R072"

    @pytest.mark.parametrize("state", ["stopped", "failed"])
    def test_claim_is_granted_immediately_when_holders_resource_is_stopped_or_failed(
        self, state: str
    ) -> None:
        released = node(1, last_report(1, state=state))
        claimant = claiming(lost=(), alarm_ms=10)
        assert granted_to(decided(snapshot(released, claimant)), "R061") == N2

    def test_unknown_resource_state_is_not_a_release(self) -> None:
        unreadable = last_report(
            1, state="unknown", for_ms=100, ago_ms=0, pacemaker_state="unknown"
        )
        assert kept(decided(snapshot(node(1, unreadable), claiming()))) == "R999"

    def test_release_without_a_claim_does_not_move_the_ip(self) -> None:
        assert kept(decided(snapshot(standing_by(1, for_ms=0), standing_by(2)))) == "R999"


class TestR070Silent:
    @pytest.mark.parametrize(
        "changes",
        [
            {"state": "unknown", "for_ms": 3_100, "pacemaker_state": "unknown"},
            {"state": "unknown", "for_ms": 3_100},
            {"resources": {}},
            {"state": "started", "pacemaker_state": "unknown"},
            {"state": "starting", "for_ms": 8_100, "pacemaker_state": "unknown"},
        ],
        ids=[
            "Pacemaker unreadable",
            "resource state unknown",
            "resource omitted",
            "started, Pacemaker unreadable",
            "long start, Pacemaker unreadable",
        ],
    )
    def test_holder_that_reports_without_claiming_counts_as_silent(
        self, changes: dict[str, Any]
    ) -> None:
        holder = node(1, last_report(1, ago_ms=0, next_report_within_ms=1_000, **changes))
        assert granted_to(decided(snapshot(holder, claiming(alarm_ms=3_100))), "R070") == N2
        assert kept(decided(snapshot(holder, claiming(alarm_ms=3_099)))) == "R999"

    def test_silence_is_measured_from_when_the_holders_state_became_unknown(self) -> None:
        unreadable: dict[str, Any] = {"state": "unknown", "pacemaker_state": "unknown", "ago_ms": 0}
        recent = node(1, last_report(1, for_ms=3_099, **unreadable))
        old = node(1, last_report(1, for_ms=3_100, **unreadable))
        assert kept(decided(snapshot(recent, claiming(alarm_ms=9_000)))) == "R999"
        assert granted_to(decided(snapshot(old, claiming(alarm_ms=9_000))), "R070") == N2

    def test_holder_that_omits_the_resource_counts_as_silent_since_its_agent_started(self) -> None:
        now_s = NOW // 1_000
        recent = node(1, last_report(1, ago_ms=0, resources={}, incarnation=now_s - 4))
        old = node(1, last_report(1, ago_ms=0, resources={}, incarnation=now_s - 5))
        assert kept(decided(snapshot(recent, claiming(alarm_ms=9_000)))) == "R999"
        assert granted_to(decided(snapshot(old, claiming(alarm_ms=9_000))), "R070") == N2

    def test_recent_start_counts_as_a_claim_even_if_pacemaker_is_unreadable(self) -> None:
        unreadable = claiming(pacemaker_state="unknown", alarm_ms=3_500)
        assert granted_to(decided(snapshot(dead(), unreadable)), "R070") == N2
        long_start = claiming(pacemaker_state="unknown", for_ms=5_001, alarm_ms=12_000)
        assert kept(decided(snapshot(dead(silent_ms=12_000), long_start))) == "R999"

    def test_claim_is_granted_when_holder_is_silent_for_the_whole_challenge(self) -> None:
        cluster = snapshot(dead(silent_ms=4_000), claiming(alarm_ms=3_100))
        assert granted_to(decided(cluster), "R070") == N2

    def test_claim_is_not_granted_one_millisecond_before_the_challenge_ends(self) -> None:
        cluster = snapshot(dead(silent_ms=4_000), claiming(alarm_ms=3_099))
        assert kept(decided(cluster)) == "R999"

    def test_silence_is_measured_from_the_holders_last_report(self) -> None:
        cluster = snapshot(dead(silent_ms=2_999), claiming(alarm_ms=20_000))
        assert decided(cluster).rule == "R072"

    def test_earlier_suspicion_of_another_node_does_not_shorten_the_challenge(self) -> None:
        # n2 has suspected n3 for 20 s, but lost contact with the holder only 1 s ago.
        report: dict[str, Any] = {"suspects": {"n3": 20_000, "n1": 1_000}, "for_ms": 10}
        cluster = snapshot(dead(silent_ms=9_000), claiming(alarm_ms=20_000, **report))
        assert kept(decided(cluster)) == "R999"

    def test_challenge_that_began_before_the_grant_is_measured_from_the_grant(self) -> None:
        at = address(changed_at_ms=NOW - 1_000)
        cluster = snapshot(dead(silent_ms=9_000), claiming(alarm_ms=8_000), at=at)
        assert kept(decided(cluster)) == "R999"

    @pytest.mark.parametrize(
        ("since_ms", "changes", "rule"),
        [
            (22_900, {"silent_ms": 24_000}, "R999"),
            (23_100, {"silent_ms": 24_000}, "R070"),
            # The report's timestamp is within a second of the move, so it may predate the move.
            (5_000, {"silent_ms": 4_100, "sent_ago_ms": 4_100}, "R999"),
            (5_000, {"silent_ms": 3_100, "sent_ago_ms": 3_900}, "R070"),
            (5_000, {"silent_ms": 3_100, "state": "started", "for_ms": 1_000}, "R070"),
            (5_000, {"silent_ms": 3_100, "state": "started", "for_ms": 9_000}, "R072"),
        ],
    )
    def test_new_holder_gets_time_to_reconnect_unless_it_has_reported_since_the_move(
        self, since_ms: int, changes: dict[str, Any], rule: str
    ) -> None:
        """Moving an IP to a node can interrupt the node's own connections to AWS."""
        at = address(changed_at_ms=NOW - since_ms)
        report = {"state": "starting", "for_ms": 9_000, "next_report_within_ms": 1_000, **changes}
        ago_ms = report.pop("silent_ms")
        delay_ms = report.pop("sent_ago_ms", max(since_ms, ago_ms)) - ago_ms
        holder = node(1, last_report(1, ago_ms=ago_ms, delay_ms=delay_ms, **report))
        claimant = claiming(alarm_ms=since_ms - 100)
        assert decided(snapshot(holder, claimant, at=at)).rule == rule

    @pytest.mark.parametrize(("moved_ago_ms", "rule"), [(4_000, "R999"), (23_100, "R070")])
    def test_holder_gets_time_to_reconnect_after_another_ip_moves_to_it(
        self, moved_ago_ms: int, rule: str
    ) -> None:
        changes: dict[str, Any] = {"state": "started", "for_ms": 600_000}
        holder = node(1, last_report(1, ago_ms=moved_ago_ms + 100, **changes))
        cluster = snapshot(holder, claiming(alarm_ms=moved_ago_ms))
        other = address(resource="vip", changed_at_ms=NOW - moved_ago_ms)
        cluster = replace(cluster, addresses={**cluster.addresses, "vip": other})
        assert decided(cluster).rule == rule

    def test_start_that_would_soon_time_out_does_not_wait_for_holder_to_reconnect(self) -> None:
        at = address(changed_at_ms=NOW - 14_000)
        holder = node(1, last_report(1, ago_ms=14_500, state="starting", next_report_within_ms=500))
        challenge: dict[str, Any] = {"alarm_ms": 13_000, "lost": ("n1",)}
        assert decided(snapshot(holder, claiming(for_ms=11_999, **challenge), at=at)).rule == "R999"
        assert decided(snapshot(holder, claiming(for_ms=12_000, **challenge), at=at)).rule == "R070"

    def test_holder_that_its_peer_can_reach_may_be_silent_until_its_report_deadline(self) -> None:
        before_deadline: dict[str, Any] = {"lost": (), "alarm_ms": 9_000, "for_ms": 9_000}
        silent = dead(silent_ms=9_500)
        assert kept(decided(snapshot(silent, claiming(**before_deadline)))) == "R999"
        after_deadline: dict[str, Any] = {"lost": (), "alarm_ms": 12_000, "for_ms": 12_000}
        stale = dead(silent_ms=12_000)
        assert granted_to(decided(snapshot(stale, claiming(**after_deadline))), "R070") == N2

    def test_dead_holder_keeps_the_ip_without_a_claimant(self) -> None:
        assert kept(decided(snapshot(dead(silent_ms=900_000), standing_by()))) == "R999"

    def test_stale_claim_of_a_dead_former_holder_does_not_move_the_ip_back(self) -> None:
        at = address(holder=N2, term=8)
        released = standing_by(2, members=("n2",), for_ms=1_000)
        assert kept(decided(snapshot(dead(1, silent_ms=60_000), released, at=at))) == "R999"


def test_decision_message_is_one_line_that_names_the_ip() -> None:
    clusters = [
        snapshot(),
        snapshot(dead(), claiming()),
        snapshot(holding(ago_ms=10), claiming()),
        snapshot(holding(public_ips=()), standing_by()),
        snapshot(standing_by(1), standing_by(2)),
        snapshot(at=address(request=order())),
    ]
    for cluster in clusters:
        message = decided(cluster).message
        assert "203.0.113.10 (eip)" in message
        assert "\n" not in message
