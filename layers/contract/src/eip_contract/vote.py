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
    """What a node's quorum device says; all zero if it does not work.

    `ring`, `whole`: the sequence numbers of Corosync's membership, and of the last one with both
    nodes. `turn` counts the votes given back. `keeps`: it may cast the vote without being heard.
    `back`: it was not heard until a moment ago, so the silence of others may be AWS's.
    """

    ring: int = 0
    whole: int = 0
    turn: int = 0
    keeps: bool = False
    back: bool = False

    @property
    def needs_vote(self) -> bool:
        """Whether the node is alone, and so needs the vote."""
        return self.ring != self.whole

    @classmethod
    def read(cls, p: Validator, value: Any) -> Ballot:
        """From a report's JSON."""
        raw = p.mapping("ballot", value, 32)
        ring, whole, turn = (p.integer(n, raw.get(n), 0, MAX_COUNTER) for n in cls._fields[:3])
        return cls(ring, whole, turn, *(p.boolean(n, raw.get(n)) for n in cls._fields[3:]))


class Vote(NamedTuple):
    """The answer to one question, and since when it stands: the arbiter's milliseconds."""

    state: str
    ring: int
    turn: int
    at_ms: int = 0

    def is_for_ballot(self, ballot: Ballot | None) -> bool:
        """Whether it answers what the node asks now."""
        return ballot is not None and (self.ring, self.turn) == (ballot.ring, ballot.turn)
