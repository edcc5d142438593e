"""Replaces or hides the commands that the agent finds on PATH."""

from __future__ import annotations

import os
import tempfile
from pathlib import Path

import pytest


class FakeCommands:
    """A directory of shell scripts that is first on this process's PATH until the test ends."""

    def __init__(self, parent: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self._directory = Path(tempfile.mkdtemp(prefix="bin-", dir=parent))
        self._monkeypatch = monkeypatch
        monkeypatch.setenv("PATH", str(self._directory), prepend=os.pathsep)

    def install(self, name: str, script: str) -> None:
        """Make the command `name` run a shell script."""
        path = self._directory / name
        path.write_text(f"#!/bin/sh\n{script}\n")
        path.chmod(0o755)

    def hide(self, name: str) -> None:
        """Remove the command `name` from PATH, even if it is installed on this machine."""
        (self._directory / name).unlink(missing_ok=True)
        directories = [self._mirror_without(name, Path(entry)) for entry in os.get_exec_path()]
        self._monkeypatch.setenv("PATH", os.pathsep.join(map(str, directories)))

    def _mirror_without(self, name: str, directory: Path) -> Path:
        """Return a directory that has every command of `directory` except `name`."""
        if not os.access(directory / name, os.F_OK):
            return directory
        links = Path(tempfile.mkdtemp(dir=self._directory))
        for command in directory.iterdir():
            if command.name != name:
                (links / command.name).symlink_to(command)
        return links
