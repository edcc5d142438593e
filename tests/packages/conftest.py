"""Fixtures for the agent's packages, which are built once, and for a container to install them."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests import ROOT
from tests.deploy.releases import PREVIOUS_VERSION, export_previous_release
from tests.packages.overlay_container import OverlayContainer
from tests.support.prerequisites import require


@dataclass(frozen=True)
class Packages:
    """The files that are built for one version of the agent."""

    deb: Path
    rpm: Path
    installer: Path
    sbom: Path


def build_packages(
    folder: Path, version: str, python: str | Path = sys.executable, source: Path = ROOT
) -> Packages:
    """Build all packages with the given version number and Python interpreter."""
    require("dpkg-deb", available=shutil.which("dpkg-deb") is not None)
    require("rpmbuild", available=shutil.which("rpmbuild") is not None)
    script = source / "node_agent/packaging/build.py"
    result = subprocess.run(
        [python, script, "--version", version, folder],
        capture_output=True,
        text=True,
        check=False,
        timeout=300,
    )
    assert result.returncode == 0, result.stderr
    return Packages(*(Path(line) for line in result.stdout.splitlines()))


@pytest.fixture(scope="session")
def packages(tmp_path_factory: pytest.TempPathFactory) -> Packages:
    return build_packages(tmp_path_factory.mktemp("packages"), "1.0.0")


@pytest.fixture(scope="session")
def newer_packages(tmp_path_factory: pytest.TempPathFactory) -> Packages:
    return build_packages(tmp_path_factory.mktemp("newer"), "1.0.1")


@pytest.fixture(scope="session")
def previous_packages(tmp_path_factory: pytest.TempPathFactory) -> Packages:
    source = export_previous_release(tmp_path_factory.mktemp("previous") / "source")
    return build_packages(tmp_path_factory.mktemp("released"), PREVIOUS_VERSION, source=source)


@pytest.fixture
def machine(tmp_path: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[OverlayContainer]:
    require("root", available=os.geteuid() == 0)
    require(
        "pacemaker",
        available=shutil.which("pacemakerd", path=f"{os.defpath}:/usr/sbin") is not None,
    )
    with OverlayContainer(tmp_path / "machine", tmp_path_factory.getbasetemp()) as container:
        yield container
