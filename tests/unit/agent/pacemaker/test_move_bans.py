"""Tests when an agent removes the ban of a failover request."""

from __future__ import annotations

import re
from datetime import datetime
from typing import Any

import pytest
from eip_agent.node_state import NodeState

from tests.support.agent.builders import PEER, status
from tests.support.agent.requests import (
    BANS_ME,
    BUSY,
    PROMOTABLE,
    UNBAN,
    RequestDriver,
    state_with_ban,
    state_with_request,
)

ENDED: dict[str, Any] = {"arbiter__status": status()}


def old_node_state(now: float, **changes: Any) -> NodeState:
    """Return the state of n1 while request o0 moves the service to n2."""
    defaults: dict[str, Any] = {
        "arbiter__status": status(request_id="o0", request_target=PEER),
        "pacemaker__resources__move_bans": BANS_ME,
    }
    return state_with_request(now, **defaults | changes)


@pytest.mark.parametrize(
    "failure",
    [
        {"pacemaker__membership__online": frozenset({"n1"})},
        {"pacemaker__resources__failed_starts": frozenset({("web", "n2")})},
    ],
    ids=["target is offline", "start failed on the target"],
)
def test_failure_of_the_target_removes_the_ban_during_a_transition(failure: dict[str, Any]) -> None:
    assert RequestDriver().run(old_node_state(0, **PROMOTABLE, **failure), dc_state=BUSY) == [UNBAN]


@pytest.mark.parametrize(
    "changes",
    [
        {"pacemaker__resources__failed_starts": frozenset({("web", "n1"), ("other", "n2")})},
        {"arbiter__read_at": -1.0, **ENDED},
        {"arbiter__read_at": 0.5, **ENDED},
        {"arbiter__status": None},
        {"errors__cluster_poll": "timed out", **ENDED},
    ],
    ids=["unrelated failures", "no AWS", "lagging status", "no status", "no view"],
)
def test_old_node_keeps_the_ban_without_evidence_of_its_end(changes: dict[str, Any]) -> None:
    states = (old_node_state(now, **changes) for now in range(30))
    assert RequestDriver().run(*states, dc_state=BUSY) == []


def test_ended_request_removes_the_ban_during_a_transition_without_a_promotable_clone() -> None:
    states = old_node_state(0), old_node_state(3, **ENDED)
    assert RequestDriver().run(*states, dc_state=BUSY) == [UNBAN]


@pytest.mark.parametrize(("now", "dc_state"), [(120, "S_IDLE"), (121, BUSY)])
def test_cancel_with_a_promotable_clone_waits_for_a_limited_time(now: int, dc_state: str) -> None:
    driver = RequestDriver()
    driver.run(state_with_request(**PROMOTABLE))
    canceled = (state_with_ban(each, **PROMOTABLE, **ENDED) for each in range(1, now))
    assert driver.run(*canceled, dc_state=BUSY) == []
    assert driver.run(state_with_ban(now, **PROMOTABLE, **ENDED), dc_state=dc_state) == [UNBAN]


@pytest.mark.parametrize("fault", [{"arbiter__read_at": 0.0}, {"errors__publish": "timed out"}])
def test_target_removes_the_ban_after_ten_seconds_without_aws(fault: dict[str, Any]) -> None:
    driver = RequestDriver()
    driver.run(state_with_request())
    assert driver.run(state_with_ban(9, **fault), dc_state=BUSY) == []
    assert driver.run(state_with_ban(10, **fault), dc_state=BUSY) == [UNBAN]


def test_ban_expires_after_ten_minutes_and_is_not_renewed() -> None:
    driver = RequestDriver()
    before = int(driver.pacemaker.time())
    driver.run(state_with_request())
    (end,) = re.findall(r' end="([^"]+)"', driver.pacemaker.calls[0])
    assert before <= datetime.fromisoformat(end).timestamp() - 600 <= driver.pacemaker.time()
    assert driver.run(*(state_with_ban(now) for now in range(1, 10)), dc_state=BUSY) == []


def test_idle_cluster_keeps_the_ban_for_ten_seconds() -> None:
    driver = RequestDriver()
    assert driver.run(old_node_state(0), old_node_state(9)) == []
    assert driver.run(old_node_state(10)) == [UNBAN]


def test_expired_ban_is_deleted_once() -> None:
    expired = (old_node_state(now, pacemaker__resources__move_bans={}) for now in (600, 601))
    assert RequestDriver().run(old_node_state(0), *expired) == [UNBAN]


def test_new_ban_is_not_mistaken_as_expired_before_the_next_poll() -> None:
    driver = RequestDriver()
    driver.run(state_with_request(1))
    assert driver.run(state_with_request(2, poll__read_at=0.9)) == []


def test_failed_removal_is_repeated() -> None:
    driver = RequestDriver()
    driver.pacemaker.error = "timed out"
    assert driver.run(*map(old_node_state, (0, 10, 11))) == [UNBAN, UNBAN]
