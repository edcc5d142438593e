"""A failed report wakes the main thread, which then schedules the retry."""

from __future__ import annotations

import threading
from pathlib import Path

import pytest
from eip_agent.runtime_files import RuntimeFiles
from eip_agent.state_store import StateStore

from tests.support.agent.fake_node import ME


@pytest.mark.parametrize("route", ["eventbridge_calls", "function_url_calls"])
def test_waiting_thread_wakes_when_a_report_cannot_be_sent(tmp_path: Path, route: str) -> None:
    store = StateStore("n1", ME, RuntimeFiles(str(tmp_path)))
    with store.changed:
        threading.Thread(target=getattr(store, route).record_failure, args=("timeout", "x")).start()
        assert store.changed.wait(15)
