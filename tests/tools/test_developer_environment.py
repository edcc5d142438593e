"""The README's commands do not depend on the developer's settings, and recover from Ctrl-C."""

from __future__ import annotations

import contextlib
import os
import shutil
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from tests import ROOT
from tests.support.network_guard import forbid_network
from tests.support.prerequisites import require


@pytest.mark.parametrize("host", ["sts.amazonaws.com", "169.254.169.254"])
def test_guard_fails_a_test_that_ignores_the_refused_connection(host: str) -> None:
    with (
        pytest.raises(pytest.fail.Exception, match=host),
        forbid_network(),
        contextlib.suppress(OSError),
    ):
        socket.create_connection((host, 80), timeout=1).close()


@pytest.mark.parametrize(("host", "status"), [("169.254.169.254", 1), ("127.0.0.1", 0)])
def test_offline_script_notices_a_connection_by_a_subprocess(host: str, status: int) -> None:
    require("root and nftables", available=os.geteuid() == 0 and bool(shutil.which("nft")))
    connect = f"import socket; socket.socket().connect_ex(('{host}', 80))"
    command = [str(ROOT / "tools/offline.sh"), sys.executable, "-c", connect]
    assert subprocess.run(command, check=False, timeout=60).returncode == status


def collect(*arguments: str) -> set[str]:
    command = [sys.executable, "-m", "pytest", "--collect-only", "-q", *arguments]
    output = subprocess.check_output(command, cwd=ROOT, text=True, timeout=500)
    return {line for line in output.splitlines() if "::" in line}


@pytest.mark.timeout(600)
def test_plain_pytest_selects_the_fast_tests_and_a_path_selects_all_of_its_tests() -> None:
    plain = collect()
    assert {name.split("/")[1] for name in plain} == {"integration", "simulation", "unit"}
    file = "tests/integration/api/test_scheduler_predictions.py"
    assert set() < {name for name in plain if name.startswith(file)} < collect(file)


@pytest.mark.parametrize("was_interrupted", [True, False], ids=["interrupted", "made by uv"])
def test_make_completes_an_environment_without_pip(tmp_path: Path, was_interrupted: bool) -> None:
    project = tmp_path / "my project (copy)"
    (project / "tools/requirements").mkdir(parents=True)
    (project / "tools/requirements/lab.txt").touch()
    for name in ("Makefile", ".python-version"):
        shutil.copy(ROOT / name, project)
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", project / ".venv"], check=True)
    (project / ".venv/mine").touch()
    if was_interrupted:
        (project / ".venv.incomplete").mkdir()
    subprocess.run(["make", "-C", project, ".venv/.lab", f"PYTHON={sys.executable}"], check=True)
    assert (project / ".venv/mine").exists() != was_interrupted
    assert not (project / ".venv.incomplete").exists()
