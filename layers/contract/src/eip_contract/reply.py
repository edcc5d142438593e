"""The arbiter's reply to a node that claims a floating IP.

A node claims a floating IP when Pacemaker starts the IP's resource there. The start operation then
waits for the arbiter (the Lambda function that assigns the IPs) to accept or refuse the claim. To
grant an IP is to assign it to a node, and that node is the holder.

A node's reports are ordered by `(incarnation, seq)`. The incarnation increases whenever the node's
agent restarts, and `seq` counts the reports within one incarnation.

The cluster's DynamoDB item must stay small, so it stores only a short reason code for each reply.
The agent looks up the verdict and the message in `REASONS`.
"""

from __future__ import annotations

from typing import NamedTuple

# Verdicts: the start is allowed to succeed, must keep waiting, or must fail.
ACCEPT, WAIT, REFUSE = "yours", "wait", "no"

# Reason codes. The message in `REASONS` explains each code.
ASSOCIATED = "held"
START_EARLY = "early"
MOVING = "moving"
UNDECIDED = "open"
CHALLENGE_OPEN = "asked"
UNBLOCKED = "free"
SPLIT_BRAIN = "split"
PARTITIONED = "partition"
UNVERIFIED = "unverified"
UNUSABLE_INTERFACE = "place"
EC2_DENIED = "ec2"
IN_USE_ELSEWHERE = "foreign"

REASONS = {
    ASSOCIATED: (ACCEPT, "granted to this node"),
    START_EARLY: (ACCEPT, "granted to this node, but EC2 has not moved {ip} here yet"),
    MOVING: (WAIT, "EC2 has not moved {ip} here yet"),
    UNDECIDED: (WAIT, "{ip} is on {holder}"),
    CHALLENGE_OPEN: (WAIT, "{ip} is on {holder}, which has a few more seconds to report"),
    UNBLOCKED: (WAIT, "this node is no longer blocked from taking {ip}"),
    SPLIT_BRAIN: (REFUSE, "split-brain: {ip} is on {holder}, which is still reporting"),
    PARTITIONED: (REFUSE, "{ip} is active on {holder}, which this node cannot reach"),
    UNVERIFIED: (
        REFUSE,
        "this instance never joined the cluster in Corosync; see eip-arbiter doctor",
    ),
    UNUSABLE_INTERFACE: (REFUSE, "the network interface cannot accept {ip}; see eip-agent doctor"),
    EC2_DENIED: (REFUSE, "EC2 refuses to move {ip} to this instance; see eip-arbiter doctor"),
    IN_USE_ELSEWHERE: (
        REFUSE,
        "{ip} is in use outside this cluster; override with eip-arbiter failover --force",
    ),
}
"""The verdict and the message template for each reason code.

Pacemaker shows the message as the exit reason of a failed start, and truncates it to about 120
characters. The arbiter never stores `ASSOCIATED`, `MOVING` or `UNDECIDED`, because the agent can
derive them from the IP's holder and the progress of the move.
"""


class Reply(NamedTuple):
    """The arbiter's reply to one node's claim.

    Attributes:
        reason: A key of `REASONS`.
        incarnation: The incarnation of the report that first received this reply.
        seq: The sequence number of that report.
        at_ms: When the arbiter first gave this reply, in milliseconds since the epoch.
    """

    reason: str
    incarnation: int = 0
    seq: int = 0
    at_ms: int = 0

    @property
    def verdict(self) -> str:
        """Return `ACCEPT`, `WAIT` or `REFUSE`."""
        return REASONS[self.reason][0]

    @property
    def is_split_brain(self) -> bool:
        """Return True if the node claimed an IP while the holder still reports being active."""
        return self.reason in (CHALLENGE_OPEN, SPLIT_BRAIN)

    def is_for_claim(self, claim: tuple[int, int]) -> bool:
        """Return True if this reply is for the given claim and not for an earlier claim.

        Args:
            claim: The `(incarnation, seq)` of the first report that contained the claim.
        """
        return (self.incarnation, self.seq) >= claim

    def format_message(self, ip: str, holder: str) -> str:
        """Return the message for operators, given the floating IP and its holder's node name."""
        return REASONS[self.reason][1].format(ip=ip, holder=holder)
