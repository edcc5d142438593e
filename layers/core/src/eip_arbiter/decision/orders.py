"""What speaks against an operator's order, and when it is over: one sentence for each reason.

An order moves nothing by itself. Where it fails, the other rules bring the address back.
"""

from __future__ import annotations

from dataclasses import dataclass

from eip_contract.answer import REFUSE

from eip_arbiter.decision.case import RuleContext
from eip_arbiter.decision.claims import ASSOCIATION_DELAY_MS
from eip_arbiter.decision.history import RequestOutcome
from eip_arbiter.decision.snapshot import FailoverRequest, Node, Phase
from eip_arbiter.decision.words import quote_untrusted

UNSEEN_MS = 20_000
"""An agent reads the state each 5 s, and reports an order as soon as it has read it."""


@dataclass(frozen=True, slots=True)
class RequestEnd:
    """The end of a failover request.

    Attributes:
        outcome: How the request ended.
        reason: The explanation for the operator.
    """

    outcome: RequestOutcome
    reason: str


def target_refusal_reason(case: RuleContext, target: Node, *, force: bool) -> str | None:
    """Why this node cannot be an order's target, or cannot be any longer; else None."""
    others = (node for node in case.state.verified_nodes.values() if node is not target)
    quorate = (n for n in others if case.is_fresh(n) and n.report and n.report.quorate)
    if case.is_in_minority(target) and (other := next(quorate, None)):
        return f"has no quorum, and {other.name} has"
    if force:
        return case.unavailable_reason(target, ("online", "standby"))
    return case.unavailable_reason(target) or case.unsuitable_reason(target)


def find_claiming_target(case: RuleContext, order: FailoverRequest) -> Node | None:
    """An order's target, once it claims the address.

    Not by a start that was refused already: that one fails, whatever is granted now.
    """
    node = case.state.nodes.get(order.target)
    if node is None or node.report is None or node is case.holder:
        return None
    answer = case.address.replies.get(node.instance_id)
    if (answer and answer.verdict == REFUSE) or node.interface_problem(
        case.address.private_ip_index
    ):
        return None
    is_new = node.report.sent_at_ms > max(order.issued_at_ms, case.address.changed_at_ms)
    return node if is_new and case.is_claiming(node) else None


def is_group_served_by(case: RuleContext, target: Node) -> bool:
    """Whether the whole group runs on this node, and EC2 has moved its addresses there."""
    return all(
        each.holder is target
        and each.address.phase is Phase.SETTLED
        and each.is_claiming(target)
        and each.resource_state(target) == "started"
        for each in map(case.for_address, case.group)
    )


def find_request_end(case: RuleContext, order: FailoverRequest) -> RequestEnd | None:
    """Return how and why a failover request has ended, or None while it is pending."""
    target = case.state.nodes.get(order.target)
    if target is None:
        return RequestEnd(RequestOutcome.FAILED, f"{order.target} is gone")
    seconds = (case.now_ms - order.issued_at_ms) / 1000
    # Only its agent knows of the members of the group that have no address.
    progress = target.report.request if target.report else None
    is_done = progress is None or progress.state == "done"
    # What it said before the grant may be of a copy that has been stopped since.
    is_new = target.report and target.report.sent_at_ms > case.address.changed_at_ms
    if is_done and is_new and is_group_served_by(case, target):
        return RequestEnd(
            RequestOutcome.COMPLETED, f"served by {target.name} after {seconds:.1f} s"
        )
    if case.now_ms >= order.until_ms:
        return RequestEnd(
            RequestOutcome.TIMED_OUT, f"{target.name} does not serve after {seconds:.0f} s"
        )
    why = _in_vain(case, order, target)
    return RequestEnd(RequestOutcome.FAILED, f"{target.name} {why}") if why else None


def build_failback_request(case: RuleContext, order: FailoverRequest) -> FailoverRequest | None:
    """What follows an order that failed after its grant in a pause, where only orders move."""
    has_moved = any(address.holder == order.target for address in case.group)
    if not (has_moved and case.is_paused) or order.previous_holder in ("", order.target):
        return None
    until_ms = case.now_ms + order.until_ms - order.issued_at_ms
    return FailoverRequest(
        f"{order.id[:58]}-back", order.previous_holder, False, case.now_ms, until_ms
    )


def _in_vain(case: RuleContext, order: FailoverRequest, target: Node) -> str | None:
    report = target.report
    progress = report.request if report else None
    granted = [
        address
        for address in case.group
        if address.holder == order.target and address.changed_at_ms >= order.issued_at_ms
    ]
    if any(address.is_denied for address in granted):
        return "is refused by EC2: `doctor` says why"
    if progress and progress.id == order.id and progress.state == "failed":
        return f"did not take over: its agent reports {quote_untrusted(progress.detail)}"
    # The move may have cut the target's own way to AWS.
    if any(case.now_ms - address.changed_at_ms < ASSOCIATION_DELAY_MS for address in granted):
        return None
    if report and not progress and report.sent_at_ms - order.issued_at_ms >= UNSEEN_MS:
        return "has not read the order: `eip-agent doctor` there says why"
    return target_refusal_reason(case, target, force=order.force)
