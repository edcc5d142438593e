"""The rule table: who may have an address.

Pacemaker decides where a service runs. The arbiter decides only whether the address follows, since
two halves of a cluster may each decide for themselves, and an address can be in one place only.

A *claim* is a node's report that Pacemaker starts or runs the service there. It counts while it is
fresh, by the node's own promise of its next report. No rule moves an address without a claim, and
none leaves it with nobody.

A *stranger* has the tag but has never met a member. Its reports decide nothing: see `members`.

A *grant* makes one node the holder, under a new *term*. It is written before EC2 is called, and
only if the reports that it rests on are still the newest. The address is then *moving* until EC2
agrees. A function that stalls or dies cannot settle an old term, and a later report resumes it.

A *challenge* begins when another node claims the address or loses sight of the holder. Then:

- The holder has let go: it says so (R061), or EC2 says that it is gone (R060). The claim wins.
- The holder claims too. This is a split-brain, and the holder wins (R072), unless the claimant has
  a real quorum (R071), the rest of the group (R073) or an operator's order (R020).
- The holder is silent for 3 s. The claim wins (R070). A holder that cannot read its Pacemaker is
  silent; it has not let go. After a mistake, holders get longer: see `wrong_moves`.

An *answer* tells a claimant what came of it: yours, wait or no. The node obeys it. A no fails the
start, and lasts as long as its reason: see `answers`.

An *order* is a preference among claims. The target's agent has Pacemaker start the service, and the
claim of that start wins: see `orders`.

Nodes report at three *cadences*, because reports are what costs money. While nobody challenges,
silence decides nothing, so one in 10 s is enough. A cut is seen from both sides, so a node that
loses a peer reports each second without being asked, and 3 s of silence mean something. A holder
that cannot know of its challenge gets the time that it promised instead. The arbiter has no timer
and runs only when a report comes, so a start that waits reports four times a second.

The table is ordered, and the first match wins. A rule is a function of a `Case` that returns its
decision, or None where it does not apply. It asks the case questions and writes the sentence that a
person reads at night; it computes nothing itself. Ids are stable and never used again.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace

from eip_contract.reply import REFUSE

from eip_arbiter.decision import liveness
from eip_arbiter.decision.context import RuleContext
from eip_arbiter.decision.liveness import ASSOCIATION_DELAY_MS
from eip_arbiter.decision.models import (
    Decision,
    FailoverRequest,
    Grant,
    HistoryFacts,
    Keep,
    Node,
    Phase,
    RequestOutcome,
    Resume,
    Update,
    get_report_versions,
)
from eip_arbiter.text import quote_untrusted

Rule = Callable[[RuleContext], Decision | None]


def r010_paused(case: RuleContext) -> Decision | None:
    """The cluster is paused: only an order goes on, or a move or a group that is on its way."""
    until_ms = case.state.paused_until_ms
    if case.now_ms >= until_ms or _goes_on(case) or r020_failover_request(case):
        return None
    if case.group_claimant:
        return r073_group(case)
    would = evaluate_rules(AUTOMATIC_RULES, case)
    left_s = (until_ms - case.now_ms) // 1000
    calm = isinstance(would, Keep) and would.is_routine
    return Keep("R010", f"paused for {left_s} s more; else, by {would.rule}: {would.message}", calm)


def r020_failover_request(case: RuleContext) -> Decision | None:
    """An operator's order is over, or its target claims."""
    order = case.request_address.request
    if order is None:
        return None
    claim = get_report_versions(case.state, [order.target])
    if ended := find_request_end(case, order):
        outcome, reason = ended.outcome, ended.reason
        back = None if outcome is RequestOutcome.COMPLETED else build_failback_request(case, order)
        if back:
            reason += f"; order {back.id} is accepted: {_it(case)} to {case.node_name(back.target)}"
        facts = HistoryFacts(
            node=case.node_name(order.target),
            request_id=back.id if back else "",
            ended_request_id=order.id,
            request_outcome=outcome,
            reason=reason,
        )
        sentence = f"order {order.id} ends: {reason}"
        note = Update("R020", sentence, claim, case.address.replies, back, facts=facts)
        return note if case.address.request is order else None
    target = find_claiming_target(case, order)
    # Two calls at once could land in either order.
    if target is None or case.is_moving_before_deadline:
        return None
    grant = _grant(case, "R020", target, f"an operator ordered it (order {order.id})")
    return replace(grant, read_set=claim, facts=replace(grant.facts, request_id=order.id))


def r030_moving(case: RuleContext) -> Decision | None:
    """A move is under way and its deadline has not passed."""
    if not case.is_moving_before_deadline:
        return None
    left_s = (case.address.deadline_ms - case.now_ms) / 1000
    return Keep("R030", f"{_it(case)} is being moved; whoever does it has {left_s:.1f} s left")


def r031_resume(case: RuleContext) -> Decision | None:
    """A move is past its deadline. It resumes, or waits if it could take the IP from a service."""
    if not _goes_on(case) or liveness.has_left(case.holder):
        return None
    move = f"the move of {_it(case)} to {_holder(case)} (term {case.address.term})"
    # A newer report could change whether the move waits, so commits are conditional on the reports.
    nodes = [case.holder, *(case.possible_locations if case.is_target_stopped else ())]
    read_set = get_report_versions(case.state, [node.instance_id for node in nodes if node])
    waits_for = case.move_blocked_by
    if waits_for is None:
        message = f"{move} was not finished; it is resumed"
        return Resume("R031", message, read_set, case.is_target_stopped)
    reason = f"{_holder(case)} does not run the service, and {waits_for.name} may be running it"
    message, address = f"{move} is waiting: {reason}", case.address
    if address.target_stopped:
        return Keep("R031", message, is_routine=not case.claimants)
    return Update("R031", message, read_set, address.replies, address.request, starts_waiting=True)


def _goes_on(case: RuleContext) -> bool:
    """Whether a move is under way that is to be finished.

    One that could not be made in time must not bind the address to its node for ever: where the
    rules would by now give it to another one, that one gets it.
    """
    address = case.address
    if not case.is_moving or case.now_ms < address.deadline_ms:
        return case.is_moving
    would = evaluate_rules(AUTOMATIC_RULES, case)
    return not isinstance(would, Grant) or would.holder == address.holder


def r050_unclaimed(case: RuleContext) -> Decision | None:
    """Nobody holds the address, and somebody claims it."""
    if case.address.holder is not None or case.best_claimant is None:
        return None
    return _grant(case, "R050", case.best_claimant, "nobody held it")


def r060_instance_stopping(case: RuleContext) -> Decision | None:
    """EC2 says that the holder's instance goes away, and another node claims."""
    state = liveness.shutdown_state(case.holder)
    if state is None or case.best_claimant is None:
        return None
    return _grant(case, "R060", case.best_claimant, f"EC2 says that {_holder(case)} is {state}")


def r061_holder_released(case: RuleContext) -> Decision | None:
    """The holder does not run it, is unhealthy or lost its Pacemaker, and another claims."""
    reason = case.holder_release_reason
    if reason is None or case.best_claimant is None:
        return None
    return _grant(case, "R061", case.best_claimant, f"{_holder(case)} {reason}")


def r070_silent(case: RuleContext) -> Decision | None:
    """Another node claims, and the holder did not answer in time."""
    if case.address.holder is None or case.best_claimant is None:
        return None
    if not case.is_holder_silent(case.best_claimant):
        return None
    silent_s = case.holder_silence_ms(case.best_claimant) / 1000
    why = f"{_holder(case)} stopped reporting ({silent_s:.1f} s)"
    taken = liveness.record_takeover(case.state, case.address, case.now_ms)
    return replace(_grant(case, "R070", case.best_claimant, why), takeovers=taken)


def r071_quorate_side(case: RuleContext) -> Decision | None:
    """Another node claims with a real quorum, and the holder answers without."""
    if case.best_claimant is None or not case.has_holder_responded:
        return None
    if not case.has_sole_quorum(case.best_claimant):
        return None
    why = f"only its side is quorate, {_holder(case)} is cut off"
    return _grant(case, "R071", case.best_claimant, why)


def r073_group(case: RuleContext) -> Decision | None:
    """Another node claims, and was granted another address of the same group more recently."""
    if case.group_claimant is None:
        return None
    why = f"the rest of its group has left {_holder(case)}"
    return _grant(case, "R073", case.group_claimant, why)


def r080_drift(case: RuleContext) -> Decision | None:
    """The holder claims, and its own metadata service says that the address is not there.

    Another node's claim that no rule before this one grants does not change that, once the holder
    has answered it.
    """
    holder = case.holder
    if holder is None or holder.report is None or not case.is_claiming(holder):
        return None
    if case.claimants and not case.has_holder_responded:
        return None
    if liveness.is_moved_externally(holder, case.address.resource):
        return None
    ips, is_told = holder.report.public_ips, case.address.private_ip_index is not None
    if ips is None or not is_told or case.address.ip in ips:
        return None
    settled_for_ms = holder.report.sent_at_ms - case.address.changed_at_ms
    if case.address.phase is not Phase.SETTLED or settled_for_ms <= case.drift_grace_ms:
        return None
    return _grant(case, "R080", holder, f"somebody had moved it away from {holder.name}")


def r072_split_brain(case: RuleContext) -> Decision | None:
    """Another node claims, and the holder answers."""
    if case.best_claimant is None or not case.has_holder_responded:
        return None
    claimant, holder = case.best_claimant, _holder(case)
    sentence = (
        f"{holder} keeps {_it(case)}: it answers, so {claimant.name}'s claim is a split-brain and "
        f"is refused; Pacemaker will stop the resource on {claimant.name}"
    )
    return Keep("R072", sentence)


def r999_keep(case: RuleContext) -> Decision:
    """No other rule applies: the address stays where it is."""
    if case.best_claimant is None:
        why = "no other node claims it"
        if case.claimants:
            why = f"its claimant {case.ineligible_reason(case.claimants[0])}"
        calm = not case.claimants
        return Keep("R999", f"{_holder(case)} keeps {_it(case)}: {why}", is_routine=calm)
    left_s = (
        case.allowed_silence_ms(case.best_claimant) - case.holder_silence_ms(case.best_claimant)
    ) / 1000
    return Keep(
        "R999",
        f"{_holder(case)} keeps {_it(case)} for now: {case.best_claimant.name} claims it, "
        f"and {_holder(case)} has {left_s:.1f} s left to answer",
    )


AUTOMATIC_RULES: tuple[Rule, ...] = (
    r050_unclaimed,
    r060_instance_stopping,
    r061_holder_released,
    r070_silent,
    r071_quorate_side,
    r073_group,
    r080_drift,
    r072_split_brain,
    r999_keep,
)
RULES: tuple[Rule, ...] = (
    r010_paused,
    r020_failover_request,
    r030_moving,
    r031_resume,
    *AUTOMATIC_RULES,
)


def evaluate_rules(rules: tuple[Rule, ...], case: RuleContext) -> Decision:
    """The decision of the first rule that applies."""
    for rule in rules:
        decision = rule(case)
        if decision is not None:
            return decision
    raise AssertionError("the last rule always applies")


def _grant(case: RuleContext, rule: str, node: Node, why: str) -> Grant:
    shown = node.report.public_ips if node.report else None
    # As where a person moved it by hand while nobody could decide.
    is_there = case.address.holder != node.instance_id and case.address.ip in (shown or ())
    already = "; it is there already, says its metadata service" if is_there else ""
    facts = HistoryFacts(
        node=node.name,
        previous_node=_holder(case) if case.address.holder else "",
        reason=why + already,
    )
    sentence = f"{node.name} gets {_it(case)} under term {case.address.term + 1}: {facts.reason}"
    return Grant(rule, sentence, case.read_set, node.instance_id, facts=facts)


def _it(case: RuleContext) -> str:
    return f"{case.address.ip} ({case.address.resource})"


def _holder(case: RuleContext) -> str:
    return case.node_name(case.address.holder)


# What speaks against an operator's order, and when it is over: one sentence for each reason.
#
# An order moves nothing by itself. Where it fails, the other rules bring the address back.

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
