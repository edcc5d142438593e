"""Authorization, invalid requests and concurrency on the control socket."""

from __future__ import annotations

import json
import os
import socket
import subprocess
import tempfile
import threading
from pathlib import Path
from typing import Any

import pytest

from tests.support.agent.fake_node import FakeNode
from tests.support.prerequisites import require


def send_request(node: FakeNode, text: bytes) -> dict[str, Any]:
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(5)
        connection.connect(str(node.socket))
        connection.sendall(text)
        response: dict[str, Any] = json.loads(connection.makefile("rb").readline())
    return response


@pytest.mark.parametrize(
    "text", [b"\n", b"[]\n", b'{"op":"x"}\n', b'{"op":"stop"}\n', b'{"op":"stop","resource":"y"}\n']
)
def test_invalid_request_returns_an_error_and_changes_nothing(node: FakeNode, text: bytes) -> None:
    node.start()
    assert send_request(node, text)["outcome"] == "error"
    assert node.status()["last_actions"] == {}


@pytest.mark.parametrize(
    "text",
    [b"[" * 4000 + b"\n", b'{"op":"start","resource":"eip","timeout_ms":' + b"9" * 400 + b"}\n"],
)
def test_request_that_overflows_returns_an_error_and_the_agent_survives(
    node: FakeNode, text: bytes
) -> None:
    node.start()
    assert send_request(node, text)["outcome"] == "error"
    assert node.status()["outcome"] == "ok"


def test_unauthorized_user_is_denied() -> None:
    require("root, to connect as another user", available=os.getuid() == 0)
    code = (
        "import _socket,sys\nc=_socket.socket(_socket.AF_UNIX)\nc.connect(sys.argv[1])\n"
        # The agent may deny access and disconnect before the request is sent.
        'try:\n c.send(b\'{"op":"status"}\\n\')\nexcept BrokenPipeError: pass\n'
        "print(c.recv(200).decode())"
    )
    command = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"]
    with tempfile.TemporaryDirectory() as folder:
        node = FakeNode(Path(folder))
        try:
            node.start()
            # The agent checks credentials even if the file mode lets every user connect.
            for path, mode in ((node.socket, 0o666), (node.socket.parent, 0o755), (folder, 0o755)):
                Path(path).chmod(mode)
            result = subprocess.run(
                [*command, "/usr/bin/python3", "-IS", "-c", code, str(node.socket)],
                capture_output=True,
                check=False,
                text=True,
            )
        finally:
            node.close()
    assert "permission denied: run as root" in result.stdout, result.stderr


def test_concurrent_clients_all_get_a_response(node: FakeNode) -> None:
    node.start()
    outcomes: list[str] = []

    def send_alert() -> None:
        outcomes.append(send_request(node, b'{"op":"alert"}\n')["outcome"])

    threads = [threading.Thread(target=send_alert) for _ in range(20)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert outcomes == ["ok"] * 20
