"""A restart of the voter's agent never lets both nodes cast the quorum device's vote.

Each test uses the real lease and the real decision.
"""

from __future__ import annotations

from dataclasses import replace

from eip_agent.node_state import VOTE_PENDING, ArbiterView, ClusterView, NodeState
from eip_agent.pacemaker.actions.qdevice import Lease
from eip_arbiter.decision.quorum_device import decide_vote
from eip_contract.state import UNKNOWN_NODE, ClusterStatus
from eip_contract.vote import GRANTED, RECALLED, Ballot, Vote

from tests.support.builders import N1, N2, NOW, POLICY, holding, snapshot, standing_by

RING, INCARNATION = 16, 2


def update(lease: Lease, vote: Vote, acked_seq: int) -> bool:
    """Show a status to n2, which is alone, banned and idle. Return True if n2 may vote."""
    node = UNKNOWN_NODE._replace(last_report=(INCARNATION, acked_seq))
    status = ClusterStatus(1, {}, {N2: node}, votes={N2: vote})
    state = NodeState("n2", N2, 0.0, ClusterView("online"), arbiter=ArbiterView(status=status))
    return lease.update(state, RING, (INCARNATION, acked_seq + 1), has_majority=False)


def test_voter_keeps_the_vote_when_its_new_agent_reports_a_later_ring() -> None:
    lease, vote = Lease(), Vote(GRANTED, RING - 4, 0, NOW - 5_000)
    update(lease, vote, acked_seq=0)
    assert lease.state == VOTE_PENDING  # Corosync still counts the previous agent's vote.
    cluster = snapshot(holding(ballot=Ballot(RING, 8)), standing_by(ballot=lease.ballot))
    cluster = replace(cluster, votes={N2: vote}, votes_known_since_ms=NOW - 60_000)
    decision = decide_vote(cluster, POLICY, NOW)
    assert decision is not None
    assert decision.votes[N2].state == GRANTED
    assert decision.votes[N1].state != GRANTED


def test_new_agent_withdraws_the_vote_from_corosync_when_it_obeys_a_recall() -> None:
    lease = Lease()
    assert not update(lease, Vote(RECALLED, RING, 0), acked_seq=0)
    assert lease.ballot.votes_returned == 1
    assert lease.state != VOTE_PENDING  # A pending device sends nothing to Corosync.


def test_stale_response_to_the_previous_agent_does_not_revive_a_returned_vote() -> None:
    lease, old_vote = Lease(), Vote(GRANTED, RING, 1)
    update(lease, old_vote, acked_seq=0)
    update(lease, Vote(RECALLED, RING, 0), acked_seq=1)
    assert old_vote.is_for_ballot(lease.ballot)
    assert not update(lease, old_vote, acked_seq=1)
    assert update(lease, Vote(GRANTED, RING, 1), acked_seq=2)
