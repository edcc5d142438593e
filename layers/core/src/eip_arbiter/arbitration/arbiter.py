"""The control loop: record, decide, commit, move, confirm, repair.

The caller passes a cluster state that it has just read or written. Each address is decided once per
call. A write conflict ends the work on that address, because the winner decides on the newer state.

A failed move is not raised: it stays in the phase `moving` until a later report resumes it.
A failed history write is not raised either: the entry stays in the outbox until a write succeeds.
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
from eip_arbiter.decision import decide, membership, quorum_device, transition
from eip_arbiter.decision.context import RuleContext
from eip_arbiter.decision.models import (
    MAX_INCARNATION_AHEAD_SECONDS,
    Address,
    Change,
    ClusterState,
    FailoverRequest,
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
"""So many reports may overtake one that goes by the other way: an urgent one goes by both, and at
the cadence of a claim this is what 15 s bring."""

COMMITS_TRIED = 2
"""Attempts at a conditional write that can conflict with a decision about another address."""


@dataclass(frozen=True)
class Arbiter:
    """The parts that an arbitration uses; `clock` gives milliseconds since the epoch.

    `lookups` bounds, in this environment, how often EC2 is asked about an instance.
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
    """When Lambda ends this invocation, where that is known."""

    def for_invocation(self, remaining_ms: int) -> Arbiter:
        """The same for one invocation, which Lambda ends after so long."""
        return replace(self, ends_at_ms=self.clock() + remaining_ms)

    @cached_property
    def discovery(self) -> Discovery:
        """The part that keeps the state in sync with EC2's tags.

        This is not a field, so `dataclasses.replace` never copies one with an old store or clock.
        """
        return Discovery(self.store, self.inventory, self.telemetry, self.clock)

    # Record: store what a node, EC2 or an operator reported.

    def on_report(self, report: NodeReport, said_at_ms: int) -> ClusterState:
        """Takes in a node's report, which AWS took at that time, and does what follows.

        Returns:
            The cluster afterwards.

        Raises:
            ReportRejected: reason `incarnation_ahead`, `duplicate`, `stale`, `unknown_cluster`,
                `not_tagged`, `ambiguous_address` or `describe_backoff`; nothing was changed.
        """
        self._refuse_ahead(report)
        outcome = self._record(report, said_at_ms)
        if isinstance(outcome, Unregistered):
            # While EC2 must not be asked again, this rejects the report as it did the last time.
            self.describe_backoff.begin(report, self.clock())
            self._look_up(report)
            outcome = self._record(report, said_at_ms)
        if isinstance(outcome, StaleReport):
            raise _not_newer(report, outcome)
        if isinstance(outcome, Unregistered):
            # Another invocation has looked at EC2's tags since.
            text = (
                f"{report.instance_id} was taken out of {report.cluster_id} right after it joined"
            )
            raise ReportRejected("not_tagged", text)
        met = membership.update_membership(outcome.state, report)
        snapshot = self.reconcile(self.discovery.save_membership(outcome.state, met))
        node = outcome.state.nodes[report.instance_id]
        if node.registered_incarnation != report.incarnation or self._wants_a_look(
            snapshot, report
        ):
            self._refresh(report, node)
        return snapshot

    def on_instance_state(self, instance_id: str, state: str, said_at_ms: int) -> None:
        """Takes in EC2's word about an instance; most instances belong to no cluster."""
        snapshot = self.store.record_instance_state(instance_id, state, said_at_ms)
        if snapshot is not None:
            self.reconcile(snapshot)

    def write_request(
        self,
        case: RuleContext,
        order: FailoverRequest | None,
        action: str,
        text: str,
        facts: HistoryFacts,
    ) -> Committed | Conflict:
        """Set or end the failover request of an address's group, with its history entry."""
        snapshot, address = case.state, with_request(case.request_address, order)
        line = history.build_entry(snapshot, address, case.now_ms, action, text, facts=facts)
        return self.store.write(snapshot, snapshot.with_addresses(address), entry=line)

    def _refuse_ahead(self, report: NodeReport) -> None:
        """A counter far ahead would mute its node for ever: the next agent's is below it.

        Raises:
            ReportRejected: reason `incarnation_ahead`.
        """
        ahead_s = report.incarnation - self.clock() // 1000
        if ahead_s > MAX_INCARNATION_AHEAD_SECONDS:
            raise ReportRejected(
                "incarnation_ahead",
                f"the incarnation of {report.node_name}, {report.incarnation}, is {ahead_s} s "
                f"ahead of the arbiter's clock; {MAX_INCARNATION_AHEAD_SECONDS} s are allowed",
            )

    def _record(
        self, report: NodeReport, said_at_ms: int
    ) -> Committed | StaleReport | Unregistered:
        now = self.clock()
        return self.store.record_report(report, now, max(now - said_at_ms, 0))

    def _wants_a_look(self, snapshot: ClusterState, report: NodeReport) -> bool:
        """Whether a claim fails for what is known of its node: that may have changed just now.

        A private address that floats comes right before the claim, and an interface may be
        replaced while the agent runs: the watch would see it up to a minute later.
        """
        node = snapshot.nodes.get(report.instance_id)
        claimed = [a for r in report.awaiting if (a := snapshot.addresses.get(r))]
        return node is not None and any(
            node.nofailover
            or address.is_foreign
            or node.interface_problem(address.private_ip_index)
            or (
                address.phase is Phase.MOVING
                and address.holder == node.instance_id
                and not address.throttled
                and self.clock() - address.changed_at_ms
                >= (self.policy.retry_delay_ms if address.is_denied else self.policy.ec2_call_ms)
            )
            for address in claimed
        )

    def _refresh(self, report: NodeReport, node: Node) -> None:
        """What was registered of a node is looked up again.

        Its agent has started anew, or a claim of it fails for what is known of the node.
        Its interface may have been replaced, its tags or the cluster's addresses may have changed.
        Where EC2 must not be asked yet or does not answer, a later report has it looked up.
        """
        if not self.describe_backoff.may_refresh(report, self.clock()):
            return
        self.describe_backoff.refresh(report, self.clock())
        try:
            self._look_up(report)
        except (ReportRejected, Ec2Error) as error:
            if isinstance(error, NotTaggedError) and error.tagged_for is not None:
                return  # It was taken out, or needs no tag.
            if isinstance(error, ReportRejected):
                as_it_was = replace(node, registered_incarnation=report.incarnation)
                self.store.register(report.cluster_id, as_it_was, ())
            self.telemetry.error(
                "Node refresh failed; keeping its registration",
                cluster=report.cluster_id,
                node=report.node_name,
                instance=report.instance_id,
                error=str(error),
            )

    def _look_up(self, report: NodeReport) -> None:
        try:
            self.discovery.register(report)
        except ReportRejected as refusal:
            self.describe_backoff.refused(report, refusal)
            raise
        self.describe_backoff.taken_in(report)

    # Decide: evaluate the rules for the quorum device and for each address.

    def reconcile(self, snapshot: ClusterState) -> ClusterState:
        """Decides every address of the cluster; returns the newest snapshot it has.

        What is to be announced is sent at the end, when no address waits for it any more. Lines
        that whoever committed them did not live to tell are told here.
        """
        try:
            snapshot = self._vote(snapshot)
            for resource in list(snapshot.addresses):
                if resource not in snapshot.addresses:
                    continue  # A concurrent tag sync or `leave` has removed the IP.
                decision = decide(snapshot, resource, self.policy, self.clock())
                address = snapshot.addresses[resource]
                if not isinstance(decision, Keep):
                    snapshot = self.commit(snapshot, address, decision)
                elif not decision.is_routine:
                    fields = build_log_fields(snapshot, address, decision.rule, decision.message)
                    self.telemetry.info("No action taken", **fields)
        finally:
            self.notifier.flush()
        return self.flush_outbox(snapshot, self.clock() - self.policy.function_timeout_ms)

    def reconcile_after_command(self, snapshot: ClusterState) -> ClusterState:
        """Decides after an operator's write, which stands whatever becomes of what follows it."""
        try:
            snapshot = self.reconcile(snapshot)
        except StoreError as error:
            self.telemetry.error(
                "Reconciliation failed; will retry on the next report",
                cluster=snapshot.cluster_id,
                error=str(error),
            )
        return self.flush_outbox(snapshot)

    def _vote(self, snapshot: ClusterState) -> ClusterState:
        """Decides the third vote first: Corosync waits for it, and the addresses follow it."""
        count = quorum_device.decide_vote(snapshot, self.policy, now := self.clock())
        if count is None:
            return snapshot
        said = count.message
        line = history.build_entry(snapshot, None, now, "vote", said) if said is not None else None
        after = replace(snapshot, votes=count.votes)
        outcome = self.store.write(snapshot, after, count.read_set, line)
        if not isinstance(outcome, Committed):
            return snapshot
        if said is not None:
            self.telemetry.info(
                "Quorum device vote changed", cluster=snapshot.cluster_id, rule="vote", details=said
            )
        return self.flush_outbox(outcome.state)

    # Commit: write a decision to the table before EC2 is called.

    def commit(self, snapshot: ClusterState, address: Address, change: Change) -> ClusterState:
        """Writes a change and carries it out; gives the same snapshot where a race was lost."""
        now = self.clock()
        after = apply_change(address, change, self.policy, now)
        line, is_quiet = None, isinstance(change, Update) and change.is_quiet
        if not is_quiet and not isinstance(change, Resume):  # The line of the grant says it all.
            kind = "update" if isinstance(change, Update) else "grant"
            line = history.build_entry(
                snapshot, after, now, change.rule, change.message, facts=change.facts, kind=kind
            )
        outcome = self.store.write(snapshot, snapshot.with_addresses(after), change.read_set, line)
        fields = build_log_fields(snapshot, after, change.rule, change.message)
        if not isinstance(outcome, Committed):
            self.telemetry.info("Decision superseded by a newer state", step="superseded", **fields)
            return snapshot
        if not isinstance(change, Update):
            if isinstance(change, Resume):
                self.telemetry.info("Move resumed", step="resume", **fields)
            else:
                self.telemetry.info("Address granted", step="grant", **fields)
            reason = "" if isinstance(change, Resume) else change.facts.reason
            return self.execute_move(
                outcome.state, address.resource, reason, look=address.phase is Phase.SETTLED
            )
        if is_quiet:
            replies = {instance: reply.reason for instance, reply in after.replies.items()}
            self.telemetry.info("Replies to nodes updated", replies=replies, **fields)
            return outcome.state
        self.telemetry.info("Address state updated", step="update", **fields)
        if after.split_brain_claimant and not address.split_brain_claimant:
            self.telemetry.count("SplitBrain", snapshot.cluster_id)
        return self.flush_outbox(outcome.state)

    # Move and confirm: apply a committed grant in EC2, then record the result. A failed move stays
    # in the phase `moving` until rule R031 resumes it.

    def execute_move(
        self,
        snapshot: ClusterState,
        resource: str,
        reason: str,
        *,
        look: bool = False,
        again: bool = True,
    ) -> ClusterState:
        """Makes EC2 agree with the grant in force, then writes that it does.

        `reason`: why the address was granted, for the notification; empty for a resumed move.
        `look`: as in `Mover.place`. `again`: if it was overtaken, what it did at EC2 is put right.
        """
        address = snapshot.addresses[resource]
        if self._must_wait(snapshot, address):
            # A repair repeats an earlier grant without asking the rules. R031 takes over from here.
            return self._tried(snapshot, address, (), soon=True) or snapshot
        started_ms = self.clock()
        try:
            mover = Mover(self.providers, self.policy, self.clock, self.ends_at_ms)
            placed = mover.move(snapshot, address, look=look)
        except Ec2Error as error:
            return self._failed(snapshot, address, error)
        # Before the settlement, which ends their waiting: so they cost no call of their own.
        told = self.write_history(snapshot.outbox)
        settled = transition.confirm_move(
            address,
            placed.association.association_id,
            placed.association.interface_id,
            self.clock(),
        )
        outcome = self.store.confirm_move(snapshot, settled, told)
        if not isinstance(outcome, Committed):
            fields = build_log_fields(snapshot, address, address.rule)
            self.telemetry.info("Move superseded before it was confirmed", **fields)
            snapshot = self._remove_from_outbox(snapshot, told)
            return self._put_right(snapshot, address, reason) if again else snapshot
        details = f"{history.describe_placement(snapshot, settled)} under term {settled.term}"
        fields = build_log_fields(snapshot, settled, address.rule, details)
        self.telemetry.info("Move confirmed", step="settled", **fields)
        if placed.called and settled.association_id != address.association_id:
            self.telemetry.count("Moves", snapshot.cluster_id)
            self.telemetry.count("MoveTime", snapshot.cluster_id, self.clock() - started_ms)
            self.notifier.enqueue(
                notifications.build_move_notification(
                    outcome.state, address, address.interface_id, reason
                )
            )
        return outcome.state

    def _must_wait(self, snapshot: ClusterState, address: Address) -> bool:
        return RuleContext(snapshot, address, self.policy, self.clock()).move_blocked_by is not None

    def _failed(self, snapshot: ClusterState, address: Address, error: Ec2Error) -> ClusterState:
        """EC2 did not do it: told and left to R031, soon if nothing is under way there."""
        self.telemetry.count("MoveFailed", snapshot.cluster_id)
        fields = build_log_fields(snapshot, address)
        self.telemetry.error("Move failed; will retry", error=str(error), **fields)
        # Now, while it is known that it was not done at once: a line's first writing stays.
        lines = [history.mark_delayed(e, address, error.code) for e in snapshot.outbox]
        told = self.write_history(lines)
        # What EC2 said to an earlier try must not stand for what it makes of this one.
        before = address.denied_term if error.is_definite else 0
        denied_term = address.term if error.is_denial else before
        was_sent = error.kind is not FailureKind.NOT_SENT
        throttled = error.kind is FailureKind.THROTTLED if was_sent else address.throttled
        again = replace(address, denied_term=denied_term, throttled=throttled)
        tried = self._tried(snapshot, again, told, soon=error.is_definite)
        return tried or self._remove_from_outbox(snapshot, told)

    def _tried(
        self, snapshot: ClusterState, address: Address, told: Collection[int], *, soon: bool
    ) -> ClusterState | None:
        """Writes what EC2 made of a try; None where the grant is not this one any more, or no news.

        `soon`: nothing is under way at EC2, so the next try need not wait for the deadline.
        Another address of the cluster may be decided at the same time, which is no reason to wait.
        """
        now: ClusterState | None = snapshot
        for _ in range(COMMITS_TRIED):
            found = now.addresses.get(address.resource) if now else None
            if now is None or found is None or _move(found) != _move(address):
                return None
            soon_ms = self.clock() + self.policy.retry_delay_ms
            waits = replace(
                found,
                deadline_ms=min(soon_ms, found.deadline_ms) if soon else found.deadline_ms,
                denied_term=address.denied_term,
                throttled=address.throttled,
            )
            if waits == found:
                return None
            outcome = self.store.write(now, now.with_addresses(waits).without_entries(told))
            if isinstance(outcome, Committed):
                return outcome.state
            now = self.store.read(snapshot.cluster_id)
        return None

    # Repair: apply the current grant again after a late EC2 call or a manual move.

    def _put_right(self, snapshot: ClusterState, overtaken: Address, reason: str) -> ClusterState:
        """A call to EC2 that ended after a newer grant was made may have displaced that one.

        Nobody else would look there before R080 does: whoever settles it has seen EC2 agree. While
        the newer move is still under way, its mover is made to call again at the end, and nothing
        is called here: of two calls under one term, one could land after a later term is settled.
        """
        try:
            found = self.providers[overtaken.kind].locate(overtaken.allocation_id)
        except Ec2Error as error:
            fields = build_log_fields(snapshot, overtaken)
            self.telemetry.error(
                "Address lookup failed after a late move", error=str(error), **fields
            )
            return snapshot
        # What EC2 said stays true enough; the state may change between its read and the commit.
        for _ in range(COMMITS_TRIED):
            now = self.store.read(snapshot.cluster_id)
            address = now.addresses.get(overtaken.resource) if now else None
            node = now.nodes.get(address.holder or "") if now and address else None
            if now is None or address is None or node is None:
                break
            if self._is_to_call_again(overtaken, address):
                return self.execute_move(now, address.resource, reason, again=False)
            if found and found.interface_id == node.interface_id:
                return now
            under_way = address.phase is Phase.MOVING and self.clock() < address.deadline_ms
            next_step = "whoever moves it calls again" if under_way else "it is put back"
            displaced = _displaced(address, found)
            if not under_way and self._must_wait(now, displaced):
                address, next_step = displaced, "it stays there until the service starts again"
            why = (
                f"{history.describe_placement(now, address)} under term {address.term}, but a "
                f"call of term {overtaken.term} ended late and took it away; {next_step}"
            )
            again = self._commit_again(now, address, why)
            if again and under_way:
                return again
            if again:
                return self.execute_move(again, address.resource, "", again=False)
        return now or snapshot

    def restore_address(self, snapshot: ClusterState, resource: str, reason: str) -> ClusterState:
        """Has EC2 carry out a settled grant once more, since somebody moved the address by hand."""
        address = snapshot.addresses[resource]
        holder = snapshot.nodes[address.holder or ""]
        why = f"{address.ip} goes back to {holder.name}: {reason}"
        again = self._commit_again(snapshot, address, why)
        return self.execute_move(again, resource, reason, again=False) if again else snapshot

    def _is_to_call_again(self, mine: Address, now: Address) -> bool:
        """Whether this very move is still under way, and somebody's late call may be in its way.

        Who resumes a move does so after its deadline, and gives it one that is later by the whole
        time of a move; who had a late call does so before it.
        """
        return (now.term, now.phase) == (
            mine.term,
            Phase.MOVING,
        ) and 0 < now.deadline_ms - mine.deadline_ms < self.policy.move_timeout_ms

    def _commit_again(
        self, snapshot: ClusterState, address: Address, why: str
    ) -> ClusterState | None:
        """The grant in force is to be carried out once more, under its own term."""
        at_ms = self.clock()
        moving = replace(
            address, phase=Phase.MOVING, deadline_ms=at_ms + self.policy.move_timeout_ms
        )
        if address.phase is Phase.SETTLED:
            moving = replace(moving, target_stopped=False)  # It described the previous move.
        facts = HistoryFacts(node=snapshot.nodes[address.holder or ""].name)
        line = history.build_entry(snapshot, moving, at_ms, "R031", why, facts=facts)
        outcome = self.store.write(snapshot, snapshot.with_addresses(moving), entry=line)
        if not isinstance(outcome, Committed):
            return None
        self.telemetry.info("Repairing address", **build_log_fields(snapshot, moving, "R031", why))
        return outcome.state

    # Outbox: a history entry is committed with its state change and stays in the state until it is
    # copied to the history. These methods do not raise StoreError, because a later invocation
    # copies whatever is left.

    def flush_outbox(self, state: ClusterState, before_ms: float = math.inf) -> ClusterState:
        """Copy the outbox entries made before `before_ms` to the history; return the new state."""
        entries = [entry for entry in state.outbox if entry.at_ms < before_ms]
        return self._remove_from_outbox(state, self.write_history(entries))

    def write_history(self, lines: Collection[HistoryEntry]) -> tuple[int, ...]:
        """The versions of those lines that are in the history now; the others go on waiting."""
        told: list[int] = []
        for line in lines:
            try:
                self.store.append_history(line)
            except StoreError as error:
                self.telemetry.error(
                    "History write failed; will retry", cluster=line.cluster_id, error=str(error)
                )
                break
            told.append(line.version)
        return tuple(told)

    def _remove_from_outbox(self, snapshot: ClusterState, told: Collection[int]) -> ClusterState:
        """Ends the waiting of lines that were told."""
        if not told:
            return snapshot
        try:
            self.store.remove_from_outbox(snapshot.cluster_id, told)
        except StoreError as error:
            self.telemetry.error(
                "Outbox cleanup failed; will retry", cluster=snapshot.cluster_id, error=str(error)
            )
        left = tuple(line for line in snapshot.outbox if line.version not in told)
        return replace(snapshot, outbox=left)


def _not_newer(report: NodeReport, known: StaleReport) -> ReportRejected:
    """Why a report is not taken in: it, or a newer one, came before it.

    `duplicate` is the course of things while reports go by two ways; `stale` is not.
    """
    overtaken_by = known.seq - report.seq
    is_duplicate = report.incarnation == known.incarnation and overtaken_by < MAX_REORDER_DISTANCE
    return ReportRejected(
        "duplicate" if is_duplicate else "stale",
        f"report {report.incarnation}.{report.seq} of {report.node_name} is not newer than "
        f"{known.incarnation}.{known.seq}, which is known",
    )


def _displaced(address: Address, found: Association | None) -> Address:
    """Return the address as an unfinished move from the place where EC2 has it now."""
    association_id, interface_id = (found.association_id, found.interface_id) if found else ("", "")
    return replace(
        address,
        phase=Phase.MOVING,
        association_id=association_id,
        interface_id=interface_id,
        target_stopped=address.target_stopped and address.phase is Phase.MOVING,
    )


def _move(address: Address) -> tuple[int, Phase, int]:
    """Which move is under way, if one is."""
    return address.term, address.phase, address.deadline_ms
