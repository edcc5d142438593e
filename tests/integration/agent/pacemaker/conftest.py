"""A node whose CIB is in a file, for each test."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.agent.offline_cluster import Files


@pytest.fixture
def files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Files:
    return Files(tmp_path, monkeypatch)
