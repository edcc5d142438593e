"""The invariant that the arbiter does not move an IP from a serving node to a stopped node.

No EC2 call by the arbiter moves an IP from a node that is serving to a node that had reported
"stopped" before the call was decided. A call is decided by the commit that starts or resumes its
move. The first node must be serving both then and when the call takes effect, because the arbiter
cannot withdraw a call.

The arbiter cannot know about a start that happens just after the node reported "stopped". The
allowance `UNREPORTED_START` covers that race.
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING

from tests.simulation.invariants import NOT_APPLICABLE, queries
from tests.simulation.model.ec2 import AssociationChange
from tests.simulation.product import Address
from tools.lab.limits import Allowance

if TYPE_CHECKING:
    from tests.simulation.invariants.observer import Observer
    from tests.simulation.model.node import Node


@dataclass(frozen=True)
class CallDecision:
    """A commit that allows an invocation to call EC2.

    Attributes:
        at: The time of the commit, in seconds since the start of the run.
        resource: The resource whose IP is to be moved.
        protected: The nodes from which the call must not take the IP.
        reported_stopped_at: By node key, when the arbiter received the node's newest report, if
            that report has the resource as stopped.
    """

    at: float
    resource: str
    protected: tuple[Node, ...]
    reported_stopped_at: dict[str, float]


def record_decision(observer: Observer, old: Address, after: Address) -> None:
    """Record a commit if it starts or resumes a move, which gives the move a later deadline."""
    is_new_attempt = after.term != old.term or after.deadline_ms > old.deadline_ms
    if after.holder is None or not is_new_attempt:
        return
    target = observer.node(after.holder)
    nodes = observer.get_cluster(target).nodes
    reported_stopped_at = {
        node.key: received.at
        for node in nodes
        if (received := observer.last_reports.get(node.instance_id))
        and (resource := received.report.resources.get(after.resource))
        and resource.state == "stopped"
    }
    protected: tuple[Node, ...] = ()
    if target.key in reported_stopped_at:
        protected = tuple(node for node in nodes if queries.is_running(node, after.resource))
    decisions = observer.call_decisions.setdefault((after.allocation_id, after.term), [])
    decisions.append(CallDecision(observer.now, after.resource, protected, reported_stopped_at))


def check_no_move_from_serving_to_stopped(
    observer: Observer, ip_change: AssociationChange
) -> str | None:
    """Check one association or route change that a call of the arbiter made."""
    if ip_change.before is None or ip_change.after is None or not ip_change.is_move:
        return NOT_APPLICABLE
    decisions = observer.call_decisions.get((ip_change.allocation_id, ip_change.term), [])
    decision = next(
        (each for each in reversed(decisions) if each.at <= ip_change.requested_at), None
    )
    if decision is None:
        return NOT_APPLICABLE
    for node in decision.protected:
        if node.interface_id == ip_change.before.interface_id and queries.is_running(
            node, decision.resource
        ):
            report_age = decision.at - decision.reported_stopped_at.get(node.key, -math.inf)
            if observer.allowances.covers(Allowance.UNREPORTED_START, report_age):
                continue
            return f"{decision.resource} left {node.key}, which serves it, for a stopped node"
    return None
