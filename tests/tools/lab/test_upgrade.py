"""Tests how the upgrade suite compares a mixed state with the previous release."""

from __future__ import annotations

import pytest

from tools.lab.scenarios.results import Result
from tools.lab.scenarios.upgrade import SUITE

VALUES = {"downtime_seconds": 2, "restarts": 1, "ip_moves": 1, "fenced_nodes": 0, "lost_writes": 0}


@pytest.mark.parametrize(
    ("old", "new", "is_ok"),
    [
        ({}, {"downtime_seconds": 4.9, "restarts": 0}, True),
        ({}, {"downtime_seconds": 5.1}, False),
        ({"downtime_seconds": 0}, {"downtime_seconds": 0.1}, False),
        ({}, {"restarts": 2}, False),
        ({}, {"ip_moves": 2}, False),
        ({}, {"fenced_nodes": 1}, False),
        ({}, {"failed_requests": 1}, False),
        ({}, {"lost_writes": 1}, False),
    ],
)
def test_outcome_must_not_be_worse_than_the_baseline(
    old: dict[str, float], new: dict[str, float], *, is_ok: bool
) -> None:
    result = Result("new-stack.merge", "web", values=VALUES | new)
    SUITE.compare([Result("baseline.merge", "web", values=VALUES | old), result])
    assert result.ok is is_ok


@pytest.mark.parametrize("fault", ["takeover", "merge-and-loss"])
@pytest.mark.parametrize(("downtime_seconds", "is_ok"), [(7.9, True), (8.1, False)])
def test_recovery_from_an_aws_outage_may_take_six_seconds_longer(
    fault: str, downtime_seconds: float, *, is_ok: bool
) -> None:
    values = VALUES | {"downtime_seconds": downtime_seconds}
    result = Result(f"new-stack.{fault}", "web", values=values)
    SUITE.compare([Result(f"baseline.{fault}", "web", values=VALUES), result])
    assert result.ok is is_ok


def test_scenario_fails_without_the_baseline_of_its_variant() -> None:
    result = Result("new-stack.merge", "web", values=VALUES)
    SUITE.compare([Result("baseline.merge", "overlay", values=VALUES), result])
    assert result.failures
