"""Releases as `make release` builds them, from a clean checkout of what is in this folder now."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from eip_agent import __version__

from tests.e2e.deploy.checkout import commit
from tests.e2e.deploy.emulator import SAM
from tests.support.prerequisites import require


def release(source: Path, folder: Path, *more: str) -> subprocess.CompletedProcess[str]:
    """What `make release` runs, but for the place of `sam`."""
    require(".venv-sam (make .venv-sam/.ok)", available=SAM.exists())
    for tool in ("dpkg-deb", "rpmbuild"):
        require(tool, available=shutil.which(tool) is not None)
    return subprocess.run(
        [sys.executable, "-m", "tools.release", folder, "--sam", SAM, *more],
        cwd=source,
        env={name: value for name, value in os.environ.items() if name != "PYTHONPATH"},
        capture_output=True,
        text=True,
        check=False,
        timeout=200,
    )


def dated(clone: Path, date: str) -> Path:
    """The clone with one more commit, in which the changelog has this date for the version."""
    changelog = clone / "CHANGELOG.md"
    heading = rf"^(## {re.escape(__version__)}) .*$"
    text, found = re.subn(heading, rf"\1 ({date})", changelog.read_text(), flags=re.MULTILINE)
    assert found == 1
    changelog.write_text(text)
    commit(clone)
    return clone


def output(*command: str | Path) -> str:
    done = subprocess.run(command, check=True, capture_output=True, text=True, timeout=60)
    return done.stdout


def files(folder: Path) -> dict[str, bytes]:
    return {
        str(path.relative_to(folder)): path.read_bytes()
        for path in folder.rglob("*")
        if path.is_file()
    }
