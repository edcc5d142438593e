"""The files in /run that preserve state across agent restarts."""

from __future__ import annotations

import threading
from typing import TYPE_CHECKING

import pytest
from eip_agent.node_state import LastAction
from eip_agent.runtime_files import RuntimeFiles, replace_file

if TYPE_CHECKING:
    from pathlib import Path


def test_concurrent_replacements_succeed_and_leave_one_file(tmp_path: Path) -> None:
    path, errors = str(tmp_path / "x"), []

    def replace(number: int) -> None:
        try:
            for _ in range(100):
                replace_file(path, str(number))
        except OSError as error:
            errors.append(error)

    threads = [threading.Thread(target=replace, args=(number,)) for number in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert not errors
    assert [entry.name for entry in tmp_path.iterdir()] == ["x"]


def test_last_actions_are_restored_except_for_waiting_starts(tmp_path: Path) -> None:
    files = RuntimeFiles(str(tmp_path))
    granted = LastAction("started", 5.0, (1, 2), 7, "203.0.113.7", "t1")
    files.save(
        {"eip": granted, "web": LastAction("starting", 5.0), "old": LastAction("stopped", 5.0)}
    )
    loaded = files.load(99.0)
    assert loaded == {
        "eip": LastAction("started", 99.0, term=7, public_ip="203.0.113.7", table_id="t1"),
        "old": LastAction("stopped", 99.0),
    }
    (tmp_path / "actions.json").write_text("{")
    assert files.load(99.0) == {}


@pytest.mark.parametrize("kind", ["released", "failed"])
def test_flag_is_cleared_only_once(tmp_path: Path, kind: str) -> None:
    (tmp_path / f"{kind}.eip").touch()
    files = RuntimeFiles(str(tmp_path))
    others = {"released": "failed", "failed": "released"}
    assert not files.clear_flag(others[kind], "eip")
    assert files.clear_flag(kind, "eip")
    assert not files.clear_flag(kind, "eip")


def test_unconfirmed_start_and_loss_reason_are_stored(tmp_path: Path) -> None:
    files = RuntimeFiles(str(tmp_path))
    actions = {"eip": LastAction("started", 99.0, unconfirmed=True, loss_reason="moved")}
    files.save(actions)
    assert files.load(99.0) == actions
