"""What a node is told that asks for an address which the rules leave where it is.

A node asks while its start waits. A `no` fails that start, and Pacemaker bans the node, which then
cannot claim. So it goes on asking, and each of its reports is judged as if it claimed: a refusal
lasts as long as its reason. Once the answer is `FREE`, its agent has Pacemaker lift the ban.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

from eip_contract import reply as reasons
from eip_contract.reply import Reply
from eip_contract.report import ResourceState

from eip_arbiter.decision import liveness
from eip_arbiter.decision.context import RuleContext
from eip_arbiter.decision.models import (
    EXCLUSIVE_QUORUM_MODES,
    REPORT_SLACK_MS,
    HistoryFacts,
    Keep,
    LastReport,
    Node,
    Phase,
    Update,
)

RESTART_MS, SILENT_MS = 4_000, 10_000
"""A refusal outlasts a holder's release, and its silence, by so long: a restart is shorter."""
QUORUM_MS = 1_500
"""So much later than the quorate side, a holder may learn that it has lost its quorum."""
SLOW_MOVE_MS = 4_000
"""EC2 moves an address within a second or so. Whoever waits longer waits for an outage to end."""
MEETING_MS = 3_000
"""A node that has just joined may start before its agent has seen whom it has met."""
LOOKUP_MS = 7_000
"""A private address may float in right before the claim. EC2 is asked then, and 5 s later."""
TRY_AGAIN_MS, TRY_AGAIN_SERVED_MS = 20_000, 300_000
"""Only another start shows whether EC2 still refuses a node. While another node serves there is no
hurry, and a Pacemaker that prefers the refused node would stop the service for each try."""


def update_replies(case: RuleContext, keep: Keep) -> Keep | Update:
    """The same decision, or a note of it where an answer changes."""
    address, answers = case.address, {}
    for instance, node in case.state.nodes.items():
        report, before = node.report, address.replies.get(instance, Reply(""))
        state = report.resources.get(address.resource) if report else None
        if report is None or state is None or not case.is_fresh(node):
            continue
        asker = _Asker(case, node, report, state, before)
        if reason := asker.reason(is_split_brain=keep.rule == "R072"):
            answers[instance] = asker.told(reason)
    if answers == address.replies:
        return keep
    sentence, rival = keep.message, replace(address, replies=answers).split_brain_claimant
    ends = address.split_brain_claimant and not rival and keep.rule == "R999"
    if ends:
        holder, it = case.node_name(address.holder), f"{address.ip} ({address.resource})"
        sentence = f"the split-brain is over; {holder} keeps {it}"
    is_news = ends or (rival and not address.split_brain_claimant)
    facts = HistoryFacts(
        node=case.node_name(address.holder) if address.holder else "",
        claimant=case.best_claimant.name if rival and case.best_claimant else "",
    )
    return Update(
        keep.rule,
        sentence,
        case.read_set,
        answers,
        address.request,
        is_quiet=not is_news,
        facts=facts,
    )


@dataclass(frozen=True)
class _Asker:
    """One node that reports, what it says of the resource, and what it was told before."""

    case: RuleContext
    node: Node
    report: LastReport
    state: ResourceState
    before: Reply

    def told(self, reason: str) -> Reply:
        """The answer for a reason; the same as before unless the reason or the claim is new."""
        if reason == self.before.reason and self._is_same_claim:
            return self.before
        return Reply(reason, self.report.incarnation, self.report.seq, self.case.now_ms)

    @property
    def _is_same_claim(self) -> bool:
        return self.before.is_for_claim((self.report.incarnation, self.state.claim or 0))

    @property
    def _is_banned(self) -> bool:
        return self.state.claim is not None and self.state.state not in liveness.CLAIMING_STATES

    def reason(self, *, is_split_brain: bool) -> str | None:
        """The reason of its answer; None where the grant says it all, or it does not ask."""
        if self.node is self.case.holder:
            found = self._as_holder()
        elif self.case.request_for(self.node):
            found = self._without_place()
        elif self.node.instance_id not in self.case.state.verified_nodes:
            has_waited = self.state.claim is not None and self.state.for_ms >= MEETING_MS
            found = reasons.UNVERIFIED if has_waited or self._is_banned else None
        else:
            found = self._barred() or self._against_holder(is_split_brain)
        return found or (reasons.UNBLOCKED if self._is_banned else None)

    def _as_holder(self) -> str | None:
        """EC2 has not moved the address yet: another node is tried, or the service runs without."""
        case, address = self.case, self.case.address
        if address.phase is Phase.SETTLED:
            return None
        # A call that got no reply may have moved it before EC2 refused the next one.
        is_shown = address.ip in (self.report.public_ips or ())
        is_there = is_shown or address.interface_id == self.node.interface_id
        is_denied = address.is_denied and not is_there
        wants_it = self.state.claim is not None or self.state.state in liveness.CLAIMING_STATES
        if is_denied and wants_it and _another_could_serve(case):
            return reasons.EC2_DENIED
        is_slow = address.throttled or case.now_ms - address.changed_at_ms >= SLOW_MOVE_MS
        waits = self.state.claim is not None and not self._is_banned
        has_stayed = is_shown and address.interface_id == self.node.interface_id
        may_start = not address.require_address or has_stayed
        return reasons.START_EARLY if waits and is_slow and may_start else None

    def _barred(self) -> str | None:
        """What keeps the address from this node, whatever the holder does."""
        case = self.case
        if self.state.claim is None:
            return None
        if self.node.nofailover:
            return reasons.NOFAILOVER
        if case.is_paused and not case.has_latest_group_grant(self.node):
            return reasons.PAUSED
        if case.address.is_foreign and (self._is_banned or self.state.for_ms >= LOOKUP_MS):
            return reasons.IN_USE_ELSEWHERE
        if not self._is_banned:
            return self._without_place()
        was, lacks = self.before.reason, self.node.interface_problem(case.address.private_ip_index)
        stands = was == reasons.EC2_DENIED or (was == reasons.UNUSABLE_INTERFACE and lacks)
        return was if stands and not self._may_try_again() else None

    def _without_place(self) -> str | None:
        waits = self.state.claim is not None and not self._is_banned
        lacks = self.node.interface_problem(self.case.address.private_ip_index)
        return (
            reasons.UNUSABLE_INTERFACE
            if waits and lacks and self.state.for_ms >= LOOKUP_MS
            else None
        )

    def _may_try_again(self) -> bool:
        case = self.case
        waited_ms = case.now_ms - self.before.at_ms
        if not self._holder_serves() or not (case.holder and case.is_claiming(case.holder)):
            return waited_ms >= TRY_AGAIN_MS
        # Where EC2 refuses every node, the service would go round for ever.
        return waited_ms >= TRY_AGAIN_SERVED_MS and not case.address.is_denied

    def _against_holder(self, is_split_brain: bool) -> str | None:
        """What the holder's own claim means for this node."""
        case, before, holder = self.case, self.before, self.case.holder
        if holder is None or holder.report is None:
            return None
        if self.node in case.claimants:
            # A holder that answered the challenge may have died before this start began.
            is_quorate = self.report.quorum_mode in EXCLUSIVE_QUORUM_MODES and self.report.quorate
            due_ms = self.report.received_at_ms - self.state.for_ms + QUORUM_MS * is_quorate
            has_answered = self.state.claim is None or holder.report.received_at_ms > due_ms
            was_refused = before.reason == reasons.SPLIT_BRAIN and self._is_same_claim
            if was_refused or (is_split_brain and has_answered):
                return reasons.SPLIT_BRAIN
            return reasons.CHALLENGE_OPEN if is_split_brain or before.is_split_brain else None
        is_apart = holder.name in self.report.suspects or holder.name not in self.report.members
        would_win = case.has_sole_quorum(self.node) or case.has_latest_group_grant(self.node)
        if not is_apart or would_win or not self._holder_serves():
            return None
        if before.is_split_brain and (self._is_banned or case.challenge_opened_at_ms):
            return reasons.SPLIT_BRAIN
        return reasons.PARTITIONED if self._is_banned else None

    def _holder_serves(self) -> bool:
        """Whether the holder claims the address, or did until a moment ago."""
        case, holder, resource = self.case, self.case.holder, self.case.address.resource
        report = holder.report if holder else None
        if holder is None or report is None or liveness.shutdown_state(holder):
            return False
        if report.pacemaker_state == "offline":
            return False
        state = report.resources.get(resource)
        if state and case.holder_release_reason:
            since_ms, allowed_ms = report.received_at_ms - state.for_ms, RESTART_MS
        else:
            since_ms = liveness.resource_reported_at_ms(holder, resource)
            allowed_ms = max(SILENT_MS, report.next_report_within_ms + REPORT_SLACK_MS)
        return self.report.sent_at_ms - max(since_ms, case.address.changed_at_ms) < allowed_ms


def _another_could_serve(case: RuleContext) -> bool:
    """Whether Pacemaker could start it on a node that would get it, as far as EC2 has said."""
    address = case.address

    def could(node: Node) -> bool:
        state = node.report.resources.get(address.resource) if node.report else None
        before = address.replies.get(node.instance_id)
        if state is None or case.cannot_take_over_reason(node):
            return False
        # A ban for a refused start is ours, and ends with the holder's claim.
        may_run = state.could_run is not False or state.claim is not None
        return may_run and not (before and before.reason == reasons.EC2_DENIED)

    others = (node for node in case.state.verified_nodes.values() if node is not case.holder)
    return not case.is_paused and any(map(could, others))
