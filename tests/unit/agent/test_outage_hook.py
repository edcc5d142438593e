"""A node tells people that the arbiter is away, once, and that it is back."""

from __future__ import annotations

import time
from pathlib import Path

import pytest
from eip_agent.arbiter import OutageHook
from eip_agent.config import Settings
from eip_agent.state import RuntimeFiles, StateStore
from support.agent.records import update_store


class Node:
    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.folder, self.now = folder, 1_000.0
        monkeypatch.setattr(time, "monotonic", lambda: self.now)
        self.start()

    def start(self) -> None:
        script = f"cd {self.folder} && [ ! -e broken ] && echo $EIP_EVENT $EIP_COMMAND >> told"
        settings = Settings(cluster_id="web", unreachable_command=f"sh -c '{script}'")
        self.board = StateStore("n1", "i-1", RuntimeFiles(str(self.folder)))
        self.away = OutageHook(self.board, settings)

    def lasts(self, seconds: float, *, heard: bool) -> list[str]:
        end, told = self.now + seconds, self.folder / "told"
        while self.now < end:
            if heard:
                update_store(self.board, arbiter__report_seen_at={"i-1": self.now})
            self.now += self.away.step()
        return told.read_text().splitlines() if told.exists() else []


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Node:
    return Node(tmp_path, monkeypatch)


AWAY, BACK = "unreachable eip-agent break-glass", "reachable eip-agent status"


def test_it_is_told_within_90_s_once_and_its_end_too(node: Node) -> None:
    assert node.lasts(100, heard=True) == node.lasts(50, heard=False) == []
    assert node.lasts(20, heard=False) == node.lasts(3_600, heard=False) == [AWAY]
    assert node.lasts(100, heard=True) == [AWAY, BACK]


def test_a_command_that_fails_is_run_again(node: Node) -> None:
    (node.folder / "broken").touch()
    assert node.lasts(100, heard=False) == []
    (node.folder / "broken").unlink()
    assert node.lasts(20, heard=False) == [AWAY]


def test_an_agent_that_restarts_meanwhile_takes_no_old_report_for_the_end(node: Node) -> None:
    node.lasts(100, heard=False)
    node.start()
    node.lasts(1, heard=True)
    assert node.lasts(100, heard=False) == [AWAY]
    assert node.lasts(10, heard=True) == [AWAY, BACK]
