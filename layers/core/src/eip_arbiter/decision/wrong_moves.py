"""A move for silence was wrong if the node that lost the address speaks on, without a restart.

A claimant can lie about a cut. So for an hour after a wrong move, and twice as long after each
further one, holders get the time that they promised. The slack grows too: heartbeats can be late.
"""

from __future__ import annotations

from eip_arbiter.decision.claims import has_claimed
from eip_arbiter.decision.policy import DAY_MS, HOUR_MS, REPORT_SLACK_MS
from eip_arbiter.decision.snapshot import Address, ClusterState, Takeover

MOST_SLACK_MS = 3_000
SHORT_ID = slice(-8, None)
"""The end of an instance id tells the nodes of a cluster apart, and the item has to stay small."""


def false_positive_grace_ms(snapshot: ClusterState, promised_ms: int, now_ms: int) -> int:
    """How long a holder may be silent because of wrong moves; 0 without a recent one."""
    count, at_ms = _last(snapshot, now_ms)
    is_recent = count and now_ms - at_ms < HOUR_MS * 2 ** (count - 1)
    return promised_ms + min(count * REPORT_SLACK_MS, MOST_SLACK_MS) if is_recent else 0


def record_takeover(snapshot: ClusterState, address: Address, now_ms: int) -> dict[str, Takeover]:
    """`taken` after a move for silence, which is never wrong if the holder did not claim."""
    holder, taken = snapshot.nodes.get(address.holder or ""), _wrong(snapshot, address, now_ms)
    if holder and holder.report and has_claimed(holder, address.resource):
        count, _ = _last(snapshot, now_ms)
        taken[holder.instance_id[SHORT_ID]] = Takeover(holder.report.incarnation, now_ms, count)
    return taken


def _last(snapshot: ClusterState, now_ms: int) -> tuple[int, int]:
    """Its number and time. The cluster has one count, or a thief would change victims."""
    wrong = (t for a in snapshot.addresses.values() for t in _wrong(snapshot, a, now_ms).values())
    return max(
        ((taken.earlier_false_positives + 1, taken.at_ms) for taken in wrong), default=(0, 0)
    )


def _wrong(snapshot: ClusterState, address: Address, now_ms: int) -> dict[str, Takeover]:
    return {
        instance[SHORT_ID]: taken
        for instance, node in snapshot.nodes.items()
        if (taken := address.takeovers.get(instance[SHORT_ID])) and node.report
        if node.report.incarnation == taken.incarnation
        and now_ms - DAY_MS < taken.at_ms < node.report.sent_at_ms
    }
