"""Tests that the model of the lease passes its checks, and that Spin finds its planted bugs."""

from __future__ import annotations

import re

import pytest

from tests.support.prerequisites import require
from tools.spec.model import SMALL_LEASE_CHECKS, LeaseCheck
from tools.spec.spin import LEASE_MODEL, find_missing_tools

# Each name appears in only one of the model's two assertions.
TWO_VOTES, RUNNING_SERVICES = "is_counted", "has_services"
RESTART = LeaseCheck("restart", restarts=1)
CASES_BY_BUG = {
    "BUG_EARLY_EXPIRY": (RESTART, TWO_VOTES),
    "BUG_FORCE": (LeaseCheck("lost reports"), TWO_VOTES),
    "BUG_NEW_TABLE": (LeaseCheck("lost table", lost_tables=1), TWO_VOTES),
    "BUG_READ_SET": (LeaseCheck("stalled decision", stall=True, restarts=1), TWO_VOTES),
    "BUG_EMPTY_BALLOT": (RESTART, TWO_VOTES),
    "BUG_NEW_RING": (LeaseCheck("membership change", restarts=1, rings=2), TWO_VOTES),
    "BUG_REUSED_BALLOT": (LeaseCheck("stale reads", restarts=1, stale=True), TWO_VOTES),
    "BUG_RECALL": (LeaseCheck("recall", recall=True), RUNNING_SERVICES),
    "BUG_PENDING_RETURN": (LeaseCheck("recall", recall=True, restarts=1), RUNNING_SERVICES),
}


@pytest.fixture(autouse=True)
def _require_spin() -> None:
    require("spin and gcc", available=not find_missing_tools())


@pytest.mark.parametrize("check", SMALL_LEASE_CHECKS, ids=lambda check: check.name)
def test_model_reaches_its_goals_without_a_violation(check: LeaseCheck) -> None:
    assert not check.run().violation


def test_check_fails_when_a_goal_is_unreachable() -> None:
    assert LeaseCheck("no recall", ("vote", "recall")).run().violation == "did not reach recall"


@pytest.mark.parametrize("bug", CASES_BY_BUG)
def test_planted_bug_violates_the_expected_property(bug: str) -> None:
    check, variable = CASES_BY_BUG[bug]
    assert variable in check.run(bug).violation


def test_every_planted_bug_and_goal_has_a_check() -> None:
    model = LEASE_MODEL.read_text()
    assert set(re.findall(r"BUG_\w+", model)) == set(CASES_BY_BUG)
    goals = {goal for check in SMALL_LEASE_CHECKS for goal in check.goals}
    assert set(re.findall(r"^ +REACH\((\w+)", model, re.MULTILINE)) == goals
