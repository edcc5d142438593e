"""Orders end by AWS's time, whatever this node's clock says."""

from __future__ import annotations

import time

import pytest
from support.agent.fake_node import ME, PEER, FakeNode, wait_until

AHEAD_SECONDS, STANDS_SECONDS = 121.0, 60.0


@pytest.fixture
def node(node: FakeNode) -> FakeNode:
    """A node whose clock is two minutes ahead of AWS's."""
    node.region.clock_offset_seconds = -AHEAD_SECONDS
    return node


def order(target: str) -> dict[str, object]:
    """An order that stands for another minute by AWS's time, and is over by this node's."""
    until_ms = int((time.time() - AHEAD_SECONDS + STANDS_SECONDS) * 1000)
    return {"id": "o1", "to": target, "u": until_ms, "f": True}


def test_a_switchover_to_a_node_whose_clock_is_ahead_is_followed(node: FakeNode) -> None:
    node.region.grants_claims = False
    node.region.grant(PEER)
    node.region.failover_request = order(ME)
    node.replace_command("crm_simulate", "exit 1")
    node.start()
    wait_until(lambda: len(node.calls()) >= 2, "Pacemaker is asked")
    assert node.calls()[1].startswith("--move --resource eip")
