"""Fixtures for the tests of the acceptance test."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.tools.acceptance.emulated_account import EmulatedAccount, start_account


@pytest.fixture
def account(tmp_path: Path) -> Iterator[EmulatedAccount]:
    with start_account(tmp_path) as started:
        yield started
