"""The share of the simulation that runs in CI; `make sim` runs as much as one likes."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.simulation.digests import RECORDED_SEEDS, describe_changes, read_digests
from tests.simulation.mutants import MUTANTS, catch, caught_by
from tests.simulation.setup import make_setup
from tests.simulation.world import Result, run

SEEDS = 25
TESTS = Path(__file__).parents[1]


@pytest.fixture(scope="module")
def results() -> list[Result]:
    return [run(make_setup(seed)) for seed in range(1, SEEDS + 1)]


def test_no_invariant_breaks(results: list[Result]) -> None:
    broken = {r.setup.seed: r.violations[:2] for r in results if r.violations}
    assert not broken, "see python -m tests.simulation --first SEED --seeds 1"


def test_failover_is_valid_while_the_report_of_a_crm_mon_recovery_is_in_transit() -> None:
    assert not run(make_setup(400090)).violations


def test_seeds_match_their_recorded_digests(results: list[Result]) -> None:
    changes = describe_changes(results, read_digests())
    assert not changes, changes


@pytest.mark.timeout(1800)
def test_remaining_seeds_match_their_recorded_digests() -> None:
    remaining = [run(make_setup(seed)) for seed in RECORDED_SEEDS if seed > SEEDS]
    changes = describe_changes(remaining, read_digests())
    assert not changes, changes


def test_the_runs_were_worth_their_time(results: list[Result]) -> None:
    """Enough happened that the invariants had something to judge."""
    grants = {rule for result in results for rule in result.moves}
    assert {"R020", "R050", "R060", "R061", "R070"} <= grants
    assert sum(result.injected.total() for result in results) > 10 * SEEDS
    assert sum(result.happened.total() for result in results) > 100 * SEEDS


def test_a_seed_is_the_same_in_another_process() -> None:
    """Nothing but the seed decides: neither this process's past nor the order of its sets."""
    here = run(make_setup(7), keep_timeline=True)
    script = (
        "from tests.simulation.setup import make_setup\nfrom tests.simulation.world import run\n"
        "print('\\n'.join(run(make_setup(7), keep_timeline=True).timeline))"
    )
    for hash_seed in ("1", "2"):
        environment = {
            **os.environ,
            "PYTHONHASHSEED": hash_seed,
            "PYTHONPATH": os.pathsep.join(sys.path),
        }
        there = subprocess.run(
            [sys.executable, "-c", script],
            env=environment,
            cwd=TESTS.parent,
            check=True,
            capture_output=True,
            text=True,
        )
        assert there.stdout.splitlines() == "\n".join(here.timeline).splitlines()


@pytest.mark.parametrize("name", [mutant.name for mutant in MUTANTS])
def test_a_planted_bug_is_caught(name: str) -> None:
    """By a seed, of its scene if it has one, that passes without the bug."""
    seeds = caught_by().get(name, ())
    assert any(catch(name, seed) for seed in seeds), "`make sim-mutants` looks for other seeds"
