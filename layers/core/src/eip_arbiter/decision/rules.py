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
from dataclasses import replace

from eip_arbiter.decision import claims, orders, wrong_moves
from eip_arbiter.decision.case import Case
from eip_arbiter.decision.history import HistoryFacts, RequestOutcome
from eip_arbiter.decision.outcome import Decision, Grant, Keep, Note, Resume, reports_of
from eip_arbiter.decision.snapshot import Node, Phase

Rule = Callable[[Case], Decision | None]


def r010_paused(case: Case) -> Decision | None:
    """The cluster is paused: only an order goes on, or a move or a group that is on its way."""
    until_ms = case.snapshot.paused_until_ms
    if case.now_ms >= until_ms or _goes_on(case) or r020_order(case):
        return None
    if case.group_leader:
        return r073_group(case)
    would = first_of(AUTOMATIC, case)
    left_s = (until_ms - case.now_ms) // 1000
    calm = isinstance(would, Keep) and would.calm
    return Keep(
        "R010", f"paused for {left_s} s more; else, by {would.rule}: {would.sentence}", calm
    )


def r020_order(case: Case) -> Decision | None:
    """An operator's order is over, or its target claims."""
    order = case.ordered.order
    if order is None:
        return None
    claim = reports_of(case.snapshot, [order.target])
    if ended := orders.ended(case, order):
        outcome, reason = ended.outcome, ended.reason
        back = None if outcome is RequestOutcome.COMPLETED else orders.way_back(case, order)
        if back:
            reason += f"; order {back.id} is accepted: {_it(case)} to {case.name(back.target)}"
        facts = HistoryFacts(
            node=case.name(order.target),
            request_id=back.id if back else "",
            ended_request_id=order.id,
            request_outcome=outcome,
            reason=reason,
        )
        sentence = f"order {order.id} ends: {reason}"
        note = Note("R020", sentence, claim, case.address.answers, back, facts=facts)
        return note if case.address.order is order else None
    target = orders.preferred(case, order)
    # Two calls at once could land in either order.
    if target is None or case.is_moving_in_time:
        return None
    grant = _grant(case, "R020", target, f"an operator ordered it (order {order.id})")
    return replace(grant, rested_on=claim, facts=replace(grant.facts, request_id=order.id))


def r030_moving(case: Case) -> Decision | None:
    """A move is under way and its deadline has not passed."""
    if not case.is_moving_in_time:
        return None
    left_s = (case.address.deadline_ms - case.now_ms) / 1000
    return Keep("R030", f"{_it(case)} is being moved; whoever does it has {left_s:.1f} s left")


def r031_resume(case: Case) -> Decision | None:
    """A move is past its deadline. It resumes, or waits if it could take the IP from a service."""
    if not _goes_on(case) or claims.has_left(case.holder):
        return None
    move = f"the move of {_it(case)} to {_holder(case)} (term {case.address.term})"
    # A newer report could change whether the move waits, so commits are conditional on the reports.
    nodes = [case.holder, *(case.possible_locations if case.is_target_stopped else ())]
    read_set = reports_of(case.snapshot, [node.instance_id for node in nodes if node])
    waits_for = case.move_waits_for
    if waits_for is None:
        message = f"{move} was not finished; it is resumed"
        return Resume("R031", message, read_set, case.is_target_stopped)
    reason = f"{_holder(case)} does not run the service, and {waits_for.name} may be running it"
    message, address = f"{move} is waiting: {reason}", case.address
    if address.target_stopped:
        return Keep("R031", message, calm=not case.claimants)
    return Note("R031", message, read_set, address.answers, address.order, starts_waiting=True)


def _goes_on(case: Case) -> bool:
    """Whether a move is under way that is to be finished.

    One that could not be made in time must not bind the address to its node for ever: where the
    rules would by now give it to another one, that one gets it.
    """
    address = case.address
    if not case.is_moving or case.now_ms < address.deadline_ms:
        return case.is_moving
    would = first_of(AUTOMATIC, case)
    return not isinstance(would, Grant) or would.holder == address.holder


def r050_unclaimed(case: Case) -> Decision | None:
    """Nobody holds the address, and somebody claims it."""
    if case.address.holder is not None or case.claimant is None:
        return None
    return _grant(case, "R050", case.claimant, "nobody held it")


def r060_instance_goes(case: Case) -> Decision | None:
    """EC2 says that the holder's instance goes away, and another node claims."""
    state = claims.instance_goes(case.holder)
    if state is None or case.claimant is None:
        return None
    return _grant(case, "R060", case.claimant, f"EC2 says that {_holder(case)} is {state}")


def r061_gave_up(case: Case) -> Decision | None:
    """The holder does not run it, is unhealthy or lost its Pacemaker, and another claims."""
    reason = case.holder_gave_up
    if reason is None or case.claimant is None:
        return None
    return _grant(case, "R061", case.claimant, f"{_holder(case)} {reason}")


def r070_silent(case: Case) -> Decision | None:
    """Another node claims, and the holder did not answer in time."""
    if case.address.holder is None or case.claimant is None:
        return None
    if not case.holder_is_silent(case.claimant):
        return None
    silent_s = case.holder_silent_ms(case.claimant) / 1000
    why = f"{_holder(case)} stopped reporting ({silent_s:.1f} s)"
    taken = wrong_moves.record(case.snapshot, case.address, case.now_ms)
    return replace(_grant(case, "R070", case.claimant, why), taken=taken)


def r071_quorate_side(case: Case) -> Decision | None:
    """Another node claims with a real quorum, and the holder answers without."""
    if case.claimant is None or not case.holder_answers:
        return None
    if not case.alone_quorate(case.claimant):
        return None
    why = f"only its side is quorate, {_holder(case)} is cut off"
    return _grant(case, "R071", case.claimant, why)


def r073_group(case: Case) -> Decision | None:
    """Another node claims, and was granted another address of the same group more recently."""
    if case.group_leader is None:
        return None
    why = f"the rest of its group has left {_holder(case)}"
    return _grant(case, "R073", case.group_leader, why)


def r080_drift(case: Case) -> Decision | None:
    """The holder claims, and its own metadata service says that the address is not there.

    Another node's claim that no rule before this one grants does not change that, once the holder
    has answered it.
    """
    holder = case.holder
    if holder is None or holder.report is None or not case.claims(holder):
        return None
    if case.claimants and not case.holder_answers:
        return None
    if claims.is_followed(holder, case.address.resource):
        return None
    ips, is_told = holder.report.public_ips, case.address.private_ip_index is not None
    if ips is None or not is_told or case.address.public_ip in ips:
        return None
    settled_for_ms = holder.report.said_at_ms - case.address.changed_at_ms
    if case.address.phase is not Phase.SETTLED or settled_for_ms <= case.drift_pause_ms:
        return None
    return _grant(case, "R080", holder, f"somebody had moved it away from {holder.name}")


def r072_split_brain(case: Case) -> Decision | None:
    """Another node claims, and the holder answers."""
    if case.claimant is None or not case.holder_answers:
        return None
    claimant, holder = case.claimant, _holder(case)
    sentence = (
        f"{holder} keeps {_it(case)}: it answers, so {claimant.name}'s claim is a split-brain and "
        f"is refused; Pacemaker will stop the resource on {claimant.name}"
    )
    return Keep("R072", sentence)


def r999_keep(case: Case) -> Decision:
    """No other rule applies: the address stays where it is."""
    if case.claimant is None:
        why = "no other node claims it"
        if case.claimants:
            why = f"its claimant {case.passed_over(case.claimants[0])}"
        calm = not case.claimants
        return Keep("R999", f"{_holder(case)} keeps {_it(case)}: {why}", calm=calm)
    left_s = (case.allowed_silence_ms(case.claimant) - case.holder_silent_ms(case.claimant)) / 1000
    return Keep(
        "R999",
        f"{_holder(case)} keeps {_it(case)} for now: {case.claimant.name} claims it, "
        f"and {_holder(case)} has {left_s:.1f} s left to answer",
    )


AUTOMATIC: tuple[Rule, ...] = (
    r050_unclaimed,
    r060_instance_goes,
    r061_gave_up,
    r070_silent,
    r071_quorate_side,
    r073_group,
    r080_drift,
    r072_split_brain,
    r999_keep,
)
RULES: tuple[Rule, ...] = (r010_paused, r020_order, r030_moving, r031_resume, *AUTOMATIC)


def first_of(rules: tuple[Rule, ...], case: Case) -> Decision:
    """The decision of the first rule that applies."""
    for rule in rules:
        decision = rule(case)
        if decision is not None:
            return decision
    raise AssertionError("the last rule always applies")


def _grant(case: Case, rule: str, node: Node, why: str) -> Grant:
    shown = node.report.public_ips if node.report else None
    # As where a person moved it by hand while nobody could decide.
    is_there = case.address.holder != node.instance_id and case.address.public_ip in (shown or ())
    already = "; it is there already, says its metadata service" if is_there else ""
    facts = HistoryFacts(
        node=node.name,
        previous_node=_holder(case) if case.address.holder else "",
        reason=why + already,
    )
    sentence = f"{node.name} gets {_it(case)} under term {case.address.term + 1}: {facts.reason}"
    return Grant(rule, sentence, case.rested_on, node.instance_id, facts=facts)


def _it(case: Case) -> str:
    return f"{case.address.public_ip} ({case.address.resource})"


def _holder(case: Case) -> str:
    return case.name(case.address.holder)
