"""When a node passes the arbiter's response to Corosync, and when it returns the vote."""

from __future__ import annotations

import pytest
from eip_agent.node_state import (
    VOTE_PENDING,
    ArbiterView,
    ClusterHistory,
    ClusterView,
    LastAction,
    NodeState,
)
from eip_agent.pacemaker.actions.qdevice import Lease
from eip_contract.state import UNKNOWN_NODE, ClusterStatus
from eip_contract.vote import GRANTED, REFUSED, Vote

from tests.support.builders import N1, N2

RING = 16


@pytest.mark.parametrize(
    ("response", "seconds", "expected"),
    [(REFUSED, 0.1, REFUSED), (GRANTED, 0.9, VOTE_PENDING), (GRANTED, 1.0, GRANTED)],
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


@pytest.mark.parametrize(
    ("action", "role", "keeps_vote"),
    [("started", "stopped", True), ("stopped", "started", False), ("", "started", True)],
)
def test_voter_without_pacemaker_keeps_the_vote_only_if_it_serves(
    action: str, role: str, *, keeps_vote: bool
) -> None:
    lease, votes = Lease(), {N1: Vote(GRANTED, RING, 0), N2: Vote(REFUSED, RING, 0)}
    for second in range(30):
        nodes = {N1: UNKNOWN_NODE._replace(last_report=(1, second))}
        state = NodeState(
            "n1",
            N1,
            second,
            ClusterView("unknown"),
            history=ClusterHistory(last_roles={"eip": role}),
            arbiter=ArbiterView(status=ClusterStatus(1, {}, nodes, votes=votes)),
            last_actions={"eip": LastAction(action, 0.0)} if action else {},
        )
        lease.update(state, RING, (1, second + 1), has_majority=False)
    assert lease.ballot.is_casting == keeps_vote
