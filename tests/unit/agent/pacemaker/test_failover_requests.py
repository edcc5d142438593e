"""Tests how the agent moves a resource to this node for an operator's failover request."""

from __future__ import annotations

import dataclasses
from typing import Any

import pytest
from eip_agent.pacemaker.actions import FailoverRequests
from eip_agent.state import NodeState, Placement

from tests.support.agent.builders import (
    ME,
    PEER,
    FakeCrmResource,
    build_node_state,
    status,
    with_view,
)
from tests.support.agent.records import with_fields

MOVE = "--move --resource web --lifetime PT10S --node n1 --force"
CLEARS = ["--clear --resource web --node n2", "--clear --resource web --node n1"]
BANNED, UNKNOWN = {"eip": Placement(False, reason="a ban")}, {"eip": Placement(reason="too slow")}
RUNNING_ON_PEER = with_view(
    membership__quorate=True,
    resources__top_level={"eip": "web"},
    resources__running_on={"eip": frozenset({"n2"})},
)


def state_with_request(now: float = 0.0, *, force: bool = False, **changes: Any) -> NodeState:
    request = status(
        PEER, request_id="o1", request_target=ME, request_until_ms=5_000, request_force=force
    )
    times = dict.fromkeys(
        ("now", "arbiter__read_at", "poll__read_at", "readiness__checked_at"), now
    )
    base = build_node_state(
        arbiter__status=request,
        pacemaker=RUNNING_ON_PEER,
        readiness__placements={"eip": Placement(True)},
        **times,
    )
    return with_fields(base, **changes)


def run_steps(*snapshots: NodeState, error: str = "") -> tuple[list[str], str]:
    """Run a step for each snapshot, and return the commands and the final progress."""
    pacemaker = FakeCrmResource()
    pacemaker.error = error
    requests = FailoverRequests(pacemaker.run, pacemaker.run)
    for snapshot in snapshots:
        requests.step(snapshot, 1_000)
    progress = requests.progress
    return pacemaker.calls, f"{progress.state}: {progress.detail}" if progress else ""


def test_top_level_resource_is_moved_and_constraints_are_cleared_when_request_ends() -> None:
    assert run_steps(
        state_with_request(),
        state_with_request(1),
        state_with_request(2, arbiter__status=status(ME)),
    ) == (
        [MOVE, *CLEARS],
        "",
    )


@pytest.mark.parametrize(("unfinished", "state"), [({"web"}, "moving"), (set(), "done")])
def test_request_is_done_only_when_whole_group_runs_locally(
    unfinished: set[str], state: str
) -> None:
    view = with_fields(RUNNING_ON_PEER, resources__incomplete_groups=frozenset(unfinished))
    started = state_with_request(1, pacemaker=view, history__last_roles={"eip": "started"})
    assert run_steps(state_with_request(), started)[1].startswith(state)


def test_constraints_are_renewed_during_a_slow_stop() -> None:
    stopping = with_fields(RUNNING_ON_PEER, resources__running_on={}, is_in_transition=True)
    later = (
        state_with_request(now, pacemaker=stopping, readiness__placements=UNKNOWN)
        for now in range(1, 31)
    )
    commands, progress = run_steps(state_with_request(), *later)
    assert commands == [MOVE] + 10 * ["--ban --resource web --lifetime PT10S --node n2", MOVE]
    assert progress.startswith("moving")


def test_promoted_instance_is_banned_only_if_preference_has_no_effect() -> None:
    idle = with_fields(RUNNING_ON_PEER, resources__promotable=frozenset({"web"}))
    busy, prefer = dataclasses.replace(idle, is_in_transition=True), MOVE.removesuffix(" --force")
    assert run_steps(*(state_with_request(now, pacemaker=busy) for now in range(10)))[0] == 4 * [
        prefer
    ]
    without_effect = [
        *(state_with_request(now, pacemaker=idle) for now in range(7)),
        state_with_request(9, pacemaker=busy),
    ]
    ban = "--ban --resource web --lifetime PT10S --node n2"
    assert run_steps(*without_effect)[0] == [prefer, prefer, MOVE, ban, MOVE]
    assert run_steps(without_effect[0], error="already active")[0][:2] == [prefer, MOVE]


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"readiness__placements": BANNED}, "a ban"),
        ({"readiness__placements": UNKNOWN}, "the move may fail and needs --force: too slow"),
        ({"poll__read_at": -1.0}, "cannot read the Pacemaker status"),
        ({"errors__cluster_poll": "timed out"}, "cannot read the Pacemaker status"),
        ({"arbiter__read_at": -6.0}, "cannot reach AWS"),
        ({"errors__publish": "throttled"}, "cannot reach AWS"),
    ],
)
def test_blocked_request_fails_without_running_any_command(
    changes: dict[str, Any], reason: str
) -> None:
    assert run_steps(*(state_with_request(now, **changes) for now in range(16))) == (
        [],
        f"failed: {reason}",
    )


@pytest.mark.parametrize(
    "before",
    [
        {"readiness__checked_at": -1.0},
        {"readiness__checked_at": 0.0, "readiness__placements": UNKNOWN},
    ],
    ids=["queried before the request", "queried while the node joined"],
)
def test_request_waits_for_a_slow_scheduler(before: dict[str, Any]) -> None:
    """The wait covers an outdated query (9 s), a pause (10 s) and a new query (9 s)."""
    waiting = (state_with_request(now, **before) for now in range(28))
    commands, progress = run_steps(*waiting, state_with_request(28, readiness__checked_at=19.0))
    assert (commands, progress) == ([MOVE], "moving: waiting for Pacemaker to move the resource")


def test_request_fails_after_a_minute_without_scheduler_response() -> None:
    silent = (state_with_request(now, readiness__checked_at=-1.0) for now in range(61))
    assert run_steps(*silent) == ([], "failed: Pacemaker's scheduler has not responded")


@pytest.mark.parametrize(
    ("next_state", "reason"),
    [
        (state_with_request(1, readiness__placements=BANNED), "a ban"),
        (state_with_request(15), "Pacemaker has been idle for 15 s"),
    ],
)
def test_failed_move_is_cleared_and_not_retried(next_state: NodeState, reason: str) -> None:
    assert run_steps(state_with_request(), next_state, state_with_request(20)) == (
        [MOVE, *CLEARS],
        f"failed: {reason}",
    )


@pytest.mark.parametrize("role", ["stopped", "started"], ids=["lost", "done and undone"])
def test_move_is_repeated_when_a_join_discards_its_constraints(role: str) -> None:
    commands, _ = run_steps(
        state_with_request(),
        state_with_request(1, history__last_roles={"eip": role}),
        state_with_request(3),
    )
    assert commands.count(MOVE) == 2


def test_move_begins_when_pacemaker_is_online_again() -> None:
    offline = state_with_request(pacemaker=dataclasses.replace(RUNNING_ON_PEER, state="offline"))
    assert run_steps(offline)[0] == []
    assert run_steps(offline, state_with_request(5))[0] == [MOVE]


def test_move_error_is_reported_as_truncated_printable_text() -> None:
    assert (
        run_steps(state_with_request(), error="no\nway" + 200 * "!")[1]
        == "failed: no way" + 114 * "!"
    )


def test_force_clears_restrictions_once_and_overrides_only_an_inconclusive_result() -> None:
    view = with_fields(
        RUNNING_ON_PEER, state="standby", resources__banned_here={"web": frozenset({"app"})}
    )
    still_banned = [
        state_with_request(now, force=True, pacemaker=view, readiness__placements=BANNED)
        for now in range(3)
    ]
    clear_commands = [
        "--cleanup --resource web --node n1",
        "--clear --resource app --node n1",
        "--delete --name standby --lifetime forever --node n1",
        "--delete --name standby --lifetime reboot --node n1",
    ]
    assert run_steps(*still_banned)[0] == clear_commands
    assert run_steps(
        *still_banned, state_with_request(3, force=True, readiness__placements=UNKNOWN)
    )[0] == [
        *clear_commands,
        MOVE,
    ]


@pytest.mark.parametrize(("target", "until_ms"), [(PEER, 5_000), (ME, 999)])
def test_request_is_ignored_if_expired_or_for_another_node(target: str, until_ms: int) -> None:
    request = status(PEER, request_id="o1", request_target=target, request_until_ms=until_ms)
    assert run_steps(state_with_request(arbiter__status=request))[0] == []


def test_concurrent_requests_both_run_and_the_failure_is_reported() -> None:
    eip = state_with_request().failover_requests["eip"]
    vip = dataclasses.replace(eip, resource="vip", request_id="o2")
    both = dataclasses.replace(status(), addresses={"eip": eip, "vip": vip})
    allowed = dict.fromkeys(both.addresses, Placement(True))
    next_state = state_with_request(
        1, arbiter__status=both, readiness__placements={**allowed, "vip": BANNED["eip"]}
    )
    commands, progress = run_steps(
        state_with_request(arbiter__status=both, readiness__placements=allowed), next_state
    )
    assert (commands[:2], progress) == ([MOVE, MOVE.replace("web", "vip")], "failed: a ban")
    unchanged = (
        state_with_request(now, arbiter__status=both, readiness__placements=allowed)
        for now in range(3)
    )
    assert run_steps(*unchanged)[0] == commands[:2], "each request has its own renewal timer"


def test_forced_move_waits_without_idle_timeout_while_the_peer_has_the_vote() -> None:
    refused = [
        state_with_request(now, force=True, quorum_vote__state="refused") for now in range(60)
    ]
    cleanup = "--cleanup --resource web --node n1"
    assert run_steps(*refused) == ([cleanup], "seen: none")
    voting = state_with_request(61, force=True, quorum_vote__state="lent")
    assert run_steps(*refused, voting)[0] == [cleanup, MOVE]
