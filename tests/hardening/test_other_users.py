"""Unprivileged local users can neither use the agent's files nor impersonate Corosync."""

from __future__ import annotations

import os
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from eip_agent.config import Settings
from eip_agent.ipc import status_reader
from eip_agent.pacemaker import corosync

from tests.support.agent.fake_node import FakeNode, wait_until
from tests.support.prerequisites import require

NOBODY = 65534


@pytest.fixture(scope="module")
def run_dir() -> Iterator[Path]:
    """Start an agent with the unit's umask and a directory that every user can enter."""
    require("root", available=os.geteuid() == 0)
    with tempfile.TemporaryDirectory() as directory:
        node = FakeNode(Path(directory))
        try:
            node.patch_agent("import os\nos.umask(0o077)")
            node.start()
            wait_until((node.run_dir / "status.json").exists, "the agent writes its status")
            for folder in (node.folder, node.run_dir):
                folder.chmod(0o755)
            yield node.run_dir
        finally:
            node.close()


@pytest.mark.parametrize(
    ("file", "access", "is_open_to_group"),
    [
        ("alerts", "-w", True),
        ("status.json", "-r", True),
        ("status.json", "-w", False),
        ("lock", "-r", False),
        ("recheck", "-w", False),
        ("scheduler", "-r", False),
    ],
)
def test_only_the_agents_group_can_send_alerts_and_read_the_status(
    run_dir: Path, file: str, access: str, *, is_open_to_group: bool
) -> None:
    def is_allowed(group: int) -> bool:
        command = ["test", access, str(run_dir / file)]
        return subprocess.call(command, user=NOBODY, group=group, extra_groups=[], timeout=30) == 0

    assert (run_dir / file).exists()
    assert (is_allowed(os.getegid()), is_allowed(NOBODY)) == (is_open_to_group, False)


def test_status_tells_another_user_to_use_sudo(run_dir: Path) -> None:
    group = os.getegid()
    groups = os.getgroups()
    os.setgroups([])
    os.setegid(NOBODY)
    os.seteuid(NOBODY)
    try:
        with pytest.raises(status_reader.StatusError, match="Run: sudo eip-agent status"):
            status_reader.read_status(Settings(run_dir=str(run_dir)))
    finally:
        os.seteuid(0)
        os.setegid(group)
        os.setgroups(groups)


@pytest.mark.parametrize("uid", [0, NOBODY])
def test_only_a_listener_of_root_counts_as_corosync(
    monkeypatch: pytest.MonkeyPatch, uid: int
) -> None:
    require("root", available=os.geteuid() == 0)
    name = f"eip-squat-{os.getpid()}"
    monkeypatch.setattr(corosync, "_SOCKETS", [b"\0" + name.encode()])
    code = (
        "import socket, sys, time\nc = socket.socket(socket.AF_UNIX)\n"
        "c.bind('\\0' + sys.argv[1])\nc.listen()\nprint('listens', flush=True)\ntime.sleep(60)"
    )
    command = ["/usr/bin/python3", "-c", code, name]
    with subprocess.Popen(command, stdout=subprocess.PIPE, user=uid) as listener:
        try:
            assert listener.stdout is not None
            assert listener.stdout.readline() == b"listens\n"
            assert corosync.is_stopped() is (uid != 0)
        finally:
            listener.kill()
