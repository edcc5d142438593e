"""Compares the seeds that `make test` does not run with their recorded digests."""

from __future__ import annotations

import pytest

from tests.simulation.digests import FAST_SEEDS, RECORDED_SEEDS, describe_changes, read_digests
from tests.simulation.setups import make_setup
from tests.simulation.world import run


@pytest.mark.timeout(1800)
def test_remaining_seeds_match_their_recorded_digests() -> None:
    remaining = [run(make_setup(seed)) for seed in RECORDED_SEEDS if seed not in FAST_SEEDS]
    changes = describe_changes(remaining, read_digests())
    assert not changes, changes
