"""The messages of the quorum device, the arbiter's tie-breaking vote in a two-node cluster.

When the two nodes lose contact, each needs this vote to keep quorum in Corosync. A node requests
the vote with the `Ballot` in its report. The arbiter (the Lambda function that receives reports)
gives the vote to at most one node, and writes a `Vote` for each requesting node to the cluster's
state. The agent on the winning node then casts the vote in its local Corosync.

A ring is one Corosync membership. Corosync numbers the rings in increasing order.
"""

from __future__ import annotations

from typing import NamedTuple

# The values of `Vote.state`.
GRANTED = "lent"
"""The node is allowed to cast the vote as long as its reports reach the arbiter."""
RECALLED = "recalled"
"""The node must stop its services and then return the vote. It keeps voting until then."""
REFUSED = "refused"
"""The other node has the vote."""

LEASE_MS = 20_000
"""How long a vote stays valid after the node sends a report that reaches the arbiter."""

DEVICE_TIMEOUT_MS = 10_000
"""How long Corosync keeps counting the vote after the agent dies."""

VOTE_EXPIRY_MS = LEASE_MS + DEVICE_TIMEOUT_MS
"""How long after a node's last report its vote has certainly expired."""

SYNC_TIMEOUTS_MS = {"freeze": 3_000, "stop": 10_000}
"""Corosync's `quorum.device.sync_timeout` for each supported `no-quorum-policy`.

After a membership change, a node keeps its quorum for this long while it waits for the arbiter.
The wait is longer with `stop`, because a node without a response then stops its services.
"""


class Ballot(NamedTuple):
    """The state of a node's quorum device. All fields are zero if the device is not working.

    An agent that has just started sends `is_casting` without a ring, because Corosync might still
    count the vote of the previous agent process.

    Attributes:
        ring: The sequence number of Corosync's current membership.
        last_full_ring: The sequence number of the last membership that included both nodes, or 0
            if there was none since the agent connected to Corosync.
        votes_returned: How many times the node has returned the vote or withdrawn its request
            since it last saw its peer.
        is_casting: The node is voting under a lease.
        reconnected: The node's reports did not reach the arbiter until a moment ago, or the node
            has just started alone. The same cause might explain why its peer is not reporting.
        sync_timeout_ms: How long the node keeps quorum after a membership change while it waits
            for the arbiter's response.
        ring_age_ms: The time since the node lost its peer or last returned the vote, up to
            `DEVICE_TIMEOUT_MS`. Further membership changes of a lone node do not reset it.
    """

    ring: int = 0
    last_full_ring: int = 0
    votes_returned: int = 0
    is_casting: bool = False
    reconnected: bool = False
    sync_timeout_ms: int = 0
    ring_age_ms: int = 0

    @property
    def needs_vote(self) -> bool:
        """Return True if the node is alone in its membership, and therefore requests the vote.

        The node is alone if the current membership is not the last one that included both nodes.
        """
        return self.ring != self.last_full_ring


class Vote(NamedTuple):
    """The arbiter's reply to a node that requested the vote.

    Attributes:
        state: `GRANTED`, `RECALLED` or `REFUSED`.
        ring: The `ring` of the ballot that this reply is for, or 0 if the arbiter no longer renews
            the lease because the node is not a member. `at_ms` is then when the renewals ended.
        votes_returned: How many times the node had returned the vote when it sent that ballot.
            Together with `ring`, this count identifies the ballot.
        at_ms: When the arbiter gave the vote, in milliseconds since the epoch; 0 if it refused.
        handovers: How many recalls preceded this vote in the current partition.
    """

    state: str
    ring: int
    votes_returned: int
    at_ms: int = 0
    handovers: int = 0

    def is_for_ballot(self, ballot: Ballot) -> bool:
        """Return True if this is the reply to the given ballot and not to an earlier request."""
        return (ballot.ring, ballot.votes_returned) == (self.ring, self.votes_returned)
