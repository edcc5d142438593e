"""Determine the reply to each node that waits for a floating IP that is not being granted now.

When Pacemaker starts an IP's resource on a node, the start waits for the arbiter's reply: proceed,
wait or give up. A refusal fails the start, and Pacemaker then *bans* the node from running the
resource. A banned node cannot claim the IP again to find out whether the refusal still applies. So
the arbiter evaluates each report of a banned node as if it were a claim. Once the cause of the
refusal is gone, the reply becomes `UNBLOCKED`, and the node's agent asks Pacemaker to lift the ban.

The *holder* is the node that the IP is *granted* to. A *claim* is a report that Pacemaker is
starting or running the resource, and a *claimant* is a node other than the holder that claims the
IP. A *split-brain* means that the holder and a claimant both claim the IP.

Despite its name, the report field `ResourceState.claim` is a number that identifies a start. It is
set while the start waits for a reply, and while the node is banned because that start failed.
Otherwise it is None.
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

RESTART_GRACE_MS = 4_000
"""How long a refusal lasts after the holder stops the resource. A restart takes less time."""
SILENCE_GRACE_MS = 10_000
"""The minimum time that a refusal lasts after the holder goes silent, in case it is restarting."""
QUORUM_LOSS_DELAY_MS = 1_500
"""How much later than the other partition a holder might learn which partition has quorum."""
SLOW_MOVE_MS = 4_000
"""How long a start waits for EC2 to move the IP. A move takes about a second, so a longer delay
indicates an EC2 outage."""
PEER_DISCOVERY_MS = 3_000
"""How long an unverified instance's start waits before it is refused. A node that has just joined
may start the resource before its agent has identified its peers."""
EC2_REFRESH_WAIT_MS = 7_000
"""How long a start waits before it is refused because of cached EC2 data. A private IP may be
assigned just before the claim, so EC2 is queried at the claim and again 5 s later."""
RETRY_DELAY_MS = 20_000
"""How long a node stays banned after EC2 refused it, if no node is serving. Only another start can
show whether EC2 still refuses the node."""
RETRY_DELAY_WHILE_SERVED_MS = 300_000
"""How long such a node stays banned while another node is serving. A retry is not urgent then, and
if Pacemaker prefers the refused node, each retry stops the service."""


def update_replies(context: RuleContext, keep: Keep) -> Keep | Update:
    """Return `keep` if no reply changes, or else an `Update` that stores the new replies.

    The update creates a history entry only when a split-brain begins or ends.
    """
    address = context.address
    replies = {}
    for instance_id, node in context.state.nodes.items():
        report = node.report
        resource_state = report.resources.get(address.resource) if report else None
        if report is None or resource_state is None or not context.is_fresh(node):
            continue
        # An undecided reply stands for no previous reply.
        previous_reply = address.replies.get(instance_id, Reply(reasons.UNDECIDED))
        builder = _ReplyBuilder(context, node, report, resource_state, previous_reply)
        # R072 is the rule that detects a split-brain.
        if reason := builder.choose_reason(is_split_brain=keep.rule == "R072"):
            replies[instance_id] = builder.build_reply(reason)
    if replies == address.replies:
        return keep
    message = keep.message
    was_split_brain = bool(address.split_brain_claimant)
    is_split_brain = bool(replace(address, replies=replies).split_brain_claimant)
    has_begun = is_split_brain and not was_split_brain
    # R999 is the default rule. It applies only if no other rule has anything to do.
    has_ended = was_split_brain and not is_split_brain and keep.rule == "R999"
    holder_name = context.node_name(address.holder)
    if has_ended:
        message = f"the split-brain is over; {holder_name} keeps {address.ip} ({address.resource})"
    facts = HistoryFacts(
        node=holder_name if address.holder else "",
        claimant=context.best_claimant.name if is_split_brain and context.best_claimant else "",
    )
    is_quiet = not (has_begun or has_ended)
    return Update(keep.rule, message, context.read_set, replies, address.request, is_quiet, facts)


@dataclass(frozen=True)
class _ReplyBuilder:
    """The logic that chooses the reply to one node about one floating IP.

    A *reason* is a constant from `eip_contract.reply` that also implies whether the node proceeds,
    waits or gives up. A method returns None instead of a reason if it has no reply to give.

    Attributes:
        context: The facts about the IP.
        node: The node to reply to.
        report: The node's last report, which is fresh.
        resource: The state of the IP's resource in that report.
        previous_reply: The stored reply to the node. Its reason is `UNDECIDED` if there is none.
    """

    context: RuleContext
    node: Node
    report: LastReport
    resource: ResourceState
    previous_reply: Reply

    def build_reply(self, reason: str) -> Reply:
        """Return a reply with this reason, reusing the previous reply if it still applies.

        Reusing the reply avoids a write and keeps the time at which the reply was first given.
        """
        if reason == self.previous_reply.reason and self._is_same_claim:
            return self.previous_reply
        return Reply(reason, self.report.incarnation, self.report.seq, self.context.now_ms)

    @property
    def _is_same_claim(self) -> bool:
        """Return True if the previous reply was for the node's current start."""
        return self.previous_reply.is_for_claim((self.report.incarnation, self.resource.claim or 0))

    @property
    def _is_banned(self) -> bool:
        """Return True if the node's start has failed and Pacemaker still bans the node for it."""
        return (
            self.resource.claim is not None and self.resource.state not in liveness.CLAIMING_STATES
        )

    @property
    def _is_waiting(self) -> bool:
        """Return True if the node has a start that waits for a reply."""
        return self.resource.claim is not None and not self._is_banned

    def choose_reason(self, *, is_split_brain: bool) -> str | None:
        """Return the reason for the node's reply, or None if the node needs no reply.

        A node needs no reply if it is not asking for the IP. It also needs none if it can tell from
        the stored grant whether to proceed or wait.

        `is_split_brain` is True if the rules have just found that the holder and another node both
        claim the IP.
        """
        if self.node is self.context.holder:
            reason = self._reason_for_holder()
        elif self.context.request_for(self.node):
            reason = self._reason_for_request_target()
        elif self.node.instance_id not in self.context.state.verified_nodes:
            has_waited = (
                self.resource.claim is not None and self.resource.for_ms >= PEER_DISCOVERY_MS
            )
            reason = reasons.UNVERIFIED if has_waited or self._is_banned else None
        else:
            reason = self._blocking_reason() or self._conflict_reason(is_split_brain)
        # If there is no longer a reason to refuse a banned node, tell the node to lift the ban.
        return reason or (reasons.UNBLOCKED if self._is_banned else None)

    def _reason_for_holder(self) -> str | None:
        """Return the reason for the holder's reply while EC2 has not yet moved the IP to it.

        - `EC2_DENIED` refuses the holder, so that Pacemaker tries another node. It applies if EC2
          denied the move and another node could serve.
        - `START_EARLY` lets the holder start the service without waiting for the move. It applies
          if the move is slow. If the service requires the IP, it applies only once the holder has
          the IP.

        Return None in all other cases.
        """
        context, address = self.context, self.context.address
        if address.phase is Phase.SETTLED:
            return None
        # Even if EC2 denied the last call, an earlier call that got no response might have moved
        # the IP. So a denial counts only if there is no sign that the holder has the IP.
        is_in_metadata = address.ip in (self.report.public_ips or ())
        might_have_ip = is_in_metadata or address.interface_id == self.node.interface_id
        # While EC2 throttles the calls, neither the denial nor the IP's stored location is known to
        # be current. That is not enough evidence to stop a running service.
        might_have_ip |= address.throttled and self.resource.state == "started"
        is_denied = address.is_denied and not might_have_ip
        wants_ip = (
            self.resource.claim is not None or self.resource.state in liveness.CLAIMING_STATES
        )
        if is_denied and wants_ip and _has_usable_standby(context):
            return reasons.EC2_DENIED
        is_slow = address.throttled or context.now_ms - address.changed_at_ms >= SLOW_MOVE_MS
        has_ip = is_in_metadata and address.interface_id == self.node.interface_id
        is_start_allowed = not address.require_address or has_ip
        return reasons.START_EARLY if self._is_waiting and is_slow and is_start_allowed else None

    def _reason_for_request_target(self) -> str | None:
        """Return a reason to refuse the target of an operator's failover request, or None.

        Only an unusable interface blocks the target. However, a start that was refused before the
        request stays refused, because the node might already have read the refusal and failed the
        start. Granting the IP to that start would move the IP to the target, back to the old
        holder, and to the target again. The target's next start gets the IP instead.
        """
        is_refused = self.previous_reply.verdict == reasons.REFUSE
        is_starting = self._is_waiting and self.resource.state == "starting"
        if is_refused and is_starting and self._is_same_claim:
            return self.previous_reply.reason
        return self._interface_reason()

    def _blocking_reason(self) -> str | None:
        """Return a reason to refuse the node regardless of what the holder reports.

        Return None if there is no such reason, or if the node is neither waiting nor banned.
        """
        context = self.context
        if self.resource.claim is None:
            return None
        has_waited = self.resource.for_ms >= EC2_REFRESH_WAIT_MS
        if context.address.is_foreign and (self._is_banned or has_waited):
            return reasons.IN_USE_ELSEWHERE
        if not self._is_banned:
            return self._interface_reason()
        # The node is banned. If the cause was a denial by EC2, or a network interface that is still
        # unusable, repeat that refusal until a retry is due.
        previous_reason = self.previous_reply.reason
        interface_problem = self.node.interface_problem(context.address.private_ip_index)
        still_applies = previous_reason == reasons.EC2_DENIED or (
            previous_reason == reasons.UNUSABLE_INTERFACE and interface_problem
        )
        return previous_reason if still_applies and not self._is_retry_due() else None

    def _interface_reason(self) -> str | None:
        """Return `UNUSABLE_INTERFACE` if the node is waiting and its interface cannot take the IP.

        The arbiter's cached EC2 data about the network interface might be out of date. So the node
        is refused only after it has waited long enough for a refresh of that data. Return None
        until then, and if the interface is usable.
        """
        problem = self.node.interface_problem(self.context.address.private_ip_index)
        has_waited = self.resource.for_ms >= EC2_REFRESH_WAIT_MS
        return reasons.UNUSABLE_INTERFACE if problem and self._is_waiting and has_waited else None

    def _is_retry_due(self) -> bool:
        """Return True if a node that could not get the IP from EC2 is due for another start."""
        context = self.context
        waited_ms = context.now_ms - self.previous_reply.at_ms
        is_holder_claiming = context.holder and context.is_claiming(context.holder)
        if not self._is_holder_serving() or not is_holder_claiming:
            return waited_ms >= RETRY_DELAY_MS
        # The holder is serving, so the longer delay applies. Do not retry at all if EC2 also denied
        # the move to the holder. If EC2 refuses every node, retries would move the service from
        # node to node forever.
        return waited_ms >= RETRY_DELAY_WHILE_SERVED_MS and not context.address.is_denied

    def _conflict_reason(self, is_split_brain: bool) -> str | None:
        """Return the reason for the reply to a node that competes with the holder for the IP.

        A claimant is refused once the holder has confirmed the split-brain by claiming the IP too.
        Until then, the claimant waits.

        A node that no longer claims the IP stays refused while it is partitioned from a holder that
        is serving. The exception is a node that would get the IP if it claimed it again.

        Return None if there is no conflict.
        """
        context, previous_reply, holder = self.context, self.previous_reply, self.context.holder
        if holder is None or holder.report is None:
            return None
        if self.node in context.claimants:
            # The holder might have responded and then died before this node's start began. So the
            # start is refused only if a report from the holder arrived after the start began. If
            # this node has quorum, the holder might be about to notice that it has lost quorum, so
            # the cutoff is a little later.
            is_quorate = self.report.quorum_mode in EXCLUSIVE_QUORUM_MODES and self.report.quorate
            quorum_delay_ms = QUORUM_LOSS_DELAY_MS if is_quorate else 0
            cutoff_ms = self.report.received_at_ms - self.resource.for_ms + quorum_delay_ms
            has_responded = self.resource.claim is None or holder.report.received_at_ms > cutoff_ms
            was_refused = previous_reply.reason == reasons.SPLIT_BRAIN and self._is_same_claim
            if was_refused or (is_split_brain and has_responded):
                return reasons.SPLIT_BRAIN
            is_contested = is_split_brain or previous_reply.is_split_brain
            return reasons.CHALLENGE_OPEN if is_contested else None
        sees_holder = holder.name in self.report.members and holder.name not in self.report.suspects
        would_win = context.has_sole_quorum(self.node) or context.has_latest_group_grant(self.node)
        if sees_holder or would_win or not self._is_holder_serving():
            return None
        if previous_reply.is_split_brain and (self._is_banned or context.challenge_opened_at_ms):
            return reasons.SPLIT_BRAIN
        return reasons.PARTITIONED if self._is_banned else None

    def _is_holder_serving(self) -> bool:
        """Return True if the holder claims the IP or might only be restarting."""
        context, holder, resource = self.context, self.context.holder, self.context.address.resource
        report = holder.report if holder else None
        if holder is None or report is None or liveness.shutdown_state(holder):
            return False
        if report.pacemaker_state == "offline":
            return False
        resource_state = report.resources.get(resource)
        if resource_state and context.holder_release_reason:
            # The holder reports that it is not serving. Allow time for a restart of the resource.
            last_serving_ms, allowed_ms = (
                report.received_at_ms - resource_state.for_ms,
                RESTART_GRACE_MS,
            )
        else:
            # Measure from the holder's last claim, and allow time for its next report.
            last_serving_ms = liveness.resource_reported_at_ms(holder, resource)
            allowed_ms = max(SILENCE_GRACE_MS, report.next_report_within_ms + REPORT_SLACK_MS)
        return (
            self.report.sent_at_ms - max(last_serving_ms, context.address.changed_at_ms)
            < allowed_ms
        )


def _has_usable_standby(context: RuleContext) -> bool:
    """Return True if another node could run the resource and has not been refused by EC2."""
    address = context.address

    def can_serve(node: Node) -> bool:
        resource_state = node.report.resources.get(address.resource) if node.report else None
        previous_reply = address.replies.get(node.instance_id)
        if resource_state is None or context.cannot_take_over_reason(node):
            return False
        # `could_run` is False if Pacemaker would not run the resource on the node, and None if that
        # is unknown. False is no obstacle while `claim` is set. The node is then banned because the
        # arbiter refused its start, and that ban ends when the holder stops claiming the IP.
        might_run = resource_state.could_run is not False or resource_state.claim is not None
        return might_run and not (previous_reply and previous_reply.reason == reasons.EC2_DENIED)

    others = (node for node in context.state.verified_nodes.values() if node is not context.holder)
    return any(map(can_serve, others))
