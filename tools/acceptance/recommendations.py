"""The settings that the report recommends, derived from the measured times."""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import dataclass, replace

from tools.acceptance.checks import Result
from tools.acceptance.validation import validate_setting

# The product's defaults. A test verifies that these copies are current.
EC2_READ_SECONDS = 5
START_TIMEOUT_SECONDS = 60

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
    """How a setting is calculated: `factor` times the longest measured time, plus `margin`.

    Attributes:
        step: The value is rounded up to a multiple of this.
        check_ids: The checks that measure the time.
        key: The entry of `Result.values` that contains the time.
    """

    name: str
    default: int
    step: int
    check_ids: tuple[str, ...]
    key: str
    margin: int
    factor: int = 2


_FORMULAS = (
    # The arbiter retries a call that times out, so the timeout need not cover the slowest call.
    _Formula(
        "EC2_READ_SECONDS", EC2_READ_SECONDS, step=1, factor=1, margin=1, key="median",
        check_ids=("associate", "associate_node", "dry_run_time", "replace_route"),
    ),
    _Formula(
        "start timeout", START_TIMEOUT_SECONDS, step=10, margin=20,
        check_ids=("ipv4_outage",), key="associate",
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
    longest = slowest.values[formula.key]
    if longest is None:
        waited = slowest.waited[formula.key]
        minimum = formula.factor * waited + formula.margin
        reason = f"Must exceed {minimum:.0f} s: `{slowest.id}` timed out at {waited:.0f} s. "
        reason += "The exact value is unknown. Please open an issue."
        return Recommendation(formula.name, formula.default, None, reason)
    minimum = formula.factor * longest + formula.margin
    value = max(formula.default, math.ceil(minimum / formula.step) * formula.step)
    error = validate_setting(formula.name, value)
    reason = f"Must cover {'twice ' if formula.factor > 1 else ''}{longest:.2f} s (`{slowest.id}`)"
    reason += f" plus {formula.margin} s."
    if error:
        reason += f" The value {value} is invalid: {error}. {_NO_VALID_VALUE}"
    return Recommendation(formula.name, formula.default, None if error else value, reason)
