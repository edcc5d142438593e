"""Tests of `sam build` with the `python3` of common systems. They need a package index."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests import ROOT
from tests.e2e.deploy.emulator import SAM
from tests.support.prerequisites import require
from tools.interpreters import find_interpreter
from tools.release.stack import find_uncompiled_modules

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(600)]

VENDOR = ROOT / "layers/vendor"
PACKAGES = {"aws_lambda_powertools", "jmespath", "typing_extensions.py"}


def run(*command: str | Path, python3: Path | None = None) -> subprocess.CompletedProcess[str]:
    """Run a command with `python3` first on the PATH."""
    environment = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
    environment["SAM_CLI_TELEMETRY"] = "0"
    if python3:
        environment["PATH"] = f"{python3.parent}{os.pathsep}{environment['PATH']}"
    return subprocess.run(
        command, cwd=ROOT, env=environment, capture_output=True, text=True, check=False, timeout=400
    )


def create_python(folder: Path, *, base: str = sys.executable, has_ensurepip: bool = True) -> Path:
    """Create a `python3` without pip. Debian's also lacks ensurepip until python3-venv is there."""
    assert run(base, "-m", "venv", "--without-pip", folder).returncode == 0
    python = folder / "bin/python3"
    if not has_ensurepip:
        # These fakes hide the standard library's modules, and fail as they do on Debian.
        for module in ("ensurepip", "venv"):
            (folder / f"{module}.py").write_text("raise SystemExit('ensurepip is not available')")
        (folder / "wrapper").mkdir()
        wrapper = folder / "wrapper/python3"
        wrapper.write_text(f'#!/bin/sh\nPYTHONPATH="{folder}" exec "{python}" "$@"\n')
        wrapper.chmod(0o755)
        python = wrapper
        assert run(python, "-m", "ensurepip", "--version").returncode != 0
    assert run(python, "-m", "pip", "--version").returncode != 0
    return python


def assert_sam_builds(python3: Path, folder: Path) -> None:
    require(".venv-sam (make .venv-sam/.ok)", available=SAM.exists())
    result = run(SAM, "build", "--build-dir", folder, python3=python3)
    assert result.returncode == 0, result.stdout + result.stderr
    assert list_packages(folder / "Vendor") == PACKAGES


def build_layer_like_native_sam(
    python3: Path, artifacts: Path, source: Path = VENDOR
) -> subprocess.CompletedProcess[str]:
    """Start make from a process that is not Python, as the sam from AWS's installer does."""
    script = 'ARTIFACTS_DIR="$1" make -C "$2" build-Vendor; exit $?'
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


def test_sam_build_succeeds_if_python3_has_neither_pip_nor_ensurepip(tmp_path: Path) -> None:
    assert_sam_builds(create_python(tmp_path / "venv", has_ensurepip=False), tmp_path / "build")


def test_layer_builds_without_bytecode_if_python_313_is_a_broken_shim(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))  # Hides pyenv's interpreters.
    monkeypatch.delenv("LAYER_PYTHON", raising=False)
    for name in ("python3", "python3.13"):
        (tmp_path / name).symlink_to("/bin/false")
    makefile = shutil.copytree(ROOT / "layers", tmp_path / "my layers") / "contract/Makefile"
    command = ("make", "-C", makefile.parent, "-f", makefile, f"ARTIFACTS_DIR={tmp_path}/Contract")
    result = run(*command, python3=tmp_path / "python3")
    assert result.returncode == 0, result.stderr
    assert "not precompiled" in result.stdout
    assert Path("Contract/python/eip_contract/report.py") in find_uncompiled_modules(tmp_path)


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


def test_layer_build_fails_if_a_hash_does_not_match(tmp_path: Path) -> None:
    source = shutil.copytree(VENDOR, tmp_path / "vendor")
    pins = source / "requirements.txt"
    pins.write_text(re.sub(r"sha256:\w+", f"sha256:{'0' * 64}", pins.read_text()))
    result = build_layer_like_native_sam(Path(sys.executable), tmp_path / "layer", source)
    assert result.returncode != 0
    assert "DO NOT MATCH THE HASHES" in result.stderr


def test_layer_builds_if_pip_is_configured_for_user_installs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PIP_USER", "true")
    result = build_layer_like_native_sam(Path(sys.executable), tmp_path / "layer")
    assert result.returncode == 0, result.stderr
