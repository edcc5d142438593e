"""Tests that a delayed route change, which is a fault, ends before the recovery phase starts."""

from __future__ import annotations

from tests.simulation.setups import make_setup
from tests.simulation.world import run

SLOW_CALL_SEED = 6441
"""In this seed, a stalled invocation sends a slow ReplaceRoute call just before the faults end."""


def test_timed_out_route_change_does_not_disturb_the_recovery_phase() -> None:
    assert run(make_setup(SLOW_CALL_SEED)).violations == []
