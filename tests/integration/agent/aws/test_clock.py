"""Failover requests expire by AWS's time, regardless of the node's clock."""

from __future__ import annotations

import time

import pytest

from tests.support.agent.fake_node import ME, PEER, FakeNode, wait_until

AHEAD_SECONDS, PENDING_SECONDS = 121.0, 60.0


@pytest.fixture
def node(node: FakeNode) -> FakeNode:
    """Return a node whose clock is two minutes ahead of AWS's."""
    node.region.clock_offset_seconds = -AHEAD_SECONDS
    return node


def build_failover_request(target: str) -> dict[str, object]:
    """Return a request that is pending by AWS's time, but has expired by the node's clock."""
    until_ms = int((time.time() - AHEAD_SECONDS + PENDING_SECONDS) * 1000)
    return {"id": "o1", "to": target, "u": until_ms, "f": True}


def test_switchover_proceeds_when_the_target_node_clock_is_ahead(node: FakeNode) -> None:
    node.region.grants_claims = False
    node.region.grant(PEER)
    node.region.failover_request = build_failover_request(ME)
    node.replace_command("crm_simulate", "exit 1")
    node.start()
    wait_until(lambda: node.has_run_cibadmin("--patch"), "the agent begins the move")
