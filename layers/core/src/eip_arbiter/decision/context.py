"""One address of one snapshot at one instant, and the questions that rules ask about it.

Every question is answered from the arguments alone. A claim counts only while it is fresh: a
claimant that gave up, or died, must not leave its last word standing.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from functools import cached_property

from eip_arbiter.decision import liveness
from eip_arbiter.decision.models import (
    EXCLUSIVE_QUORUM_MODES,
    MANUAL_RULE,
    MAX_DRIFT_DOUBLINGS,
    REPORT_SLACK_MS,
    Address,
    ClusterState,
    FailoverRequest,
    Node,
    Phase,
    Policy,
    ReportVersion,
    get_report_versions,
)
from eip_arbiter.text import format_age


@dataclass(frozen=True)
class RuleContext:
    """The arguments of a decision, with their consequences computed once."""

    state: ClusterState
    address: Address
    policy: Policy
    now_ms: int

    @cached_property
    def holder(self) -> Node | None:
        """The node that the address is granted to, if it is granted and registered."""
        holder = self.address.holder
        return None if holder is None else self.state.nodes.get(holder)

    @cached_property
    def claimants(self) -> tuple[Node, ...]:
        """Other nodes than the holder that freshly claim the address, the best one first.

        A claim against a holder was said after the grant in force, and from a node that knows that
        it does not hold the address. Otherwise the last word of a holder that died, even one that
        EventBridge delivers late, would look like a split-brain, or take the address back.
        """
        claiming = [
            node
            for node in self.state.verified_nodes.values()
            if node.instance_id != self.address.holder
            and self.is_claiming(node)
            and not liveness.shutdown_state(node)
            and (self.address.holder is None or self._is_against_the_grant(node))
        ]
        return tuple(sorted(claiming, key=self._rank))

    def _is_against_the_grant(self, node: Node) -> bool:
        report = node.report
        return (
            report is not None
            and self.address.resource in report.awaiting
            and report.sent_at_ms > self.address.changed_at_ms
        )

    @cached_property
    def best_claimant(self) -> Node | None:
        """The claimant to grant to: the best one that is not passed over."""
        fit = [node for node in self.claimants if not self.ineligible_reason(node)]
        return min(fit, key=lambda node: not self.has_latest_group_grant(node), default=None)

    @property
    def group_claimant(self) -> Node | None:
        """The claimant, if the address's group has begun to move there."""
        return (
            self.best_claimant
            if self.best_claimant and self.has_latest_group_grant(self.best_claimant)
            else None
        )

    @cached_property
    def group(self) -> tuple[Address, ...]:
        """The address and the others of its Pacemaker group.

        The holder says what the group is: a claimant could name one to take another's address.
        But one whose Pacemaker is offline may not know, and has let go of all of them anyway.
        """
        report = self.holder.report if self.holder else None
        reports = [report]
        if report and report.pacemaker_state == "offline":
            reports += [node.report for node in self.state.verified_nodes.values()]
        addresses = self.state.addresses
        for states in (each.resources for each in reports if each):
            own = states.get(self.address.resource)
            if own and own.group:
                members = (r for r in states if states[r].group == own.group)
                return tuple(addresses[r] for r in members if r in addresses)
        return (self.address,)

    def for_address(self, address: Address) -> RuleContext:
        """The same instant for another address."""
        return replace(self, address=address)

    @cached_property
    def request_address(self) -> Address:
        """Where the group's order is written; this address while there is none."""
        return next((address for address in self.group if address.request), self.address)

    def request_for(self, node: Node) -> FailoverRequest | None:
        """The order that prefers this node, if one stands."""
        order = self.request_address.request
        return order if order and order.target == node.instance_id else None

    def has_latest_group_grant(self, node: Node) -> bool:
        """Whether the last grant in the address's group went to this node, which still wants it."""
        last = max(self.address, *self.group, key=lambda a: a.granted_at_ms or a.changed_at_ms)
        return last.holder == node.instance_id and liveness.has_claimed(node, last.resource)

    def ineligible_reason(self, node: Node) -> str | None:
        """Why the address never goes to this node by itself, or None."""
        if node.instance_id not in self.state.verified_nodes:
            return "has never met a member of the cluster"
        if self._is_joining(node) and any(
            map(self._could_vouch, self.state.verified_nodes.values())
        ):
            return "says that it has met a member, which no member confirms"
        lacks = node.interface_problem(self.address.private_ip_index) or liveness.outvoted_reason(
            self.state, node
        )
        in_use = liveness.in_use_reason(self.state, self.address, self.now_ms)
        return "is tagged nofailover" if node.nofailover else lacks or in_use

    def displaced_elastic_ip(self, node: Node) -> str | None:
        """The node's own Elastic IP that EC2 would throw off for the address, or None."""
        return node.displaced_elastic_ip(self.address.private_ip_index)

    def _rank(self, node: Node) -> tuple[bool, bool, int, bool, int, int, str]:
        """The least comes first.

        Who would lose an Elastic IP of its own is the last resort among those whose side is
        quorate, but not passed over: an outage of the service is worse than of that address.
        """
        report = node.report
        if report is None:
            raise ValueError("a claimant has reported")
        first_claimed_ms = report.received_at_ms - report.resources[self.address.resource].for_ms
        sides = (
            not report.quorate,
            self.displaced_elastic_ip(node) is not None,
            -len(report.members),
        )
        has_it = self.address.holder is None and node.interface_id == self.address.interface_id
        return (*sides, not has_it, -node.priority, first_claimed_ms, node.instance_id)

    def resource_state(self, node: Node) -> str:
        """The node's word about the resource, `unknown` where it has none."""
        return liveness.get_resource_state(node, self.address.resource)

    def is_fresh(self, node: Node) -> bool:
        """Whether the node's last report is young enough, by its own promise, to count."""
        return liveness.is_fresh(node, self.now_ms)

    def is_claiming(self, node: Node) -> bool:
        """Whether the node claims the address now."""
        return self.is_fresh(node) and liveness.has_claimed(node, self.address.resource)

    def unsuitable_reason(self, node: Node) -> str | None:
        """Why the address must not come to this node, or not without harm, or None."""
        own = self.displaced_elastic_ip(node)
        return f"would lose its own Elastic IP {own}" if own else self.ineligible_reason(node)

    def cannot_take_over_reason(self, node: Node) -> str | None:
        """Why this node could not take over by itself, or None."""
        has_failed = self.resource_state(node) == "failed"
        failed = f"failed to run {self.address.resource}" if has_failed else None
        return self.unavailable_reason(node) or self.ineligible_reason(node) or failed

    def unavailable_reason(self, node: Node, states: tuple[str, ...] = ("online",)) -> str | None:
        """Why nothing could start on this node, or None; `states` are its Pacemaker's good ones."""
        report = node.report
        if gone := liveness.shutdown_state(node):
            return f"is {gone}, says EC2"
        if report is None:
            return "has never reported"
        if not self.is_fresh(node):
            return f"stopped reporting {format_age(self.now_ms - report.sent_at_ms)}"
        if report.pacemaker_state not in states:
            return liveness.NOT_ONLINE_REASONS[report.pacemaker_state]
        return liveness.describe_failing_checks(report.failing) if report.failing else None

    @cached_property
    def holder_release_reason(self) -> str | None:
        """Why the holder's own last word lets the address go, or None."""
        return liveness.release_reason(self.holder, self.address.resource) if self.holder else None

    def has_sole_quorum(self, claimant: Node) -> bool:
        """Whether the claimant has a real quorum without the holder, and the holder none."""
        mine, theirs = claimant.report, self.holder.report if self.holder else None
        if mine is None or theirs is None or mine.quorum_mode not in EXCLUSIVE_QUORUM_MODES:
            return False
        # After a heal the holder's last word may still be from before it.
        apart = theirs.node_name not in mine.members
        # Nor has a Pacemaker that has just started a quorum to speak of, whatever Corosync has.
        joins = theirs.pacemaker_state == "pending" or self._is_joining(claimant)
        return apart and mine.quorate and not theirs.quorate and not joins

    @cached_property
    def challenge_opened_at_ms(self) -> int | None:
        """When the challenge of the holder was opened, None while nobody challenges it."""
        openings = [
            opened
            for node in self.state.verified_nodes.values()
            if node.instance_id != self.address.holder and (opened := self._opening(node))
        ]
        return max(min(openings), self.address.changed_at_ms) if openings else None

    def _opening(self, node: Node) -> int | None:
        """Since when this node challenges the holder.

        The alarm's begin is the arbiter's own time. The node's duration can only make it later:
        an alarm that began about something else must not shorten the holder's time to answer.
        """
        report = node.report
        if report is None or node.challenge_since_ms is None or not self.is_fresh(node):
            return None
        durations = []
        if self.holder and self.holder.name in report.suspects:
            durations.append(report.suspects[self.holder.name])
        if self.address.resource in report.awaiting and self.is_claiming(node):
            durations.append(report.resources[self.address.resource].for_ms)
        if not durations:
            return None
        return max(node.challenge_since_ms, report.received_at_ms - max(durations))

    @cached_property
    def silence_since_ms(self) -> int:
        """Since when the holder owes an answer: its last claim, the challenge or its grant.

        A report that is no claim is no answer: a holder that says nothing of the resource, or
        cannot read its Pacemaker, is as silent as one that says nothing at all.
        """
        holder = self.holder
        answered_at_ms = (
            liveness.resource_reported_at_ms(holder, self.address.resource) if holder else 0
        )
        return max(answered_at_ms, self.challenge_opened_at_ms or 0, self.address.changed_at_ms)

    def holder_silence_ms(self, claimant: Node) -> int:
        """How long the holder had owed an answer when this claim was said.

        Not until now: a claim that EventBridge kept back speaks of the time when it was said, and
        nothing newer of its node may have come through to take it back.
        """
        said_at_ms = claimant.report.sent_at_ms if claimant.report else 0
        can_speak_from_ms = liveness.reconnect_deadline_ms(
            self.state, self.address, claimant, self.policy.move_timeout_ms
        )
        return said_at_ms - max(self.silence_since_ms, can_speak_from_ms)

    def is_holder_silent(self, claimant: Node) -> bool:
        """Whether the holder has owed an answer for too long for this claim."""
        return self.holder_silence_ms(claimant) >= self.allowed_silence_ms(claimant)

    def allowed_silence_ms(self, claimant: Node) -> int:
        """How long the holder may be silent before this claimant's claim prevails.

        If each was in sight of the other, and the claimant lost the holder, then the holder sees
        the same cut and reports at alert cadence. One that is still in sight, that never saw this
        claimant come, or was not challenged yet, may be at calm cadence: then its own promise
        counts. Where quorum is real, a claimant without it is the side that must lose: its holder
        gets twice the time, in case only reports were lost.
        """
        answer_ms, report = (
            self.policy.challenge_timeout_ms,
            self.holder.report if self.holder else None,
        )
        promised_ms = report.next_report_within_ms if report else 0
        patience_ms = liveness.false_positive_grace_ms(self.state, promised_ms, self.now_ms)
        if self._both_see_the_cut(claimant) and self.challenge_opened_at_ms is not None:
            return max(patience_ms, answer_ms * (2 if self.is_in_minority(claimant) else 1))
        return max(patience_ms, answer_ms, promised_ms + REPORT_SLACK_MS)

    @staticmethod
    def is_in_minority(node: Node) -> bool:
        """Whether the node has no quorum, in a cluster where only one side can."""
        report = node.report
        return (
            report is not None
            and report.quorum_mode in EXCLUSIVE_QUORUM_MODES
            and not report.quorate
        )

    def _is_joining(self, node: Node) -> bool:
        return node.instance_id in self.state.membership.joining

    def _could_vouch(self, node: Node) -> bool:
        """Whether this is a standby that would have met a real newcomer, or serves instead."""
        is_standby = node is not self.holder and not self._is_joining(node)
        return is_standby and not self.unavailable_reason(node) and not self.is_in_minority(node)

    def _both_see_the_cut(self, claimant: Node) -> bool:
        mine, theirs = claimant.report, self.holder.report if self.holder else None
        if mine is None or theirs is None or self._is_joining(claimant):
            return False
        lost_sight = theirs.node_name not in mine.members or theirs.node_name in mine.suspects
        return lost_sight and mine.node_name in theirs.members

    @cached_property
    def has_holder_responded(self) -> bool:
        """Whether the holder claimed after the challenge was opened, and freshly."""
        report = self.holder.report if self.holder and self.is_claiming(self.holder) else None
        return report is not None and report.received_at_ms > (self.challenge_opened_at_ms or 0)

    @cached_property
    def drift_grace_ms(self) -> int:
        """How long a grant is settled before drift is put right.

        Twice as long for each time in a row that EC2 had it there: a holder that denies its
        address costs less and less. One that was elsewhere indeed is put right at once again.
        """
        return self.policy.drift_grace_ms << min(
            self.address.false_drift_count, MAX_DRIFT_DOUBLINGS
        )

    @property
    def is_paused(self) -> bool:
        """Whether only orders move the address."""
        return self.now_ms < self.state.paused_until_ms

    @property
    def is_moving_before_deadline(self) -> bool:
        """Whether a move is under way whose call may still be made or land."""
        return self.is_moving and self.now_ms < self.address.deadline_ms

    @property
    def is_moving(self) -> bool:
        """Whether a move is under way."""
        return self.address.phase is Phase.MOVING

    @cached_property
    def possible_locations(self) -> tuple[Node, ...]:
        """Return the nodes, other than the holder, that may have the address in EC2.

        That is the node where EC2 last had it, and any node whose instance metadata shows it. While
        another resource agent also moves the address, it can be on any node.
        """
        address, interfaces = self.address, self.address.targets_excluding(())
        is_anywhere = self.holder is not None and liveness.is_moved_externally(
            self.holder, address.resource
        )
        return tuple(
            node
            for node in self.state.verified_nodes.values()
            if node is not self.holder
            and (
                is_anywhere
                or node.interface_id in interfaces
                or (node.report and address.ip in (node.report.public_ips or ()))
            )
        )

    @property
    def is_target_stopped(self) -> bool:
        """Return True if the target of an unfinished move is known not to run the service.

        If the target reports that it cannot tell, as during a restart, its previous state counts.
        """
        if not self.is_moving or self.holder is None:
            return False
        state = self.resource_state(self.holder)
        if state in liveness.NOT_RUNNING_STATES or liveness.shutdown_state(self.holder):
            return True
        return state not in liveness.CLAIMING_STATES and self.address.target_stopped

    @cached_property
    def move_blocked_by(self) -> Node | None:
        """Return the node that an unfinished move must not take the address from, if any.

        A grant can outlive its reason: while EC2 fails, Pacemaker may move the service back. So the
        move waits while its target is stopped and the node with the address may be serving. That
        node is known to be idle only if EC2 shows it as off, or if it has reported "stopped" since
        the target's last report.

        The move does not wait for every stopped target, because the target may start the service
        and be unable to report that. A manual move never waits, because it does not follow reports.
        """
        if self.holder is None or not self.is_target_stopped or self.address.rule == MANUAL_RULE:
            return None
        since_ms = self.holder.report.sent_at_ms if self.holder.report else 0

        def has_reported_stopped(node: Node, after_ms: int) -> bool:
            is_recent = node.report is not None and node.report.sent_at_ms >= after_ms
            return is_recent and self.resource_state(node) in liveness.NOT_RUNNING_STATES

        may_serve = [
            node
            for node in self.possible_locations
            if not has_reported_stopped(node, since_ms) and not liveness.shutdown_state(node)
        ]
        # A node that keeps reporting "stopped" blocks the move only until its next report.
        return min(
            may_serve, key=lambda n: has_reported_stopped(n, 0) and self.is_fresh(n), default=None
        )

    @property
    def location(self) -> Node | None:
        """Return the node to show as having the address: the holder, unless its move is waiting."""
        report = self.holder.report if self.holder else None
        has_arrived = report is not None and self.address.ip in (report.public_ips or ())
        return self.holder if has_arrived else self.move_blocked_by or self.holder

    @property
    def read_set(self) -> tuple[ReportVersion, ...]:
        """The reports that must still be the newest when the decision is committed."""
        nodes = filter(None, (self.holder, *self.claimants))
        return get_report_versions(self.state, [node.instance_id for node in nodes])

    def node_name(self, instance_id: str | None) -> str:
        """The Pacemaker name of an instance, for sentences."""
        node = self.state.nodes.get(instance_id) if instance_id else None
        return node.name if node else (instance_id or "nobody")
