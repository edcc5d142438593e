"""Half of the seeds in CI. pytest-xdist can give `test_odd_seeds.py` to another worker."""

from __future__ import annotations

import pytest

from tests.generated_clusters.runs import CI_SEEDS, check_seed, list_coverage_errors

SEEDS = CI_SEEDS[1::2]


@pytest.mark.parametrize("seed", SEEDS)
def test_cluster_violates_no_property(seed: int) -> None:
    violations = check_seed(seed).violations
    assert not violations, f"Run: python -m tests.generated_clusters --seeds 1 --first {seed}"


@pytest.mark.timeout(900)  # The results are cached, unless this test runs alone.
def test_seeds_are_usable_and_evaluate_every_property() -> None:
    assert not list_coverage_errors([check_seed(seed) for seed in SEEDS])
