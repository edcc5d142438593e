"""`eip-arbiter leave` believes an agent that says it has left, so only Pacemaker's word counts."""

from __future__ import annotations

from pathlib import Path

import pytest
from eip_agent.pacemaker.monitor import is_uninstalled
from eip_agent.state import ClusterView, NodeState
from support.agent.fake_commands import FakeCommands

SHOWN = '<nodes><node name="n1"/></nodes><resources><resource resource_agent="{}"/></resources>'
AWSEIP = SHOWN.format("ocf:heartbeat:awseip")


@pytest.mark.parametrize(
    ("shown", "status", "left"),
    [
        (AWSEIP, 0, True),
        (SHOWN.format("ocf:eip-arbiter:eip"), 0, False),
        (SHOWN.format("ocf::eip-arbiter:eip"), 0, False),
        ("<nodes/><resources/>", 0, False),  # as an ACL hides it
        (AWSEIP, 102, False),
    ],
)
def test_it_has_left_only_if_pacemaker_shows_no_resource_of_ours(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, shown: str, status: int, left: bool
) -> None:
    FakeCommands(tmp_path, monkeypatch).install("crm_mon", f"echo '{shown}'; exit {status}")
    sight = NodeState("n1", "i-1", 0.0, ClusterView("online"))
    assert is_uninstalled(sight) is left
