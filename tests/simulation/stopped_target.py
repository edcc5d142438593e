"""The invariant that the arbiter does not move an IP from a serving node to a stopped node.

No EC2 call by the arbiter moves an IP from a node that is serving to a node that had reported
"stopped" before the call was decided. A call is decided by the commit that starts or resumes its
move. The first node must be serving both then and when the call takes effect, because the arbiter
cannot withdraw a call. Manual moves are exempt: they are for services outside Pacemaker.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from simulation import truth
from simulation.ec2 import Landing
from simulation.product import Address

if TYPE_CHECKING:
    from simulation.node import Node
    from simulation.watch import Watch

MANUAL_MOVE = "move-ip"


@dataclass(frozen=True)
class CallDecision:
    """A commit that allows an invocation to call EC2.

    Attributes:
        at: The time of the commit, in seconds since the start of the run.
        resource: The resource whose IP is to be moved.
        protected: The nodes from which the call must not take the IP.
    """

    at: float
    resource: str
    protected: tuple[Node, ...]


def record_decision(watch: Watch, old: Address, after: Address) -> None:
    """Record a commit if it starts or resumes a move, which gives the move a later deadline."""
    is_new_attempt = after.term != old.term or after.deadline_ms > old.deadline_ms
    if after.holder is None or not is_new_attempt:
        return
    last_report = watch.heard.get(after.holder)
    state = last_report.report.resources.get(after.resource) if last_report else None
    protected: tuple[Node, ...] = ()
    if state and state.state == "stopped" and after.rule != MANUAL_MOVE:
        nodes = watch.cluster_of(watch.node(after.holder)).nodes
        protected = tuple(node for node in nodes if truth.runs(node, after.resource))
    decisions = watch.call_decisions.setdefault((after.allocation_id, after.term), [])
    decisions.append(CallDecision(watch.now, after.resource, protected))


def no_move_from_serving_to_stopped(watch: Watch, landing: Landing) -> str | None:
    """Check one association or route change that a call of the arbiter made."""
    if landing.before is None or landing.after is None or not landing.is_move:
        return None
    decisions = watch.call_decisions.get((landing.allocation_id, landing.term), [])
    decision = next((each for each in reversed(decisions) if each.at <= landing.asked_at), None)
    if decision is None:
        return None
    for node in decision.protected:
        if node.interface_id == landing.before.interface_id and truth.runs(node, decision.resource):
            return f"{decision.resource} left {node.key}, which serves it, for a stopped node"
    return None
