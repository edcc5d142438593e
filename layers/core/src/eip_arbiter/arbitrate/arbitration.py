"""The thin shell around the decision: record, decide, commit, move, settle.

Whoever calls this has a snapshot that it just wrote to or read. Each address is decided once per
call; a lost race ends it there, since the winner decides on the newer state. Nothing is caught here
but a failed move, which stays `moving` in the state until a later report resumes it, and a table
that does not take the history's lines, which wait in the state until it does.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field, replace

from eip_contract.report import NodeReport, ReportRejected

from eip_arbiter.arbitrate import narrating
from eip_arbiter.arbitrate.announcing import Notifier
from eip_arbiter.arbitrate.lookups import DescribeBackoff, NotTaggedError
from eip_arbiter.arbitrate.outbox import Outbox
from eip_arbiter.arbitrate.registering import Discovery
from eip_arbiter.arbitrate.settling import Settler
from eip_arbiter.decision import decide, members, votes
from eip_arbiter.decision.case import RuleContext
from eip_arbiter.decision.history import HistoryFacts
from eip_arbiter.decision.outcome import Change, Decision, Grant, Keep, Resume, Update
from eip_arbiter.decision.policy import Policy
from eip_arbiter.decision.snapshot import (
    MAX_INCARNATION_AHEAD_SECONDS,
    Address,
    ClusterState,
    FailoverRequest,
    Node,
    Phase,
)
from eip_arbiter.decision.transition import apply_change, with_request
from eip_arbiter.floating_ips import FloatingIps
from eip_arbiter.ports import (
    Committed,
    Conflict,
    Ec2Error,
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

_STEPS = {Grant: "grant", Update: "note", Resume: "resume"}
"""The log field `step` of each kind of change."""


@dataclass(frozen=True)
class Arbiter:
    """The parts that an arbitration uses; `clock` gives milliseconds since the epoch.

    `lookups` bounds, in this environment, how often EC2 is asked about an instance.
    """

    store: Store
    floating_ips: FloatingIps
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

    @property
    def discovery(self) -> Discovery:
        """What makes the state agree with EC2's tags."""
        return Discovery(self.store, self.inventory, self.telemetry, self.clock)

    def on_report(self, report: NodeReport, said_at_ms: int) -> ClusterState:
        """Takes in a node's report, which AWS took at that time, and does what follows.

        Returns:
            The cluster afterwards.

        Raises:
            ReportRejected: reason `incarnation_ahead`, `doubled`, `stale`, `unknown_cluster`,
                `not_tagged`, `ambiguous_address` or `looked_up_lately`; nothing was changed.
        """
        self._refuse_ahead(report)
        outcome = self._record(report, said_at_ms)
        if isinstance(outcome, Unregistered):
            self._register(report)
            outcome = self._record(report, said_at_ms)
        if isinstance(outcome, StaleReport):
            raise _not_newer(report, outcome)
        if isinstance(outcome, Unregistered):
            # Another invocation has looked at EC2's tags since.
            text = (
                f"{report.instance_id} was taken out of {report.cluster_id} right after it joined"
            )
            raise ReportRejected("not_tagged", text)
        met = members.update_membership(outcome.state, report)
        snapshot = self.reconcile(self.discovery.save_membership(outcome.state, met))
        node = outcome.state.nodes[report.instance_id]
        if node.registered_incarnation != report.incarnation or self._wants_a_look(
            snapshot, report
        ):
            self._refresh(report, node)
        return snapshot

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

    def _register(self, report: NodeReport) -> None:
        """Registers a node, or refuses it as before while EC2 must not be asked again."""
        self.describe_backoff.begin(report, self.clock())
        self._look_up(report)

    def _look_up(self, report: NodeReport) -> None:
        try:
            self.discovery.register(report)
        except ReportRejected as refusal:
            self.describe_backoff.refused(report, refusal)
            raise
        self.describe_backoff.taken_in(report)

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
            self.telemetry.failed(
                f"{report.node_name} stays registered as it was: {error}",
                cluster=report.cluster_id,
                instance=report.instance_id,
            )

    def _record(
        self, report: NodeReport, said_at_ms: int
    ) -> Committed | StaleReport | Unregistered:
        now = self.clock()
        return self.store.record_report(report, now, max(now - said_at_ms, 0))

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
        line = narrating.build_entry(snapshot, address, case.now_ms, action, text, facts=facts)
        return self.store.commit(snapshot, address, (), line)

    def reconcile_after_command(self, snapshot: ClusterState) -> ClusterState:
        """Decides after an operator's write, which stands whatever becomes of what follows it."""
        try:
            snapshot = self.reconcile(snapshot)
        except StoreError as error:
            self.telemetry.failed(f"left to the next report: {error}", cluster=snapshot.cluster_id)
        return self.outbox.flush(snapshot, snapshot.outbox)

    def reconcile(self, snapshot: ClusterState) -> ClusterState:
        """Decides every address of the cluster; returns the newest snapshot it has.

        What is to be announced is sent at the end, when no address waits for it any more. Lines
        that whoever committed them did not live to tell are told here.
        """
        try:
            snapshot = self._vote(snapshot)
            for resource in list(snapshot.addresses):
                if resource not in snapshot.addresses:
                    continue  # EC2's tags have renamed it meanwhile.
                decision = decide(snapshot, resource, self.policy, self.clock())
                snapshot = self._carry_out(snapshot, resource, decision)
        finally:
            self.notifier.flush()
        left_ms = self.clock() - self.policy.function_timeout_ms
        return self.outbox.flush(
            snapshot, [line for line in snapshot.outbox if line.at_ms < left_ms]
        )

    def _vote(self, snapshot: ClusterState) -> ClusterState:
        """Decides the third vote first: Corosync waits for it, and the addresses follow it."""
        count = votes.decide_vote(snapshot, self.policy, now := self.clock())
        if count is None:
            return snapshot
        said = count.message
        line = (
            narrating.build_entry(snapshot, None, now, "vote", said) if said is not None else None
        )
        outcome = self.store.vote(snapshot, count, line)
        if not isinstance(outcome, Committed):
            return snapshot
        if said is not None:
            self.telemetry.decided("vote", said, cluster=snapshot.cluster_id)
        return self.outbox.flush(outcome.state, outcome.state.outbox)

    @property
    def outbox(self) -> Outbox:
        """Tells the lines of history that wait in the state."""
        return Outbox(self.store, self.telemetry)

    @property
    def settler(self) -> Settler:
        """Makes EC2 agree with what was committed."""
        return Settler(
            store=self.store,
            floating_ips=self.floating_ips,
            telemetry=self.telemetry,
            notifier=self.notifier,
            outbox=self.outbox,
            policy=self.policy,
            clock=self.clock,
            ends_at_ms=self.ends_at_ms,
        )

    def _carry_out(self, snapshot: ClusterState, resource: str, decision: Decision) -> ClusterState:
        address = snapshot.addresses[resource]
        if isinstance(decision, Keep):
            if not decision.is_routine:
                self.telemetry.kept(
                    decision.rule, decision.message, **narrating.build_log_fields(snapshot, address)
                )
            return snapshot
        return self.commit(snapshot, address, decision)

    def commit(self, snapshot: ClusterState, address: Address, change: Change) -> ClusterState:
        """Writes a change and carries it out; gives the same snapshot where a race was lost."""
        now = self.clock()
        after = apply_change(address, change, self.policy, now)
        line, is_quiet = None, isinstance(change, Update) and change.is_quiet
        if not is_quiet and not isinstance(change, Resume):  # The line of the grant says it all.
            kind = "note" if isinstance(change, Update) else "grant"
            line = narrating.build_entry(
                snapshot, after, now, change.rule, change.message, facts=change.facts, kind=kind
            )
        outcome = self.store.commit(snapshot, after, change.read_set, line)
        facts = narrating.build_log_fields(snapshot, after)
        if not isinstance(outcome, Committed):
            self.telemetry.kept(
                change.rule,
                f"not done, a newer report is there: {change.message}",
                step="superseded",
                **facts,
            )
            return snapshot
        if is_quiet:
            told = ", ".join(f"{i}: {answer.reason}" for i, answer in after.replies.items())
            self.telemetry.kept(
                change.rule, f"{change.message} (answers: {told or 'none'})", **facts
            )
            return outcome.state
        self.telemetry.decided(change.rule, change.message, step=_STEPS[type(change)], **facts)
        if not isinstance(change, Update):
            return self.settler.execute_move(
                outcome.state,
                address.resource,
                "" if isinstance(change, Resume) else change.facts.reason,
                look=address.phase is Phase.SETTLED,
            )
        if after.split_brain_claimant and not address.split_brain_claimant:
            self.telemetry.count("SplitBrain", snapshot.cluster_id)
        return self.outbox.flush(outcome.state, outcome.state.outbox)


def _not_newer(report: NodeReport, known: StaleReport) -> ReportRejected:
    """Why a report is not taken in: it, or a newer one, came before it.

    `doubled` is the course of things while reports go by two ways; `stale` is not.
    """
    overtaken_by = known.seq - report.seq
    is_doubled = report.incarnation == known.incarnation and overtaken_by < MAX_REORDER_DISTANCE
    return ReportRejected(
        "doubled" if is_doubled else "stale",
        f"report {report.incarnation}.{report.seq} of {report.node_name} is not newer than "
        f"{known.incarnation}.{known.seq}, which is known",
    )
