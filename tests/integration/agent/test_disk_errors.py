"""The agent keeps running and responding when the disk is full or inaccessible."""

from __future__ import annotations

import errno
import json
import socket
from pathlib import Path
from typing import Any

from eip_agent.control import ControlServer
from eip_agent.node_state import LastAction
from eip_agent.runtime_files import RuntimeFiles
from eip_agent.state_store import StateStore

from tests.support.agent.builders import ME
from tests.support.agent.fake_node import FakeNode
from tests.support.agent.log import capture_log, format_without_details, get_fields


def test_handler_error_is_returned_and_logged_once(tmp_path: Path) -> None:
    logged = capture_log(lambda record: (record.msg, get_fields(record)["reason"]))

    def raise_disk_full(*_: object) -> Any:
        raise OSError(errno.ENOSPC, "No space left on device")

    path = str(tmp_path / "s")
    ControlServer(path, raise_disk_full).start()
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(5)
        connection.connect(path)
        connection.sendall(b'{"op":"monitor"}\n')
        response = json.loads(connection.recv(4096))
    reason = "OSError: [Errno 28] No space left on device"
    assert response == {"outcome": "error", "error_code": "internal_error", "reason": reason}
    assert logged == [("Internal error while handling a request", reason)]


def test_last_action_applies_even_if_it_cannot_be_saved() -> None:
    logged = capture_log(format_without_details)
    store = StateStore("n1", ME, RuntimeFiles("/nowhere"))
    store.set_last_action("eip", LastAction("stopped", 1.0))
    assert store.snapshot().last_actions["eip"].state == "stopped"
    assert logged == ["Cannot save the last resource action"]


def test_agent_starts_when_state_directory_cannot_be_created(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    node = FakeNode(tmp_path)
    try:
        node.write_config(state_dir=tmp_path / "file/state")
        node.start()
        assert node.run_action("start").returncode == 0
    finally:
        node.close()
