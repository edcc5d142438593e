"""The outage hook runs once when the arbiter becomes unreachable, and once when it recovers."""

from __future__ import annotations

import time
from pathlib import Path

import pytest
from eip_agent.arbiter_client import OutageHook
from eip_agent.config import Settings
from eip_agent.runtime_files import RuntimeFiles
from eip_agent.state_store import StateStore

from tests.support.agent.records import update_store


class Node:
    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.folder, self.now = folder, 1_000.0
        monkeypatch.setattr(time, "monotonic", lambda: self.now)
        self.start()

    def start(self) -> None:
        script = f"cd {self.folder} && [ ! -e broken ] && echo $EIP_EVENT $EIP_COMMAND >> events"
        settings = Settings(cluster_id="web", unreachable_command=f"sh -c '{script}'")
        self.store = StateStore("n1", "i-1", RuntimeFiles(str(self.folder)))
        self.hook = OutageHook(self.store, settings)

    def run_for(self, seconds: float, *, reachable: bool) -> list[str]:
        """Advance the clock, and return all events that the command has logged so far."""
        end, events = self.now + seconds, self.folder / "events"
        while self.now < end:
            if reachable:
                update_store(self.store, arbiter__report_seen_at={"i-1": self.now})
            self.now += self.hook.step()
        return events.read_text().splitlines() if events.exists() else []


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Node:
    return Node(tmp_path, monkeypatch)


OUTAGE, RECOVERY = "unreachable eip-agent break-glass", "reachable eip-agent status"


def test_outage_is_announced_once_within_90_seconds_and_recovery_follows(node: Node) -> None:
    assert node.run_for(100, reachable=True) == node.run_for(50, reachable=False) == []
    assert node.run_for(20, reachable=False) == node.run_for(3_600, reachable=False) == [OUTAGE]
    assert node.run_for(100, reachable=True) == [OUTAGE, RECOVERY]


def test_failed_command_is_retried(node: Node) -> None:
    (node.folder / "broken").touch()
    assert node.run_for(100, reachable=False) == []
    (node.folder / "broken").unlink()
    assert node.run_for(20, reachable=False) == [OUTAGE]


def test_restarted_agent_does_not_mistake_an_old_report_for_recovery(node: Node) -> None:
    node.run_for(100, reachable=False)
    node.start()
    node.run_for(1, reachable=True)
    assert node.run_for(100, reachable=False) == [OUTAGE]
    assert node.run_for(10, reachable=True) == [OUTAGE, RECOVERY]
