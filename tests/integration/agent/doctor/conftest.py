"""The doctor before Pacemaker's real tools, with a CIB of each test."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.agent.doctor_runner import Doctored


@pytest.fixture
def doctored(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Doctored:
    return Doctored(tmp_path, monkeypatch)
