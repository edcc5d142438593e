"""A failed report wakes the main thread, which then schedules the retry."""

from __future__ import annotations

import threading
from pathlib import Path

import pytest
from agent.fakes import ME
from eip_agent.remember.board import Board
from eip_agent.remember.memory import Words


@pytest.mark.parametrize("route", ["publishing", "calling"])
def test_waiting_thread_wakes_when_a_report_cannot_be_sent(tmp_path: Path, route: str) -> None:
    board = Board("n1", ME, Words(str(tmp_path)), lambda *_, **__: None)
    with board.changed:
        threading.Thread(target=getattr(board, route).failed, args=("timeout", "x")).start()
        assert board.changed.wait(15)
