"""The browser fixture for the dashboard tests."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from selenium.webdriver import Chrome

from tests.support.chromium import chromium
from tests.support.prerequisites import require


def pytest_runtest_setup(item: pytest.Item) -> None:
    """Skip a browser test if a required program is missing, or fail the test in CI."""
    if item.get_closest_marker("browser") is None:
        return
    for name in ("chromium", "chromedriver"):
        require(name, available=shutil.which(name) is not None)


@pytest.fixture
def browser(tmp_path: Path) -> Iterator[Chrome]:
    driver = chromium(tmp_path / "profile")
    yield driver
    driver.quit()
