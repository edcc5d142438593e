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
from eip_arbiter.arbitrate.announcing import Announcer
from eip_arbiter.arbitrate.lookups import Lookups, NotTaggedError
from eip_arbiter.arbitrate.outbox import Outbox
from eip_arbiter.arbitrate.registering import Registry
from eip_arbiter.arbitrate.settling import Settler
from eip_arbiter.decision import decide, members, votes
from eip_arbiter.decision.case import Case
from eip_arbiter.decision.history import HistoryFacts
from eip_arbiter.decision.outcome import Change, Decision, Grant, Keep, Note, Resume
from eip_arbiter.decision.policy import Policy
from eip_arbiter.decision.snapshot import AHEAD_SECONDS, Address, Node, Order, Phase, Snapshot
from eip_arbiter.decision.transition import apply, ordered
from eip_arbiter.floating_ips import FloatingIps
from eip_arbiter.ports import (
    Committed,
    Inventory,
    LostRace,
    MoveFailedError,
    StaleReport,
    Store,
    StoreUnansweredError,
    Telemetry,
    Unregistered,
)

SIDE_BY_SIDE = 60
"""So many reports may overtake one that goes by the other way: an urgent one goes by both, and at
the cadence of a claim this is what 15 s bring."""

_STEPS = {Grant: "grant", Note: "note", Resume: "resume"}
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
    announcer: Announcer
    lookups: Lookups = field(default_factory=Lookups)
    ends_at_ms: int | None = None
    """When Lambda ends this invocation, where that is known."""

    def within(self, remaining_ms: int) -> Arbiter:
        """The same for one invocation, which Lambda ends after so long."""
        return replace(self, ends_at_ms=self.clock() + remaining_ms)

    @property
    def registry(self) -> Registry:
        """What makes the state agree with EC2's tags."""
        return Registry(self.store, self.inventory, self.telemetry, self.clock)

    def on_report(self, report: NodeReport, said_at_ms: int) -> Snapshot:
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
        met = members.after(outcome.snapshot, report)
        snapshot = self.on_snapshot(self.registry.admit(outcome.snapshot, met))
        node = outcome.snapshot.nodes[report.instance_id]
        if node.registered_for != report.incarnation or self._wants_a_look(snapshot, report):
            self._refresh(report, node)
        return snapshot

    def _wants_a_look(self, snapshot: Snapshot, report: NodeReport) -> bool:
        """Whether a claim fails for what is known of its node: that may have changed just now.

        A private address that floats comes right before the claim, and an interface may be
        replaced while the agent runs: the watch would see it up to a minute later.
        """
        node = snapshot.nodes.get(report.instance_id)
        claimed = [a for r in report.awaiting if (a := snapshot.addresses.get(r))]
        return node is not None and any(
            node.nofailover
            or address.foreign
            or node.lacks(address.private_ip_index)
            or (
                address.phase is Phase.MOVING
                and address.holder == node.instance_id
                and not address.throttled
                and self.clock() - address.changed_at_ms
                >= (self.policy.retry_ms if address.is_denied else self.policy.ec2_call_ms)
            )
            for address in claimed
        )

    def _refuse_ahead(self, report: NodeReport) -> None:
        """A counter far ahead would mute its node for ever: the next agent's is below it.

        Raises:
            ReportRejected: reason `incarnation_ahead`.
        """
        ahead_s = report.incarnation - self.clock() // 1000
        if ahead_s > AHEAD_SECONDS:
            raise ReportRejected(
                "incarnation_ahead",
                f"the incarnation of {report.node_name}, {report.incarnation}, is {ahead_s} s "
                f"ahead of the arbiter's clock; {AHEAD_SECONDS} s are allowed",
            )

    def _register(self, report: NodeReport) -> None:
        """Registers a node, or refuses it as before while EC2 must not be asked again."""
        self.lookups.begin(report, self.clock())
        self._look_up(report)

    def _look_up(self, report: NodeReport) -> None:
        try:
            self.registry.register(report)
        except ReportRejected as refusal:
            self.lookups.refused(report, refusal)
            raise
        self.lookups.taken_in(report)

    def _refresh(self, report: NodeReport, node: Node) -> None:
        """What was registered of a node is looked up again.

        Its agent has started anew, or a claim of it fails for what is known of the node.
        Its interface may have been replaced, its tags or the cluster's addresses may have changed.
        Where EC2 must not be asked yet or does not answer, a later report has it looked up.
        """
        if not self.lookups.may_refresh(report, self.clock()):
            return
        self.lookups.refresh(report, self.clock())
        try:
            self._look_up(report)
        except (ReportRejected, MoveFailedError) as error:
            if isinstance(error, NotTaggedError) and error.tagged_for is not None:
                return  # It was taken out, or needs no tag.
            if isinstance(error, ReportRejected):
                as_it_was = replace(node, registered_for=report.incarnation)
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
            self.on_snapshot(snapshot)

    def write_order(
        self, case: Case, order: Order | None, action: str, text: str, facts: HistoryFacts
    ) -> Committed | LostRace:
        """Set or end the failover request of an address's group, with its history entry."""
        snapshot, address = case.snapshot, ordered(case.ordered, order)
        line = narrating.line(snapshot, address, case.now_ms, action, text, facts=facts)
        return self.store.commit(snapshot, address, (), line)

    def follow(self, snapshot: Snapshot) -> Snapshot:
        """Decides after an operator's write, which stands whatever becomes of what follows it."""
        try:
            snapshot = self.on_snapshot(snapshot)
        except StoreUnansweredError as error:
            self.telemetry.failed(f"left to the next report: {error}", cluster=snapshot.cluster_id)
        return self.outbox.tell(snapshot, snapshot.waiting)

    def on_snapshot(self, snapshot: Snapshot) -> Snapshot:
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
            self.announcer.send()
        left_ms = self.clock() - self.policy.function_timeout_ms
        return self.outbox.tell(
            snapshot, [line for line in snapshot.waiting if line.at_ms < left_ms]
        )

    def _vote(self, snapshot: Snapshot) -> Snapshot:
        """Decides the third vote first: Corosync waits for it, and the addresses follow it."""
        count = votes.count(snapshot, self.policy, now := self.clock())
        if count is None:
            return snapshot
        said = count.sentence
        line = narrating.line(snapshot, None, now, "vote", said) if said is not None else None
        outcome = self.store.vote(snapshot, count, line)
        if not isinstance(outcome, Committed):
            return snapshot
        if said is not None:
            self.telemetry.decided("vote", said, cluster=snapshot.cluster_id)
        return self.outbox.tell(outcome.snapshot, outcome.snapshot.waiting)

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
            announcer=self.announcer,
            outbox=self.outbox,
            policy=self.policy,
            clock=self.clock,
            ends_at_ms=self.ends_at_ms,
        )

    def _carry_out(self, snapshot: Snapshot, resource: str, decision: Decision) -> Snapshot:
        address = snapshot.addresses[resource]
        if isinstance(decision, Keep):
            if not decision.calm:
                self.telemetry.kept(
                    decision.rule, decision.sentence, **narrating.fields(snapshot, address)
                )
            return snapshot
        return self.commit(snapshot, address, decision)

    def commit(self, snapshot: Snapshot, address: Address, change: Change) -> Snapshot:
        """Writes a change and carries it out; gives the same snapshot where a race was lost."""
        now = self.clock()
        after = apply(address, change, self.policy, now)
        line, is_quiet = None, isinstance(change, Note) and change.quiet
        if not is_quiet and not isinstance(change, Resume):  # The line of the grant says it all.
            kind = "note" if isinstance(change, Note) else "grant"
            line = narrating.line(
                snapshot, after, now, change.rule, change.sentence, facts=change.facts, kind=kind
            )
        outcome = self.store.commit(snapshot, after, change.rested_on, line)
        facts = narrating.fields(snapshot, after)
        if not isinstance(outcome, Committed):
            self.telemetry.kept(
                change.rule,
                f"not done, a newer report is there: {change.sentence}",
                step="superseded",
                **facts,
            )
            return snapshot
        if is_quiet:
            told = ", ".join(f"{i}: {answer.reason}" for i, answer in after.answers.items())
            self.telemetry.kept(
                change.rule, f"{change.sentence} (answers: {told or 'none'})", **facts
            )
            return outcome.snapshot
        self.telemetry.decided(change.rule, change.sentence, step=_STEPS[type(change)], **facts)
        if not isinstance(change, Note):
            return self.settler.settle(
                outcome.snapshot,
                address.resource,
                "" if isinstance(change, Resume) else change.facts.reason,
                look=address.phase is Phase.SETTLED,
            )
        if after.rival and not address.rival:
            self.telemetry.count("SplitBrain", snapshot.cluster_id)
        return self.outbox.tell(outcome.snapshot, outcome.snapshot.waiting)


def _not_newer(report: NodeReport, known: StaleReport) -> ReportRejected:
    """Why a report is not taken in: it, or a newer one, came before it.

    `doubled` is the course of things while reports go by two ways; `stale` is not.
    """
    overtaken_by = known.seq - report.seq
    is_doubled = report.incarnation == known.incarnation and overtaken_by < SIDE_BY_SIDE
    return ReportRejected(
        "doubled" if is_doubled else "stale",
        f"report {report.incarnation}.{report.seq} of {report.node_name} is not newer than "
        f"{known.incarnation}.{known.seq}, which is known",
    )
