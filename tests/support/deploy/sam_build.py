"""What `test_sam_build.py` shares with other tests."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from tests import ROOT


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
