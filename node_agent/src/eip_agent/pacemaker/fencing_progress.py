"""Determines how far Pacemaker has come in fencing each node. This module runs no commands.

Pacemaker's fencing history also lists the attempts of earlier incidents. An attempt is ignored if
the node has been fenced since then, or if a poll has shown the node as clean since then.
"""

from __future__ import annotations

from collections.abc import Collection

from eip_contract.fencing import FAILED, FENCED, OVERDUE, PENDING, REQUIRED
from eip_contract.report import MAX_NODES

from eip_agent.node_state import ClusterView, FenceEvent, FencingProgress

FENCED_SECONDS = 15.0
"""How long a node is reported as fenced. This covers the time until a poll shows the recovery."""
OVERDUE_SECONDS = 180.0
"""How long fencing can take before it is overdue.

If EC2 denies its call, `fence_aws` waits until Pacemaker's timeout, which is often ten minutes.
"""


def track_fencing(previous: FencingProgress, view: ClusterView, now: float) -> FencingProgress:
    """Return the progress after a poll, which showed `view` at the monotonic time `now`."""
    fenced = {event.target for event in view.fence_events if event.status == "success"}
    states = {
        name: FENCED
        for name, unclean_at in previous.unclean_at.items()
        if name in fenced and name not in view.membership.members
        if now - unclean_at < FENCED_SECONDS
    }
    events = view.fence_events - previous.past_events
    waiting_since = {}
    for name in view.unclean:
        states[name] = _classify([event for event in events if event.target == name])
        # A partition without quorum does not begin to fence.
        if states[name] == PENDING or (states[name] == REQUIRED and view.membership.quorate):
            waiting_since[name] = previous.waiting_since.get(name, now)
            if now - waiting_since[name] >= OVERDUE_SECONDS:
                states[name] = OVERDUE
    return FencingProgress(
        states=dict(sorted(states.items())[:MAX_NODES]),
        unclean_at={**previous.unclean_at, **dict.fromkeys(view.unclean, now)},
        waiting_since=waiting_since,
        past_events=frozenset(
            event
            for event in view.fence_events
            if event.status != "pending"
            if event in previous.past_events or event.target not in view.unclean
        ),
    )


def _classify(events: Collection[FenceEvent]) -> str:
    """Return the state of an unclean node, given the attempts to fence it."""
    ended = [event for event in events if event.status != "pending"]
    last = max(ended, key=lambda event: (event.completed, event.status), default=None)
    if last and last.status == "failed":
        return FAILED
    return PENDING if len(ended) < len(events) else REQUIRED
