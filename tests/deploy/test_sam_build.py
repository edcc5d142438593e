"""Tests of `sam build` with the `python3` of common systems. They need a package index."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests import ROOT
from tests.deploy.emulator import SAM
from tests.support.deploy.sam_build import create_python, run
from tests.support.prerequisites import require
from tools.interpreters import find_interpreter

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(600)]

LAYER = ROOT / "layers/powertools"
PACKAGES = {"aws_lambda_powertools", "fastjsonschema", "jmespath", "typing_extensions.py"}


def assert_sam_builds(python3: Path, folder: Path) -> None:
    require(".venv-sam (make .venv-sam/.ok)", available=SAM.exists())
    result = run(SAM, "build", "--build-dir", folder, python3=python3)
    assert result.returncode == 0, result.stdout + result.stderr
    assert list_packages(folder / "Powertools") == PACKAGES


def build_layer_like_native_sam(python3: Path, artifacts: Path) -> subprocess.CompletedProcess[str]:
    """Start make from a process that is not Python, as the sam from AWS's installer does."""
    source = shutil.copytree(LAYER, artifacts.with_name("source"))
    artifacts.mkdir()
    script = 'ARTIFACTS_DIR="$1" make -C "$2" build-Powertools; exit $?'
    return run("sh", "-c", script, "sh", artifacts, source, python3=python3)


def list_packages(layer: Path) -> set[str]:
    paths = (layer / "python").iterdir()
    return {path.name for path in paths if path.suffix != ".dist-info"} - {"__pycache__"}


def test_sam_build_succeeds_if_python3_is_39_with_an_old_pip(tmp_path: Path) -> None:
    base = find_interpreter("3.9")
    require("Python 3.9", available=base is not None)
    python = create_python(tmp_path / "venv", base=str(base))
    assert run(python, "-m", "ensurepip").returncode == 0
    assert run(python, "-m", "pip", "install", "pip==21.3.1").returncode == 0
    assert_sam_builds(python, tmp_path / "build")


def test_layer_builds_with_ensurepip_if_no_interpreter_has_pip(tmp_path: Path) -> None:
    python = create_python(tmp_path / "venv")
    result = build_layer_like_native_sam(python, tmp_path / "layer")
    assert result.returncode == 0, result.stderr
    assert list_packages(tmp_path / "layer") == PACKAGES
    assert run(python, "-m", "pip", "--version").returncode != 0, "the user's Python was changed"


def test_layer_build_names_the_command_to_run_if_pip_is_unavailable(tmp_path: Path) -> None:
    python = create_python(tmp_path / "venv", has_ensurepip=False)
    result = build_layer_like_native_sam(python, tmp_path / "layer")
    assert result.returncode != 0
    assert "sudo apt-get install python3-pip" in result.stderr


def test_layer_builds_if_pip_is_configured_for_user_installs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PIP_USER", "true")
    result = build_layer_like_native_sam(Path(sys.executable), tmp_path / "layer")
    assert result.returncode == 0, result.stderr
