"""Tests the uninstall check. `eip-arbiter leave` trusts it, so Pacemaker must confirm it."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import MagicMock

import pytest
from eip_agent.config import Settings
from eip_agent.node_state import ClusterView, NodeState
from eip_agent.pacemaker.cluster_monitor import is_uninstalled
from eip_agent.pacemaker.tasks import PacemakerSource
from eip_agent.runtime_files import RuntimeFiles
from eip_agent.state_store import StateStore

from tests.support.agent.fake_commands import FakeCommands

XML = '<nodes><node name="n1"/></nodes><resources><resource resource_agent="{}"/></resources>'
AWSEIP = XML.format("ocf:heartbeat:awseip")


@pytest.mark.parametrize(
    ("output", "status", "expected"),
    [
        (AWSEIP, 0, True),
        (XML.format("ocf:eip-arbiter:eip"), 0, False),
        (XML.format("ocf::eip-arbiter:eip"), 0, False),
        ("<nodes/><resources/>", 0, False),  # An ACL hides the configuration.
        (AWSEIP, 102, False),
    ],
)
def test_agent_is_uninstalled_only_if_no_resource_uses_our_resource_agent(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, output: str, status: int, expected: bool
) -> None:
    FakeCommands(tmp_path, monkeypatch).install("crm_mon", f"echo '{output}'; exit {status}")
    snapshot = NodeState("n1", "i-1", 0.0, ClusterView("online"))
    assert is_uninstalled(snapshot) is expected


def test_agent_is_not_uninstalled_while_polls_of_pacemaker_fail(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    FakeCommands(tmp_path, monkeypatch).install("crm_mon", f"echo '{AWSEIP}'")
    store = StateStore("n1", "i-1", RuntimeFiles(str(tmp_path)))
    store.update(pacemaker=ClusterView("online"))
    source = PacemakerSource(store, Settings(), MagicMock(), clock=MagicMock())
    assert source.is_uninstalled()
    store.cluster_polls.record_failure("unreadable", "crm_mon printed invalid XML")
    assert not source.is_uninstalled()
