"""Record when a split-brain begins and ends.

In a *split-brain*, the *holder* (the node that a floating IP is granted to) and another node, the
*claimant*, both run the IP's resource. The stored claimant informs operators, and it makes the
holder's agent report every second, so that the holder's failure is noticed quickly.
"""

from __future__ import annotations

from eip_arbiter.decision.context import RuleContext
from eip_arbiter.decision.models import HistoryFacts, Keep, Update


def record_split_brain(context: RuleContext, keep: Keep) -> Keep | Update:
    """Return `keep`, or an `Update` if `Address.split_brain_claimant` has to change.

    Rule R072 detects a split-brain, which then lasts as long as the claimant claims the IP. The
    update has a history entry only when a split-brain begins or ends.
    """
    address, previous_id = context.address, context.address.split_brain_claimant
    if any(node.instance_id == previous_id for node in context.claimants):
        return keep
    claimant = context.best_claimant if keep.rule == "R072" else None
    if claimant is None and previous_id is None:
        return keep
    holder_name = context.node_name(address.holder)
    # R999 is the default rule. Under any other rule, the holder might not keep the IP.
    has_ended = keep.rule == "R999"
    end_message = f"the split-brain is over; {holder_name} keeps {address.ip} ({address.resource})"
    return Update(
        keep.rule,
        end_message if has_ended else keep.message,
        context.read_set,
        claimant.instance_id if claimant else None,
        address.request,
        is_quiet=previous_id is not None and not has_ended,
        facts=HistoryFacts(
            node=holder_name if address.holder else "", claimant=claimant.name if claimant else ""
        ),
    )
