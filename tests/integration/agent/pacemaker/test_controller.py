"""Tests that `Controller` detects the exit of a process that listens on its socket."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from eip_agent.pacemaker import cluster_monitor
from eip_agent.pacemaker.cluster_monitor import Controller

from tests.support.agent.fake_node import wait_until

LISTENER_SCRIPT = """import socket, sys
server = socket.socket(socket.AF_UNIX)
server.bind(sys.argv[1])
server.listen()
print("listens", flush=True)
sys.stdin.read()
"""


@pytest.fixture
def path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    path = tmp_path / "crmd"
    monkeypatch.setattr(cluster_monitor, "_CONTROLLER_SOCKETS", (b"\0unused-socket", bytes(path)))
    return path


@pytest.fixture
def listener(path: Path) -> Iterator[subprocess.Popen[str]]:
    process = subprocess.Popen(
        [sys.executable, "-c", LISTENER_SCRIPT, str(path)],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    )
    with process:
        assert process.stdout is not None
        assert process.stdout.readline() == "listens\n"
        yield process
        process.kill()


def test_controller_exit_is_reported_once(listener: subprocess.Popen[str], path: Path) -> None:
    controller = Controller()
    assert not controller.has_exited(), "no process is identified yet"
    controller.identify()
    assert not controller.has_exited()
    listener.kill()
    listener.wait()
    wait_until(controller.has_exited, "the exit is detected")
    assert not controller.has_exited()
    controller.identify()
    assert not controller.has_exited(), f"no process listens on {path}"


def test_no_exit_is_reported_without_a_listener(path: Path) -> None:
    controller = Controller()
    controller.identify()
    assert not path.exists()
    assert not controller.has_exited()
