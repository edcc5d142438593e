"""How a node's state determines a report's suspects, states, claims, interval and cause."""

from __future__ import annotations

import dataclasses
from typing import Any

import pytest
from eip_agent.node_state import ClusterView, LastAction
from eip_agent.ownership import find_lost_peers, get_resource_state
from eip_agent.report_rules import (
    choose_report_interval,
    classify_cause,
    extract_significant_fields,
    is_report_undelivered,
    list_health_failures,
    list_pending_claims,
)
from eip_contract.reply import Reply
from eip_contract.report import PacemakerStatus, RequestProgress, ResourceState, Suspect

from tests.support.agent.builders import (
    ME,
    PEER,
    build_node_state,
    report,
    status,
    with_reports,
    with_view,
)
from tests.support.agent.records import with_fields


def test_healthy_cluster_has_no_suspects() -> None:
    assert find_lost_peers(build_node_state()) == frozenset()


def test_peer_with_a_down_link_is_suspected_before_pacemaker_notices() -> None:
    assert find_lost_peers(build_node_state(corosync__links={2: False})) == {"n2"}


def test_lost_member_is_suspected_regardless_of_link_state() -> None:
    view = with_view(membership__members=("n1",), membership__lost=frozenset({"n2"}))
    assert find_lost_peers(build_node_state(pacemaker=view)) == {"n2"}
    assert find_lost_peers(build_node_state(pacemaker=view, corosync__links=None)) == {"n2"}


def test_peer_that_shut_down_cleanly_is_not_suspected() -> None:
    view = with_view(membership__members=("n1",), membership__shut_down=frozenset({"n2"}))
    assert (
        find_lost_peers(build_node_state(pacemaker=view, corosync__links={2: False})) == frozenset()
    )


def test_peer_never_seen_is_suspected_only_if_pacemaker_expects_it_up() -> None:
    never = build_node_state(history__seen_nodes=frozenset({"n1"}), corosync__links={2: False})
    assert find_lost_peers(never) == frozenset()
    expected = with_view(membership__members=("n1",), membership__lost=frozenset({"n2"}))
    assert find_lost_peers(dataclasses.replace(never, pacemaker=expected)) == {"n2"}


@pytest.mark.parametrize(
    ("action", "role", "pacemaker", "expected"),
    [
        (None, "started", "online", "started"),
        (None, "started", "unknown", "unknown"),
        (None, "failed", "online", "failed"),
        ("starting", "stopped", "online", "starting"),
        ("started", "stopped", "online", "started"),
        ("started", "failed", "online", "failed"),
        ("stopped", "started", "online", "stopped"),
        ("stopped", "started", "unknown", "stopped"),
        ("started", "stopped", "offline", "unknown"),
        ("started", "stopped", "unknown", "unknown"),
        (None, "stopped", "offline", "stopped"),
        (None, "stopped", "unknown", "unknown"),
        (None, None, "online", "unknown"),
        (None, None, "offline", "unknown"),
        ("started", None, "online", "started"),
        ("stopped", None, "offline", "stopped"),
    ],
)
def test_last_action_takes_precedence_over_the_pacemaker_role(
    action: str | None, role: str | None, pacemaker: str, expected: str
) -> None:
    actions = {} if action is None else {"eip": LastAction(action, 98.0)}
    roles = {} if role is None else {"eip": role}
    snapshot = build_node_state(
        last_actions=actions, pacemaker=with_view(state=pacemaker), history__last_roles=roles
    )
    assert get_resource_state(snapshot, "eip") == expected


def test_failure_from_before_the_last_start_is_ignored() -> None:
    """A poll from before the start contains no information about that start."""
    actions, roles = {"eip": LastAction("started", 99.0)}, {"eip": "failed"}
    for read_at, state in ((98.9, "started"), (99.1, "failed")):
        snapshot = build_node_state(
            last_actions=actions, history__last_roles=roles, poll__read_at=read_at
        )
        assert get_resource_state(snapshot, "eip") == state


def test_started_resource_is_stopped_only_if_pacemaker_keeps_showing_it_stopped() -> None:
    actions = {"eip": LastAction("started", 50.0)}
    assert get_resource_state(build_node_state(last_actions=actions), "eip") == "started"
    for since, state in ((83.0, "stopped"), (90.0, "started")):
        snapshot = build_node_state(
            last_actions=actions, history__shown_stopped_since={"eip": since}
        )
        assert get_resource_state(snapshot, "eip") == state


def test_resource_stays_started_while_the_node_rejoins() -> None:
    joining = with_view(state="pending", resources__roles={"eip": "stopped"})
    managed = build_node_state(last_actions={"eip": LastAction("started", 50.0)}, pacemaker=joining)
    observed = build_node_state(pacemaker=joining, history__last_roles={"eip": "started"})
    assert get_resource_state(managed, "eip") == get_resource_state(observed, "eip") == "started"


def test_started_resource_is_unknown_when_pacemaker_goes_offline() -> None:
    offline = build_node_state(
        pacemaker=with_view(state="offline"), history__last_roles={"eip": "started"}
    )
    assert get_resource_state(offline, "eip") == "unknown"


def test_claim_is_pending_until_this_node_is_the_holder() -> None:
    assert list_pending_claims(build_node_state(), {"eip": "starting"}) == ("eip",)
    assert list_pending_claims(build_node_state(), {"eip": "started"}) == ("eip",)
    assert list_pending_claims(
        build_node_state(arbiter__status=status(PEER)), {"eip": "started"}
    ) == ("eip",)
    assert list_pending_claims(
        build_node_state(arbiter__status=status(None)), {"eip": "started"}
    ) == ("eip",)
    assert (
        list_pending_claims(build_node_state(arbiter__status=status(ME)), {"eip": "started"}) == ()
    )
    assert (
        list_pending_claims(build_node_state(arbiter__status=status(PEER)), {"eip": "stopped"})
        == ()
    )


def test_observed_clone_makes_no_claim_while_a_reachable_holder_runs_it() -> None:
    both = with_view(resources__running_on={"eip": frozenset({"n1", "n2"})})
    clone = build_node_state(arbiter__status=status(PEER), pacemaker=both)
    assert list_pending_claims(clone, {"eip": "started"}) == ()
    for change in (
        {"corosync__links": {2: False}},
        {"pacemaker": with_view(resources__running_on={"eip": frozenset({"n1"})})},
        {"last_actions": {"eip": LastAction("started", 50.0)}},
        {"arbiter__status": status(None)},
    ):
        assert list_pending_claims(with_fields(clone, **change), {"eip": "started"}) == ("eip",)


def test_starting_resource_is_claimed_when_pacemaker_state_is_unknown() -> None:
    snapshot = build_node_state(
        last_actions={"eip": LastAction("starting", 99.0)}, pacemaker=ClusterView()
    )
    assert get_resource_state(snapshot, "eip") == "starting"
    assert list_pending_claims(snapshot, {"eip": "starting"}) == ("eip",)


@pytest.mark.parametrize(
    ("claim_age", "suspects", "seconds"),
    [
        (29.9, (), 0.25),
        (30.0, (), 1.0),
        (299.0, (), 1.0),
        (300.0, (), 10.0),
        (300.0, ("n2",), 1.0),
    ],
)
def test_report_interval_grows_with_the_age_of_a_claim(
    claim_age: float, suspects: tuple[str, ...], seconds: float
) -> None:
    interval = choose_report_interval(build_node_state(), frozenset(suspects), ("eip",), claim_age)
    assert interval == seconds


@pytest.mark.parametrize(
    ("changes", "seconds"),
    [
        ({}, 1.0),
        ({"pacemaker": with_view(resources__running_on={"eip": frozenset({"n2"})})}, 10.0),
        ({"pacemaker": with_view(state="offline")}, 10.0),
        ({"pending_cleanups": frozenset()}, 10.0),
    ],
)
def test_refused_start_causes_fast_reporting_while_the_resource_runs_nowhere(
    changes: dict[str, Any], seconds: float
) -> None:
    snapshot = with_fields(build_node_state(pending_cleanups=frozenset({"eip"})), **changes)
    assert choose_report_interval(snapshot, frozenset(), ()) == seconds


def test_health_failures_are_omitted_after_a_failed_poll() -> None:
    red = build_node_state(pacemaker=with_view(health_problems=("Pacemaker node health is red",)))
    assert list_health_failures(red) == ("Pacemaker node health is red",)
    assert list_health_failures(with_fields(red, errors__cluster_poll="no response")) == ()


@pytest.mark.parametrize(
    ("changes", "suspects", "pending", "seconds"),
    [
        ({}, (), (), 10.0),
        ({}, ("n2",), (), 1.0),
        ({}, ("n2",), ("eip",), 0.25),
        ({"pacemaker": with_view(state="unknown")}, (), (), 1.0),
        ({"pacemaker": with_view(state="pending")}, (), (), 1.0),
        ({"pacemaker": with_view(state="offline")}, (), (), 10.0),
        ({"arbiter__status": status(ME, replies={PEER: Reply("split")})}, (), (), 1.0),
        ({"arbiter__status": status(PEER, replies={ME: Reply("split")})}, (), (), 10.0),
        ({"arbiter__status": status(ME, phase="moving")}, (), (), 1.0),
        ({"arbiter__status": status(ME, phase="moving", target_stopped=True)}, (), (), 10.0),
        ({"arbiter__status": status(PEER, phase="moving")}, (), (), 10.0),
    ],
)
def test_report_interval_depends_on_the_node_state(
    changes: dict[str, Any], suspects: tuple[str, ...], pending: tuple[str, ...], seconds: float
) -> None:
    interval = choose_report_interval(build_node_state(**changes), frozenset(suspects), pending)
    assert interval == seconds


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, "heartbeat"),
        ({"pending_claims": ("eip",)}, "claim"),
        ({"resources": {"eip": ResourceState("stopped", 0)}}, "release"),
        ({"resources": {"eip": ResourceState("failed", 0)}}, "resource"),
        ({"suspects": (Suspect("n2", 0),)}, "membership"),
        ({"pacemaker": PacemakerStatus("online", "n1", True, "two_node", ("n1",))}, "membership"),
        ({"public_ips": ("203.0.113.7",)}, "health"),
        ({"health_failures": ("x",)}, "health"),
        ({"request": RequestProgress("o1", "seen")}, "operator"),
        ({"request": RequestProgress("o1", "seen"), "pending_claims": ("eip",)}, "claim"),
    ],
)
def test_cause_is_the_most_important_change(changes: dict[str, Any], expected: str) -> None:
    assert classify_cause(report(), report(**changes)) == expected
    assert (
        extract_significant_fields(report()) != extract_significant_fields(report(**changes))
    ) == (expected != "heartbeat")


def test_counters_and_times_are_not_significant_changes() -> None:
    later = report(
        seq=6,
        observed_at_ms=999,
        resources={"eip": ResourceState("started", 9_000)},
        suspects=(Suspect("n2", 7_000),),
    )
    assert extract_significant_fields(
        report(suspects=(Suspect("n2", 0),))
    ) == extract_significant_fields(later)


@pytest.mark.parametrize(
    ("known", "read_at", "is_undelivered"),
    [((1, 4), 104.0, True), ((1, 4), 102.0, False), ((1, 5), 104.0, False), (None, 104.0, False)],
    ids=["accepted but missing", "read too early", "arrived", "unregistered instance"],
)
def test_report_is_undelivered_if_a_later_status_lacks_it(
    known: tuple[int, int] | None, read_at: float, *, is_undelivered: bool
) -> None:
    last = {PEER: (1, 1)} if known is None else {ME: known}
    snapshot = build_node_state(
        arbiter__status=with_reports(status(), last), arbiter__read_at=read_at
    )
    assert is_report_undelivered(snapshot, report(), accepted_at=100.0) is is_undelivered


def test_stopped_resource_is_unknown_after_a_failed_poll() -> None:
    """Pacemaker may have started the resource since, and `stopped` would release its IP."""
    assert get_resource_state(build_node_state(), "eip") == "stopped"
    assert (
        get_resource_state(build_node_state(errors__cluster_poll="crm_mon hangs"), "eip")
        == "unknown"
    )


def test_resource_is_failed_when_its_group_fails_during_a_partition() -> None:
    view = with_view(
        resources__top_level={"eip": "web"},
        resources__failed_groups=frozenset({"web"}),
        membership__lost=frozenset({"n2"}),
    )
    down = build_node_state(
        pacemaker=view,
        last_actions={"eip": LastAction("started", 10.0)},
        history__fully_started_at={"eip": 20.0},
    )
    assert get_resource_state(down, "eip") == "failed"
    counterexamples: list[dict[str, Any]] = [
        {"history__fully_started_at": {"eip": 5.0}},  # The group has not run since this start.
        {"pacemaker": dataclasses.replace(view, is_in_transition=True)},
        {"pacemaker": with_fields(view, membership__lost=frozenset())},
        {"errors__cluster_poll": "no response"},
    ]
    for changes in counterexamples:
        assert get_resource_state(with_fields(down, **changes), "eip") == "started"
