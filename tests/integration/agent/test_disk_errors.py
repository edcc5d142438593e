"""A disk that is full or cannot be read holds nothing up and loses no answer."""

from __future__ import annotations

import errno
import json
import socket
from pathlib import Path
from typing import Any

from eip_agent.control import ControlServer
from eip_agent.state import LastAction, RuntimeFiles, StateStore
from support.agent.fake_node import FakeNode
from support.agent.log import capture_log, format_without_details, get_fields
from unit.agent.test_report_fields import ME


def test_a_handler_that_fails_is_answered_and_said_once(tmp_path: Path) -> None:
    said = capture_log(lambda record: (record.msg, get_fields(record)["reason"]))

    def fails(*_: object) -> Any:
        raise OSError(errno.ENOSPC, "No space left on device")

    path = str(tmp_path / "s")
    ControlServer(path, fails).start()
    with socket.socket(socket.AF_UNIX) as channel:
        channel.settimeout(5)
        channel.connect(path)
        channel.sendall(b'{"op":"monitor"}\n')
        answer = json.loads(channel.recv(4096))
    reason = "OSError: [Errno 28] No space left on device"
    assert answer == {"outcome": "error", "error_code": "internal_error", "reason": reason}
    assert said == [("Internal error while handling a request", reason)]


def test_a_word_that_cannot_be_kept_counts_all_the_same() -> None:
    said = capture_log(format_without_details)
    board = StateStore("n1", ME, RuntimeFiles("/nowhere"))
    board.set_last_action("eip", LastAction("stopped", 1.0))
    assert board.snapshot().last_actions["eip"].state == "stopped"
    assert said == ["Cannot save the last resource action"]


def test_an_agent_starts_though_its_state_folder_cannot_be_made(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    node = FakeNode(tmp_path)
    try:
        node.write_config(state_dir=tmp_path / "file/state")
        node.start()
        assert node.run_action("start").returncode == 0
    finally:
        node.close()
