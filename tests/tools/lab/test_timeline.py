"""The order and format of the timeline's output, and its background client."""

from __future__ import annotations

import threading
import time
from unittest.mock import MagicMock

import pytest

from tools.lab.timeline import Event, Timeline, Verbosity


@pytest.fixture
def timeline(capsys: pytest.CaptureFixture[str]) -> Timeline:
    timeline = Timeline(MagicMock(), MagicMock())
    timeline.verbosity = Verbosity.VERBOSE
    timeline.start_section("Title")
    capsys.readouterr()
    return timeline


def test_events_are_printed_in_time_order_with_aligned_labels(
    timeline: Timeline, capsys: pytest.CaptureFixture[str]
) -> None:
    now = time.monotonic()
    timeline.add(Event(now + 10, "suspicion", "n2", "TEXT"))
    timeline.add(Event(now + 30, "move", "n2", "TEXT"))
    # A function's log arrives when the invocation ends, which is after its move.
    timeline.add(Event(now + 20, "grant", "", "TEXT", "active-node-silent", 2))
    timeline.flush()
    lines = capsys.readouterr().out.splitlines()
    assert [line.split()[2] for line in lines] == ["suspicion", "active-node-silent", "move"]
    assert len({line.index("TEXT") for line in lines}) == 1


def test_last_event_is_printed_without_waiting_for_another(
    timeline: Timeline, monkeypatch: pytest.MonkeyPatch
) -> None:
    printed = threading.Event()
    print_mock = MagicMock(side_effect=lambda *_, **__: printed.set())
    monkeypatch.setattr("builtins.print", print_mock)
    with timeline.run_client(lambda: "n1"):
        assert printed.wait(30)
    print_mock.assert_called_once()
    assert "Clients are served by n1" in print_mock.call_args.args[0]


def test_client_thread_ends_if_a_signal_interrupts_its_start(
    timeline: Timeline, monkeypatch: pytest.MonkeyPatch
) -> None:
    threads, start = [], threading.Thread.start

    def start_and_exit(thread: threading.Thread) -> None:
        threads.append(thread)
        start(thread)
        raise SystemExit

    monkeypatch.setattr(threading.Thread, "start", start_and_exit)
    with pytest.raises(SystemExit), timeline.run_client(lambda: None):
        pass
    assert threads[0].daemon
    assert not threads[0].is_alive()
