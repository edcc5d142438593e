"""Replaces the commands that the agent finds on PATH."""

from __future__ import annotations

import os
import tempfile
from pathlib import Path

import pytest


class FakeCommands:
    """A directory of shell scripts that is first on this process's PATH until the test ends."""

    def __init__(self, parent: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self._directory = Path(tempfile.mkdtemp(prefix="bin-", dir=parent))
        monkeypatch.setenv("PATH", str(self._directory), prepend=os.pathsep)

    def install(self, name: str, script: str) -> None:
        """Make the command `name` run a shell script."""
        path = self._directory / name
        path.write_text(f"#!/bin/sh\n{script}\n")
        path.chmod(0o755)
