"""Whether a cluster has a working fallback, and which node used the fallback last.

Only a node can check its own fallback, so everything here comes from the nodes' reports.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from eip_contract.state import Node

from eip_arbiter.decision.context import DecisionContext
from eip_arbiter.health.readiness import is_externally_managed, unreachable_reason
from eip_arbiter.text import format_time, quote_untrusted

_MESSAGES = {
    "ready": "The fallback is ready: a node can move the floating IP while the arbiter is down.",
    "none": "The cluster has no fallback, so it cannot fail over while the arbiter is down.",
    "at_risk": "The fallback is not known to work on every node.",
    "unknown": "The state of the fallback is unknown, because the arbiter has no current reports.",
}
"""The description of each state of a cluster's fallback."""
_ONLY_WATCHING = "The arbiter only watches, because another resource agent moves the floating IP."
"""Replaces the description of "ready" and "none" if a failover does not depend on the arbiter."""
_READY_DURING_OUTAGE = "The fallback is enabled, but it only moves the IP to a running service."
"""Replaces the description of "ready" during an outage, when that would sound like good news."""


@dataclass(frozen=True, slots=True)
class FallbackStatus:
    """The fallback of one cluster.

    Attributes:
        state: "ready", "none", "at_risk" or "unknown". Only reachable nodes count.
        last_mover: The node that has most recently reported a move of its own, or None.
        moved_at_ms: The time of that move, or 0.
        is_down: Whether the cluster is DOWN.
        is_only_watching: Whether other resource agents move all of the cluster's floating IPs.
    """

    state: str
    last_mover: Node | None = None
    moved_at_ms: int = 0
    is_down: bool = False
    is_only_watching: bool = False

    @property
    def message(self) -> str:
        """Return one or two sentences for operators."""
        is_misleading = self.is_down and self.state == "ready"
        summary = _READY_DURING_OUTAGE if is_misleading else _MESSAGES[self.state]
        if self.is_only_watching and self.state in ("ready", "none"):
            summary = _ONLY_WATCHING
        if self.last_mover is None:
            return summary
        move = f"{self.last_mover.name} at {format_time(self.moved_at_ms)}"
        return f"{summary} Last reported fallback move: {move}."


def check_fallback(contexts: Sequence[DecisionContext], *, is_down: bool) -> FallbackStatus:
    """Return the status of a cluster's fallback, given a context for each of its floating IPs."""
    nodes = _list_reachable_nodes(contexts[0]) if contexts else []
    if not nodes:
        state = "unknown"
    elif list_fallback_faults(contexts[0]):
        state = "at_risk"
    else:
        state = "ready" if any(map(_has_fallback, nodes)) else "none"
    # A time in the future is false, and would hide the later moves.
    moves = [
        FallbackStatus(state, context.state.nodes[instance_id], at_ms)
        for context in contexts
        for instance_id, at_ms in context.decision.fallback_moves.items()
        if at_ms <= context.now_ms and instance_id in context.state.nodes
    ]
    latest = max(moves, key=lambda status: status.moved_at_ms, default=FallbackStatus(state))
    is_only_watching = all(map(is_externally_managed, contexts))
    return replace(latest, is_down=is_down, is_only_watching=is_only_watching)


def list_fallback_faults(context: DecisionContext) -> list[tuple[Node, str]]:
    """Return each reachable node on which the cluster's fallback might fail, with the reason.

    The reason is a phrase that follows the node's name. A cluster without a fallback has no faults.
    """
    nodes, faults = _list_reachable_nodes(context), []
    for node in nodes if any(map(_has_fallback, nodes)) else ():
        if not _has_fallback(node):
            faults.append((node, "has the fallback turned off, unlike other nodes"))
        elif node.report and node.report.fallback_error:
            faults.append((node, f"reports {quote_untrusted(node.report.fallback_error)}"))
    return faults


def _list_reachable_nodes(context: DecisionContext) -> list[Node]:
    nodes = context.state.verified_nodes.values()
    return [node for node in nodes if not unreachable_reason(context, node)]


def _has_fallback(node: Node) -> bool:
    return node.report is not None and node.report.has_fallback
