"""The control loop that keeps each floating IP on its cluster's active node.

Each event goes through these steps:

1. Record: store the node report or the EC2 event in the cluster's state, which is a DynamoDB item.
2. Decide: evaluate the rules in `decision` for each address (floating IP).
3. Commit: write the decision to the state.
4. Move: call EC2, if the decision moves the address.
5. Confirm: write to the state that EC2 has moved the address.
6. Repair: if the move was superseded while EC2 was called, restore the newer decision in EC2.

Terms:
    agent: The process on each node that sends the reports.
    incarnation: The number of one run of an agent. It is based on the start time in seconds.
        Reports are ordered by (incarnation, seq), where `seq` counts the reports of that run.
    reconciler: A separate Lambda function that checks every cluster once a minute.
    claim: A node's report that Pacemaker starts or runs the resource that an address follows.
    grant: A committed decision that assigns an address to a node, which is called the holder.
    term: A counter of an address that increases with each grant.
    phase: MOVING from a grant until its move is confirmed, and SETTLED afterward.
    deadline: The time until which a move is reserved for the invocation that committed it.
    failover request: An operator's request to move the service to a certain node.
    outbox: History entries that are stored in the state until they are copied to the history.
    R031: The rule that resumes an unconfirmed move after its deadline.
    R080: The rule that moves an address back if its holder reports that the address is missing.
    R082: The rule that adopts a move that a node has made itself, with its fallback.

Concurrency contract:
    - Any number of invocations can work on one cluster at the same time, and any of them might
      stall or crash at any point. There are no locks.
    - A commit succeeds only if the state's version, and the reports that the decision depends on,
      are unchanged. An invocation that loses this race drops its decision, because the winner
      continues with the newer state.
    - An address is changed in EC2 only after the commit, and only if the call can end before the
      deadline. A confirmation succeeds only if the same move, with the same term and deadline, is
      still in progress.
    - EC2 does not check terms, so a delayed call can still undo a newer move. An invocation whose
      confirmation fails therefore checks for this and repairs it.
    - A failed move raises no exception. The address stays MOVING until R031 resumes the move.
    - A failed history write raises no exception either. The entry stays in the outbox.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property

from eip_contract.report import NodeReport, ReportRejected

from eip_arbiter.arbitration import history, notifications
from eip_arbiter.arbitration.discovery import Discovery
from eip_arbiter.arbitration.history import build_log_fields
from eip_arbiter.arbitration.mover import Mover
from eip_arbiter.arbitration.notifications import Notifier
from eip_arbiter.arbitration.ratelimit import DescribeBackoff, NotTaggedError
from eip_arbiter.decision import decide, fallback, membership, transition
from eip_arbiter.decision.context import RuleContext
from eip_arbiter.decision.models import (
    MAX_INCARNATION_AHEAD_SECONDS,
    Address,
    Change,
    ClusterState,
    FailoverRequest,
    Grant,
    HistoryEntry,
    HistoryFacts,
    Keep,
    Node,
    Phase,
    Policy,
    Resume,
    Update,
)
from eip_arbiter.decision.transition import apply_change, with_request
from eip_arbiter.ports import (
    Association,
    Committed,
    Conflict,
    Ec2Error,
    FailureKind,
    FloatingIps,
    Inventory,
    StaleReport,
    Store,
    StoreError,
    Telemetry,
    Unregistered,
)

MAX_REORDER_DISTANCE = 60
"""A report that is fewer than this many reports behind the stored report counts as a duplicate.

Urgent reports are sent via both EventBridge and the function URL, so they arrive twice and out of
order. An agent that is claiming an address sends four reports per second, so 60 reports are 15 s.
"""

MAX_COMMIT_ATTEMPTS = 2
"""How many times a write is attempted if it conflicts with other writes to the same cluster."""


@dataclass(frozen=True)
class Arbiter:
    """Runs the control loop. All cluster state is in the store, so one object serves all clusters.

    Attributes:
        store: The DynamoDB table with the state and the history of each cluster.
        providers: The adapter that moves each kind of floating IP, by `Address.kind`.
        inventory: Looks up instances, addresses and their tags in EC2.
        telemetry: Writes logs and metrics.
        policy: The timeouts that the rules use.
        clock: Returns the time in milliseconds since the epoch.
        notifier: Sends notifications to operators.
        describe_backoff: Limits how often this execution environment looks up an instance in EC2.
        ends_at_ms: The time at which Lambda ends this invocation, or None if it is unknown.
    """

    store: Store
    providers: Mapping[str, FloatingIps]
    inventory: Inventory
    telemetry: Telemetry
    policy: Policy
    clock: Callable[[], int]
    notifier: Notifier
    describe_backoff: DescribeBackoff = field(default_factory=DescribeBackoff)
    ends_at_ms: int | None = None

    def for_invocation(self, remaining_ms: int) -> Arbiter:
        """Return a copy for one invocation, which Lambda ends in `remaining_ms`."""
        return replace(self, ends_at_ms=self.clock() + remaining_ms)

    @cached_property
    def discovery(self) -> Discovery:
        """Return the component that keeps the state in sync with EC2's tags.

        This is a property and not a field, so that a copy made with `dataclasses.replace` gets a
        new `Discovery` that uses the copy's store and clock.
        """
        return Discovery(self.store, self.inventory, self.telemetry, self.clock)

    # Record: store the input from a node, from EC2 or from an operator.

    def on_report(self, report: NodeReport, sent_at_ms: int) -> ClusterState:
        """Store a node's report, registering the node if necessary, and reconcile its cluster.

        Args:
            report: The parsed report.
            sent_at_ms: The time at which EventBridge or the function URL accepted the report.

        Returns:
            The cluster's state after the reconciliation.

        Raises:
            ReportRejected: The report was not stored. The reason is `incarnation_ahead`,
                `duplicate`, `stale`, `unknown_cluster`, `not_tagged`, `ambiguous_address`,
                `describe_backoff` or `schema_version`.
        """
        self._reject_future_incarnation(report)
        outcome = self._record_report(report, sent_at_ms)
        if isinstance(outcome, Unregistered):
            # This raises ReportRejected if the instance was looked up in EC2 too recently.
            self.describe_backoff.begin_lookup(report, self.clock())
            self._register_node(report)
            outcome = self._record_report(report, sent_at_ms)
        if isinstance(outcome, StaleReport):
            raise _build_stale_rejection(report, outcome)
        if isinstance(outcome, Unregistered):
            # Another invocation has read newer EC2 tags and removed the node again.
            message = f"{report.instance_id} was removed from {report.cluster_id} after registering"
            raise ReportRejected("not_tagged", message)
        new_membership = membership.update_membership(outcome.state, report)
        state = self.reconcile(self.discovery.save_membership(outcome.state, new_membership))
        node = outcome.state.nodes[report.instance_id]
        # A new incarnation means that the agent has restarted since the node was registered.
        if node.registered_incarnation != report.incarnation or self._needs_node_refresh(
            state, report
        ):
            self._refresh_node(report, node)
        return state

    def on_instance_state(self, instance_id: str, instance_state: str, sent_at_ms: int) -> None:
        """Store an EC2 state change, such as "stopping", and reconcile the instance's cluster.

        Most instances in an account belong to no cluster, and their events are ignored.
        """
        state = self.store.record_instance_state(instance_id, instance_state, sent_at_ms)
        if state is not None:
            self.reconcile(state)

    def write_request(
        self,
        context: RuleContext,
        request: FailoverRequest | None,
        action: str,
        message: str,
        facts: HistoryFacts,
    ) -> Committed | Conflict:
        """Store or end a failover request, and add a history entry in the same write.

        Args:
            context: The cluster and the address that the request is for. Addresses that fail over
                together share one request, which is stored on `context.request_address`.
            request: The new request, or None to end the pending request.
            action: The name of the operator's action, for the history entry.
            message: The text of the history entry.
            facts: The structured fields of the history entry.
        """
        state, address = context.state, with_request(context.request_address, request)
        entry = history.build_entry(state, address, context.now_ms, action, message, facts=facts)
        return self.store.write(state, state.with_addresses(address), entry=entry)

    def _reject_future_incarnation(self, report: NodeReport) -> None:
        """Reject a report whose incarnation, a start time in seconds, is too far in the future.

        If such a report were stored, the reports of the node's next agent would have a lower
        incarnation, and they would all be rejected as stale.

        Raises:
            ReportRejected: With reason `incarnation_ahead`.
        """
        ahead_s = report.incarnation - (self.clock() // 1000)
        if ahead_s > MAX_INCARNATION_AHEAD_SECONDS:
            raise ReportRejected(
                "incarnation_ahead",
                f"the incarnation of {report.node_name}, {report.incarnation}, is {ahead_s} s "
                f"ahead of the arbiter's clock; the limit is {MAX_INCARNATION_AHEAD_SECONDS} s",
            )

    def _record_report(
        self, report: NodeReport, sent_at_ms: int
    ) -> Committed | StaleReport | Unregistered:
        """Store a report together with its arrival time and its delivery delay."""
        now_ms = self.clock()
        return self.store.record_report(report, now_ms, max(now_ms - sent_at_ms, 0))

    def _needs_node_refresh(self, state: ClusterState, report: NodeReport) -> bool:
        """Return True if outdated EC2 data in the state might be blocking this node's claim.

        The stored data can become outdated while the agent runs. For example, an operator might add
        a secondary private IP or replace the network interface. The reconciler refreshes the data
        only once a minute, and a failover should not wait that long.
        """
        node = state.nodes.get(report.instance_id)
        claimed = [
            address for name in report.pending_claims if (address := state.addresses.get(name))
        ]
        return node is not None and any(
            address.is_foreign  # The address was last seen outside of the cluster.
            or node.interface_problem(address.floating_ip)
            # The move to this node is overdue, and EC2 throttling does not explain the delay.
            or (
                address.phase is Phase.MOVING
                and address.holder == node.instance_id
                and not address.throttled
                and self.clock() - address.changed_at_ms
                >= (self.policy.retry_delay_ms if address.is_denied else self.policy.ec2_call_ms)
            )
            for address in claimed
        )

    def _refresh_node(self, report: NodeReport, node: Node) -> None:
        """Look up a registered node in EC2 again, and update its registration.

        This method runs after the node's agent has restarted, or when stored data might be blocking
        the node's claim. In both cases, the node's network interface, its tags or the cluster's
        addresses might have changed. If `describe_backoff` forbids a lookup or EC2 does not
        respond, a later report triggers the refresh again.
        """
        if not self.describe_backoff.may_refresh(report, self.clock()):
            return
        self.describe_backoff.record_lookup(report, self.clock())
        try:
            self._register_node(report)
        except (ReportRejected, Ec2Error) as error:
            if isinstance(error, NotTaggedError) and error.tagged_for is not None:
                # The instance exists but has lost the cluster's tag. Discovery has already either
                # removed the node or decided to keep it.
                return
            if isinstance(error, ReportRejected):
                # EC2 did respond, so mark this incarnation as checked to avoid repeated lookups.
                checked_node = replace(node, registered_incarnation=report.incarnation)
                self.store.register(report.cluster_id, checked_node, ())
            self.telemetry.error(
                "Node refresh failed; keeping its registration",
                cluster=report.cluster_id,
                node=report.node_name,
                instance=report.instance_id,
                error=str(error),
            )

    def _register_node(self, report: NodeReport) -> None:
        """Register the reporting node from its EC2 tags, and record the result for the backoff."""
        try:
            self.discovery.register(report)
        except ReportRejected as rejection:
            self.describe_backoff.record_rejection(report, rejection)
            raise
        self.describe_backoff.record_success(report)

    # Decide: evaluate the rules for each address.

    def reconcile(self, state: ClusterState) -> ClusterState:
        """Evaluate the rules once for each address of a cluster, and apply the decisions.

        Notifications are sent at the end, so that they never delay a move.

        Normally, the invocation that commits an outbox entry also copies it to the history. If an
        entry is older than the function timeout, that invocation has ended without copying the
        entry, so this method copies it.

        Args:
            state: A state that the caller has just read or written.

        Returns:
            The newest state that this invocation knows.
        """
        try:
            # All adoptions come first. Otherwise the rules would move the rest of a resource group
            # after its first address, although the node has already done that.
            for resource in list(state.addresses):
                state = self._adopt_fallback_moves(state, resource)
            for resource in list(state.addresses):
                if resource not in state.addresses:
                    continue  # A concurrent tag sync or `leave` command has removed the address.
                decision = decide(state, resource, self.policy, self.clock())
                address = state.addresses[resource]
                if not isinstance(decision, Keep):
                    state = self.commit(state, address, decision)
                elif not decision.is_routine:
                    fields = build_log_fields(state, address, decision.rule, decision.message)
                    self.telemetry.info("No action taken", **fields)
        finally:
            self.notifier.flush()
        return self.flush_outbox(state, self.clock() - self.policy.function_timeout_ms)

    def _adopt_fallback_moves(self, state: ClusterState, resource: str) -> ClusterState:
        """Apply rule R082 to an address, with one EC2 lookup if a node reports a new move."""
        address = state.addresses.get(resource)
        if address is None:
            return state
        moves = fallback.list_moves_to_check(RuleContext(state, address, self.policy, self.clock()))
        if not moves:
            return state
        interface_id, association_id = None, ""
        try:
            actual = self.providers[address.kind].locate(address.floating_ip)
            interface_id = actual.interface_id if actual else ""
            association_id = actual.association_id if actual else ""
        except Ec2Error as error:
            fields = build_log_fields(state, address)
            self.telemetry.error(
                "Address lookup failed after a fallback move", error=str(error), **fields
            )
        for move in moves:
            context = RuleContext(state, state.addresses[resource], self.policy, self.clock())
            if change := fallback.r082_fallback(context, move, interface_id, association_id):
                state = self.commit(state, context.address, change)
        return state

    def reconcile_after_command(self, state: ClusterState) -> ClusterState:
        """Reconcile a cluster after an operator's command, and flush the whole outbox.

        A `StoreError` is logged and not raised, because the command is already committed and must
        not be reported as failed.
        """
        try:
            state = self.reconcile(state)
        except StoreError as error:
            self.telemetry.error(
                "Reconciliation failed; will retry on the next report",
                cluster=state.cluster_id,
                error=str(error),
            )
        return self.flush_outbox(state)

    # Commit: write a decision to the table before EC2 is called.

    def commit(self, state: ClusterState, address: Address, change: Change) -> ClusterState:
        """Write a decision to the state, and then move the address if the decision requires it.

        Args:
            state: The state that the decision is based on.
            address: The address before the change.
            change: A `Grant` starts a move, and a `Resume` retries an unconfirmed move. An `Update`
                changes only stored data, such as a failover request.

        Returns:
            The new state, or `state` itself if a concurrent write has superseded the decision.
        """
        now_ms = self.clock()
        updated = apply_change(address, change, self.policy, now_ms)
        # A quiet update is a minor change that gets no history entry.
        entry, is_quiet = None, isinstance(change, Update) and change.is_quiet
        # A resumed move needs no history entry, because its grant already has an entry.
        if not is_quiet and not isinstance(change, Resume):
            kind = "update" if isinstance(change, Update) else "grant"
            entry = history.build_entry(
                state, updated, now_ms, change.rule, change.message, facts=change.facts, kind=kind
            )
        outcome = self.store.write(state, state.with_addresses(updated), change.read_set, entry)
        fields = build_log_fields(state, updated, change.rule, change.message)
        if not isinstance(outcome, Committed):
            self.telemetry.info("Decision superseded by a newer state", step="superseded", **fields)
            return state
        if isinstance(change, Grant) and change.fallback_move:
            self.telemetry.info("Fallback move adopted", step="adopted", **fields)
            self.telemetry.count("Moves", state.cluster_id)
            self.notifier.enqueue(
                notifications.build_fallback_notification(outcome.state, address, change.facts)
            )
            return self.flush_outbox(outcome.state)
        # A move that is left to another resource agent only updates the state.
        if not isinstance(change, Update) and not change.assumed_interface_id:
            if isinstance(change, Resume):
                self.telemetry.info("Move resumed", step="resume", **fields)
            else:
                self.telemetry.info("Address granted", step="grant", **fields)
            reason = "" if isinstance(change, Resume) else change.facts.reason
            # `address` is from before the change, so SETTLED means that its last move was
            # confirmed.
            holder = state.nodes[updated.holder or ""]
            is_in_place = address.interface_id == holder.interface_id or (
                isinstance(change, Grant) and change.is_in_place
            )
            check_first = is_in_place and address.phase is Phase.SETTLED
            return self.execute_move(
                outcome.state, address.resource, reason, check_first=check_first
            )
        self.telemetry.info("Address state updated", step="update", **fields)
        if updated.split_brain_claimant and not address.split_brain_claimant:
            self.telemetry.count("SplitBrain", state.cluster_id)
        return outcome.state if is_quiet else self.flush_outbox(outcome.state)

    # Move and confirm: apply a committed grant in EC2, then record the result.

    def execute_move(
        self,
        state: ClusterState,
        resource: str,
        reason: str,
        *,
        check_first: bool = False,
        may_repair: bool = True,
    ) -> ClusterState:
        """Move an address to its holder in EC2, and then confirm the move in the state.

        Args:
            state: A state in which the address is already committed as MOVING.
            resource: The name of the resource that the address follows.
            reason: Why the address was granted, for the notification. Empty for a resumed move.
            check_first: Skip the move if EC2 already has the address on the holder. This is safe
                only if the previous move was confirmed; see `Mover.move`.
            may_repair: Whether to run the repair step if this move is superseded. A repair passes
                False, so that repairs cannot recurse.

        Returns:
            The newest known state. The address is still MOVING if the move failed or has to wait.
        """
        address = state.addresses[resource]
        if self._is_move_blocked(state, address):
            # The move would take the address from a node that might be serving. The rules check
            # for this too, but a repair bypasses them.
            # Leave the address MOVING, so that R031 resumes the move later.
            return self._record_attempt(state, address, flushed=(), retry_soon=True) or state
        started_ms = self.clock()
        try:
            mover = Mover(self.providers, self.policy, self.clock, self.ends_at_ms)
            result = mover.move(state, address, check_first=check_first)
        except Ec2Error as error:
            return self._handle_failed_move(state, address, error)
        # Copy the outbox to the history first, so that the confirmation can also remove the copied
        # entries from the outbox. This saves a write.
        flushed = self.write_history(state.outbox)
        confirmed = transition.confirm_move(
            address,
            result.association.association_id,
            result.association.interface_id,
            self.clock(),
        )
        outcome = self.store.confirm_move(state, confirmed, flushed)
        if not isinstance(outcome, Committed):
            fields = build_log_fields(state, address, address.rule)
            self.telemetry.info("Move superseded before it was confirmed", **fields)
            state = self._remove_from_outbox(state, flushed)
            return self._repair_after_late_call(state, address, reason) if may_repair else state
        details = history.describe_placement(state, confirmed)
        fields = build_log_fields(state, confirmed, address.rule, details)
        self.telemetry.info("Move confirmed", step="settled", **fields)
        # Count and announce the move only if this invocation changed the association in EC2, or
        # found that the address had been moved to the new holder without the arbiter.
        has_changed = result.called and confirmed.association_id != address.association_id
        if has_changed or (not result.called and confirmed.interface_id != address.interface_id):
            self.telemetry.count("Moves", state.cluster_id)
            self.telemetry.count("MoveTime", state.cluster_id, self.clock() - started_ms)
            self.notifier.enqueue(
                notifications.build_move_notification(
                    outcome.state, address, address.interface_id, reason
                )
            )
        return outcome.state

    def _is_move_blocked(self, state: ClusterState, address: Address) -> bool:
        """Return True if the move would take the address from a node that might be serving.

        A move can be blocked only while the service is stopped on the move's target. For example,
        Pacemaker might have moved the service back to the old node while EC2 calls were failing.
        """
        return RuleContext(state, address, self.policy, self.clock()).move_blocked_by is not None

    def _handle_failed_move(
        self, state: ClusterState, address: Address, error: Ec2Error
    ) -> ClusterState:
        """Log a failed move, and store the kind of failure for the retry by rule R031.

        A call that got no response might still take effect in EC2, so its retry waits for the
        move's deadline. After any other failure (`error.is_definite`), the retry is scheduled
        earlier.
        """
        self.telemetry.count("MoveFailed", state.cluster_id)
        fields = build_log_fields(state, address)
        self.telemetry.error("Move failed; will retry", error=str(error), **fields)
        # Write the grant's history entry now, with a note about the failure. A later invocation
        # would not know about the failure, and an entry cannot be changed once it is written.
        entries = [history.mark_delayed(entry, address, error.code) for entry in state.outbox]
        flushed = self.write_history(entries)
        # `denied_term` is the last term in which EC2 denied the move, or 0 for none. If the result
        # of this call is unknown, EC2 might have accepted the call, so forget any earlier denial.
        earlier_denied_term = address.denied_term if error.is_definite else 0
        denied_term = address.term if error.is_denial else earlier_denied_term
        # A call that was never sent shows nothing about throttling, so the old value is kept.
        was_sent = error.kind is not FailureKind.NOT_SENT
        throttled = (error.kind is FailureKind.THROTTLED) if was_sent else address.throttled
        attempted = replace(address, denied_term=denied_term, throttled=throttled)
        new_state = self._record_attempt(state, attempted, flushed, retry_soon=error.is_definite)
        return new_state or self._remove_from_outbox(state, flushed)

    def _record_attempt(
        self, state: ClusterState, address: Address, flushed: Collection[int], *, retry_soon: bool
    ) -> ClusterState | None:
        """Store the result of an unsuccessful attempt to move an address.

        The write is retried after a conflict. The conflict might come from a decision about another
        address of the cluster, and such a decision should not delay this move.

        Args:
            state: The state on which the attempt was made.
            address: The address, with the `denied_term` and `throttled` values to store.
            flushed: The versions of the outbox entries to remove in the same write.
            retry_soon: Shorten the deadline, so that the move is resumed after the retry delay.
                Pass True only if no call of this attempt can still take effect in EC2.

        Returns:
            The new state if the write succeeded. None if the move was superseded, if there was
            nothing to change, or if every write conflicted.
        """
        latest: ClusterState | None = state
        for _ in range(MAX_COMMIT_ATTEMPTS):
            stored = latest.addresses.get(address.resource) if latest else None
            if latest is None or stored is None or _get_move_id(stored) != _get_move_id(address):
                return None
            retry_ms = self.clock() + self.policy.retry_delay_ms
            updated = replace(
                stored,
                deadline_ms=min(retry_ms, stored.deadline_ms) if retry_soon else stored.deadline_ms,
                denied_term=address.denied_term,
                throttled=address.throttled,
            )
            if updated == stored:
                return None
            new_state = latest.with_addresses(updated).without_entries(flushed)
            outcome = self.store.write(latest, new_state)
            if isinstance(outcome, Committed):
                return outcome.state
            latest = self.store.read(state.cluster_id)
        return None

    # Repair: apply the current grant again after a late EC2 call or a manual move.

    def _repair_after_late_call(
        self, state: ClusterState, superseded: Address, reason: str
    ) -> ClusterState:
        """Restore the current grant in EC2 if this invocation's late call has undone it.

        A call is late if EC2 applies it after a newer move was committed. The invocation that made
        the newer move saw its own call succeed, so it does not check EC2 again. Without this
        repair, the address would stay on the wrong node until rule R080 acts.

        If the newer move is still in progress, this method does not move the address. Two
        concurrent calls for one term would be unsafe, because the slower call could take effect
        after a later term is confirmed. Instead, this method extends the move's deadline. The
        changed deadline makes the other invocation's confirmation fail, and that invocation then
        repeats its own call.

        Args:
            state: The state on which the superseded move was made.
            superseded: The address as it was committed for that move.
            reason: Why the address was granted, for the notification.

        Returns:
            The newest known state.
        """
        try:
            actual = self.providers[superseded.kind].locate(superseded.floating_ip)
        except Ec2Error as error:
            fields = build_log_fields(state, superseded)
            self.telemetry.error(
                "Address lookup failed after a late move", error=str(error), **fields
            )
            return state
        # Retry if the state changes between the read and the commit. The location from EC2 is
        # still recent enough for the retry.
        for _ in range(MAX_COMMIT_ATTEMPTS):
            latest = self.store.read(state.cluster_id)
            address = latest.addresses.get(superseded.resource) if latest else None
            holder = latest.nodes.get(address.holder or "") if latest and address else None
            if latest is None or address is None or holder is None:
                break
            # In the reverse case, another invocation's late call might have undone this move.
            if self._is_repeat_requested(superseded, address):
                return self.execute_move(latest, address.resource, reason, may_repair=False)
            context = RuleContext(latest, address, self.policy, self.clock())
            is_on_holder = actual and actual.interface_id == holder.interface_id
            if is_on_holder or not context.may_move_to(holder):
                return latest
            is_in_progress = address.phase is Phase.MOVING and self.clock() < address.deadline_ms
            next_step = "the current move will be repeated" if is_in_progress else "moving it back"
            displaced = _mark_displaced(address, actual)
            if not is_in_progress and self._is_move_blocked(latest, displaced):
                address, next_step = displaced, "it will be moved back when the service restarts"
            message = (
                f"{history.describe_placement(latest, address)}, but a late EC2 call "
                f"from an earlier move displaced it; {next_step}"
            )
            new_state = self._commit_repair(latest, address, message)
            if new_state and is_in_progress:
                return new_state
            if new_state:
                return self.execute_move(new_state, address.resource, "", may_repair=False)
        return latest or state

    def restore_address(self, state: ClusterState, resource: str, reason: str) -> ClusterState:
        """Move a settled address back to its holder after it was moved outside of the arbiter.

        `reason` describes where the address was found, for the history and the notification. The
        result is the new state, or `state` itself after a write conflict.
        """
        address = state.addresses[resource]
        holder = state.nodes[address.holder or ""]
        message = f"{address.ip} is being moved back to {holder.name}: {reason}"
        moving = self._commit_repair(state, address, message)
        return self.execute_move(moving, resource, reason, may_repair=False) if moving else state

    def _is_repeat_requested(self, attempted: Address, stored: Address) -> bool:
        """Return True if another invocation has asked this invocation to repeat its EC2 call.

        If another invocation's late call might have undone this move, that invocation requests a
        repeat by setting a new deadline. An invocation that takes over the move also sets a new
        deadline, so the two cases must be distinguished.

        In both cases, the new deadline is the current time plus the move timeout. A repeat is
        requested before the old deadline, so the deadline grows by less than the move timeout. A
        takeover happens after the old deadline, so the deadline grows by at least the move timeout.

        Args:
            attempted: The address as this invocation committed it.
            stored: The address as it is stored now.
        """
        return (stored.term, stored.phase) == (
            attempted.term,
            Phase.MOVING,
        ) and 0 < stored.deadline_ms - attempted.deadline_ms < self.policy.move_timeout_ms

    def _commit_repair(
        self, state: ClusterState, address: Address, message: str
    ) -> ClusterState | None:
        """Commit an address as MOVING with a new deadline, keeping its holder and its term.

        `message` is the text of the history entry. The result is the new state, or None after a
        write conflict.
        """
        now_ms = self.clock()
        moving = replace(
            address, phase=Phase.MOVING, deadline_ms=now_ms + self.policy.move_timeout_ms
        )
        if address.phase is Phase.SETTLED:
            # These fields describe the previous move, which has ended.
            moving = replace(moving, target_stopped=False, resume_count=0)
        facts = HistoryFacts(node=state.nodes[address.holder or ""].name)
        # A repair has no rule ID of its own, so it is recorded as a resumed move (R031).
        entry = history.build_entry(state, moving, now_ms, "R031", message, facts=facts)
        outcome = self.store.write(state, state.with_addresses(moving), entry=entry)
        if not isinstance(outcome, Committed):
            return None
        self.telemetry.info("Repairing address", **build_log_fields(state, moving, "R031", message))
        return outcome.state

    # Outbox: a history entry is committed with its state change and stays in the state until it is
    # copied to the history. These methods do not raise StoreError, because a later invocation
    # copies the remaining entries.

    def flush_outbox(self, state: ClusterState, before_ms: float = math.inf) -> ClusterState:
        """Copy the outbox entries made before `before_ms` to the history; return the new state."""
        entries = [entry for entry in state.outbox if entry.at_ms < before_ms]
        return self._remove_from_outbox(state, self.write_history(entries))

    def write_history(self, entries: Collection[HistoryEntry]) -> tuple[int, ...]:
        """Append entries to the history, stopping at the first failure.

        Returns:
            The versions of the entries that were written. A version identifies an outbox entry.
        """
        written: list[int] = []
        for entry in entries:
            try:
                self.store.append_history(entry)
            except StoreError as error:
                self.telemetry.error(
                    "History write failed; will retry", cluster=entry.cluster_id, error=str(error)
                )
                break
            written.append(entry.version)
        return tuple(written)

    def _remove_from_outbox(self, state: ClusterState, flushed: Collection[int]) -> ClusterState:
        """Remove the entries with the `flushed` versions from the outbox; return the new state."""
        if not flushed:
            return state
        try:
            self.store.remove_from_outbox(state.cluster_id, flushed)
        except StoreError as error:
            self.telemetry.error(
                "Outbox cleanup failed; will retry", cluster=state.cluster_id, error=str(error)
            )
        remaining = tuple(entry for entry in state.outbox if entry.version not in flushed)
        return replace(state, outbox=remaining)


def _build_stale_rejection(report: NodeReport, stored: StaleReport) -> ReportRejected:
    """Return the rejection for a report that is not newer than the node's stored report.

    The reason is `duplicate` if the report is only slightly behind, which is normal because urgent
    reports are sent via two transports. Otherwise the reason is `stale`, which is not normal.
    """
    distance = stored.seq - report.seq
    is_duplicate = report.incarnation == stored.incarnation and distance < MAX_REORDER_DISTANCE
    return ReportRejected(
        "duplicate" if is_duplicate else "stale",
        f"report {report.incarnation}.{report.seq} of {report.node_name} is not newer than "
        f"{stored.incarnation}.{stored.seq}, which was already received",
    )


def _mark_displaced(address: Address, actual: Association | None) -> Address:
    """Return a copy of the address that is MOVING and has its actual EC2 location recorded.

    `actual` is None if the address is not associated with any network interface.
    """
    return replace(
        address,
        phase=Phase.MOVING,
        association_id=actual.association_id if actual else None,
        interface_id=actual.interface_id if actual else None,
        target_stopped=address.target_stopped and address.phase is Phase.MOVING,
    )


def _get_move_id(address: Address) -> tuple[int, Phase, int]:
    """Return the values that identify one attempt at a move: the term, phase and deadline."""
    return address.term, address.phase, address.deadline_ms
