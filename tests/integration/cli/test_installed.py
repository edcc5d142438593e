"""The command as pip installs it, on the oldest Python that it promises. pip needs its index."""

from __future__ import annotations

import hashlib
import re
import shutil
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest
from eip_arbiter_cli import installer
from integration.cli.conftest import Run
from integration.cli.test_commands import healthy
from pythons import interpreter
from support.cluster_driver import Cluster

pytestmark = pytest.mark.timeout(300)

ROOT = Path(__file__).parents[3]
CARRIES = """
import hashlib, importlib, pkgutil, eip_arbiter_cli as cli
for module in pkgutil.walk_packages(cli.__path__, "eip_arbiter_cli."):
    importlib.import_module(module.name)
print(hashlib.sha256(cli.installer.build_installer({"bus": "b"})).hexdigest())
"""


def output(*command: str | Path, at: Path) -> str:
    done = subprocess.run(command, cwd=at, capture_output=True, text=True, check=False, timeout=200)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.fixture
def source(tmp_path: Path) -> Path:
    """As from a tarball: without git's folder."""
    left_out = shutil.ignore_patterns("__pycache__", "build", "*.egg-info")
    for folder in ("cli", "node_agent", "layers/contract", "examples/classic"):
        shutil.copytree(ROOT / folder, tmp_path / "source" / folder, ignore=left_out)
    return tmp_path / "source"


@pytest.fixture
def on_39(source: Path, tmp_path: Path) -> Path:
    """The folder of its programs. It is built with no tool on the path, and its source is gone."""
    python = interpreter("3.9")
    if python is None:
        # A skip also in CI, which installs only Debian's packages, and Debian has one Python.
        # The run's summary names it.
        pytest.skip("Python 3.9 is missing: tested where the machine has it")
    output(python, "-m", "venv", "venv", at=tmp_path)
    pip = ("env", "PATH=/nowhere", tmp_path / "venv/bin/pip")
    output(*pip, "install", "--quiet", "--no-compile", "./cli", at=source)
    shutil.rmtree(source)
    return tmp_path / "venv/bin"


def test_on_python_39_it_carries_the_agent_and_says_the_same(
    on_39: Path, run: Run, cluster: Cluster, tmp_path: Path
) -> None:
    said = output(on_39 / "python", "-I", "-c", CARRIES, at=tmp_path)
    assert said.strip() == hashlib.sha256(installer.build_installer({"bus": "b"})).hexdigest()
    web = healthy(cluster).id
    # Not `status`: on a busy machine, the nodes of this test have fallen silent by now.
    history = output(on_39 / "eip-arbiter", "history", web, at=tmp_path)
    assert re.search(r"\d\d:\d\d:\d\d", history), "it has read the arbiter's times"
    assert history.split() == run("history", web).out.split()


def test_an_sdist_brings_the_agent_along_and_the_folder_alone_says_what_is_missing(
    source: Path, tmp_path: Path
) -> None:
    def build(kind: str, at: Path) -> None:
        script = f"from setuptools import build_meta; build_meta.build_{kind}({str(tmp_path)!r})"
        output(sys.executable, "-c", script, at=at)

    build("sdist", source / "cli")
    output("tar", "-xf", *tmp_path.glob("*.tar.gz"), at=tmp_path)
    build("wheel", next(tmp_path.glob("eip_arbiter-*/")))
    with zipfile.ZipFile(next(tmp_path.glob("*.whl"))) as wheel:
        rest = wheel.read("eip_arbiter_cli/eip-agent.sh").partition(b"\n")[2]
    assert rest
    assert installer.build_installer({}).endswith(rest)
    shutil.rmtree(source / "node_agent")
    with pytest.raises(AssertionError, match="Install from a complete checkout"):
        build("wheel", source / "cli")
