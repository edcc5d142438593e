"""Decide which node of a cluster gets a floating IP.

This package is pure: it does not read a clock or a setting, use the network, or write logs. Callers
pass in everything, and they store and apply the result.

- `models` defines the cluster state and the types of decisions.
- `rules` is the ordered table of rules. Start reading there.
- `context` and `liveness` derive the facts that the rules test.
- `witness` finds out from a node's peers whether the node runs a resource.
- `fallback` adopts the moves that nodes have made while the arbiter was down.
- `split_brain` records when a split-brain begins and ends.
- `transition` applies a decision to an address and checks the invariants.
- `membership` tracks which instances belong to the cluster.
"""

from __future__ import annotations

from eip_arbiter.decision.context import RuleContext
from eip_arbiter.decision.fallback import defer_until_reported
from eip_arbiter.decision.models import ClusterState, Decision, Keep, Policy
from eip_arbiter.decision.rules import RULES, evaluate_rules
from eip_arbiter.decision.split_brain import record_split_brain

__all__ = ["decide"]


def decide(state: ClusterState, resource: str, policy: Policy, now_ms: int) -> Decision:
    """Decide whether one floating IP of a cluster stays on its node or moves.

    Args:
        state: The cluster's state, from a single read.
        resource: The resource that the IP follows. It must be a key of `state.addresses`.
        policy: The timeouts to apply.
        now_ms: The arbiter's current time, in milliseconds since the epoch.

    Returns:
        The decision of the first rule that applies, with two exceptions. A move waits if a node's
            fallback might have moved the IP. If the IP stays and a split-brain has begun or ended,
            the result is an `Update` that records this.
    """
    context = RuleContext(state, state.addresses[resource], policy, now_ms)
    decision = defer_until_reported(context, evaluate_rules(RULES, context))
    return record_split_brain(context, decision) if isinstance(decision, Keep) else decision
