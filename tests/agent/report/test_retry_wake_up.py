"""A failed report wakes the main thread, which then schedules the retry."""

from __future__ import annotations

import threading
from pathlib import Path

import pytest
from agent.fakes import ME
from eip_agent.remember.board import StateStore
from eip_agent.remember.memory import RuntimeFiles


@pytest.mark.parametrize("route", ["eventbridge_calls", "function_url_calls"])
def test_waiting_thread_wakes_when_a_report_cannot_be_sent(tmp_path: Path, route: str) -> None:
    board = StateStore("n1", ME, RuntimeFiles(str(tmp_path)), lambda *_, **__: None)
    with board.changed:
        threading.Thread(target=getattr(board, route).failed, args=("timeout", "x")).start()
        assert board.changed.wait(15)
