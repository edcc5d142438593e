"""Helpers that build releases from a temporary clone of the working tree."""

from __future__ import annotations

import os
import re
import runpy
import shutil
import subprocess
import sys
from pathlib import Path

from eip_agent import __version__

from tests import ROOT
from tests.deploy.emulator import SAM
from tests.support.prerequisites import require

PREVIOUS_VERSION, OLDEST_VERSION = "0.10.0", "0.9.0"
COMMITS = {PREVIOUS_VERSION: "534d171c", OLDEST_VERSION: "4e13c8e2"}
"""The commit of each release from which an upgrade is tested."""
_AUTHOR = ("-c", "user.name=test", "-c", "user.email=test@eip-arbiter.invalid")


def build_release(source: Path, folder: Path, *extra: str) -> subprocess.CompletedProcess[str]:
    """Run the command behind `make release` in a clone, with the SAM CLI of this working tree."""
    require(".venv-sam (make .venv-sam/.ok)", available=SAM.exists())
    for tool in ("dpkg-deb", "rpmbuild"):
        require(tool, available=shutil.which(tool) is not None)
    return subprocess.run(
        [sys.executable, "-m", "tools.release", folder, "--sam", SAM, *extra],
        cwd=source,
        env={name: value for name, value in os.environ.items() if name != "PYTHONPATH"},
        capture_output=True,
        text=True,
        check=False,
        timeout=400,
    )


def set_release_date(clone: Path, date: str) -> Path:
    """Commit `date` as the current version's date in the changelog, and return the clone."""
    changelog = clone / "CHANGELOG.md"
    heading = rf"^(## {re.escape(__version__)}) .*$"
    text, count = re.subn(heading, rf"\1 ({date})", changelog.read_text(), flags=re.MULTILINE)
    assert count == 1
    changelog.write_text(text)
    commit(clone)
    return clone


def read_output(*command: str | Path) -> str:
    result = subprocess.run(command, check=True, capture_output=True, text=True, timeout=60)
    return result.stdout


def read_files(folder: Path) -> dict[str, bytes]:
    return {
        str(path.relative_to(folder)): path.read_bytes()
        for path in folder.rglob("*")
        if path.is_file()
    }


def clone_working_tree(folder: Path) -> Path:
    """Clone the repository, and commit the working tree's uncommitted changes in the clone."""
    run_git("clone", "--quiet", str(ROOT), str(folder), cwd=ROOT)
    changed = run_git("ls-files", "-z", "-m", "-o", "--exclude-standard", cwd=ROOT)
    for name in filter(None, changed.split("\0")):
        if (ROOT / name).exists():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, folder / name)
        else:
            (folder / name).unlink(missing_ok=True)
    commit(folder)
    return folder


def export_previous_release(folder: Path, version: str = PREVIOUS_VERSION) -> Path:
    """Write the source code of an earlier release to a new folder, and return the folder."""
    command = ["git", "-C", str(ROOT), "archive", COMMITS[version]]
    archive = subprocess.run(command, capture_output=True, check=False, timeout=60)
    require("the Git history (git fetch --unshallow)", available=archive.returncode == 0)
    folder.mkdir()
    subprocess.run(["tar", "-x", "-C", folder], input=archive.stdout, check=True, timeout=60)
    return folder


def commit(folder: Path) -> None:
    """Commit all changes in a clone."""
    run_git("add", "--all", cwd=folder)
    run_git(*_AUTHOR, "commit", "--quiet", "--allow-empty", "--message", "Test changes", cwd=folder)


def run_git(*arguments: str, cwd: Path) -> str:
    """Run git in a directory and return its output."""
    return subprocess.run(
        ["git", "-C", cwd, *arguments], check=True, capture_output=True, text=True, timeout=60
    ).stdout


def build_from(checkout: Path, version: str) -> bytes:
    """Build the installer as `pipx install ./cli` does in a checkout."""
    layout = runpy.run_path(str(checkout / "node_agent/packaging/layout.py"))
    return bytes(layout["build_installer"](version))
