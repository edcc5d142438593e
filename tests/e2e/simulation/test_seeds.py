"""Runs the seeds that follow those of tests/simulation/test_simulation.py."""

from __future__ import annotations

import pytest

from tests.simulation.setups import make_setup
from tests.simulation.world import Result, run

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(1800)]


@pytest.fixture(scope="module")
def results() -> list[Result]:
    return [run(make_setup(seed)) for seed in range(6, 76)]


def test_seeds_violate_no_invariant(results: list[Result]) -> None:
    assert not {r.setup.seed: r.violations[:2] for r in results if r.violations}


def test_seeds_cover_the_main_rules_and_inject_enough_faults(results: list[Result]) -> None:
    """The invariant checks would pass trivially if little happened in the runs."""
    grants = {rule for result in results for rule in result.moves}
    assert {"R020", "R050", "R060", "R061", "R070"} <= grants
    assert sum(result.injected.total() for result in results) > 10 * len(results)
    assert sum(result.error_counts.total() for result in results) > 100 * len(results)
