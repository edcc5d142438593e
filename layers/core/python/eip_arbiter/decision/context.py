"""The facts about one floating IP that the rules test.

`RuleContext` derives every fact from the cluster state, the policy and the current time.

Terms:

- The *holder* is the node that the IP is *granted* to. During a move, it is the move's target.
- A *claim* is a node's report that Pacemaker is starting or running the followed resource
  there. A *claimant* is a node other than the holder that claims the IP.
- A report is *fresh* until the node's next report is long overdue. Only fresh claims count, because
  otherwise the last claim of a node that has died would remain in effect.
- A *challenge* opens when another node claims the IP or *suspects* the holder, which means that it
  has lost contact with the holder. The holder *responds* by claiming the IP again.
- A *witness* is a confirmed member whose Pacemaker shows the resource on another member. See the
  `witness` module.
- A *failover request* is an operator's preference for one target node.
- A *joining* node reports that it has been in a Corosync membership with a member of the cluster,
  but no member has confirmed that yet.
- A *standby node* is a node other than the holder. It is unrelated to Pacemaker's standby mode.
- An *unverified instance* has the cluster's tag but was never seen in the Corosync membership.
- A *resource group* is the set of IPs whose followed resources belong to one service. It need not
  be a group in Pacemaker.

Methods whose names end in `_reason` return a phrase that follows a node's name in a message, such
as "is in standby mode".
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from functools import cached_property

from eip_contract.fencing import DOWN, UNCLEAN_STATES
from eip_contract.service import DISABLED, NEW, RESTARTED, RUNNING

from eip_arbiter.decision import liveness
from eip_arbiter.decision.models import (
    EXCLUSIVE_QUORUM_MODES,
    MAX_DRIFT_DOUBLINGS,
    REPORT_SLACK_MS,
    Address,
    ClusterState,
    FailoverRequest,
    LastReport,
    Node,
    Phase,
    Policy,
    ReportVersion,
    get_report_versions,
    list_targets,
)
from eip_arbiter.decision.witness import Testimony, find_testimony
from eip_arbiter.text import format_age


@dataclass(frozen=True)
class RuleContext:
    """The inputs of a decision about one floating IP, and the facts derived from them.

    Attributes:
        state: The state of the cluster.
        address: The floating IP that the decision is about.
        policy: The timeouts to apply.
        now_ms: The arbiter's current time, in milliseconds since the epoch.
    """

    state: ClusterState
    address: Address
    policy: Policy
    now_ms: int

    @cached_property
    def holder(self) -> Node | None:
        """Return the node that the IP is granted to, or None if no registered node holds it."""
        holder_id = self.address.holder
        return None if holder_id is None else self.state.nodes.get(holder_id)

    @property
    def _holder_report(self) -> LastReport | None:
        """Return the holder's last report, or None if there is no holder or no report."""
        return self.holder.report if self.holder else None

    @cached_property
    def claimants(self) -> tuple[Node, ...]:
        """Return the nodes other than the holder that claim the IP, with the best ranked first.

        Unverified instances and instances that are shutting down are excluded.
        """
        claiming = [
            node
            for node in self.state.verified_nodes.values()
            if node.instance_id != self.address.holder
            and self.is_claiming(node)
            and not liveness.shutdown_state(node)
            and (self.address.holder is None or self._is_contesting_grant(node))
        ]
        return tuple(sorted(claiming, key=self._rank))

    def _is_contesting_grant(self, node: Node) -> bool:
        """Return True if the node has reported a pending claim after the IP's last change.

        A previous holder that died leaves behind a last report that claims the IP. EventBridge
        might even deliver that report after the failover. Without this check, the old claim would
        look like a split-brain or would take the IP back.
        """
        report = node.report
        return (
            report is not None
            and self.address.resource in report.pending_claims
            and report.sent_at_ms > self.address.changed_at_ms
        )

    @cached_property
    def best_claimant(self) -> Node | None:
        """Return the eligible claimant that would get the IP, or None if there is none.

        A claimant that got the latest grant in the IP's resource group comes first, because the
        group is already moving to that node. Otherwise the order of `claimants` decides.
        """
        eligible = [node for node in self.claimants if not self.ineligible_reason(node)]
        # False sorts before True, and `min` returns the first of several equal nodes.
        return min(eligible, key=lambda node: not self.has_latest_group_grant(node), default=None)

    @property
    def group_claimant(self) -> Node | None:
        """Return the best claimant if the IP's resource group is moving to it, or else None."""
        claimant = self.best_claimant
        return claimant if claimant and self.has_latest_group_grant(claimant) else None

    @cached_property
    def group(self) -> tuple[Address, ...]:
        """Return all floating IPs of the same service, including this IP.

        The holder's report defines the group, because a claimant could otherwise invent a group in
        order to take another node's IP.

        Other nodes' reports are used only if the holder's Pacemaker is offline. Such a holder might
        not know the group. It has also stopped serving all of its IPs, so an invented group does no
        harm.
        """
        reports = [self._holder_report]
        if self._holder_report and self._holder_report.pacemaker_state == "offline":
            reports += [node.report for node in self.state.verified_nodes.values()]
        addresses = self.state.addresses
        for resources in (report.resources for report in reports if report):
            resource_state = resources.get(self.address.resource)
            if resource_state and resource_state.group:
                members = (
                    name for name in resources if resources[name].group == resource_state.group
                )
                return tuple(addresses[name] for name in members if name in addresses)
        return (self.address,)

    def for_address(self, address: Address) -> RuleContext:
        """Return a context with the same state and time for another floating IP."""
        return replace(self, address=address)

    @cached_property
    def request_address(self) -> Address:
        """Return the IP of the resource group on which the group's failover request is stored.

        A request covers the whole group but is stored on only one IP. If no request is pending,
        return this context's own IP.
        """
        return next((address for address in self.group if address.request), self.address)

    def request_for(self, node: Node) -> FailoverRequest | None:
        """Return the group's pending failover request if its target is `node`, or else None."""
        request = self.request_address.request
        return request if request and request.target == node.instance_id else None

    def has_latest_group_grant(self, node: Node) -> bool:
        """Return True if the node got the group's most recent grant and still claims that IP."""
        # `granted_at_ms` is 0 if no grant time is stored. The IP's last change is used then.
        latest_granted = max(
            self.address, *self.group, key=lambda ip: ip.granted_at_ms or ip.changed_at_ms
        )
        return latest_granted.holder == node.instance_id and liveness.has_claimed(
            node, latest_granted.resource
        )

    def ineligible_reason(self, node: Node) -> str | None:
        """Return why the node is barred from getting the IP automatically, or None if it is not."""
        if node.instance_id not in self.state.verified_nodes:
            return "has never joined the cluster in Corosync"
        # A joining node could be lying, because any instance can report that it has joined. If the
        # node had really joined, an available standby node would confirm that. So while such a
        # standby node exists to take over instead, the joining node is excluded.
        nodes = self.state.verified_nodes.values()
        if self._is_joining(node) and any(map(self._is_available_standby, nodes)):
            return "reports that it joined the cluster, but no member has confirmed that"
        return node.interface_problem(self.address.floating_ip) or liveness.in_use_reason(
            self.state, self.address, self.now_ms
        )

    def displaced_elastic_ip(self, node: Node) -> str | None:
        """Return the Elastic IP that the node would lose by getting the floating IP.

        EC2 allows one Elastic IP per private IP, so the floating IP replaces any Elastic IP of the
        node's own on the same private IP. Return None if the node would lose nothing.
        """
        return node.displaced_elastic_ip(self.address.floating_ip)

    def _rank(self, node: Node) -> tuple[bool, bool, int, bool, int, str]:
        """Return the sort key of a claimant. The claimant with the lowest key is the best.

        These criteria make a claimant better, in order of importance:

        - It has quorum.
        - It would not lose an Elastic IP of its own. Such a loss lowers the rank but does not
          exclude the node, because an outage of the service would be worse.
        - It sees more cluster members.
        - The IP has no holder yet and is already on the claimant's network interface.
        - It claimed the IP earlier.
        - It has the lower instance ID. This only breaks ties.
        """
        report = node.report
        if report is None:
            raise ValueError("cannot rank a claimant that has no report")
        first_claimed_ms = report.received_at_ms - report.resources[self.address.resource].for_ms
        has_ip = self.address.holder is None and node.interface_id == self.address.interface_id
        loses_own_ip = self.displaced_elastic_ip(node) is not None
        # False sorts before True, and negating a number puts the highest value first.
        primary_keys = (not report.quorate, loses_own_ip, -len(report.members))
        return (*primary_keys, not has_ip, first_claimed_ms, node.instance_id)

    def resource_state(self, node: Node) -> str:
        """Return the state of the IP's resource in the node's last report, such as "started".

        Return "unknown" if the node has not reported on the resource.
        """
        return liveness.get_resource_state(node, self.address.resource)

    def is_fresh(self, node: Node) -> bool:
        """Return True if the node's last report is recent enough to count."""
        return liveness.is_fresh(node, self.now_ms)

    def is_claiming(self, node: Node) -> bool:
        """Return True if the node's last report is fresh and claims the IP."""
        return self.is_fresh(node) and liveness.has_claimed(node, self.address.resource)

    def unsuitable_reason(self, node: Node) -> str | None:
        """Return why the node is a bad target for the IP, or None if it is a good target.

        A node is a bad target if it would lose an Elastic IP of its own, or if `ineligible_reason`
        excludes it.
        """
        own_ip = self.displaced_elastic_ip(node)
        return f"would lose its own Elastic IP {own_ip}" if own_ip else self.ineligible_reason(node)

    def cannot_take_over_reason(self, node: Node) -> str | None:
        """Return why an automatic failover to the node would not work, or None if it would."""
        has_failed = self.resource_state(node) == "failed"
        failure = f"failed to run {self.address.resource}" if has_failed else None
        return self.cannot_start_reason(node) or self.ineligible_reason(node) or failure

    def cannot_start_reason(self, node: Node) -> str | None:
        """Return `unavailable_reason`, but accept red health if Pacemaker would tolerate it.

        This depends on a prediction, so no rule that grants an IP may use it.
        """
        reported = node.report.resources.get(self.address.resource) if node.report else None
        return self.unavailable_reason(node, allow_unhealthy=bool(reported and reported.could_run))

    def unavailable_reason(
        self, node: Node, states: tuple[str, ...] = ("online",), *, allow_unhealthy: bool = False
    ) -> str | None:
        """Return why the node is not reporting, online and healthy, or None if it is.

        `states` lists the Pacemaker node states that count as online.
        """
        report = node.report
        if instance_state := liveness.shutdown_state(node):
            return f"is {instance_state} according to EC2"
        if report is None:
            return "has never reported"
        if not self.is_fresh(node):
            return f"stopped reporting {format_age(self.now_ms - report.sent_at_ms)}"
        if report.pacemaker_state not in states:
            return liveness.NOT_ONLINE_REASONS[report.pacemaker_state]
        if report.health_failures and not allow_unhealthy:
            return liveness.describe_health_failures(report.health_failures)
        return None

    @cached_property
    def holder_release_reason(self) -> str | None:
        """Return why the holder is not serving the IP, according to the holder's last report.

        Such a report *releases* the IP. Return None if there is no holder or if its last
        report is not a release.
        """
        return liveness.release_reason(self.holder, self.address.resource) if self.holder else None

    @cached_property
    def holder_testimony(self) -> Testimony | None:
        """Return a witness's evidence that the holder runs the resource, or None."""
        if self.holder is None:
            return None
        return find_testimony(self.state, self.holder, self.address.resource, self.now_ms)

    @cached_property
    def witnessed_claim(self) -> Testimony | None:
        """Return a witness's evidence that lets another node take the IP without its own claim.

        The holder must have given up the IP, and no witness may see the holder run the resource.
        If several nodes qualify, the first by name is chosen, so all IPs of a group choose alike.
        """
        if self.holder is None or self.best_claimant or self.holder_testimony:
            return None
        for node in sorted(self.state.nodes.values(), key=lambda node: node.name):
            if node is self.holder or self.ineligible_reason(node):
                continue
            testimony = find_testimony(self.state, node, self.address.resource, self.now_ms)
            # An older observation could show the node from which the IP has just moved.
            is_new = testimony and testimony.observed_after_ms > self.address.changed_at_ms
            if testimony and is_new and self._is_holder_gone(self.holder, testimony.witness):
                return testimony
        return None

    def _is_holder_gone(self, holder: Node, witness: Node) -> bool:
        """Return True if the holder has released the IP, is shutting down, or is silent."""
        if self.holder_release_reason or liveness.shutdown_state(holder):
            return True
        # A holder that the witness cannot reach might be serving. Its silence counts only while the
        # witness has an open challenge, because only then does the arbiter record its own outages.
        is_challenging = self._challenge_start_ms(witness) is not None
        is_silence_known = is_challenging or liveness.can_reach(witness, holder)
        return is_silence_known and self.is_holder_silent(witness)

    def has_fenced(self, winner: Node | None, loser: Node | None) -> bool:
        """Return True if both nodes' reports show that `winner` has won the race to fence `loser`.

        The winner shows the loser as offline and clean, while the loser is still trying to fence
        the winner. The loser's part excludes mutual fencing, in which the IP would move back and
        forth, and a false report by a node that the loser can still reach.
        """
        if not (winner and winner.report and loser and loser.report) or self._is_joining(winner):
            return False
        return (
            winner.report.fencing.get(loser.name) == DOWN
            and loser.report.fencing.get(winner.name) in UNCLEAN_STATES
        )

    def is_in_split_brain(self, claimant: Node) -> bool:
        """Return True if the claimant and the holder are partitioned, or both run the resource.

        Otherwise two claims mean only that the holder's report is a moment behind a planned move.
        """
        holder = self.holder
        if holder is None:
            return False
        is_connected = liveness.can_reach(claimant, holder) and liveness.can_reach(holder, claimant)
        return not is_connected or any(
            {holder.name, claimant.name}
            <= set(liveness.get_active_nodes(node, self.address.resource))
            for node in (holder, claimant)
        )

    def is_in_metadata(self, node: Node) -> bool | None:
        """Return whether the node's instance metadata shows the IP, or None if that is unknown.

        Metadata lags behind a move, so a report from soon after the last move proves nothing.
        Metadata never shows an overlay IP.
        """
        report, address = node.report, self.address
        if report is None or report.public_ips is None or address.is_overlay_ip:
            return None
        if report.sent_at_ms - address.changed_at_ms <= self.drift_grace_ms:
            return None
        return address.ip in report.public_ips

    @property
    def trusted_claimants(self) -> tuple[Node, ...]:
        """Return the eligible claimants whose own reports may overrule a holder that responds.

        A joining node is excluded, because any instance could send its reports.
        """
        members = (node for node in self.claimants if not self._is_joining(node))
        return tuple(node for node in members if not self.ineligible_reason(node))

    @property
    def claimant_with_ip(self) -> Node | None:
        """Return a trusted claimant whose instance metadata shows the IP, or None."""
        return next(filter(self.is_in_metadata, self.trusted_claimants), None)

    @property
    def is_holder_service_down(self) -> bool:
        """Return True if the holder's partition has been without the service for too long."""
        service = liveness.get_service(self.holder, self.address.resource) if self.holder else None
        return service is not None and service.interrupted_for_ms >= liveness.SERVICE_RESTART_MS

    def is_running_whole_service(self, node: Node) -> bool:
        """Return True if the node reports that it runs all but the disabled and new parts."""
        resource = self.address.resource
        service = liveness.get_service(node, resource)
        state = service.get_instance(node.name, resource).state if service else None
        return state in (RUNNING, RESTARTED, DISABLED, NEW)

    def has_sole_quorum(self, claimant: Node) -> bool:
        """Return True if the claimant's partition has quorum and the holder's does not.

        This is never true in Corosync's `two_node` mode, in which both partitions have quorum.
        """
        report, holder_report = claimant.report, self._holder_report
        if not report or not holder_report or report.quorum_mode not in EXCLUSIVE_QUORUM_MODES:
            return False
        # The two nodes must still be partitioned. If the claimant sees the holder, the partition
        # has healed, and the holder might have regained quorum since its last report.
        is_partitioned = holder_report.node_name not in report.members
        # Do not compare quorum while either node is still joining. A holder whose Pacemaker has
        # just started ("pending") reports no quorum even if Corosync has quorum. A joining claimant
        # is not yet confirmed as a member, so its quorum proves nothing.
        is_joining = holder_report.pacemaker_state == "pending" or self._is_joining(claimant)
        return is_partitioned and report.quorate and not holder_report.quorate and not is_joining

    @cached_property
    def challenge_opened_at_ms(self) -> int | None:
        """Return when the challenge of the holder opened, or None if there is no challenge.

        If several nodes challenge the holder, the earliest challenge counts. The result is never
        earlier than the IP's last change, so that a new holder gets its full time to respond.
        """
        start_times = [
            start_ms
            for node in self.state.verified_nodes.values()
            if node.instance_id != self.address.holder
            and (start_ms := self._challenge_start_ms(node))
        ]
        return max(min(start_times), self.address.changed_at_ms) if start_times else None

    def _challenge_start_ms(self, node: Node) -> int | None:
        """Return when the node began to challenge the holder, or None if it is not challenging.

        There are two sources for this time, and the later one is used:

        - The arbiter records in `Node.challenge_since_ms` when the node began to suspect any peer
          or to claim any IP. That time might concern another peer or another IP. Used alone, it
          could shorten this holder's time to respond.
        - The node reports for how long it has suspected this holder or claimed this IP.
        """
        report = node.report
        if report is None or node.challenge_since_ms is None or not self.is_fresh(node):
            return None
        durations_ms = []
        if self.holder and self.holder.name in report.suspects:
            durations_ms.append(report.suspects[self.holder.name])
        if self.address.resource in report.pending_claims and self.is_claiming(node):
            durations_ms.append(report.resources[self.address.resource].for_ms)
        if not durations_ms:
            return None
        return max(node.challenge_since_ms, report.received_at_ms - max(durations_ms))

    @cached_property
    def silence_since_ms(self) -> int:
        """Return the time from which the holder's silence is measured.

        That is the latest of four times: the holder's last claim or release of the IP, the opening
        of the challenge, the end of a gap in a challenger's reports, and the IP's last change. A
        release is a report that the holder is not serving.

        A report that is neither a claim nor a release does not end the silence. So a holder that
        omits the resource or cannot read its Pacemaker state is treated like a holder that sends no
        reports.
        """
        holder, resource = self.holder, self.address.resource
        reported_at_ms = liveness.resource_reported_at_ms(holder, resource) if holder else 0
        gap_ended_at_ms = self.state.gap_ended_at_ms.get(resource, 0)
        opened_at_ms = self.challenge_opened_at_ms or 0
        return max(reported_at_ms, opened_at_ms, gap_ended_at_ms, self.address.changed_at_ms)

    def holder_silence_ms(self, claimant: Node) -> int:
        """Return how long the holder had been silent when the claimant sent its last report.

        The silence is measured up to the claim and not up to the current time. EventBridge might
        have delayed the claim, and the claimant might have withdrawn it in a report that has not
        arrived yet. The claim therefore proves nothing about the time after it was sent.

        Moving an IP to a node can interrupt the node's connection to AWS. After such a move, the
        silence starts only when the holder's time to reconnect ends. Until then, the result is
        negative.
        """
        claimed_at_ms = claimant.report.sent_at_ms if claimant.report else 0
        reconnect_by_ms = liveness.reconnect_deadline_ms(
            self.state, self.address, self.policy.move_timeout_ms
        )
        # Another node might have opened the challenge before an outage of the arbiter. Only the
        # claimant's own reports show that the arbiter has been receiving reports.
        received_since_ms = claimant.challenge_since_ms or 0
        return claimed_at_ms - max(self.silence_since_ms, reconnect_by_ms, received_since_ms)

    def is_holder_silent(self, claimant: Node) -> bool:
        """Return True if the holder has been silent long enough to lose the IP to the claimant."""
        return self.holder_silence_ms(claimant) >= self.allowed_silence_ms(claimant)

    def allowed_silence_ms(self, claimant: Node) -> int:
        """Return how long the holder is allowed to be silent before the claimant gets the IP.

        The limit depends on how often a live holder would be reporting:

        - A node that notices a partition reports every second. So if a challenge is open and the
          holder must have noticed the partition, the limit is `Policy.challenge_timeout_ms` (3 s).
          That limit is doubled if the claimant is in a minority partition. A minority
          should normally lose, and the holder might be alive with only its reports getting lost.
        - Otherwise the holder might be unaware of any problem and report only every 10 s. It then
          has at least until its next report is due, plus some slack. This applies if the claimant
          still sees the holder, if the holder never saw the claimant, or if no challenge is open
          yet.
        """
        timeout_ms = self.policy.challenge_timeout_ms
        if self._is_partition_visible_to_both(claimant) and self.challenge_opened_at_ms is not None:
            return timeout_ms * (2 if self.is_in_minority(claimant) else 1)
        interval_ms = self._holder_report.next_report_within_ms if self._holder_report else 0
        return max(timeout_ms, interval_ms + REPORT_SLACK_MS)

    @staticmethod
    def is_in_minority(node: Node) -> bool:
        """Return True if the node lacks quorum in a mode where only one partition can have it."""
        report = node.report
        return bool(report and report.quorum_mode in EXCLUSIVE_QUORUM_MODES and not report.quorate)

    def _is_joining(self, node: Node) -> bool:
        """Return True if the node reports having joined the cluster, but no member confirms it."""
        return node.instance_id in self.state.membership.joining

    def _is_available_standby(self, node: Node) -> bool:
        """Return True if the node is a standby node that is in a position to take over.

        The node must not be the holder or a joining node. It must be able to start resources, and
        must not be in a minority partition.
        """
        is_standby = node is not self.holder and not self._is_joining(node)
        return is_standby and not self.unavailable_reason(node) and not self.is_in_minority(node)

    def _is_partition_visible_to_both(self, claimant: Node) -> bool:
        """Return True if the holder, if alive, must also have noticed the loss of contact.

        That is the case if the claimant has lost contact with the holder, and the holder's last
        report listed the claimant as a member. The result is False for a joining claimant, because
        such a node could invent the loss of contact.
        """
        report, holder_report = claimant.report, self._holder_report
        if report is None or holder_report is None or self._is_joining(claimant):
            return False
        holder_name = holder_report.node_name
        has_lost_holder = holder_name not in report.members or holder_name in report.suspects
        return has_lost_holder and report.node_name in holder_report.members

    @cached_property
    def has_holder_responded(self) -> bool:
        """Return True if the holder has a fresh claim that arrived after the challenge opened.

        If there is no challenge, every fresh claim by the holder counts.
        """
        report = self.holder.report if self.holder and self.is_claiming(self.holder) else None
        return report is not None and report.received_at_ms > (self.challenge_opened_at_ms or 0)

    @cached_property
    def drift_grace_ms(self) -> int:
        """Return how long after a move the arbiter waits before it repairs drift.

        Drift means that the holder's instance metadata does not show the IP. The arbiter repairs
        drift by asking EC2 to move the IP to the holder again. If the metadata is simply wrong,
        these repairs would repeat forever.

        So the wait doubles, up to a limit, each time that a repair finds the IP already on the
        holder. A repair of real drift resets the wait.
        """
        doublings = min(self.address.false_drift_count, MAX_DRIFT_DOUBLINGS)
        # Each shift to the left doubles the wait.
        return self.policy.drift_grace_ms << doublings

    @property
    def is_moving_before_deadline(self) -> bool:
        """Return True if a move is in progress and its EC2 call might still start or complete."""
        return self.is_moving and self.now_ms < self.address.deadline_ms

    @property
    def is_moving(self) -> bool:
        """Return True if the IP has been granted and EC2 has not yet confirmed the move."""
        return self.address.phase is Phase.MOVING

    def may_move_to(self, node: Node) -> bool:
        """Return True if the arbiter may call EC2 for a grant to `node`.

        An IP must have one writer, because EC2 can apply the calls of two writers in either order.
        While another resource agent manages the IP, the arbiter therefore acts only for an
        operator. If the node no longer reports, its witness knows better which agent that is.
        """
        resource = self.address.resource
        is_silent = not self.is_fresh(node)
        testimony = find_testimony(self.state, node, resource, self.now_ms) if is_silent else None
        source = testimony.witness if testimony else node
        return bool(self.request_for(node)) or not liveness.is_moved_externally(source, resource)

    @cached_property
    def possible_locations(self) -> tuple[Node, ...]:
        """Return the nodes, other than the holder, that might have the IP in EC2.

        These are the node where EC2 last had the IP and any node whose instance metadata shows the
        IP. If another resource agent, such as awseip, also moves the IP, the IP could be anywhere,
        so every other verified node is returned.
        """
        address, holder = self.address, self.holder
        interfaces = list_targets(address.interface_id or "")
        is_anywhere = holder is not None and liveness.is_moved_externally(holder, address.resource)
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

        The target is the holder, because an IP is granted before it is moved. If the target cannot
        determine the resource's state, for example during a restart, the last known state counts.
        That state is stored in `Address.target_stopped`. A witness overrides an older report of the
        target.
        """
        if not self.is_moving or self.holder is None or self.holder_testimony:
            return False
        resource_state = self.resource_state(self.holder)
        if resource_state in liveness.NOT_RUNNING_STATES or liveness.shutdown_state(self.holder):
            return True
        return resource_state not in liveness.CLAIMING_STATES and self.address.target_stopped

    @property
    def is_target_silent(self) -> bool:
        """Return True if the target of an unfinished move no longer reports and has no witness."""
        if not self.is_moving or self.holder is None:
            return False
        return not self.is_fresh(self.holder) and not self.holder_testimony

    @cached_property
    def move_blocked_by(self) -> Node | None:
        """Return the node that blocks an unfinished move, or None if no node does.

        While EC2 calls keep failing, Pacemaker might move the service back to the node that still
        has the IP. Finishing the move would then take the IP from a running service. So the move
        waits while both of these are true:

        - The move's target has stopped the service.
        - A node that might have the IP might also be serving. A node is known to be idle only if
          it is certainly off, or if it has reported the resource as not running since the target's
          last report. That report must still be fresh, unless the node was in standby mode and so
          could not start the service by itself.

        A stopped target alone is no reason to wait, because the target might start the service and
        be unable to report that.
        """
        if self.holder is None or not self.is_target_stopped:
            return None
        target_reported_at_ms = self.holder.report.sent_at_ms if self.holder.report else 0

        def has_reported_stopped(node: Node, after_ms: int) -> bool:
            if node.report is None or node.report.sent_at_ms < after_ms:
                return False
            is_current = self.is_fresh(node) or node.report.pacemaker_state == "standby"
            return is_current and self.resource_state(node) in liveness.NOT_RUNNING_STATES

        possibly_serving = [
            node
            for node in self.possible_locations
            if not has_reported_stopped(node, target_reported_at_ms)
            and not liveness.is_certainly_off(node, self.now_ms)
        ]
        # If a node's last report is fresh and shows "stopped" (0 means sent at any time), the node
        # blocks the move only until its next report. So prefer any other node: False sorts first.
        return min(
            possibly_serving,
            key=lambda node: has_reported_stopped(node, 0) and self.is_fresh(node),
            default=None,
        )

    @property
    def location(self) -> Node | None:
        """Return the node to display as having the IP, or None if the IP has no holder.

        That is normally the holder. The exception is an unfinished move that another node blocks
        (see `move_blocked_by`). The blocking node is then returned, unless the holder's instance
        metadata already shows the IP.
        """
        if self._holder_report and self.address.ip in (self._holder_report.public_ips or ()):
            return self.holder
        return self.move_blocked_by or self.holder

    @property
    def read_set(self) -> tuple[ReportVersion, ...]:
        """Return the versions of the holder's and the claimants' reports.

        A decision is committed only if these reports are still the newest.
        """
        nodes = filter(None, (self.holder, *self.claimants))
        return get_report_versions(self.state, [node.instance_id for node in nodes])

    @property
    def full_read_set(self) -> tuple[ReportVersion, ...]:
        """Return the versions of all verified nodes' reports, for a decision that uses a witness.

        A newer report from any of these nodes could contradict the witness.
        """
        return get_report_versions(self.state, self.state.verified_nodes)

    def node_name(self, instance_id: str | None) -> str:
        """Return an instance's Pacemaker node name for a message, or its ID if it has no name."""
        node = self.state.nodes.get(instance_id) if instance_id else None
        return node.name if node else (instance_id or "no node")
