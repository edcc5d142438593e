"""Reduces a failing setup by removing faults for as long as the same invariant still fails."""

from __future__ import annotations

import dataclasses

from tests.simulation.setups import Setup
from tests.simulation.world import run

MAX_RUNS = 250


def get_violated_checks(violations: list[str]) -> set[str]:
    """Return the names of the invariants in these violation messages."""
    return {text.split(" s: ", 1)[1].split(":", 1)[0] for text in violations}


def shrink(setup: Setup, violations: list[str]) -> Setup:
    """Return a setup that violates the same invariant with fewer faults and background errors."""
    violated = get_violated_checks(violations)
    runs = 0

    def still_fails(candidate: Setup) -> bool:
        nonlocal runs
        runs += 1
        return runs <= MAX_RUNS and bool(violated & get_violated_checks(run(candidate).violations))

    without_errors = dataclasses.replace(setup, base_error_rates={})
    if still_fails(without_errors):
        setup = without_errors
    size = max(1, len(setup.faults) // 2)
    while size:
        index = 0
        while index < len(setup.faults):
            fewer = setup.faults[:index] + setup.faults[index + size :]
            candidate = dataclasses.replace(setup, faults=fewer)
            if still_fails(candidate):
                setup = candidate
            else:
                index += size
        size //= 2
    return setup
