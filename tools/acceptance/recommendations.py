"""The settings that the report recommends, derived from the measured times."""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import dataclass, replace

from tools.acceptance.checks import Result
from tools.acceptance.validation import validate_ec2_read_seconds

# The product's default. A test verifies that this copy is current.
EC2_READ_SECONDS = 5

_NO_VALID_VALUE = "No valid value is large enough for this account. Please open an issue."


@dataclass(frozen=True, slots=True)
class Recommendation:
    """The recommended value of a setting. `value` is None if no value can be recommended."""

    name: str
    default: int
    value: int | None
    reason: str


@dataclass(frozen=True, slots=True)
class _Formula:
    """How a setting is calculated: the longest measured time, plus `margin`.

    Attributes:
        check_ids: The checks that measure the time.
        key: The entry of `Result.values` that contains the time.
    """

    name: str
    default: int
    check_ids: tuple[str, ...]
    key: str
    margin: int


_FORMULAS = (
    # The arbiter retries a call that times out, so the timeout need not cover the slowest call.
    _Formula(
        "EC2_READ_SECONDS", EC2_READ_SECONDS, margin=1, key="median",
        check_ids=("associate", "associate_node", "dry_run_time", "replace_route"),
    ),
)  # fmt: skip


def recommend_settings(results: Mapping[str, Result]) -> list[Recommendation]:
    """Return a recommendation for each setting.

    One run cannot establish a maximum, so each value exceeds the measured time. No value is below
    the default, and the product accepts every value.
    """
    return [_recommend(formula, results) for formula in _FORMULAS]


def require_valid_setting(result: Result) -> Result:
    """Return the result, marked as unexpected if no valid setting covers the measured time."""
    for formula in _FORMULAS:
        if _NO_VALID_VALUE in _recommend(formula, {result.id: result}).reason:
            message = f"{result.message}. {formula.name}: {_NO_VALID_VALUE}"
            return replace(result, message=message, status="unexpected")
    return result


def _recommend(formula: _Formula, results: Mapping[str, Result]) -> Recommendation:
    relevant = [results[check_id] for check_id in formula.check_ids if check_id in results]
    measured = [result for result in relevant if result.values]
    if not measured:
        status = relevant[0].status if relevant else "skipped"
        reason = f"Not measured (`{formula.check_ids[0]}`: {status})."
        return Recommendation(formula.name, formula.default, None, reason)
    slowest = max(measured, key=lambda result: result.values[formula.key] or 0)
    longest = slowest.values[formula.key] or 0
    value = max(formula.default, math.ceil(longest + formula.margin))
    error = validate_ec2_read_seconds(value)
    reason = f"Must cover {longest:.2f} s (`{slowest.id}`)"
    reason += f" plus {formula.margin} s."
    if error:
        reason += f" The value {value} is invalid: {error}. {_NO_VALID_VALUE}"
    return Recommendation(formula.name, formula.default, None if error else value, reason)
