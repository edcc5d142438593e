"""Runs the first seeds of the simulation. `python -m tests.simulation` runs any number."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.simulation.digests import FAST_SEEDS, describe_changes, read_digests
from tests.simulation.setups import make_setup
from tests.simulation.world import Result, run

TESTS = Path(__file__).parents[1]


@pytest.fixture(scope="module")
def results() -> list[Result]:
    return [run(make_setup(seed)) for seed in FAST_SEEDS]


def test_no_invariant_breaks(results: list[Result]) -> None:
    broken = {r.setup.seed: r.violations[:2] for r in results if r.violations}
    assert not broken, "see python -m tests.simulation --first SEED --seeds 1"


def test_failover_is_valid_while_the_report_of_a_crm_mon_recovery_is_in_transit() -> None:
    assert not run(make_setup(400090)).violations


def test_seeds_match_their_recorded_digests(results: list[Result]) -> None:
    changes = describe_changes(results, read_digests())
    assert not changes, changes


def test_the_runs_were_worth_their_time(results: list[Result]) -> None:
    """Enough happened that the invariants had something to judge."""
    grants = {rule for result in results for rule in result.moves}
    assert {"R020", "R050", "R060", "R061", "R070"} <= grants
    assert sum(result.injected.total() for result in results) > 10 * len(results)
    assert sum(result.error_counts.total() for result in results) > 100 * len(results)


def test_a_seed_is_the_same_in_another_process() -> None:
    """Nothing but the seed decides: neither this process's past nor the order of its sets."""
    here = run(make_setup(7), keep_timeline=True)
    script = (
        "from tests.simulation.setups import make_setup\nfrom tests.simulation.world import run\n"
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
