"""The rules for starts, monitors and failure cleanup, which all require positive evidence."""

from __future__ import annotations

import dataclasses
from typing import Any

import pytest
from eip_agent.node_state import NEVER, ImdsObservation, LastAction, NodeState
from eip_agent.ownership import (
    can_retry_start,
    decide_monitor,
    decide_start,
    has_lost_grant,
    is_failure_cleared,
)
from eip_agent.timing import METADATA_LAG_SECONDS
from eip_contract.reply import Reply

from tests.support.agent.builders import ME, PEER, build_node_state, status, with_reports, with_view
from tests.support.agent.records import with_fields

MONITOR_LAG_SECONDS = 10.0


def build_starting_state(**changes: Any) -> NodeState:
    base = build_node_state(
        last_actions={"eip": LastAction("starting", 90.0, claim=(1, 9))},
        arbiter__status=status(ME),
        arbiter__read_at=95.0,
    )
    return with_fields(base, **changes)


def test_start_is_granted_by_a_status_that_includes_the_claim() -> None:
    decision = decide_start(build_starting_state(), "eip")
    assert (decision.outcome, decision.term, decision.public_ip) == ("granted", 3, "203.0.113.7")


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"arbiter__status": None, "arbiter__read_at": NEVER}, "has not registered this cluster"),
        ({"arbiter__read_at": 89.0}, "did not respond"),
        ({"last_actions": {"eip": LastAction("starting", 90.0, claim=(2, 0))}}, "did not respond"),
        ({"errors__publish": "dns: x"}, "granted"),
        ({"arbiter__status": status(ME, phase="moving")}, "EC2 has not moved"),
        ({"arbiter__status": status(None)}, "is on no node"),
        ({"arbiter__status": status(PEER)}, "203.0.113.7 is on n2"),
    ],
)
def test_start_waits_unless_the_status_confirms_the_grant(
    changes: dict[str, Any], message: str
) -> None:
    decision = decide_start(build_starting_state(**changes), "eip")
    assert decision.outcome == ("granted" if message == "granted" else "waiting")
    assert message in decision.reason


def test_start_on_an_unregistered_instance_names_the_cluster_tag() -> None:
    unknown = with_reports(status(PEER), {PEER: (1, 5)})
    decision = decide_start(build_starting_state(arbiter__status=unknown), "eip")
    assert decision.outcome == "waiting"
    assert "check its eip-arbiter:cluster tag" in decision.reason


def test_start_without_status_is_granted_when_the_ip_arrives() -> None:
    unreadable = build_starting_state(
        arbiter__status=status(PEER),
        arbiter__read_at=94.0,
        errors__status_read="connect: x",
        now=99.0,
    )
    arrived = with_fields(
        unreadable, imds__observations={"eip": ImdsObservation(True, 95.0, 95.0, True)}
    )
    decision = decide_start(arrived, "eip")
    assert (decision.outcome, decision.term) == ("granted", 3), "a later term of n2 prevails"
    insufficient_evidence: list[dict[str, Any]] = [
        {"imds__observations": {}},
        {"imds__observations": {"eip": ImdsObservation(False, 92.0, 95.0, True)}},
        {"arbiter__read_at": 96.0},  # a newer status contradicts IMDS
        {"now": 95.5},  # a status read may still succeed
        {"arbiter__status": None},
    ]
    for changes in insufficient_evidence:
        assert decide_start(with_fields(arrived, **changes), "eip").outcome == "waiting"


def test_start_without_status_is_granted_if_the_ip_stayed() -> None:
    """The holder reboots or restarts its service while the arbiter and its peer are unreachable."""
    stayed = build_starting_state(
        corosync__links={2: False},
        arbiter__read_at=NEVER,
        errors__status_read="connect: x",
        now=92.0 + METADATA_LAG_SECONDS,
        imds__observations={"eip": ImdsObservation(True, 92.0, 92.0)},
        imds__public_ips=("203.0.113.7",),
    )
    decision = decide_start(stayed, "eip")
    assert (decision.outcome, decision.term) == ("granted", 3)
    assert "has been on this instance" in decision.reason
    insufficient_evidence: list[dict[str, Any]] = [
        {"now": 91.9 + METADATA_LAG_SECONDS},  # the metadata service may lag
        {"imds__public_ips": None},  # IMDS no longer responds
        {"imds__public_ips": ("198.51.100.1",)},
        {
            "arbiter__read_at": 93.0,
            "arbiter__status": status(PEER),
        },  # a newer status contradicts IMDS
        {"imds__observations": {}},
        # The instance was untagged or removed, so the arbiter ignores it on purpose.
        {"arbiter__status": with_reports(status(None), {PEER: (1, 5)})},
    ]
    for changes in insufficient_evidence:
        assert decide_start(with_fields(stayed, **changes), "eip").outcome == "waiting"


def test_start_is_refused_if_a_reachable_holder_runs_the_resource() -> None:
    peer_running = with_view(resources__running_on={"eip": frozenset({"n2"})})
    rejoined = build_starting_state(
        arbiter__status=status(PEER), pacemaker=peer_running, arbiter__report_seen_at={PEER: 99.0}
    )
    decision = decide_start(rejoined, "eip")
    assert decision.outcome == "refused"
    assert "already running on that node" in decision.reason
    for changes in (
        {"corosync__links": {2: False}},
        {"pacemaker": with_fields(peer_running, resources__running_on={"eip": frozenset()})},
        {"pacemaker": with_fields(peer_running, membership__members=("n1",))},
        {"poll__read_at": 89.0},
    ):
        assert decide_start(with_fields(rejoined, **changes), "eip").outcome == "waiting"


@pytest.mark.parametrize(
    ("reply", "outcome", "message"),
    [
        (Reply("split", 1, 9), "refused", "split-brain"),
        (Reply("place", 1, 9), "refused", "network interface"),
        (Reply("ec2", 2, 0), "refused", "EC2 refuses"),
        (Reply("asked", 1, 9), "waiting", "a few more seconds to report"),
        pytest.param(Reply("split", 1, 8), "waiting", "is on n2", id="to an earlier start"),
        pytest.param(Reply("early", 1, 9), "waiting", "is on n2", id="without the grant"),
    ],
)
def test_start_follows_only_the_reply_to_its_own_claim(
    reply: Reply, outcome: str, message: str
) -> None:
    snapshot = build_starting_state(arbiter__status=status(PEER, replies={ME: reply}), now=95.5)
    decision = decide_start(snapshot, "eip")
    assert decision.outcome == outcome
    assert message in decision.reason


def build_started_state(**changes: Any) -> NodeState:
    base = build_node_state(
        last_actions={"eip": LastAction("started", 80.0, term=3, public_ip="203.0.113.7")},
        arbiter__status=status(ME),
        arbiter__read_at=99.0,
    )
    return with_fields(base, **changes)


LATER_TERM = status(PEER, term=4)
ABSENT: dict[str, Any] = {"imds__observations": {"eip": ImdsObservation(False, 97.0, 99.5)}}
UNREADABLE: dict[str, Any] = {"errors__status_read": "timeout: x", "arbiter__read_at": 80.5}


@pytest.mark.parametrize(
    ("changes", "outcome"),
    [
        ({}, "holds"),
        ({"arbiter__status": LATER_TERM}, "lost"),
        ({"arbiter__status": status(PEER, term=3)}, "unknown"),
        ({"arbiter__status": LATER_TERM, "arbiter__read_at": 79.0}, "unknown"),
        (
            {"arbiter__status": LATER_TERM, "last_actions": {"eip": LastAction("started", 80.0)}},
            "lost",
        ),
        ({"arbiter__status": status(None)}, "unknown"),
        ({"arbiter__status": status(None), **ABSENT}, "unknown"),
        ({"arbiter__status": None, "arbiter__read_at": NEVER}, "unknown"),
        ({**UNREADABLE}, "unknown"),
        ({**ABSENT}, "holds"),
        ({**ABSENT, "errors__status_read": "one failed read"}, "holds"),
        ({**ABSENT, **UNREADABLE}, "lost"),
        (
            {"imds__observations": {"eip": ImdsObservation(False, 99.5, 99.5)}, **UNREADABLE},
            "unknown",
        ),
        (
            {"imds__observations": {"eip": ImdsObservation(False, 82.0, 95.0)}, **UNREADABLE},
            "unknown",
        ),
        ({**ABSENT, **UNREADABLE, "arbiter__read_at": 84.9}, "unknown"),
        ({**ABSENT, "arbiter__read_at": 80.5}, "lost"),
        (
            {**ABSENT, **UNREADABLE, "last_actions": {"eip": LastAction("started", 95.0, term=3)}},
            "unknown",
        ),
        (
            {
                **ABSENT,
                **UNREADABLE,
                "last_actions": {"eip": LastAction("started", 5.0, term=3, granted_at=95.0)},
            },
            "unknown",
        ),
    ],
)
def test_monitor_reports_a_loss_only_on_positive_evidence(
    changes: dict[str, Any], outcome: str
) -> None:
    assert (
        decide_monitor(build_started_state(**changes), "eip", MONITOR_LAG_SECONDS).outcome
        == outcome
    )


def build_table_status(
    table_id: str, term: int, *, registered: bool = True, phase: str = "settled"
) -> Any:
    """Return the status of a table in which the peer holds the address."""
    arbiter_status = dataclasses.replace(status(PEER, term=term, phase=phase), table_id=table_id)
    return arbiter_status if registered else with_reports(arbiter_status, {PEER: (1, 5)})


@pytest.mark.parametrize(
    ("arbiter_status", "lost"),
    [
        (build_table_status("t", 4), True),
        (build_table_status("t", 3), False),
        (build_table_status("t", 4, registered=False), True),
        (build_table_status("new", 1), True),
        (build_table_status("new", 1, registered=False), False),
        (build_table_status("new", 1, phase="moving"), False),
        (build_table_status("new", 9, phase="moving"), False),
    ],
)
def test_terms_are_compared_only_within_one_table(arbiter_status: Any, lost: bool) -> None:
    action = LastAction("started", 80.0, term=3, public_ip="203.0.113.7", table_id="t")
    snapshot = build_started_state(arbiter__status=arbiter_status, last_actions={"eip": action})
    assert (decide_monitor(snapshot, "eip", MONITOR_LAG_SECONDS).outcome == "lost") is lost
    assert has_lost_grant(snapshot, "eip") is lost


def test_granted_start_records_the_table_id() -> None:
    arbiter_status = dataclasses.replace(status(ME), table_id="t")
    assert decide_start(build_starting_state(arbiter__status=arbiter_status), "eip").table_id == "t"


def test_refused_start_is_retried_only_when_the_arbiter_unblocks_it() -> None:
    banned = build_starting_state(last_actions={"eip": LastAction("stopped", 90.0, claim=(1, 9))})
    free = with_fields(banned, arbiter__status=status(PEER, replies={ME: Reply("free", 1, 9)}))
    assert can_retry_start(free, "eip")
    insufficient_evidence: list[dict[str, Any]] = [
        {"arbiter__status": status(PEER)},
        {"arbiter__status": status(PEER, replies={ME: Reply("split", 1, 9)})},
        {"arbiter__status": status(PEER, replies={ME: Reply("free", 1, 8)})},
        {"now": 111.0},
        {"errors__publish": "dns: x"},
        {"pacemaker": with_view(state="maintenance")},
        {"pacemaker": with_view(state="pending")},
        {"pacemaker__resources__duplicates": {"eip": {"n1": "failed", "n2": "started"}}},
    ]
    for change in insufficient_evidence:
        assert not can_retry_start(with_fields(free, **change), "eip"), change


def test_failure_is_cleared_once_pacemaker_no_longer_shows_it() -> None:
    assert is_failure_cleared(build_node_state(), "eip", since=80.0)
    assert not is_failure_cleared(build_node_state(), "eip", since=90.0)
    shown = with_view(resources__failed_here=frozenset({"eip"}))
    assert not is_failure_cleared(build_node_state(pacemaker=shown), "eip", since=80.0)


def test_start_without_the_ip_requires_a_fresh_reply() -> None:
    early = status(ME, phase="moving", replies={ME: Reply("early", 1, 9)})
    decision = decide_start(build_starting_state(arbiter__status=early, now=96.0), "eip")
    assert (decision.outcome, decision.public_ip) == ("granted", "")
    assert (
        decide_start(build_starting_state(arbiter__status=early, now=97.0), "eip").outcome
        == "waiting"
    )


def test_unconfirmed_start_survives_a_higher_term_until_the_ip_leaves() -> None:
    """The last status read before an outage may not include the last grant before the outage."""
    action = LastAction("started", 80.0, term=0, public_ip="203.0.113.7", unconfirmed=True)
    snapshot = build_started_state(
        arbiter__status=status(PEER, term=1), last_actions={"eip": action}
    )
    for absent, lost in (
        ({}, False),
        ({"eip": ImdsObservation(False, 99.5, 99.5)}, False),
        ({"eip": ImdsObservation(False, 97.0, 99.5)}, True),
        ({"eip": ImdsObservation(False, 90.0, 94.0)}, False),
    ):
        seen = with_fields(snapshot, imds__observations=absent)
        assert (decide_monitor(seen, "eip", MONITOR_LAG_SECONDS).outcome == "lost") is lost
        assert has_lost_grant(seen, "eip") is lost


def test_start_falls_back_on_imds_if_the_status_is_not_updated() -> None:
    """Lambda is down but DynamoDB is readable, so the claim never appears in the status."""
    waiting = build_starting_state(
        corosync__links={2: False},  # Otherwise, the start would reuse the last grant.
        last_actions={"eip": LastAction("starting", 80.0, claim=(2, 0))},
        imds__public_ips=("203.0.113.7",),
        imds__observations={"eip": ImdsObservation(True, 81.0, 81.0)},
        arbiter__read_at=99.9,
    )
    assert decide_start(waiting, "eip").outcome == "granted", "this node is the holder"
    before_timeout = with_fields(waiting, now=89.9, arbiter__read_at=89.8)
    assert decide_start(before_timeout, "eip").outcome == "waiting", "a reply may still arrive"
    lost = with_fields(waiting, arbiter__status=status(PEER))
    assert decide_start(dataclasses.replace(lost, now=90.5), "eip").outcome == "waiting"
    moved_manually = with_fields(
        lost, imds__observations={"eip": ImdsObservation(True, 95.0, 95.0, True)}
    )
    assert decide_start(moved_manually, "eip").outcome == "granted", "an operator moved the IP"


@pytest.mark.parametrize("unconfirmed", [False, True])
def test_service_keeps_running_until_ec2_has_moved_the_ip(unconfirmed: bool) -> None:
    action = LastAction("started", 80.0, term=3, public_ip="203.0.113.7", unconfirmed=unconfirmed)
    snapshot = build_started_state(
        arbiter__status=status(PEER, term=4, phase="moving"),
        arbiter__report_seen_at={PEER: 98.0},
        last_actions={"eip": action},
    )
    assert decide_monitor(snapshot, "eip", MONITOR_LAG_SECONDS).outcome == "unknown"
    assert not has_lost_grant(snapshot, "eip")
    moved = with_fields(snapshot, imds__observations={"eip": ImdsObservation(False, 98.0, 99.0)})
    assert decide_monitor(moved, "eip", MONITOR_LAG_SECONDS).outcome == "lost"


def test_unconfirmed_overlay_start_loses_to_a_move_to_a_reporting_node() -> None:
    action = LastAction("started", 80.0, term=3, unconfirmed=True)
    snapshot = build_started_state(
        arbiter__status=status(PEER, term=4, phase="moving"), last_actions={"eip": action}
    )
    assert decide_monitor(snapshot, "eip", MONITOR_LAG_SECONDS).outcome == "unknown"
    peer_reporting = with_fields(snapshot, arbiter__report_seen_at={PEER: 98.0})
    assert decide_monitor(peer_reporting, "eip", MONITOR_LAG_SECONDS).outcome == "lost"
    assert has_lost_grant(peer_reporting, "eip")
