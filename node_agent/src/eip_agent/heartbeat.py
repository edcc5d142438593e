"""Builds reports, decides when they are due, and sends them.

Publishes reports from threads of their own: the newest wins, nothing queues up, nothing waits.

By EventBridge what is news, by the function's URL what is urgent, and by either what the other did
not take. What arrives twice is one report to the control plane. While the URL answers, every other
calm report goes by it, so that a way that is dead is known before a failover needs it.

Composes reports from the board and sends one when there is news or the promise falls due.
"""

from __future__ import annotations

import dataclasses
from typing import TYPE_CHECKING, Callable

from eip_contract.report import (
    MAX_NODES,
    MAX_PUBLIC_IPS,
    NodeReport,
    PacemakerStatus,
    RequestProgress,
    ResourceState,
    Suspect,
)
from eip_contract.validation import MAX_COUNTER

from eip_agent import ownership
from eip_agent import report as contents
from eip_agent.aws.http import AwsError
from eip_agent.log import Logger
from eip_agent.state import NEVER
from eip_agent.system import REAL_SYSTEM, System

if TYPE_CHECKING:
    from eip_agent.aws.imds import Identity
    from eip_agent.config import Settings
    from eip_agent.log import CallStatus
    from eip_agent.state import NodeState, StateStore

logger = Logger(__name__)


_CHANCE_SECONDS = 0.15
"""How long the URL may take before EventBridge gets an urgent report too. A copy costs invocations
and refused writes at the very time when the address is to move."""
_CALM_CHANCE_SECONDS = 1.5
"""The same for a calm report. The URL's call itself may last as long as a move."""


class Publisher:
    """Sends by one way what `offer` hands over; a report that is overtaken before is dropped.

    `alternate` publishes via the other transport. It receives urgent reports, and each of the two
    publishers receives the reports that the other failed to send.
    """

    def __init__(
        self,
        put: Callable[[NodeReport], None],
        outcome: CallStatus,
        alternate: Publisher | None = None,
        system: System = REAL_SYSTEM,
    ) -> None:
        self._system = system
        self._put, self._outcome, self.alternate = put, outcome, alternate
        if alternate is not None:
            alternate.alternate = self
        self._changed = system.new_condition()
        self._next: NodeReport | None = None
        self.newest = (0, -1)
        """The number of the newest report that was handed over."""

        self._gives_way_until = 0.0
        """Until when the other way has the first chance with the next report; 0 for none."""

        self._sent: Callable[[NodeReport], None] = self._note_sent
        if alternate is not None:
            alternate._sent = self._note_sent  # noqa: SLF001 - one counts what went by both
        self._sent_seq = -1
        self.sent_count = 0
        self.last_sent: tuple[NodeReport, float] | None = None
        """The last report that AWS took, and when it did, by this machine's seconds."""

    def offer(self, report: NodeReport, *, urgent: bool = False, repeated: bool = False) -> None:
        """Hands over the newest report and returns at once; a repeated one tells no news."""
        is_well = self.alternate is not None and self.alternate.is_well
        its_turn = repeated and not urgent and report.seq % 2 == 1
        chance = _CHANCE_SECONDS if urgent else _CALM_CHANCE_SECONDS if its_turn else 0.0
        self._hand_over(report, chance if is_well else 0.0)
        if urgent or its_turn:
            self.offer_to_alternate(report)

    def _hand_over(self, report: NodeReport, chance_seconds: float = 0.0) -> None:
        with self._changed:
            until = self._system.monotonic() + chance_seconds if chance_seconds else 0.0
            # A report that takes the place of one that waits does not begin the wait again.
            self._gives_way_until = min(until, self._gives_way_until) if self._next else until
            # What the other way could not send may come after newer news.
            if _number(report) > self.newest:
                self._next, self.newest = report, _number(report)
            self._changed.notify_all()

    def _is_done(self) -> bool:
        """Whether AWS took the next report by the other way, which had the first chance."""
        return bool(
            self._gives_way_until
            and self._next
            and self.last_sent
            and _number(self.last_sent[0]) >= _number(self._next)
        )

    @property
    def is_well(self) -> bool:
        """Whether the last report that was sent by this way arrived."""
        return not self._outcome.error and self._outcome.succeeded_at > float("-inf")

    def offer_to_alternate(self, report: NodeReport) -> None:
        """Hands a report to the second way, if there is one that has not had it or a newer one."""
        if self.alternate is not None:
            self.alternate._hand_over(report)  # noqa: SLF001 - each is the other's second way

    def wait_sent(self, seq: int, seconds: float) -> bool:
        """Waits until a report with this `seq` or a later one is sent, at most so long.

        It is sent by both ways at once: EventBridge takes it sooner than the URL answers.
        """
        with self._changed:
            self._gives_way_until = 0.0
            self._changed.notify_all()
            return self._changed.wait_for(lambda: self._sent_seq >= seq, seconds)

    def start(self) -> None:
        """Start the thread that sends the reports."""
        self._system.start_thread(self._run)

    def _run(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._next is not None)
                while not self._is_done() and self._gives_way_until > self._system.monotonic():
                    self._changed.wait(self._gives_way_until - self._system.monotonic())
                report = None if self._is_done() else self._next
                self._next = None
            if report is None:
                continue
            try:
                self._put(report)
            except AwsError as error:
                self._outcome.record_failure(error.code, str(error))
                self.offer_to_alternate(report)
                continue
            self._outcome.record_success()
            self._sent(report)

    def _note_sent(self, report: NodeReport) -> None:
        """By whichever way; the same one is counted once."""
        with self._changed:
            if self.last_sent is None or _number(report) > _number(self.last_sent[0]):
                self.last_sent = report, self._system.monotonic()
                self._sent_seq, self.sent_count = report.seq, self.sent_count + 1
            self._changed.notify_all()


def _number(report: NodeReport) -> tuple[int, int]:
    return report.incarnation, report.seq


class Reporter:
    """The order of this node's reports; every method may be called from any thread.

    `incarnation` is the agent's start in seconds since the epoch, by AWS's clock.
    """

    def __init__(
        self,
        store: StateStore,
        settings: Settings,
        *,
        identity: Identity,
        incarnation: int,
        publisher: Publisher,
        get_request_progress: Callable[[], RequestProgress | None],
    ) -> None:
        self._store, self._settings = store, settings
        self._system = store.system
        self._identity, self._incarnation = identity, incarnation
        self._publisher, self._get_request_progress = publisher, get_request_progress
        self._next_seq = 0
        self._sent_at = NEVER
        self._since: dict[str, tuple[str, float]] = {}
        self.last_report: NodeReport | None = None
        self.conflicting_report = ""
        """The report of this node in the table that was ahead of this agent; empty if none was."""

    @property
    def next_report_number(self) -> tuple[int, int]:
        """Incarnation and `seq` of the next report; to be read with the board held."""
        self._keep_ahead(self._store.snapshot())
        return self._incarnation, self._next_seq

    def _keep_ahead(self, snapshot: NodeState) -> bool:
        """Goes on above what the table has of this node, where that is ahead; tells whether it was.

        A clock that was wrong, a quick restart or somebody else's report did that. The control
        plane takes in only what is newer than it has, so that this node would not be heard; nor
        would one that it has forgotten meanwhile.
        """
        tombstones = snapshot.arbiter.status.tombstones if snapshot.arbiter.status else {}
        known = snapshot.own_node.last_report or tombstones.get(snapshot.instance_id, (0, 0))
        if known < (self._incarnation, self._next_seq) or known[0] >= MAX_COUNTER:
            return False
        # An agent that restarts within a second finds its own last life there.
        if self._next_seq or known[0] > self._incarnation + 1:
            self.conflicting_report = f"{known[0]}.{known[1]}"
            logger.warning(
                "The arbiter has a newer report for this node than this agent has sent",
                arbiter_report=self.conflicting_report,
                next_report=f"{self._incarnation}.{self._next_seq}",
            )
        self._incarnation, self._next_seq = known[0] + 1, 0
        return True

    def tick(self) -> float:
        """Sends a report if there is news or one is due; returns the seconds until the next."""
        with self._store.changed:
            snapshot = self._store.snapshot()
            unheard = self._keep_ahead(snapshot)
            report = self._draft(snapshot)
            news = (
                self.last_report is None
                or unheard
                or contents.extract_significant_fields(report)
                != contents.extract_significant_fields(self.last_report)
            )
            if news or self._system.monotonic() >= self._due_at():
                self._send(report, urgent=contents.is_urgent(snapshot, report), repeated=not news)
            elif (taken := self._publisher.last_sent) and contents.is_report_undelivered(
                snapshot, *taken
            ):
                self._publisher.offer_to_alternate(taken[0])
            return self._due_at() - self._system.monotonic()

    def flush(self, seconds: float) -> None:
        """Sends what is news, and waits at most so long until the newest report is sent."""
        self.tick()
        if self.last_report is not None:
            self._publisher.wait_sent(self.last_report.seq, seconds)

    def shut_down(self, *, left: bool = False) -> None:
        """Sends a last report; nothing is released, as Pacemaker has not stopped anything."""
        with self._store.changed:
            calm_ms = int(self._settings.report_seconds * 1000)
            report = self._draft(self._store.snapshot())
            last = dataclasses.replace(report, cause="shutdown", next_report_within_ms=calm_ms)
            self._send(dataclasses.replace(last, left=left), urgent=False)
        self._publisher.wait_sent(report.seq, 1.0)

    def _due_at(self) -> float:
        within = 0.0 if self.last_report is None else self.last_report.next_report_within_ms / 1000
        if self._store.publish_error:
            within = min(within, self._settings.fast_report_seconds)
        return self._sent_at + within

    def _send(self, report: NodeReport, *, urgent: bool, repeated: bool = False) -> None:
        self._next_seq += 1
        self.last_report, self._sent_at = report, self._system.monotonic()
        self._store.report_interval_seconds = report.next_report_within_ms / 1000
        self._publisher.offer(report, urgent=urgent, repeated=repeated)
        if report.cause == "heartbeat":
            logger.debug(
                "Sending heartbeat", seq=report.seq, next_within_ms=report.next_report_within_ms
            )
        else:
            states = (f"{name}:{raw.state}" for name, raw in sorted(report.resources.items()))
            logger.info(
                "Sending report",
                cause=report.cause,
                seq=report.seq,
                resources=",".join(states),
                suspects=",".join(suspect.node_name for suspect in report.suspects),
                awaiting=",".join(report.awaiting),
            )

    def _draft(self, snapshot: NodeState) -> NodeReport:
        states = {
            name: ownership.get_resource_state(snapshot, name) for name in self._settings.resources
        }
        suspects = ownership.find_lost_peers(snapshot)
        for name in snapshot.membership.node_ids:
            self._for_ms(f"peer {name}", "lost" if name in suspects else "seen", snapshot.now)
        shown_ms = self._for_ms("pacemaker", snapshot.pacemaker.state, snapshot.now)
        self._for_ms("quorum", str(snapshot.membership.quorate), snapshot.now)
        self._for_ms("health", ",".join(contents.list_health_failures(snapshot)), snapshot.now)
        pending = contents.list_pending_claims(snapshot, states)
        claimed_for = self._claimed_for_seconds(snapshot, suspects, pending)
        within = contents.choose_report_interval(
            snapshot, self._settings, suspects, pending, claimed_for
        )
        report = NodeReport(
            cluster_id=self._settings.cluster_id,
            node_name=snapshot.node_name,
            instance_id=snapshot.instance_id,
            availability_zone=self._identity.availability_zone,
            incarnation=self._incarnation,
            seq=self._next_seq,
            observed_at_ms=int(self._system.time() * 1000),
            next_report_within_ms=int(within * 1000),
            cause="heartbeat",
            pacemaker=PacemakerStatus(
                state=snapshot.pacemaker.state,
                dc=snapshot.membership.dc,
                quorate=snapshot.membership.quorate,
                quorum_mode=snapshot.poll.quorum_mode,
                members=_members(snapshot),
            ),
            suspects=tuple(
                Suspect(name, self._for_ms(f"peer {name}", "lost", snapshot.now))
                for name in sorted(suspects)[:MAX_NODES]
            ),
            resources={
                n: self._resource(snapshot, n, state, shown_ms) for n, state in states.items()
            },
            awaiting=pending,
            failing=contents.list_health_failures(snapshot),
            public_ips=_shown(snapshot),
            request=self._get_request_progress(),
            peers=tuple(sorted(snapshot.history.peer_instance_ids)),
            corosync_cluster=snapshot.readiness.cluster_name,
            followed=snapshot.resources.externally_managed,
            ballot=contents.get_current_ballot(snapshot),
        )
        return dataclasses.replace(report, cause=contents.classify_cause(self.last_report, report))

    def _resource(self, snapshot: NodeState, name: str, state: str, shown_ms: int) -> ResourceState:
        word, claim = snapshot.last_actions.get(name), None
        if name in snapshot.pending_cleanups or (word and word.state == "starting"):
            claim = word.claim[1] if word and word.claim[0] == self._incarnation else 0
        for_ms = self._lasts_ms(snapshot, name, state, shown_ms)
        said = ResourceState(
            state, for_ms, claim=claim, group=contents.find_shared_group(snapshot, name)
        )
        return contents.with_placement(snapshot, name, said)

    def get_state_ages_seconds(self) -> dict[str, float]:
        """For how long each state has been what it is: `pacemaker`, `quorum` and `health`."""
        now = self._system.monotonic()
        with self._store.changed:
            return {key: round(now - at, 1) for key, (_value, at) in self._since.items()}

    def _claimed_for_seconds(
        self, snapshot: NodeState, suspects: frozenset[str], pending: tuple[str, ...]
    ) -> float:
        """For how long the youngest claim has met the same holder, with the same nodes lost."""
        durations = []
        for name in self._settings.resources:
            address = snapshot.get_address(name)
            against = f"{address and address.holder} without {','.join(sorted(suspects))}"
            ms = self._for_ms(f"claim {name}", against if name in pending else "none", snapshot.now)
            durations += [ms / 1000] if name in pending else []
        return min(durations, default=0.0)

    def _lasts_ms(self, snapshot: NodeState, name: str, state: str, shown_ms: int) -> int:
        """For how long a resource has been what it is.

        A start is believed for a while without Pacemaker's view: that begins when the view is lost.
        Else a node whose start waits for long would seem to have been silent before that.
        """
        ms = self._for_ms(f"resource {name}", state, snapshot.now)
        is_unread = state == "starting" and snapshot.pacemaker.state == "unknown"
        return min(ms, shown_ms) if is_unread else ms

    def _for_ms(self, key: str, value: str, now: float) -> int:
        """For how long a value has been what it is now."""
        known = self._since.get(key)
        if known is None or known[0] != value:
            known = self._since[key] = (value, now)
        return max(0, int((now - known[1]) * 1000))


def _members(snapshot: NodeState) -> tuple[str, ...]:
    """Pacemaker's members, this node first: a report has room for some."""
    return tuple(
        sorted(snapshot.membership.members, key=lambda name: name != snapshot.node_name)[:MAX_NODES]
    )


def _shown(snapshot: NodeState) -> tuple[str, ...] | None:
    """This instance's public addresses, the cluster's own first: a report has room for some."""
    if snapshot.imds.public_ips is None:
        return None
    ours = (
        {a.ip for a in snapshot.arbiter.status.addresses.values()}
        if snapshot.arbiter.status
        else set()
    )
    return tuple(sorted(snapshot.imds.public_ips, key=lambda ip: ip not in ours)[:MAX_PUBLIC_IPS])
