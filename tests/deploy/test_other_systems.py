"""Tests for a workstation that lacks Linux, git, dpkg or a supported version of Python."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from tests import ROOT
from tests.support.prerequisites import require
from tools.source_tree import copy_project

BUILD = (".venv-sam/bin/python", "node_agent/packaging/build.py", "dist")


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a copy of the project. The folder `bin` next to it has the only available programs."""
    folder = tmp_path_factory.mktemp("workstation")
    (folder / "bin").mkdir()
    for name in ("awk", "make"):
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


def test_installer_builds_with_only_python(project: Path) -> None:
    with zipfile.ZipFile(run(project, *BUILD, "--only=sh").strip()) as installer:
        assert "tree/usr/lib/eip-agent/eip-agent.pyz" in installer.namelist()


def test_debian_package_build_names_the_missing_program(project: Path) -> None:
    assert run(project, *BUILD, "--only=deb", status=1).startswith("dpkg-deb is missing")


@pytest.mark.parametrize(("stamp", "minor"), [(".venv/.dev", 15), (".venv-sam/.ok", 13)])
def test_unsupported_python_is_refused_and_the_suggested_retry_works(
    tmp_path: Path, stamp: str, minor: int
) -> None:
    project, programs = tmp_path / "project", tmp_path / "bin"
    (project / "tools/requirements").mkdir(parents=True)
    for name in ("Makefile", ".python-version"):
        shutil.copy(ROOT / name, project)
    for name in ("dev", "sam"):
        (project / f"tools/requirements/{name}.txt").touch()
    programs.mkdir()
    for name in ("cat", "echo", "make", "mkdir", "rmdir", "touch"):
        (programs / name).symlink_to(str(shutil.which(name, path=os.defpath)))
    (programs / "python3.14").symlink_to(Path(sys.executable).resolve())
    fake_python = programs / "python3"
    fake_python.write_text(
        f'#!/bin/sh\nexec python3.14 -c "import sys; sys.version_info = (3, {minor}); $2"\n'
    )
    fake_python.chmod(0o755)

    error = run(project, "make", stamp, "PYTHON=python3", status=2)
    environment = (project / stamp).parent
    assert not environment.exists()

    # The retry must also replace an existing environment that has the unsupported Python.
    (environment / "bin").mkdir(parents=True)
    (environment / "bin/python").symlink_to(fake_python)
    run(project, *error.splitlines()[0].partition("Run: ")[2].split())
    assert (project / stamp).exists()
