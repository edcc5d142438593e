"""Fixtures for all simulation tests."""

from __future__ import annotations

import gc
from collections.abc import Iterator

import pytest

from tests.simulation.cases import parametrize_cases
from tests.simulation.world import GC_THRESHOLDS


@pytest.fixture(autouse=True, scope="module")
def _reduce_garbage_collection() -> Iterator[None]:
    thresholds = gc.get_threshold()
    gc.set_threshold(*GC_THRESHOLDS)
    yield
    gc.set_threshold(*thresholds)


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Run only the first case of each scenario in this folder."""
    parametrize_cases(metafunc, slice(1))
