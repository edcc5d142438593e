"""Tests that apt and dnf accept the signed package repository and reject a modified copy."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests import ROOT
from tests.e2e.packages.distributions import create_rpm_database
from tests.e2e.packages.overlay_container import OverlayContainer
from tests.support.prerequisites import require


def configure_apt(machine: OverlayContainer, repository: Path) -> tuple[str, ...]:
    """Copy the repository into the container, and return an apt-get command that uses only it."""
    copied = machine.path("/srv/repository")
    shutil.copytree(repository, copied)
    keyring = machine.path("/etc/apt/keyrings")
    keyring.mkdir(exist_ok=True)
    shutil.copy(repository / "eip-arbiter.asc", keyring)
    source = (repository / "eip-arbiter.list").read_text()
    machine.path("/srv/list").write_text(source.replace("https://PLACE", "file:/srv/repository"))
    options = (
        "Dir::Etc::sourcelist=/srv/list",
        "Dir::Etc::sourceparts=-",
        "APT::Sandbox::User=root",
    )
    return ("apt-get", *(f"-o{option}" for option in options))


def test_apt_installs_from_repository(machine: OverlayContainer, repository: Path) -> None:
    command = configure_apt(machine, repository)
    machine.run(*command, "update")
    machine.run(*command, "install", "--yes", "--no-install-recommends", "eip-agent")
    assert machine.run("eip-agent", "--version").stdout.startswith("eip-agent ")


def test_apt_rejects_modified_index(machine: OverlayContainer, repository: Path) -> None:
    command = configure_apt(machine, repository)
    index = machine.path("/srv/repository/deb/InRelease")
    index.write_text(index.read_text().replace("Date: ", "Date:  "))
    result = machine.run(*command, "update", check=False)
    assert "signature" in result.stdout + result.stderr
    assert machine.run(*command, "install", "--yes", "eip-agent", check=False).returncode != 0


@pytest.mark.parametrize("changed", [False, True])
def test_dnf_downloads_only_if_index_is_unmodified(
    tmp_path: Path, repository: Path, changed: bool
) -> None:
    # dnf resolves the dependencies against RHEL 9's packages, and stops after the download.
    db_path = subprocess.run(
        ["rpm", "--eval", "%_dbpath"], capture_output=True, text=True, check=True
    )
    root = tmp_path / "root"
    shutil.copytree(create_rpm_database(tmp_path, "RHEL 9"), f"{root}{db_path.stdout.strip()}")
    copy = tmp_path / "repository"
    shutil.copytree(repository, copy)
    if changed:
        index = copy / "rpm/repodata/repomd.xml"
        index.write_text(index.read_text() + "\n")
    (tmp_path / "repos").mkdir()
    source = (copy / "eip-arbiter.repo").read_text().replace("https://PLACE", f"file://{copy}")
    (tmp_path / "repos/eip-arbiter.repo").write_text(source)
    options = {
        "reposdir": tmp_path / "repos",
        "cachedir": tmp_path / "cache",
        "persistdir": tmp_path / "persist",
        "logdir": tmp_path,
        "pluginpath": tmp_path,
    }
    command = ["dnf", "--assumeyes", "--releasever=9", f"--installroot={root}"]
    command += [f"--setopt={name}={value}" for name, value in options.items()]
    command += ["install", "--downloadonly", f"--downloaddir={tmp_path}/got", "eip-agent"]
    result = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    assert (result.returncode == 0) is not changed, result.stdout + result.stderr
    assert ("Bad GPG signature" in result.stdout + result.stderr) is changed
    assert bool(list(tmp_path.glob("got/eip-agent-*.rpm"))) is not changed


def test_missing_key_is_reported_and_previous_repository_is_kept(tmp_path: Path) -> None:
    for tool in ("apt-ftparchive", "createrepo_c", "rpmsign", "gpg"):
        require(tool, available=shutil.which(tool) is not None)
    previous = tmp_path / "output/previous"
    previous.mkdir(parents=True)
    script = ROOT / "node_agent/packaging/repository.py"
    result = subprocess.run(
        [sys.executable, str(script), str(previous.parent), "--sign", "unknown"],
        env={"PATH": os.environ["PATH"], "GNUPGHOME": str(tmp_path)},
        capture_output=True,
        text=True,
        check=False,
        timeout=60,
    )
    assert (result.returncode, "Traceback" in result.stderr) == (1, False), result.stderr
    assert "No secret key" in result.stderr
    assert previous.is_dir()
