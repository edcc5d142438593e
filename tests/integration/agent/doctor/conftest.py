"""Fixtures for the doctor's tests."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.agent.doctor_runner import DoctorRunner


@pytest.fixture
def doctor(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> DoctorRunner:
    return DoctorRunner(tmp_path, monkeypatch)
