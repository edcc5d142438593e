"""Tests that a sandbox leaves nothing on the host, regardless of how it exits."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests import ROOT
from tests.support.real_cluster.sandbox import is_alive, list_process_tree
from tools.lab.cluster import sandbox

pytestmark = pytest.mark.nightly

SANDBOX_COMMAND = [sys.executable, "-m", "tools.lab.cluster.sandbox"]
BOOT_NODES_SCRIPT = """
import time
from tools.lab.cluster.real import RealCluster
cluster = RealCluster(2)
for name in cluster.nodes:
    cluster.node(name).boot()
    cluster.spawn(name, ["sleep", "600"], log="sleep")
print("ready", flush=True)
time.sleep(600)
"""
HANGING_TESTS = """
import time, pytest
pytestmark = pytest.mark.real_cluster

@pytest.mark.timeout(1)
def test_hangs():
    time.sleep(600)

def test_passes():
    pass
"""


def test_missing_programs_are_reported_by_debian_package(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("shutil.which", lambda *_, **__: None)
    missing = sandbox.find_missing_requirements()
    assert "Debian package corosync" in missing
    assert "Debian package util-linux" in missing


def test_package_list_includes_the_cluster_programs() -> None:
    assert {"pacemaker", "corosync", "pcs", "awscli"} <= set(sandbox.list_debian_packages())


@pytest.mark.real_cluster(outside=True)
@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGTERM, signal.SIGINT])
def test_sandbox_leaves_nothing_behind_after_a_signal(number: signal.Signals) -> None:
    before = _read_host_state()
    root = subprocess.Popen(
        [*SANDBOX_COMMAND, sys.executable, "-c", BOOT_NODES_SCRIPT],
        stdout=subprocess.PIPE,
        stdin=subprocess.DEVNULL,
        cwd=ROOT,
        start_new_session=True,
    )
    assert root.stdout is not None
    assert root.stdout.readline() == b"ready\n"
    pids = list_process_tree(root.pid)
    assert len(pids) >= 2 * 3 + 2, "the command and both nodes must be running"
    assert _read_host_state() == before, "a running sandbox must not change the host"
    if number == signal.SIGINT:
        os.killpg(root.pid, number)  # A terminal sends Ctrl-C to the whole process group.
    else:
        root.send_signal(number)
    root.wait(15)
    root.stdout.close()
    deadline = time.monotonic() + 5
    while time.monotonic() < deadline and any(map(is_alive, pids)):
        time.sleep(0.02)
    assert not [pid for pid in pids if is_alive(pid)]
    assert _read_host_state() == before
    assert not sandbox.STATE.exists()


@pytest.mark.real_cluster(outside=True)
@pytest.mark.parametrize("code", [0, 7])
def test_sandbox_returns_the_exit_code_of_the_command(code: int) -> None:
    result = subprocess.run([*SANDBOX_COMMAND, "sh", "-c", f"exit {code}"], cwd=ROOT, check=False)
    assert result.returncode == code


@pytest.mark.real_cluster(outside=True)
def test_timeout_in_a_sandbox_fails_only_that_test(tmp_path: Path) -> None:
    (tmp_path / "conftest.py").write_text("from tools.lab.cluster.pytest_plugin import *")
    (tmp_path / "test_hang.py").write_text(HANGING_TESTS)
    command, environment = [sys.executable, "-m", "pytest"], {**os.environ, "PYTHONPATH": str(ROOT)}
    result = subprocess.run(
        command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False
    )
    assert "1 failed, 1 passed" in result.stdout, result.stdout


def _read_host_state() -> tuple[list[str], str, list[str]]:
    """Return the host's network interfaces, mounts and entries in /run."""
    interfaces = sorted(path.name for path in Path("/sys/class/net").iterdir())
    mounts = Path("/proc/self/mountinfo").read_text()
    return interfaces, mounts, sorted(path.name for path in Path("/run").iterdir())
