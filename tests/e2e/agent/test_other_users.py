"""Unprivileged local users can neither control the agent nor impersonate Corosync."""

from __future__ import annotations

import grp
import os
import pwd
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest
from eip_agent.pacemaker.corosync import is_corosync_stopped

from tests.support.agent.fake_node import (
    FakeNode,
)
from tests.support.prerequisites import require

NOBODY = 65534


CLIENT_SCRIPT = r"""
import _socket, sys
connection = _socket.socket(_socket.AF_UNIX)
connection.connect(sys.argv[1])
try:
    connection.send(b'{"op":"%s"}\n' % sys.argv[2].encode())
except BrokenPipeError:
    pass  # The agent may deny access and disconnect before the request is sent.
print(connection.recv(200).decode())
"""


@pytest.fixture(scope="module")
def agent_socket() -> Iterator[Path]:
    """Start an agent with a world-writable socket, so that only its own check can deny access."""
    require("root", available=os.geteuid() == 0)
    with tempfile.TemporaryDirectory() as directory:
        node = FakeNode(Path(directory))
        try:
            node.start()
            mode = node.socket.stat().st_mode & 0o777
            assert mode == 0o660, "the file mode must also deny other users"
            node.socket.chmod(0o666)
            node.socket.parent.chmod(0o755)
            node.folder.chmod(0o755)
            yield node.socket
        finally:
            node.close()


def send_as_user(path: Path, operation: str, uid: int, gid: int, groups: Sequence[int]) -> str:
    """Send a request to the socket as the given user, and return the agent's response."""
    command = ["/usr/bin/python3", "-IS", "-c", CLIENT_SCRIPT, str(path), operation]
    return subprocess.check_output(
        command, user=uid, group=gid, extra_groups=groups, text=True, timeout=20
    )


def test_socket_accepts_only_root_and_cluster_users(agent_socket: Path) -> None:
    require("pacemaker", available="haclient" in {group.gr_name for group in grp.getgrall()})
    haclient = grp.getgrnam("haclient").gr_gid
    hacluster = pwd.getpwnam("hacluster").pw_uid
    for uid, gid, groups, is_allowed in (
        (0, 0, [], True),
        (hacluster, NOBODY, [], True),
        (NOBODY, haclient, [], True),
        (NOBODY, NOBODY, [4, haclient], True),
        (NOBODY, NOBODY, [4], False),
    ):
        response = send_as_user(agent_socket, "alert", uid, gid, groups)
        assert ('"ok"' in response) is is_allowed, (uid, gid, groups, response)


def test_unauthorized_user_is_told_to_run_as_root(agent_socket: Path) -> None:
    response = send_as_user(agent_socket, "status", NOBODY, NOBODY, [])
    assert "permission denied: run as root" in response


def test_unprivileged_listener_is_not_mistaken_for_corosync() -> None:
    require("root", available=os.geteuid() == 0)
    name = f"eip-squat-{os.getpid()}"
    code = (
        "import os, socket, sys, time\nos.setuid(65534)\nc = socket.socket(socket.AF_UNIX)\n"
        "c.bind('\\0' + sys.argv[1])\nc.listen()\nprint('listens', flush=True)\ntime.sleep(60)"
    )
    command = ["/usr/bin/python3", "-c", code, name]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as squatter:
        try:
            assert squatter.stdout is not None
            squatter.stdout.readline()
            assert is_corosync_stopped([b"\0" + name.encode()])
        finally:
            squatter.kill()
