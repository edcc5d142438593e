"""What speaks against an operator's order, and when it is over: one sentence for each reason.

An order moves nothing by itself. Where it fails, the other rules bring the address back.
"""

from __future__ import annotations

from dataclasses import dataclass

from eip_contract.answer import NO

from eip_arbiter.decision.case import Case
from eip_arbiter.decision.claims import MAPPING_MS
from eip_arbiter.decision.history import RequestOutcome
from eip_arbiter.decision.snapshot import Node, Order, Phase
from eip_arbiter.decision.words import quoted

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


def obstacle(case: Case, target: Node, *, force: bool) -> str | None:
    """Why this node cannot be an order's target, or cannot be any longer; else None."""
    others = (node for node in case.snapshot.own.values() if node is not target)
    quorate = (n for n in others if case.is_fresh(n) and n.report and n.report.quorate)
    if case.lacks_real_quorum(target) and (other := next(quorate, None)):
        return f"has no quorum, and {other.name} has"
    if force:
        return case.out_of_service(target, ("online", "standby"))
    return case.out_of_service(target) or case.barred(target)


def preferred(case: Case, order: Order) -> Node | None:
    """An order's target, once it claims the address.

    Not by a start that was refused already: that one fails, whatever is granted now.
    """
    node = case.snapshot.nodes.get(order.target)
    if node is None or node.report is None or node is case.holder:
        return None
    answer = case.address.answers.get(node.instance_id)
    if (answer and answer.verdict == NO) or node.lacks(case.address.private_ip_index):
        return None
    is_new = node.report.said_at_ms > max(order.issued_at_ms, case.address.changed_at_ms)
    return node if is_new and case.claims(node) else None


def is_served(case: Case, target: Node) -> bool:
    """Whether the whole group runs on this node, and EC2 has moved its addresses there."""
    return all(
        each.holder is target
        and each.address.phase is Phase.SETTLED
        and each.claims(target)
        and each.state_on(target) == "started"
        for each in map(case.of, case.group)
    )


def ended(case: Case, order: Order) -> RequestEnd | None:
    """Return how and why a failover request has ended, or None while it is pending."""
    target = case.snapshot.nodes.get(order.target)
    if target is None:
        return RequestEnd(RequestOutcome.FAILED, f"{order.target} is gone")
    seconds = (case.now_ms - order.issued_at_ms) / 1000
    # Only its agent knows of the members of the group that have no address.
    progress = target.report.order if target.report else None
    is_done = progress is None or progress.state == "done"
    # What it said before the grant may be of a copy that has been stopped since.
    is_new = target.report and target.report.said_at_ms > case.address.changed_at_ms
    if is_done and is_new and is_served(case, target):
        return RequestEnd(
            RequestOutcome.COMPLETED, f"served by {target.name} after {seconds:.1f} s"
        )
    if case.now_ms >= order.until_ms:
        return RequestEnd(
            RequestOutcome.TIMED_OUT, f"{target.name} does not serve after {seconds:.0f} s"
        )
    why = _in_vain(case, order, target)
    return RequestEnd(RequestOutcome.FAILED, f"{target.name} {why}") if why else None


def way_back(case: Case, order: Order) -> Order | None:
    """What follows an order that failed after its grant in a pause, where only orders move."""
    has_moved = any(address.holder == order.target for address in case.group)
    if not (has_moved and case.is_paused) or order.holder in ("", order.target):
        return None
    until_ms = case.now_ms + order.until_ms - order.issued_at_ms
    return Order(f"{order.id[:58]}-back", order.holder, False, case.now_ms, until_ms)


def _in_vain(case: Case, order: Order, target: Node) -> str | None:
    report = target.report
    progress = report.order if report else None
    granted = [
        address
        for address in case.group
        if address.holder == order.target and address.changed_at_ms >= order.issued_at_ms
    ]
    if any(address.is_denied for address in granted):
        return "is refused by EC2: `doctor` says why"
    if progress and progress.id == order.id and progress.state == "failed":
        return f"did not take over: its agent reports {quoted(progress.detail)}"
    # The move may have cut the target's own way to AWS.
    if any(case.now_ms - address.changed_at_ms < MAPPING_MS for address in granted):
        return None
    if report and not progress and report.said_at_ms - order.issued_at_ms >= UNSEEN_MS:
        return "has not read the order: `eip-agent doctor` there says why"
    return obstacle(case, target, force=order.force)
