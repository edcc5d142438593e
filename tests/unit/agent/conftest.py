"""Speeds up the agent's tests in virtual time."""

from collections.abc import Iterator

import pytest

from tests.support.agent.speedups import use_fast_copies


@pytest.fixture(autouse=True, scope="module")
def _use_fast_copies() -> Iterator[None]:
    with use_fast_copies():
        yield
