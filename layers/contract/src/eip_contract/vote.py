"""The third vote: a node's question in its report, and the arbiter's answer in the state."""

from __future__ import annotations

from typing import Any, NamedTuple

from eip_contract.validation import MAX_COUNTER, Validator

LENT, KEPT, RECALLED, REFUSED = "lent", "kept", "recalled", "refused"
"""It has the vote while it is heard; even while it is not; is to give it back; another has it."""

LEASE_MS, DEVICE_TIMEOUT_MS = 20_000, 10_000
"""A node casts a lent vote for so long after it sent a report that was heard, and Corosync counts
the last vote of a dead agent for so long. After both, the arbiter may give it to another node."""


class Ballot(NamedTuple):
    """The state of a node's quorum device. All fields are zero if the device is not working.

    Attributes:
        ring: The sequence number of Corosync's current membership.
        last_full_ring: The sequence number of the last membership that included both nodes.
        votes_returned: How many times the node has returned the vote in this membership.
        keeps_vote: The node may cast the vote even while its reports do not reach the arbiter.
        reconnected: The node's reports did not reach the arbiter until a moment ago, so an AWS
            outage may be the reason why other nodes are not reporting.
    """

    ring: int = 0
    last_full_ring: int = 0
    votes_returned: int = 0
    keeps_vote: bool = False
    reconnected: bool = False

    @property
    def needs_vote(self) -> bool:
        """Whether the node is alone, and so needs the vote."""
        return self.ring != self.last_full_ring

    @classmethod
    def read(cls, p: Validator, value: Any) -> Ballot:
        """From a report's JSON."""
        raw = p.mapping("ballot", value, 32)
        ring, full, returned = (p.integer(n, raw.get(n), 0, MAX_COUNTER) for n in cls._fields[:3])
        return cls(ring, full, returned, *(p.boolean(n, raw.get(n)) for n in cls._fields[3:]))


class Vote(NamedTuple):
    """The answer to one question, and since when it stands: the arbiter's milliseconds."""

    state: str
    ring: int
    votes_returned: int
    at_ms: int = 0

    def is_for_ballot(self, ballot: Ballot | None) -> bool:
        """Whether it answers what the node asks now."""
        requested = (ballot.ring, ballot.votes_returned) if ballot else None
        return requested == (self.ring, self.votes_returned)
