"""Runs the first seeds of the simulation. `python -m tests.simulation` runs any number."""

from __future__ import annotations

import pytest

from tests.simulation.digests import FAST_SEEDS, describe_changes, read_digests
from tests.simulation.setups import make_setup
from tests.simulation.world import Result, run


@pytest.fixture(scope="module")
def results() -> list[Result]:
    return [run(make_setup(seed)) for seed in FAST_SEEDS]


def test_seeds_violate_no_invariant(results: list[Result]) -> None:
    violations = {r.setup.seed: r.violations[:2] for r in results if r.violations}
    assert not violations, "see python -m tests.simulation --first SEED --seeds 1"


def test_failover_is_valid_while_the_report_of_a_crm_mon_recovery_is_in_transit() -> None:
    assert not run(make_setup(400090)).violations


def test_seeds_match_their_recorded_digests(results: list[Result]) -> None:
    changes = describe_changes(results, read_digests())
    assert not changes, changes
