"""The decision: `decide(snapshot, resource, policy, now_ms)`, pure, from a table of rules.

Nothing below this package reads a clock, a setting, the network or a log. `rules.py` is the table,
`case.py` the questions it asks, `snapshot.py` what is known, `outcome.py` what can come of it, and
`transition.py` what an outcome makes of an address. `answers.py` is what the nodes are told.
"""

from __future__ import annotations

from eip_arbiter.decision.context import RuleContext
from eip_arbiter.decision.models import ClusterState, Decision, Keep, Policy
from eip_arbiter.decision.replies import update_replies
from eip_arbiter.decision.rules import RULES, evaluate_rules

__all__ = ["decide"]


def decide(snapshot: ClusterState, resource: str, policy: Policy, now_ms: int) -> Decision:
    """Decides what becomes of one address of a cluster.

    Args:
        snapshot: the cluster at one instant, read at once.
        resource: the Pacemaker resource whose address it is; a key of `snapshot.addresses`.
        policy: the times to obey.
        now_ms: the arbiter's clock, milliseconds since the epoch.

    Returns:
        The decision of the first rule that applies; the last rule always does.
    """
    case = RuleContext(snapshot, snapshot.addresses[resource], policy, now_ms)
    decision = evaluate_rules(RULES, case)
    return update_replies(case, decision) if isinstance(decision, Keep) else decision
