"""Runs the first seeds of the simulation. `python -m tests.simulation` runs any number."""

from __future__ import annotations

from tests.simulation.setups import make_setup
from tests.simulation.world import run


def test_seeds_violate_no_invariant() -> None:
    results = [run(make_setup(seed)) for seed in range(1, 6)]
    violations = {r.setup.seed: r.violations[:2] for r in results if r.violations}
    assert not violations, "see python -m tests.simulation --first SEED --seeds 1"


def test_failover_is_valid_while_the_report_of_a_crm_mon_recovery_is_in_transit() -> None:
    assert not run(make_setup(400090)).violations
