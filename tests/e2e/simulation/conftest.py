"""Applies the simulation's fixtures and hooks to the longer simulation tests in this folder."""

from __future__ import annotations

import pytest

from tests.simulation.cases import parametrize_cases
from tests.simulation.conftest import _reduce_garbage_collection  # noqa: F401


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Run every case of a scenario, except for a first case that `make test` has already run."""
    is_in_make_test = metafunc.function.__module__.startswith("tests.simulation.")
    parametrize_cases(metafunc, slice(1 if is_in_make_test else 0, None))
