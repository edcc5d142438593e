"""The packages, built once for all tests, and a throwaway copy of this machine to try them on."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.e2e.packages.throwaway import Throwaway
from tests.support.prerequisites import require

ROOT = Path(__file__).parents[3]


@dataclass(frozen=True)
class Built:
    """One version's packages."""

    deb: Path
    rpm: Path
    single: Path
    sbom: Path


def build(folder: Path, version: str, python: str | Path = sys.executable) -> Built:
    """Builds all packages as the Makefile does, but for the version."""
    require("dpkg-deb", available=shutil.which("dpkg-deb") is not None)
    require("rpmbuild", available=shutil.which("rpmbuild") is not None)
    script = ROOT / "node_agent/packaging/build.py"
    done = subprocess.run(
        [python, script, "--version", version, folder],
        capture_output=True,
        text=True,
        check=False,
        timeout=60,
    )
    assert done.returncode == 0, done.stderr
    return Built(*(Path(line) for line in done.stdout.splitlines()))


@pytest.fixture(scope="session")
def built(tmp_path_factory: pytest.TempPathFactory) -> Built:
    return build(tmp_path_factory.mktemp("packages"), "1.0.0")


@pytest.fixture(scope="session")
def newer(tmp_path_factory: pytest.TempPathFactory) -> Built:
    return build(tmp_path_factory.mktemp("newer"), "1.0.1")


@pytest.fixture
def machine(tmp_path: Path) -> Iterator[Throwaway]:
    require("root", available=os.geteuid() == 0)
    require(
        "pacemaker",
        available=shutil.which("pacemakerd", path=f"{os.defpath}:/usr/sbin") is not None,
    )
    with Throwaway(tmp_path / "machine") as made:
        yield made
