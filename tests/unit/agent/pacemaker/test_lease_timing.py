"""The order in which the two nodes of a partition pass the arbiter's response to Corosync."""

from __future__ import annotations

import pytest
from eip_agent.pacemaker.qdevice import Lease
from eip_agent.state import VOTE_PENDING, ArbiterView, ClusterView, NodeState
from eip_contract.state import UNKNOWN_NODE, ClusterStatus
from eip_contract.vote import LENT, REFUSED, Vote

from tests.support.builders import N1

RING = 16


@pytest.mark.parametrize(
    ("response", "seconds", "expected"),
    [(REFUSED, 0.1, REFUSED), (LENT, 0.9, VOTE_PENDING), (LENT, 1.0, LENT)],
)
def test_refusal_applies_immediately_and_vote_after_a_delay(
    response: str, seconds: float, expected: str
) -> None:
    lease = Lease()
    lease.sync_timeout_ms = 10_000
    for seq, (now, votes) in enumerate([(0.0, {}), (seconds, {N1: Vote(response, RING, 0)})]):
        status = ClusterStatus(
            1, {}, {N1: UNKNOWN_NODE._replace(last_report=(1, seq))}, votes=votes
        )
        state = NodeState("n1", N1, now, ClusterView("online"), arbiter=ArbiterView(status=status))
        lease.update(state, RING, (1, seq + 1), has_majority=False)
    assert lease.state == expected
