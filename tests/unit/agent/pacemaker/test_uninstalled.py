"""`eip-arbiter leave` believes an agent that says it has left, so only Pacemaker's word counts."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest
from eip_agent.pacemaker.monitor import is_uninstalled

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
    shown: str, status: int, left: bool
) -> None:
    settings: Any = SimpleNamespace(crm_mon=f"sh -c 'echo \"$0\"; exit {status}' '{shown}'")
    sight: Any = SimpleNamespace(cluster_error="", pacemaker=SimpleNamespace(state="online"))
    assert is_uninstalled(settings, sight) is left
