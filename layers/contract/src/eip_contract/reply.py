"""The arbiter's answer to a node that asks for an address: yours, wait or no, and why.

The state item has only the reason, since it must stay small. The sentence is made where it is read.
"""

from __future__ import annotations

from typing import NamedTuple

ACCEPT, WAIT, REFUSE = "yours", "wait", "no"

ASSOCIATED, START_EARLY, MOVING, UNDECIDED, CHALLENGE_OPEN, UNBLOCKED = (
    "held",
    "early",
    "moving",
    "open",
    "asked",
    "free",
)
SPLIT_BRAIN, PARTITIONED, PAUSED, NOFAILOVER, UNUSABLE_INTERFACE, EC2_DENIED = (
    "split",
    "partition",
    "paused",
    "tag",
    "place",
    "ec2",
)
UNVERIFIED = "unverified"
IN_USE_ELSEWHERE = "foreign"

REASONS = {
    ASSOCIATED: (ACCEPT, "granted to this node"),
    START_EARLY: (ACCEPT, "granted to this node; EC2 has yet to move {ip} here"),
    MOVING: (WAIT, "EC2 has yet to move {ip} here"),
    UNDECIDED: (WAIT, "{ip} is on {holder}"),
    CHALLENGE_OPEN: (WAIT, "{ip} is on {holder}, which has some seconds to report"),
    UNBLOCKED: (WAIT, "nothing keeps {ip} from this node any more"),
    SPLIT_BRAIN: (REFUSE, "{ip} is on {holder}, which still reports: this is a split-brain"),
    PARTITIONED: (REFUSE, "{holder} serves with {ip}, and this node cannot reach it"),
    PAUSED: (REFUSE, "the cluster is paused, so {ip} stays with {holder}; see eip-arbiter resume"),
    UNVERIFIED: (
        REFUSE,
        "this instance has never met a member of the cluster; see eip-arbiter doctor",
    ),
    NOFAILOVER: (REFUSE, "this instance is tagged eip-arbiter:nofailover"),
    UNUSABLE_INTERFACE: (
        REFUSE,
        "this instance's network interface cannot take {ip}; see eip-agent doctor",
    ),
    EC2_DENIED: (REFUSE, "EC2 refuses to move {ip} to this instance; see eip-arbiter doctor"),
    IN_USE_ELSEWHERE: (
        REFUSE,
        "{ip} is in use outside this cluster; eip-arbiter failover --force takes it",
    ),
}
"""The verdict and the sentence of each reason. Pacemaker keeps some 120 characters of a sentence.

`HELD`, `MOVING` and `OPEN` are never written: the grant itself says them.
"""

_NEWER = (WAIT, "the arbiter's answer is newer than this agent")


class Reply(NamedTuple):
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
        return self.reason in (CHALLENGE_OPEN, SPLIT_BRAIN)

    def is_for_claim(self, claim: tuple[int, int]) -> bool:
        """Whether it answers the claim whose first report was this `(incarnation, seq)`."""
        return (self.incarnation, self.seq) >= claim

    def format_message(self, ip: str, holder: str) -> str:
        """The reason in words."""
        return REASONS.get(self.reason, _NEWER)[1].format(ip=ip, holder=holder)
