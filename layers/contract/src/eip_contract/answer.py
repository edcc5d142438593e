"""The arbiter's answer to a node that asks for an address: yours, wait or no, and why.

The state item has only the reason, since it must stay small. The sentence is made where it is read.
"""

from __future__ import annotations

from typing import NamedTuple

YOURS, WAIT, NO = "yours", "wait", "no"

HELD, EARLY, MOVING, OPEN, ASKED, FREE = "held", "early", "moving", "open", "asked", "free"
SPLIT, APART, PAUSED, TAG, PLACE, DENIED = "split", "apart", "paused", "tag", "place", "ec2"
STRANGER = "stranger"
FOREIGN = "foreign"

REASONS = {
    HELD: (YOURS, "granted to this node"),
    EARLY: (YOURS, "granted to this node; EC2 has yet to move {ip} here"),
    MOVING: (WAIT, "EC2 has yet to move {ip} here"),
    OPEN: (WAIT, "{ip} is on {holder}"),
    ASKED: (WAIT, "{ip} is on {holder}, which has some seconds to report"),
    FREE: (WAIT, "nothing keeps {ip} from this node any more"),
    SPLIT: (NO, "{ip} is on {holder}, which still reports: this is a split-brain"),
    APART: (NO, "{holder} serves with {ip}, and this node cannot reach it"),
    PAUSED: (NO, "the cluster is paused, so {ip} stays with {holder}; see eip-arbiter resume"),
    STRANGER: (NO, "this instance has never met a member of the cluster; see eip-arbiter doctor"),
    TAG: (NO, "this instance is tagged eip-arbiter:nofailover"),
    PLACE: (NO, "this instance's network interface cannot take {ip}; see eip-agent doctor"),
    DENIED: (NO, "EC2 refuses to move {ip} to this instance; see eip-arbiter doctor"),
    FOREIGN: (NO, "{ip} is in use outside this cluster; eip-arbiter failover --force takes it"),
}
"""The verdict and the sentence of each reason. Pacemaker keeps some 120 characters of a sentence.

`HELD`, `MOVING` and `OPEN` are never written: the grant itself says them.
"""

_NEWER = (WAIT, "the arbiter's answer is newer than this agent")


class Answer(NamedTuple):
    """One answer, the report that it was first given to, and when: the arbiter's milliseconds."""

    reason: str
    incarnation: int = 0
    seq: int = 0
    at_ms: int = 0

    @property
    def verdict(self) -> str:
        """`YOURS`, `WAIT` or `NO`."""
        return REASONS.get(self.reason, _NEWER)[0]

    @property
    def is_split_brain(self) -> bool:
        """Whether the node claimed an address whose holder answers."""
        return self.reason in (ASKED, SPLIT)

    def is_for(self, claim: tuple[int, int]) -> bool:
        """Whether it answers the claim whose first report was this `(incarnation, seq)`."""
        return (self.incarnation, self.seq) >= claim

    def sentence(self, ip: str, holder: str) -> str:
        """The reason in words."""
        return REASONS.get(self.reason, _NEWER)[1].format(ip=ip, holder=holder)
