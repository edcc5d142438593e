"""The end of a process that listens, as Pacemaker's controller does, is noticed once."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from eip_agent.pacemaker import monitor
from eip_agent.pacemaker.monitor import Controller
from support.agent.fake_node import wait_until

LISTENS = """import socket, sys
channel = socket.socket(socket.AF_UNIX)
channel.bind(sys.argv[1])
channel.listen()
print("listens", flush=True)
sys.stdin.read()
"""


@pytest.fixture
def path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    path = tmp_path / "crmd"
    monkeypatch.setattr(monitor, "_CONTROLLER_SOCKETS", (b"\0nobody-listens-here", bytes(path)))
    return path


@pytest.fixture
def listening(path: Path) -> Iterator[subprocess.Popen[str]]:
    process = subprocess.Popen(
        [sys.executable, "-c", LISTENS, str(path)],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    )
    with process:
        assert process.stdout is not None
        assert process.stdout.readline() == "listens\n"
        yield process
        process.kill()


def test_an_end_is_told_once(listening: subprocess.Popen[str], path: Path) -> None:
    watched = Controller()
    assert not watched.has_exited(), "nobody is known yet"
    watched.identify()
    assert not watched.has_exited()
    listening.kill()
    listening.wait()
    wait_until(watched.has_exited, "its end is noticed")
    assert not watched.has_exited()
    watched.identify()
    assert not watched.has_exited(), f"nobody listens at {path} any more"


def test_where_nobody_listens_nothing_ends(path: Path) -> None:
    watched = Controller()
    watched.identify()
    assert not path.exists()
    assert not watched.has_exited()
