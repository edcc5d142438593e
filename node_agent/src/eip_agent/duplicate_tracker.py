"""Decides when a resource has been active on multiple nodes for long enough to be reported.

Duplicates are normal for a short time after partitions merge, until the agents and Pacemaker have
removed them. Only a duplicate that outlasts this recovery needs an operator.
"""

from __future__ import annotations

from eip_contract.report import MAX_NODES, Duplicate
from eip_contract.validation import NAME_PATTERN

from eip_agent.node_state import NodeState
from eip_agent.ownership import is_view_current
from eip_agent.report_rules import to_report_text

# How long a duplicate must last while Pacemaker is idle. The agents need up to 15 s to remove it.
IDLE_GRACE_SECONDS = 20.0
# The grace period if Pacemaker is never idle. A start can wait for the arbiter for 60 s.
MAX_GRACE_SECONDS = 90.0


class DuplicateTracker:
    """Tracks the duplicates in the service of one watched resource. Times are those of polls."""

    def __init__(self, resource: str) -> None:
        self._resource = resource
        self._first_seen_at: float | None = None
        self._busy_at = 0.0
        self._reported: Duplicate | None = None

    def update(self, snapshot: NodeState) -> Duplicate | None:
        """Process the last poll, and return the duplicate to report, if any."""
        if snapshot.errors.cluster_poll:
            return self._reported  # A failed poll does not show that the duplicate has stopped.
        duplicates = snapshot.resources.duplicates if is_view_current(snapshot) else {}
        service = snapshot.services.get(self._resource).parts
        name = next((part for part in service if part in duplicates), None)
        if name is None:
            self._first_seen_at = self._reported = None
            return None
        now = snapshot.poll.read_at
        if self._first_seen_at is None:
            self._first_seen_at = self._busy_at = now
        if snapshot.pacemaker.is_in_transition or "starting" in duplicates[name].values():
            self._busy_at = now
        is_overdue = now - self._first_seen_at >= MAX_GRACE_SECONDS
        if self._reported or is_overdue or now - self._busy_at >= IDLE_GRACE_SECONDS:
            self._reported = Duplicate(
                resource=to_report_text(name),
                nodes=tuple(sorted(filter(NAME_PATTERN.match, duplicates[name])))[:MAX_NODES],
                is_blocked=not snapshot.resources.blocked.isdisjoint(service),
            )
        return self._reported
