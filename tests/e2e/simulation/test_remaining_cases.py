"""Runs the scenarios of tests/simulation with the seeds and variants that `make test` omits."""

from __future__ import annotations

import importlib
from collections.abc import Callable

import pytest

from tests import ROOT
from tests.simulation.cases import get_case_arguments

pytestmark = pytest.mark.nightly


def find_scenarios() -> dict[str, Callable[..., None]]:
    """Return the simulation's tests that have several cases, by name."""
    scenarios = {}
    for path in sorted((ROOT / "tests/simulation").glob("test_*.py")):
        module = importlib.import_module(f"tests.simulation.{path.stem}")
        for name, test in vars(module).items():
            if name.startswith("test_") and get_case_arguments(test):
                assert name not in scenarios, f"two scenarios are named {name}"
                scenarios[name] = test
    assert scenarios
    return scenarios


# pytest collects every test function in a module's namespace.
globals().update(find_scenarios())
