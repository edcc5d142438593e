"""Tests how the agent moves a resource to this node for an operator's failover request."""

from __future__ import annotations

import dataclasses
from typing import Any

import pytest
from eip_agent.node_state import NodeState, Placement

from tests.support.agent.builders import ME, PEER, status
from tests.support.agent.records import with_fields
from tests.support.agent.requests import (
    BAN,
    BANS_ME,
    BANS_PEER,
    BUSY,
    PROMOTABLE,
    RUNNING_ON_PEER,
    UNBAN,
    RequestDriver,
    state_with_ban,
    state_with_request,
)

BANNED, UNKNOWN = {"eip": Placement(False, reason="a ban")}, {"eip": Placement(reason="too slow")}
STARTED: dict[str, Any] = {
    "history__last_roles": {"eip": "started"},
    "pacemaker__resources__roles": {"eip": "started", "app": "started"},
}
START_FAILED: dict[str, Any] = {
    "pacemaker__resources__failed_starts": frozenset({("app", "n1"), ("web", "n1")})
}
DEPENDENT_FAILED: dict[str, Any] = {
    "pacemaker__resources__failed_starts": frozenset({("app", "n1")})
}
MONITOR_FAILED: dict[str, Any] = {"pacemaker__resources__failed_here": frozenset({"app"})}


def run_steps(
    *snapshots: NodeState, error: str = "", dc_state: str = "S_IDLE"
) -> tuple[list[str], str]:
    """Run a step for each snapshot, and return the commands and the final progress."""
    driver = RequestDriver()
    driver.pacemaker.error = error
    return driver.run(*snapshots, dc_state=dc_state), driver.progress


def test_slow_move_changes_the_cib_only_at_its_beginning_and_end() -> None:
    """Only the DC shows this transition, as is the case during notifications."""
    driver = RequestDriver()
    moving = (state_with_ban(now, forecast__placements=BANNED) for now in range(1, 300))
    assert driver.run(state_with_request(), *moving, dc_state=BUSY) == [BAN]
    assert driver.progress.startswith("moving")
    assert driver.run(state_with_ban(300, arbiter__status=status(ME))) == [UNBAN]


def test_restarted_agent_continues_the_move_without_a_cib_change() -> None:
    commands, progress = run_steps(state_with_ban(0, force=True), state_with_ban(1, force=True))
    assert commands == []
    assert progress.startswith("moving")


@pytest.mark.parametrize(
    "changes",
    [
        {"pacemaker__resources__incomplete_groups": frozenset({"web"})},
        {"pacemaker__resources__roles": {"eip": "started", "app": "starting"}},
        {"pacemaker__resources__stopping": frozenset({"app"})},
        {"pacemaker__resources__move_bans": BANS_ME},
        {"services__by_resource": {}},
    ],
    ids=["incomplete group", "starting", "stopping", "moving away", "unknown service"],
)
def test_request_is_done_only_when_the_whole_service_runs_locally(changes: dict[str, Any]) -> None:
    driver = RequestDriver()
    driver.run(state_with_request(), *(state_with_ban(now, **STARTED | changes) for now in (1, 2)))
    assert driver.progress.startswith("moving")
    driver.run(state_with_ban(3, **STARTED), state_with_ban(4, **STARTED))
    assert driver.progress.startswith("done")


def test_result_waits_up_to_ten_seconds_for_the_end_of_the_transition() -> None:
    driver = RequestDriver()
    driver.run(*(state_with_ban(now, **STARTED) for now in range(10)), dc_state=BUSY)
    assert driver.progress.startswith("moving")
    driver.run(state_with_ban(10, **STARTED), dc_state=BUSY)
    assert driver.progress.startswith("done")


def test_move_of_a_promotable_clone_waits_for_an_idle_dc_and_a_new_prediction() -> None:
    driver = RequestDriver()
    busy = (state_with_request(now, **PROMOTABLE) for now in range(60))
    assert driver.run(*busy, dc_state=BUSY) == []
    assert driver.run(state_with_request(60, forecast__checked_at=58.0, **PROMOTABLE)) == []
    assert driver.run(state_with_request(61, **PROMOTABLE)) == [BAN]


def test_move_begins_only_after_the_ban_of_a_replaced_request_is_removed() -> None:
    driver = RequestDriver()
    banned = (state_with_request(now, pacemaker__resources__move_bans=BANS_ME) for now in range(3))
    assert driver.run(*banned) == [UNBAN]
    assert driver.run(state_with_request(3)) == [BAN]


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"forecast__placements": BANNED}, "a ban"),
        ({"forecast__placements": UNKNOWN}, "the move may fail and needs --force: too slow"),
        (START_FAILED, "web failed on n1 earlier and needs a cleanup"),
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
        {"forecast__checked_at": -1.0},
        {"forecast__checked_at": 0.0, "forecast__placements": UNKNOWN},
    ],
    ids=["queried before the request", "queried while the node joined"],
)
def test_request_waits_for_a_slow_scheduler(before: dict[str, Any]) -> None:
    """The wait covers an outdated query (9 s), a pause (10 s) and a new query (9 s)."""
    waiting = (state_with_request(now, **before) for now in range(28))
    commands, progress = run_steps(*waiting, state_with_request(28, forecast__checked_at=19.0))
    assert (commands, progress) == ([BAN], "moving: waiting for Pacemaker to move the resource")


def test_request_fails_after_a_minute_without_scheduler_response() -> None:
    silent = (state_with_request(now, forecast__checked_at=-1.0) for now in range(61))
    assert run_steps(*silent) == ([], "failed: Pacemaker's scheduler has not responded")


@pytest.mark.parametrize(
    ("next_state", "reason"),
    [
        (state_with_ban(1, **START_FAILED), "app failed on n1"),
        (
            state_with_ban(1, pacemaker__resources__exit_reasons={"app": "why"}, **START_FAILED),
            "app failed on n1: why",
        ),
        (state_with_ban(15), "Pacemaker does not run eip, app on n1"),
    ],
)
def test_failed_move_is_cleared_and_not_retried(next_state: NodeState, reason: str) -> None:
    assert run_steps(state_with_request(), next_state, state_with_request(20)) == (
        [BAN, UNBAN],
        f"failed: {reason}",
    )


@pytest.mark.parametrize(("dc_state", "fails_at"), [("S_IDLE", 3), (BUSY, 61)])
def test_monitor_failure_fails_the_request_unless_a_restart_succeeds(
    dc_state: str, fails_at: int
) -> None:
    driver = RequestDriver()
    crashed = (state_with_ban(now, **MONITOR_FAILED) for now in range(1, fails_at))
    driver.run(state_with_request(), *crashed, dc_state=dc_state)
    assert driver.progress.startswith("moving")
    driver.run(state_with_ban(fails_at, **MONITOR_FAILED), dc_state=dc_state)
    assert driver.progress == "failed: app failed on n1"


@pytest.mark.parametrize(("before", "commands"), [({}, [UNBAN]), (DEPENDENT_FAILED, [])])
def test_only_a_new_failure_of_a_dependent_resource_ends_the_move(
    before: dict[str, Any], commands: list[str]
) -> None:
    driver = RequestDriver()
    assert driver.run(state_with_request(**PROMOTABLE, **before)) == [BAN]
    assert (
        driver.run(state_with_ban(1, **PROMOTABLE, **DEPENDENT_FAILED), dc_state=BUSY) == commands
    )


def test_monitor_failure_from_before_the_move_does_not_fail_the_request() -> None:
    states = (
        state_with_request(**MONITOR_FAILED),
        *(state_with_ban(now, **MONITOR_FAILED) for now in (1, 5)),
    )
    assert run_steps(*states)[1].startswith("moving")


def test_move_begins_when_pacemaker_is_online_again() -> None:
    offline = state_with_request(pacemaker=dataclasses.replace(RUNNING_ON_PEER, state="offline"))
    assert run_steps(offline)[0] == []
    assert run_steps(offline, state_with_request(5))[0] == [BAN]


def test_move_error_is_reported_as_truncated_printable_text() -> None:
    assert (
        run_steps(state_with_request(), error="no\away" + 200 * "!")[1]
        == "failed: cibadmin: exit status 1: no way" + 89 * "!"
    )


def test_force_clears_restrictions_once_and_overrides_only_an_inconclusive_result() -> None:
    view = with_fields(
        RUNNING_ON_PEER, state="standby", resources__banned_here={"web": frozenset({"app"})}
    )
    still_banned = [
        state_with_request(now, force=True, pacemaker=view, forecast__placements=BANNED)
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
        *still_banned, state_with_request(3, force=True, forecast__placements=UNKNOWN)
    )[0] == [
        *clear_commands,
        BAN,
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
    first, second = (
        state_with_request(now, arbiter__status=both, forecast__placements=allowed)
        for now in range(2)
    )
    driver = RequestDriver()
    assert driver.run(first) == [BAN], "the second move must first see the ban of the first"
    assert driver.run(with_fields(second, pacemaker__resources__move_bans=BANS_PEER)) == [BAN]
    driver.run(with_fields(second, pacemaker__resources__failed_starts=frozenset({("vip", "n1")})))
    assert driver.progress == "failed: vip failed on n1"


def test_only_a_forced_request_moves_a_service_whose_resources_are_unknown() -> None:
    unknown: dict[str, Any] = {"services__error": "KeyError", "services__read_at": -1.0}

    commands, progress = run_steps(*(state_with_request(now, **unknown) for now in range(20)))
    assert commands == []
    assert progress.endswith("the move needs --force: KeyError")

    commands, _ = run_steps(*(state_with_request(now, force=True, **unknown) for now in (0, 1)))
    assert BAN in commands


def test_forced_request_ends_although_the_service_was_never_observed() -> None:
    unknown = STARTED | {"services__error": "KeyError", "services__by_resource": {}}
    _, progress = run_steps(*(state_with_ban(now, force=True, **unknown) for now in range(3)))
    assert progress.startswith("done")


def test_forced_request_does_not_move_a_running_service_to_a_red_node_without_a_forecast() -> None:
    red: dict[str, Any] = {"pacemaker__health_problems": ("red",), "forecast__placements": UNKNOWN}
    states = (state_with_request(now, force=True, **red) for now in range(20))

    commands, progress = run_steps(*states)

    assert BAN not in commands
    assert progress.startswith("failed: the node's health is red")


N3_UNREACHABLE: dict[str, Any] = {
    "pacemaker__membership__members": ("n1", "n2", "n3"),
    "pacemaker__membership__node_ids": {"n1": 1, "n2": 2, "n3": 3},
    "history__seen_nodes": frozenset({"n2", "n3"}),
    "corosync__links": {2: True, 3: False},
}


@pytest.mark.parametrize(
    ("changes", "commands"),
    [
        ({"pacemaker__unclean": frozenset({"n3"})}, []),
        ({"pacemaker__unclean": frozenset({"n2"})}, [BAN]),
        ({**N3_UNREACHABLE, "pacemaker__may_fence": True}, []),
        (N3_UNREACHABLE, [BAN]),
    ],
)
def test_running_service_is_not_stopped_while_another_node_must_be_fenced(
    changes: dict[str, Any], commands: list[str]
) -> None:
    assert run_steps(state_with_request(**changes))[0] == commands
