"""Provides an offline cluster to the scheduler tests."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.agent.offline_cluster import OfflineCluster


@pytest.fixture
def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> OfflineCluster:
    return OfflineCluster(tmp_path, monkeypatch)
