"""Each limit rejects a faulty measurement, and a known defect excuses only its own check."""

from __future__ import annotations

from dataclasses import fields, replace
from typing import Any

import pytest

from tests.cluster.harness.checks import (
    Limits,
    Measurements,
    Violation,
    find_limit_violations,
    is_move_during_merge,
    list_evaluated_limits,
)
from tests.cluster.harness.scenario import Case, KnownDefect, KnownDefectError

LIMITS = Limits(32, lost_writes=20, moves=1, restarts=1, fenced_nodes=1, down_alerts=1)
AT_THE_LIMITS = Measurements(32, lost_writes=20, moves=1, restarts=1, fenced_nodes=1, down_alerts=1)
UNNOTICED = Measurements(0, lost_writes=0, moves=0, restarts=0, fenced_nodes=0, down_alerts=0)
LIMIT_NAMES = [field.name for field in fields(Limits)]
DEFECT = KnownDefect("The IP does not move", "downtime_seconds")


def list_failed_checks(measurements: Measurements, limits: Limits, **changes: Any) -> list[str]:
    return [each.check for each in find_limit_violations(replace(measurements, **changes), limits)]


def test_measurements_within_their_limits_are_accepted() -> None:
    assert list_failed_checks(AT_THE_LIMITS, LIMITS) == []
    assert list_failed_checks(UNNOTICED, Limits()) == []


@pytest.mark.parametrize("name", LIMIT_NAMES)
def test_measurement_above_its_limit_is_rejected(name: str) -> None:
    changes = {name: getattr(LIMITS, name) + 1}
    assert list_failed_checks(AT_THE_LIMITS, LIMITS, **changes) == [name]


def test_downtime_of_170_seconds_is_rejected_if_11_seconds_are_usual() -> None:
    assert list_failed_checks(AT_THE_LIMITS, LIMITS, downtime_seconds=11) == []
    assert list_failed_checks(AT_THE_LIMITS, LIMITS, downtime_seconds=170) == ["downtime_seconds"]


def test_default_limit_rejects_any_gap() -> None:
    assert list_failed_checks(UNNOTICED, Limits(), downtime_seconds=0.01) == ["downtime_seconds"]


def test_missing_down_alert_is_rejected() -> None:
    assert list_failed_checks(AT_THE_LIMITS, LIMITS, down_alerts=0) == ["down_alerts"]


def test_limit_counts_as_evaluated_only_if_it_had_something_to_check() -> None:
    web = replace(UNNOTICED, lost_writes=None, fenced_nodes=None)
    assert list_evaluated_limits(web, Limits()) == {"no_gap", "moves", "restarts"}
    assert list_evaluated_limits(AT_THE_LIMITS, LIMITS) == set(LIMIT_NAMES) - {"down_alerts"}


@pytest.mark.parametrize(
    ("defect", "checks", "expected"),
    [
        (None, ["downtime_seconds"], AssertionError),
        (DEFECT, ["downtime_seconds"], KnownDefectError),
        (DEFECT, ["lost_writes"], AssertionError),
        (DEFECT, ["downtime_seconds", "lost_writes"], AssertionError),
    ],
)
def test_only_the_named_check_counts_as_the_known_defect(
    defect: KnownDefect | None, checks: list[str], expected: type[AssertionError]
) -> None:
    case = Case("web", LIMITS, known_defect=defect)
    with pytest.raises(AssertionError) as raised:
        case.raise_for([Violation(check, "too high") for check in checks])
    assert raised.type is expected


def test_case_with_known_defect_raises_nothing_once_it_is_fixed() -> None:
    """The strict expected failure then fails the test, until its entry is removed."""
    Case("web", LIMITS, known_defect=DEFECT).raise_for([])


HEALED_AT = 100.0


def test_one_move_to_the_rejoining_node_just_after_a_partition_is_accepted() -> None:
    assert is_move_during_merge([(102.0, "n2")], [102.1, 102.2], "n2", HEALED_AT)


@pytest.mark.parametrize(
    ("moves", "failures"),
    [
        pytest.param([(99.9, "n2")], [], id="move during the partition"),
        pytest.param([(97.0, "n2"), (102.0, "n2")], [], id="move during and after the partition"),
        pytest.param([(111.0, "n2")], [], id="late move"),
        pytest.param([(102.0, "n3")], [], id="move to another node"),
        pytest.param([(102.0, "n2"), (104.0, "n1")], [], id="two moves"),
        pytest.param([(102.0, "n2")], [98.0], id="gap during the partition"),
        pytest.param([(102.0, "n2")], [102.1, 115.0], id="long gap"),
        pytest.param([], [102.0], id="gap without a move"),
    ],
)
def test_other_disruptions_around_a_merge_are_rejected(
    moves: list[tuple[float, str]], failures: list[float]
) -> None:
    assert not is_move_during_merge(moves, failures, "n2", HEALED_AT)
