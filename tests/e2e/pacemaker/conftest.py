"""Fixtures for tests that run Pacemaker's real tools on CIB files, without a cluster or root."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from tests.support.agent.doctor_runner import DoctorRunner
from tests.support.agent.fixtures import commands, node
from tests.support.agent.offline_cluster import OfflineCluster
from tests.support.prerequisites import require

__all__ = ["commands", "node"]

TOOLS = ("cibadmin", "crm_attribute", "crm_mon", "crm_resource", "crm_simulate", "crm_verify")


@pytest.fixture(autouse=True, scope="session")
def _require_pacemaker() -> None:
    for tool in TOOLS:
        require(tool, available=shutil.which(tool) is not None)


@pytest.fixture
def doctor(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> DoctorRunner:
    return DoctorRunner(tmp_path, monkeypatch)


@pytest.fixture
def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> OfflineCluster:
    return OfflineCluster(tmp_path, monkeypatch)
