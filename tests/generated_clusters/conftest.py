"""Requires Pacemaker's tools for the tests in this folder."""

from __future__ import annotations

import shutil

import pytest

from tests.generated_clusters.oracle import TOOLS
from tests.support.prerequisites import require


@pytest.fixture(autouse=True, scope="session")
def _require_pacemaker() -> None:
    for tool in TOOLS:
        require(tool, available=shutil.which(tool) is not None)
