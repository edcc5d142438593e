"""Tests of the zipapp's entry point, with a small program in place of the agent."""

from __future__ import annotations

import runpy
import subprocess
from pathlib import Path
from unittest import mock

import pytest

from tests import ROOT
from tests.support.prerequisites import require_python

MAIN_MODULE = """
import os, sys

def main():
    os.replace(sys.argv[1], sys.argv[0])
    from eip_agent import late
    late.fail()
"""


def write_zipapp(folder: Path, version: str) -> Path:
    """Build a zipapp that replaces itself with its argument, and then imports a failing module."""
    package = folder / version / "eip_agent"
    package.mkdir(parents=True)
    # The length of this file determines where the other modules are in the archive.
    (package / "__init__.py").write_text(f"__version__ = {version!r}\n")
    (package / "__main__.py").write_text(MAIN_MODULE)
    (package / "late.py").write_text(f"def fail():\n    raise ValueError({version!r})\n")
    build_zipapp = runpy.run_path(str(ROOT / "node_agent/packaging/layout.py"))["build_zipapp"]
    path = folder / f"{version}.pyz"
    with mock.patch.dict(build_zipapp.__globals__, PYTHON_PACKAGES=[package]):
        path.write_bytes(build_zipapp())
    return path


@pytest.mark.parametrize("python_version", ["3.9", "3.15"])
def test_imports_and_tracebacks_use_original_code_after_zipapp_is_replaced(
    tmp_path: Path, python_version: str
) -> None:
    python = require_python(python_version)
    old, new = write_zipapp(tmp_path, "1.9"), write_zipapp(tmp_path, "1.10")
    result = subprocess.run(
        [python, "-BIS", old, new], capture_output=True, text=True, check=False, timeout=60
    )
    assert result.stderr.endswith("ValueError: 1.9\n")
    assert "/eip_agent/late.py\", line 2, in fail\n    raise ValueError('1.9')\n" in result.stderr
