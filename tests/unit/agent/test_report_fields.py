"""What a node makes of what it sees: suspects, states, claims, cadence and cause."""

from __future__ import annotations

import dataclasses
from typing import Any

import pytest
from eip_agent.config import Settings
from eip_agent.ownership import find_lost_peers, get_resource_state
from eip_agent.report import (
    PLACEMENT_MAX_AGE_SECONDS,
    choose_report_interval,
    classify_cause,
    is_report_undelivered,
    list_health_failures,
    list_pending_claims,
)
from eip_agent.report import extract_significant_fields as news_of
from eip_agent.state import (
    ClusterHistory,
    ClusterPoll,
    ClusterView,
    CorosyncStatus,
    LastAction,
    Membership,
    NodeState,
    ResourceStatus,
)
from eip_contract.reply import Reply
from eip_contract.report import NodeReport, PacemakerStatus, RequestProgress, ResourceState, Suspect
from eip_contract.state import AddressStatus, ClusterStatus, NodeStatus
from support.agent.records import with_fields

ME, PEER = "i-0aaaaaaaaaaaaaaa1", "i-0bbbbbbbbbbbbbbb2"
WHOLE = ClusterView(
    state="online",
    membership=Membership(members=("n1", "n2"), node_ids={"n1": 1, "n2": 2}),
    resources=ResourceStatus(roles={"eip": "stopped"}),
)
SETTINGS = Settings()


def status(holder: str | None = PEER, **changes: Any) -> ClusterStatus:
    address = AddressStatus(
        resource="eip",
        ip="203.0.113.7",
        holder=holder,
        term=3,
        phase="settled",
        request_id=None,
        request_target=None,
        request_until_ms=0,
    )
    return ClusterStatus(
        version=1,
        addresses={"eip": dataclasses.replace(address, **changes)},
        nodes={ME: NodeStatus("n1", (1, 9)), PEER: NodeStatus("n2", (1, 5))},
    )


def with_reports(state: ClusterStatus, reports: dict[str, tuple[int, int]]) -> ClusterStatus:
    """Return the state with only these nodes, each with the given `(incarnation, seq)`."""
    nodes = {i: state.node(i)._replace(last_report=report) for i, report in reports.items()}
    return dataclasses.replace(state, nodes=nodes)


def sight(**changes: Any) -> NodeState:
    base = NodeState(
        "n1",
        ME,
        100.0,
        pacemaker=WHOLE,
        poll=ClusterPoll(read_at=99.0),
        corosync=CorosyncStatus(links={2: True}),
        history=ClusterHistory(seen_nodes=frozenset({"n1", "n2"}), last_roles={"eip": "stopped"}),
    )
    return with_fields(base, **changes)


def with_view(**changes: Any) -> ClusterView:
    return with_fields(WHOLE, **changes)


def test_a_whole_cluster_suspects_nobody() -> None:
    assert find_lost_peers(sight()) == frozenset()


def test_a_link_that_is_down_suspects_its_node_while_pacemaker_still_waits() -> None:
    assert find_lost_peers(sight(corosync__links={2: False})) == {"n2"}


def test_a_member_lost_without_a_word_is_suspected_whatever_the_links_say() -> None:
    view = with_view(membership__members=("n1",), membership__lost=frozenset({"n2"}))
    assert find_lost_peers(sight(pacemaker=view)) == {"n2"}
    assert find_lost_peers(sight(pacemaker=view, corosync__links=None)) == {"n2"}


def test_a_clean_leave_is_not_suspected() -> None:
    view = with_view(membership__members=("n1",), membership__shut_down=frozenset({"n2"}))
    assert find_lost_peers(sight(pacemaker=view, corosync__links={2: False})) == frozenset()


def test_a_peer_never_seen_is_suspected_only_if_pacemaker_expects_it_up() -> None:
    never = sight(history__seen_nodes=frozenset({"n1"}), corosync__links={2: False})
    assert find_lost_peers(never) == frozenset()
    expected = with_view(membership__members=("n1",), membership__lost=frozenset({"n2"}))
    assert find_lost_peers(dataclasses.replace(never, pacemaker=expected)) == {"n2"}


@pytest.mark.parametrize(
    ("word", "role", "pacemaker", "expected"),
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
def test_the_resource_agents_word_goes_before_pacemakers_view(
    word: str | None, role: str | None, pacemaker: str, expected: str
) -> None:
    words = {} if word is None else {"eip": LastAction(word, 98.0)}
    roles = {} if role is None else {"eip": role}
    s = sight(last_actions=words, pacemaker=with_view(state=pacemaker), history__last_roles=roles)
    assert get_resource_state(s, "eip") == expected


def test_a_failure_from_before_the_last_start_is_over() -> None:
    """Pacemaker could not be read since: what it said then is not about this start."""
    words, roles = {"eip": LastAction("started", 99.0)}, {"eip": "failed"}
    for read_at, state in ((98.9, "started"), (99.1, "failed")):
        s = sight(last_actions=words, history__last_roles=roles, poll__read_at=read_at)
        assert get_resource_state(s, "eip") == state


def test_pacemaker_is_believed_only_when_it_goes_on_saying_that_nothing_runs() -> None:
    words = {"eip": LastAction("started", 50.0)}
    assert get_resource_state(sight(last_actions=words), "eip") == "started"
    for since, state in ((83.0, "stopped"), (90.0, "started")):
        s = sight(last_actions=words, history__shown_stopped_since={"eip": since})
        assert get_resource_state(s, "eip") == state


def test_a_node_that_joins_again_still_runs_what_it_ran() -> None:
    joining = with_view(state="pending", resources__roles={"eip": "stopped"})
    own = sight(last_actions={"eip": LastAction("started", 50.0)}, pacemaker=joining)
    watched = sight(pacemaker=joining, history__last_roles={"eip": "started"})
    assert get_resource_state(own, "eip") == get_resource_state(watched, "eip") == "started"


def test_a_resource_that_ran_before_pacemaker_went_away_is_unknown() -> None:
    gone = sight(pacemaker=with_view(state="offline"), history__last_roles={"eip": "started"})
    assert get_resource_state(gone, "eip") == "unknown"


def test_a_claim_is_pending_until_the_status_says_that_it_is_ours() -> None:
    assert list_pending_claims(sight(), {"eip": "starting"}) == ("eip",)
    assert list_pending_claims(sight(), {"eip": "started"}) == ("eip",)
    assert list_pending_claims(sight(arbiter__status=status(PEER)), {"eip": "started"}) == ("eip",)
    assert list_pending_claims(sight(arbiter__status=status(None)), {"eip": "started"}) == ("eip",)
    assert list_pending_claims(sight(arbiter__status=status(ME)), {"eip": "started"}) == ()
    assert list_pending_claims(sight(arbiter__status=status(PEER)), {"eip": "stopped"}) == ()


def test_what_is_watched_as_it_is_claims_nothing_that_the_holder_runs_in_sight() -> None:
    both = with_view(resources__running_on={"eip": frozenset({"n1", "n2"})})
    clone = sight(arbiter__status=status(PEER), pacemaker=both)
    assert list_pending_claims(clone, {"eip": "started"}) == ()
    for change in (
        {"corosync__links": {2: False}},
        {"pacemaker": with_view(resources__running_on={"eip": frozenset({"n1"})})},
        {"last_actions": {"eip": LastAction("started", 50.0)}},
        {"arbiter__status": status(None)},
    ):
        assert list_pending_claims(with_fields(clone, **change), {"eip": "started"}) == ("eip",)


def test_a_start_is_a_claim_whatever_pacemaker_can_be_read_to_say() -> None:
    s = sight(last_actions={"eip": LastAction("starting", 99.0)}, pacemaker=ClusterView())
    assert get_resource_state(s, "eip") == "starting"
    assert list_pending_claims(s, {"eip": "starting"}) == ("eip",)


@pytest.mark.parametrize(
    ("claimed_for", "suspects", "seconds"),
    [
        (29.9, (), 0.25),
        (30.0, (), 1.0),
        (299.0, (), 1.0),
        (300.0, (), 10.0),
        (300.0, ("n2",), 1.0),
    ],
)
def test_a_claim_that_nothing_answers_is_repeated_ever_more_rarely(
    claimed_for: float, suspects: tuple[str, ...], seconds: float
) -> None:
    got = choose_report_interval(sight(), SETTINGS, frozenset(suspects), ("eip",), claimed_for)
    assert got == seconds


@pytest.mark.parametrize(
    ("changes", "seconds"),
    [
        ({}, 1.0),
        ({"pacemaker": with_view(resources__running_on={"eip": frozenset({"n2"})})}, 10.0),
        ({"pacemaker": with_view(state="offline")}, 10.0),
        ({"pending_cleanups": frozenset()}, 10.0),
    ],
)
def test_a_refused_start_keeps_the_node_alert_while_the_service_runs_nowhere(
    changes: dict[str, Any], seconds: float
) -> None:
    s = with_fields(sight(pending_cleanups=frozenset({"eip"})), **changes)
    assert choose_report_interval(s, SETTINGS, frozenset(), ()) == seconds


def test_red_health_is_told_only_by_a_view_of_now() -> None:
    red = sight(pacemaker=with_view(health_failures=("Pacemaker node health is red",)))
    assert list_health_failures(red) == ("Pacemaker node health is red",)
    assert list_health_failures(with_fields(red, errors__cluster_poll="no answer")) == ()


def test_red_health_in_spite_of_which_pacemaker_runs_the_service_makes_no_node_unfit() -> None:
    why = ("Pacemaker node health is red",)
    asked = sight(
        pacemaker=with_view(health_failures=why),
        readiness__checked_at=99.0,
        readiness__ignored_health_failures=why,
    )
    assert list_health_failures(asked) == ()
    assert list_health_failures(with_fields(asked, readiness__ignored_health_failures=())) == why
    long_ago = asked.now - PLACEMENT_MAX_AGE_SECONDS - 1
    assert list_health_failures(with_fields(asked, readiness__checked_at=long_ago)) == why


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
def test_the_cadence_follows_the_trouble(
    changes: dict[str, Any], suspects: tuple[str, ...], pending: tuple[str, ...], seconds: float
) -> None:
    got = choose_report_interval(sight(**changes), SETTINGS, frozenset(suspects), pending)
    assert got == seconds


def report(**changes: Any) -> NodeReport:
    base = NodeReport(
        cluster_id="classic",
        node_name="n1",
        instance_id=ME,
        availability_zone="eu-central-1a",
        incarnation=1,
        seq=5,
        observed_at_ms=1,
        next_report_within_ms=10_000,
        cause="heartbeat",
        pacemaker=PacemakerStatus("online", "n1", True, "two_node", ("n1", "n2")),
        resources={"eip": ResourceState("started", 5)},
    )
    return with_fields(base, **changes)


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, "heartbeat"),
        ({"awaiting": ("eip",)}, "claim"),
        ({"resources": {"eip": ResourceState("stopped", 0)}}, "release"),
        ({"resources": {"eip": ResourceState("failed", 0)}}, "resource"),
        ({"suspects": (Suspect("n2", 0),)}, "membership"),
        ({"pacemaker": PacemakerStatus("online", "n1", True, "two_node", ("n1",))}, "membership"),
        ({"public_ips": ("203.0.113.7",)}, "health"),
        ({"failing": ("x",)}, "health"),
        ({"request": RequestProgress("o1", "seen")}, "operator"),
        ({"request": RequestProgress("o1", "seen"), "awaiting": ("eip",)}, "claim"),
    ],
)
def test_a_report_says_the_weightiest_reason(changes: dict[str, Any], expected: str) -> None:
    assert classify_cause(report(), report(**changes)) == expected
    assert (news_of(report()) != news_of(report(**changes))) == (expected != "heartbeat")


def test_time_that_passes_is_no_news() -> None:
    later = report(
        seq=6,
        observed_at_ms=999,
        resources={"eip": ResourceState("started", 9_000)},
        suspects=(Suspect("n2", 7_000),),
    )
    assert news_of(report(suspects=(Suspect("n2", 0),))) == news_of(later)


@pytest.mark.parametrize(
    ("known", "read_at", "unheard"),
    [((1, 4), 104.0, True), ((1, 4), 102.0, False), ((1, 5), 104.0, False), (None, 104.0, False)],
    ids=["taken, and not in the state", "read too early", "arrived", "not of this control plane"],
)
def test_a_report_that_hangs_on_its_way_is_seen_in_the_state(
    known: tuple[int, int] | None, read_at: float, *, unheard: bool
) -> None:
    last = {PEER: (1, 1)} if known is None else {ME: known}
    s = sight(arbiter__status=with_reports(status(), last), arbiter__read_at=read_at)
    assert is_report_undelivered(s, report(), accepted_at=100.0) is unheard


def test_an_old_view_does_not_say_that_a_resource_is_stopped() -> None:
    """Pacemaker may have started it since, and `stopped` would give its address away."""
    assert get_resource_state(sight(), "eip") == "stopped"
    assert get_resource_state(sight(errors__cluster_poll="crm_mon hangs"), "eip") == "unknown"


def test_an_address_whose_service_has_failed_behind_a_cut_is_given_up_once() -> None:
    view = with_view(
        resources__top_level={"eip": "web"},
        resources__failed_groups=frozenset({"web"}),
        membership__lost=frozenset({"n2"}),
    )
    down = sight(
        pacemaker=view,
        last_actions={"eip": LastAction("started", 10.0)},
        history__fully_started_at={"eip": 20.0},
    )
    assert get_resource_state(down, "eip") == "failed"
    less: list[dict[str, Any]] = [
        {"history__fully_started_at": {"eip": 5.0}},  # it has not served since it came
        {"pacemaker": dataclasses.replace(view, is_in_transition=True)},
        {"pacemaker": with_fields(view, membership__lost=frozenset())},
        {"errors__cluster_poll": "no answer"},
    ]
    for changes in less:
        assert get_resource_state(with_fields(down, **changes), "eip") == "started"
