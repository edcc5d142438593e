"""A clean checkout of what is in this folder now, to build releases from."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

from tests.e2e.deploy.emulator import ROOT

_AUTHOR = ("-c", "user.name=test", "-c", "user.email=test@eip-arbiter.invalid")


def checkout(folder: Path) -> Path:
    """A clone in which all is committed that would be committed here."""
    git("clone", "--quiet", str(ROOT), str(folder), at=ROOT)
    listed = git("ls-files", "-z", "-m", "-o", "--exclude-standard", at=ROOT)
    for name in filter(None, listed.split("\0")):
        if (ROOT / name).exists():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, folder / name)
        else:
            (folder / name).unlink(missing_ok=True)
    commit(folder)
    return folder


def commit(folder: Path) -> None:
    """Commits all that differs in a clone."""
    git("add", "--all", at=folder)
    git(*_AUTHOR, "commit", "--quiet", "--allow-empty", "--message", "as it is now", at=folder)


def git(*arguments: str, at: Path) -> str:
    """What git prints in a folder."""
    return subprocess.run(
        ["git", "-C", at, *arguments], check=True, capture_output=True, text=True, timeout=60
    ).stdout
