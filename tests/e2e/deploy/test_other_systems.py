"""Tests for a workstation that has a source archive, but no Linux, git or dpkg."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from tests import ROOT
from tests.support.prerequisites import require
from tools.source_tree import copy_project


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a copy of the project. The folder `bin` next to it has the only available programs."""
    folder = tmp_path_factory.mktemp("workstation")
    (folder / "bin").mkdir()
    for name in ("awk", "gzip", "make"):
        (folder / "bin" / name).symlink_to(str(shutil.which(name, path=os.defpath)))
    (folder / "bin/uname").write_text("#!/bin/sh\necho Darwin\n")
    (folder / "bin/uname").chmod(0o755)
    require(".venv-sam (make .venv-sam/.ok)", available=(ROOT / ".venv-sam/.ok").exists())
    copy = copy_project(folder / "My Project")
    (copy / ".venv-sam").symlink_to(ROOT / ".venv-sam")
    return copy


def run(project: Path, *command: str, status: int = 0) -> str:
    """Run a command in the project, check its exit status, and return its output."""
    result = subprocess.run(
        command,
        cwd=project,
        env={"PATH": str(project.parent / "bin")},
        capture_output=True,
        text=True,
        check=False,
        timeout=300,
    )
    assert result.returncode == status, result.stdout + result.stderr
    return result.stdout + result.stderr


@pytest.mark.parametrize("target", ["demo", "test"])
def test_make_says_that_the_target_needs_linux(project: Path, target: str) -> None:
    assert f'"make {target}" needs Linux' in run(project, "make", target, status=2)


def test_make_lists_the_targets(project: Path) -> None:
    assert "\nacceptance  Test in your AWS account" in run(project, "make")


def test_acceptance_starts_with_only_the_packages_of_the_sam_cli(project: Path) -> None:
    assert "Resources to create" in run(project, "make", "--old-file=.venv-sam/.ok", "acceptance")


def test_debian_package_builds_without_dpkg_and_git(project: Path) -> None:
    require("dpkg-deb", available=shutil.which("dpkg-deb") is not None)
    build = (".venv-sam/bin/python", "node_agent/packaging/build.py", "dist", "--only=deb")
    package = run(project, *build).strip()
    assert b"./usr/lib/eip-agent/" in subprocess.check_output(["dpkg-deb", "--contents", package])
