"""The daemon works on a node whose clock is wrong."""

from __future__ import annotations

import time

import pytest
from eip_contract.address import FailoverRequest
from eip_contract.records import to_map

from tests.support.agent.fake_node import ME, FakeNode, wait_until

DAY_SECONDS = 86_400


@pytest.mark.parametrize("offset_seconds", [-30 * DAY_SECONDS, 30 * DAY_SECONDS])
def test_signatures_incarnation_and_switchover_do_not_depend_on_the_node_clock(
    node: FakeNode, offset_seconds: int
) -> None:
    aws_time = time.time() + offset_seconds
    node.region.clock_offset_seconds = offset_seconds
    until_ms = int((aws_time + 300) * 1000)
    node.region.failover_request = to_map(FailoverRequest("o1", ME, False, 0, until_ms))
    node.start()  # The fake rejects signatures that use the node's clock.
    assert abs(node.region.reports[-1].incarnation - aws_time) < 60
    begin = {"kind": "BeginMove", "request_id": "o1", "resource": "eip"}
    wait_until(lambda: begin in node.machine.read_new_changes(), "the agent begins the move")
