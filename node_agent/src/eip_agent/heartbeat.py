"""Builds this node's reports and sends them to the arbiter, the service that moves floating IPs.

A report describes the node's state. A heartbeat is a report that is sent only because the report
interval has passed. Every report takes these steps:
    1. The daemon's main loop calls `Reporter.tick`, which builds a report from the `StateStore`.
    2. If the report has changed or is due, `tick` passes it to `Publisher.offer`.
    3. The publisher's thread sends it to AWS, so the main loop never waits for the network.

There are two transports, each with its own `Publisher`. EventBridge is the default. The arbiter's
optional Lambda function URL carries urgent reports. It also carries half of the heartbeats, so that
a broken transport is noticed before a failover needs it. Each transport is the fallback for the
other, and the arbiter ignores duplicates.

Terms:
    report number: The pair `(incarnation, seq)`, which orders a node's reports. The incarnation is
        the agent's start time in Unix seconds by AWS's clock, and `seq` counts from 0.
    holder: The node to which the arbiter has assigned a floating IP.
    claim: This node's request for the floating IP of a resource that it starts or runs. The claim
        is pending while the node waits for the IP.
    suspect: A peer with which this node has lost contact.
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

from eip_agent import __version__, ownership, report_rules
from eip_agent.aws.http import AwsError
from eip_agent.duplicate_tracker import DuplicateTracker
from eip_agent.log import Logger
from eip_agent.node_state import NEVER
from eip_agent.system import REAL_SYSTEM, System
from eip_agent.timing import FAST_REPORT_INTERVAL_SECONDS, REPORT_INTERVAL_SECONDS

if TYPE_CHECKING:
    from eip_agent.aws.imds import Identity
    from eip_agent.config import Settings
    from eip_agent.log import CallStatus
    from eip_agent.node_state import NodeState
    from eip_agent.state_store import StateStore

logger = Logger(__name__)


_URGENT_HEAD_START_SECONDS = 0.15
"""How long the function URL has to deliver an urgent report before EventBridge sends it too.

A duplicate causes extra Lambda invocations and write conflicts just when the IP needs to move.
"""
_HEARTBEAT_HEAD_START_SECONDS = 1.5
"""How long the function URL has to deliver a heartbeat before EventBridge sends it too.

The wait is limited because the arbiter may move an IP before it responds to the call.
"""
_SHUTDOWN_TIMEOUT_SECONDS = 1.0
"""How long the agent waits for its final report to be sent."""


class Reporter:
    """Builds, numbers and schedules this node's reports. Any thread may call its methods.

    Attributes:
        last_report: The last report that was passed to the publisher.
        conflicting_report: An unexpectedly high report number that the arbiter had stored for this
            node, as "incarnation.seq". It is normally empty. `eip-agent status` warns about it.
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
        """Create a reporter. Nothing is sent until `tick` is called.

        Args:
            store: The node's state. Its lock, `store.changed`, also guards this object.
            settings: The cluster and the resources to report on.
            identity: The EC2 instance's identity, which provides the Availability Zone.
            incarnation: The agent's start time, which is the first part of each report number.
            publisher: Sends the reports in the background.
            get_request_progress: Returns the progress of an operator's request to fail over to this
                node, or None if there is no request.
        """
        self._store, self._settings = store, settings
        self._system = store.system
        self._identity, self._incarnation = identity, incarnation
        self._publisher, self._get_request_progress = publisher, get_request_progress
        self._next_seq = 0
        self._sent_at = NEVER  # The monotonic time at which the publisher got `last_report`.
        self._duplicates = {name: DuplicateTracker(name) for name in settings.resources}
        # Maps a key, such as "quorum", to its current value and the monotonic time at which that
        # value was first seen. Reports use these times to state how long a condition has lasted.
        self._tracked_values: dict[str, tuple[str, float]] = {}
        self.last_report: NodeReport | None = None
        self._last_significant_fields: tuple[object, ...] = ()
        self.conflicting_report = ""

    @property
    def next_report_number(self) -> tuple[int, int]:
        """The `(incarnation, seq)` of the next report. The caller must hold the store's lock.

        Reading this property increases the incarnation if the arbiter would otherwise reject the
        report as outdated.
        """
        self._advance_incarnation_if_behind(self._store.snapshot())
        return self._incarnation, self._next_seq

    def tick(self) -> float:
        """Send a report if the state has changed or a heartbeat is due.

        If no new report is needed, check that the previous report reached the arbiter. If it was
        lost after AWS accepted it, resend it via the arbiter's Lambda function URL.

        Returns:
            The number of seconds until the next heartbeat is due.
        """
        with self._store.changed:
            snapshot = self._store.snapshot()
            was_behind = self._advance_incarnation_if_behind(snapshot)
            report = self._build_report(snapshot)
            fields = report_rules.extract_significant_fields(report)
            has_changed = was_behind or fields != self._last_significant_fields
            if has_changed or self._system.monotonic() >= self._get_next_due_time():
                cause = report_rules.classify_cause(self.last_report, report)
                report = dataclasses.replace(report, cause=cause)
                self._send(
                    report,
                    urgent=report_rules.is_urgent(snapshot, report),
                    repeated=not has_changed,
                )
            elif last_sent := self._publisher.last_sent:
                sent_report, sent_at = last_sent
                if report_rules.is_report_undelivered(snapshot, sent_report, sent_at):
                    self._publisher.offer_to_alternate(sent_report)
            return self._get_next_due_time() - self._system.monotonic()

    def flush(self, timeout_seconds: float) -> None:
        """Report any change, and wait until the newest report is sent or the timeout expires."""
        self.tick()
        if self.last_report is not None:
            self._publisher.wait_sent(self.last_report.seq, timeout_seconds)

    def shut_down(self, *, is_uninstalled: bool = False) -> None:
        """Send a final report, which tells the arbiter that the daemon is exiting.

        The node keeps its floating IPs, because its resources keep running without the daemon.

        Args:
            is_uninstalled: True if Pacemaker has no `ocf:eip-arbiter:eip` resource anymore, as
                after `eip-agent setup --leave`.
        """
        with self._store.changed:
            interval_ms = int(REPORT_INTERVAL_SECONDS * 1000)
            report = self._build_report(self._store.snapshot())
            report = dataclasses.replace(
                report,
                cause="shutdown",
                next_report_within_ms=interval_ms,
                is_uninstalled=is_uninstalled,
            )
            self._send(report, urgent=False)
        self._publisher.wait_sent(report.seq, _SHUTDOWN_TIMEOUT_SECONDS)

    def get_state_ages_seconds(self) -> dict[str, float]:
        """Return the seconds since each part of the node's state last changed.

        The result is for `eip-agent status`. Its keys include "quorum", "health" and "peer <name>".
        """
        now = self._system.monotonic()
        with self._store.changed:
            return {
                key: round(now - since, 1) for key, (_value, since) in self._tracked_values.items()
            }

    def _advance_incarnation_if_behind(self, snapshot: NodeState) -> bool:
        """Make the next report number higher than the number that the arbiter has stored.

        A report number is `(incarnation, seq)`. The arbiter ignores a report unless its number is
        higher than the stored one. The stored number can be ahead after a clock error, a quick
        restart, or a report from another process.

        Return True if the incarnation was increased.
        """
        tombstones = snapshot.arbiter.status.tombstones if snapshot.arbiter.status else {}
        # `own_node` is the arbiter's record of this node. If the node was removed, its last number
        # is in `tombstones` instead. (0, 0) means that no number is stored.
        stored = snapshot.own_node.last_report or tombstones.get(snapshot.instance_id, (0, 0))
        stored_incarnation, stored_seq = stored
        # Keep the incarnation if the next number is already high enough, or if a higher incarnation
        # would exceed the maximum that a report allows.
        if stored < (self._incarnation, self._next_seq) or stored_incarnation >= MAX_COUNTER:
            return False
        # The incarnation is a time in seconds, so a quick restart can leave the stored number
        # slightly ahead. That is harmless. Warn only if this process has already sent a report, or
        # if the incarnations differ by more than 1.
        if self._next_seq or stored_incarnation > self._incarnation + 1:
            self.conflicting_report = f"{stored_incarnation}.{stored_seq}"
            logger.warning(
                "The arbiter has a newer report for this node than this agent has sent",
                arbiter_report=self.conflicting_report,
                next_report=f"{self._incarnation}.{self._next_seq}",
            )
        self._incarnation, self._next_seq = stored_incarnation + 1, 0
        return True

    def _get_next_due_time(self) -> float:
        """Return the monotonic time of the next heartbeat, which is sooner after a failed send."""
        interval_seconds = (
            0.0 if self.last_report is None else self.last_report.next_report_within_ms / 1000
        )
        if self._store.publish_error:
            interval_seconds = min(interval_seconds, FAST_REPORT_INTERVAL_SECONDS)
        return self._sent_at + interval_seconds

    def _send(self, report: NodeReport, *, urgent: bool, repeated: bool = False) -> None:
        """Pass a report to the publisher, advance the sequence number, and log the report.

        `urgent` means that a failover may depend on the report. `repeated` means that nothing has
        changed since the last report. The publisher uses both to choose the transport.
        """
        self._next_seq += 1
        self.last_report, self._sent_at = report, self._system.monotonic()
        self._last_significant_fields = report_rules.extract_significant_fields(report)
        self._store.report_interval_seconds = report.next_report_within_ms / 1000
        self._publisher.offer(report, urgent=urgent, repeated=repeated)
        if report.cause == "heartbeat":
            logger.debug(
                "Sending heartbeat", seq=report.seq, next_within_ms=report.next_report_within_ms
            )
        else:
            states = (f"{name}:{entry.state}" for name, entry in sorted(report.resources.items()))
            logger.info(
                "Sending report",
                cause=report.cause,
                seq=report.seq,
                resources=",".join(states),
                suspects=",".join(suspect.node_name for suspect in report.suspects),
                awaiting=",".join(report.pending_claims),
            )

    def _build_report(self, snapshot: NodeState) -> NodeReport:
        """Build the next report from the snapshot.

        As a side effect, record which values have changed. A report includes ages: how long a peer
        has been lost, and how long a resource has been in its state.
        """
        states = {
            name: ownership.get_resource_state(snapshot, name) for name in self._settings.resources
        }
        suspects = ownership.find_lost_peers(snapshot)
        # Track every configured node, so that its age restarts when contact is lost or restored.
        for name in snapshot.membership.node_ids:
            self._track_age_ms(f"peer {name}", "lost" if name in suspects else "seen", snapshot.now)
        pacemaker_age_ms = self._track_age_ms("pacemaker", snapshot.pacemaker.state, snapshot.now)
        # The ages of quorum and health are tracked only for `get_state_ages_seconds`.
        self._track_age_ms("quorum", str(snapshot.membership.quorate), snapshot.now)
        self._track_age_ms(
            "health", ",".join(report_rules.list_health_failures(snapshot)), snapshot.now
        )
        pending_claims = report_rules.list_pending_claims(snapshot, states)
        claim_age_seconds = self._track_claim_age_seconds(snapshot, suspects, pending_claims)
        interval_seconds = report_rules.choose_report_interval(
            snapshot, suspects, pending_claims, claim_age_seconds
        )
        peers = tuple(sorted(snapshot.history.peer_instance_ids))
        return NodeReport(
            cluster_id=self._settings.cluster_id,
            node_name=snapshot.node_name,
            instance_id=snapshot.instance_id,
            availability_zone=self._identity.availability_zone,
            incarnation=self._incarnation,
            seq=self._next_seq,
            observed_at_ms=int(self._system.time() * 1000),
            next_report_within_ms=int(interval_seconds * 1000),
            cause="heartbeat",  # A placeholder; the caller sets the cause if it sends the report.
            pacemaker=PacemakerStatus(
                state=snapshot.pacemaker.state,
                dc=snapshot.membership.dc,
                quorate=snapshot.membership.quorate,
                quorum_mode=snapshot.poll.quorum_mode,
                members=_list_members(snapshot),
            ),
            suspects=tuple(
                Suspect(name, self._track_age_ms(f"peer {name}", "lost", snapshot.now))
                for name in sorted(suspects)[:MAX_NODES]
            ),
            resources={
                name: self._build_resource_state(snapshot, name, state, pacemaker_age_ms)
                for name, state in states.items()
            },
            pending_claims=pending_claims,
            health_failures=report_rules.list_health_failures(snapshot),
            public_ips=_list_public_ips(snapshot),
            request=self._get_request_progress(),
            peers=peers,
            absent_peers=tuple(id_ for id_ in peers if id_ not in snapshot.membership.instance_ids),
            unconfigured=snapshot.unconfigured[:MAX_NODES],
            peers_without_aws=tuple(
                sorted(snapshot.membership.without_aws - {snapshot.node_name})[:MAX_NODES]
            ),
            fencing=report_rules.get_fencing_states(snapshot),
            agent_version=__version__,
            corosync_cluster=snapshot.services.cluster_name,
            # The resources whose IP is moved by another resource agent, such as `awseip`.
            externally_managed=snapshot.resources.externally_managed,
        )

    def _build_resource_state(
        self, snapshot: NodeState, name: str, state: str, pacemaker_age_ms: int
    ) -> ResourceState:
        """Build the report's entry for the resource `name`.

        The arbiter allows or refuses each attempt to start a resource. The entry's `claim`
        identifies the attempt by the `seq` of the first report about it. `claim` is None if no
        attempt needs a decision.

        `pacemaker_age_ms` is the time since this node's Pacemaker state last changed.
        """
        action, claim = snapshot.last_actions.get(name), None
        # A resource is in `pending_cleanups` if this daemon made one of its actions fail, for
        # example because the arbiter refused a start. Keep sending the claim, so that the arbiter
        # can tell this node when a new start would succeed.
        if name in snapshot.pending_cleanups or (action and action.state == "starting"):
            # `seq` restarts at 0 in each incarnation (normally, each run of the daemon). Use 0 for
            # an attempt that began in an earlier incarnation.
            claim = 0
            if action:
                incarnation, seq = action.claim  # The number of the attempt's first report.
                if incarnation == self._incarnation:
                    claim = seq
        for_ms = self._track_resource_age_ms(snapshot, name, state, pacemaker_age_ms)
        entry = ResourceState(
            state,
            for_ms,
            claim=claim,
            group=report_rules.find_shared_group(snapshot, name),
            duplicate=self._duplicates[name].update(snapshot),
        )
        return report_rules.describe_resource(snapshot, name, entry)

    def _track_claim_age_seconds(
        self, snapshot: NodeState, suspects: frozenset[str], pending_claims: tuple[str, ...]
    ) -> float:
        """Return the age of the newest pending claim, or 0 if there is none.

        `pending_claims` lists the resources that wait for their floating IP. A claim's age restarts
        when the IP is reassigned or when the set of lost peers (`suspects`) changes, because the
        arbiter may then decide differently.
        """
        durations = []
        for name in self._settings.resources:
            address = snapshot.get_address(name)
            # This text is only compared with its previous value: any change restarts the age.
            situation = f"{address and address.holder} without {','.join(sorted(suspects))}"
            age_ms = self._track_age_ms(
                f"claim {name}", situation if name in pending_claims else "none", snapshot.now
            )
            if name in pending_claims:
                durations.append(age_ms / 1000)
        return min(durations, default=0.0)

    def _track_resource_age_ms(
        self, snapshot: NodeState, name: str, state: str, pacemaker_age_ms: int
    ) -> int:
        """Return how long a resource has been in its current state.

        There is one exception. While Pacemaker's state is "unknown", the arbiter trusts a
        "starting" resource only up to a certain age. A long-running start would exceed that age
        immediately. Its age is therefore capped at `pacemaker_age_ms`, the time since Pacemaker's
        state became "unknown".
        """
        age_ms = self._track_age_ms(f"resource {name}", state, snapshot.now)
        is_unverified_start = state == "starting" and snapshot.pacemaker.state == "unknown"
        return min(age_ms, pacemaker_age_ms) if is_unverified_start else age_ms

    def _track_age_ms(self, key: str, value: str, now: float) -> int:
        """Record the current value for `key`, and return the time since the value last changed."""
        previous_value, since = self._tracked_values.get(key, (None, now))
        if previous_value != value:
            since = now
            self._tracked_values[key] = (value, since)
        return max(0, int((now - since) * 1000))


class Publisher:
    """Sends reports via one transport, from a dedicated thread.

    The transport is EventBridge or the arbiter's Lambda function URL. Callers offer reports only to
    the EventBridge publisher, which forwards some of them to the other publisher.

    At most one report is queued: a newer report replaces an unsent one.

    Attributes:
        alternate: The publisher for the other transport, if any. The two publishers pass each other
            the reports that they fail to send.
        sent_count: The number of reports that AWS has accepted via either transport. Only the
            EventBridge publisher maintains this attribute and `last_sent`.
        last_sent: The newest report that AWS has accepted, and the monotonic time of acceptance.
    """

    def __init__(
        self,
        send: Callable[[NodeReport], None],
        call_status: CallStatus,
        alternate: Publisher | None = None,
        system: System = REAL_SYSTEM,
    ) -> None:
        """Create a publisher. Nothing is sent until `start` is called.

        Args:
            send: Sends one report via this transport, and raises `AwsError` on failure.
            call_status: Records whether the calls to `send` succeed.
            alternate: The other transport's publisher. The two publishers are linked both ways.
            system: Provides the clock, the lock and the thread.
        """
        self._system = system
        self._send, self._call_status, self.alternate = send, call_status, alternate
        if alternate is not None:
            alternate.alternate = self
        self._changed = system.new_condition()
        self._queued: NodeReport | None = None
        # The highest report number queued so far. The initial value is below any real number.
        self._newest_number = (0, -1)
        # The queued report waits until this monotonic time, while the alternate publisher tries to
        # send it. The value is 0 if the report does not have to wait.
        self._deferred_until = 0.0
        # Called after each successful send. The alternate is given the same callback, so that
        # `sent_count` and `last_sent` cover both transports.
        self._on_sent: Callable[[NodeReport], None] = self._record_sent
        if alternate is not None:
            alternate._on_sent = self._record_sent  # noqa: SLF001 - same class; shares the counters
        self._sent_seq = -1  # The `seq` of the report in `last_sent`, or -1 if there is none.
        self.sent_count = 0
        self.last_sent: tuple[NodeReport, float] | None = None

    def offer(self, report: NodeReport, *, urgent: bool = False, repeated: bool = False) -> None:
        """Queue a report for sending, and return immediately.

        Args:
            report: The node's newest report.
            urgent: Try the alternate transport first.
            repeated: The report is an unchanged heartbeat. The transports take turns sending these.
        """
        is_alternate_turn = repeated and report.seq % 2 == 1
        use_alternate = urgent or is_alternate_turn
        delay_seconds = 0.0
        if use_alternate and self.alternate is not None and self.alternate.is_healthy:
            delay_seconds = _URGENT_HEAD_START_SECONDS if urgent else _HEARTBEAT_HEAD_START_SECONDS
        # Queue the report here even if the alternate goes first, in case the alternate is slow. If
        # the alternate sends the report during the delay, this publisher drops its copy.
        self._enqueue(report, delay_seconds)
        if use_alternate:
            self.offer_to_alternate(report)

    def _enqueue(self, report: NodeReport, delay_seconds: float = 0.0) -> None:
        """Queue a report, to be sent after at most `delay_seconds`."""
        with self._changed:
            until = self._system.monotonic() + delay_seconds if delay_seconds else 0.0
            # Replacing a queued report never extends the delay.
            self._deferred_until = min(until, self._deferred_until) if self._queued else until
            # Ignore a duplicate or outdated report. The alternate passes on each report that it
            # fails to send, and this publisher may have queued a newer report by then.
            if _get_report_number(report) > self._newest_number:
                self._queued, self._newest_number = report, _get_report_number(report)
            self._changed.notify_all()

    def _was_sent_by_alternate(self) -> bool:
        """Return True if the other publisher sent the queued report while this one waited."""
        return bool(
            self._deferred_until
            and self._queued
            and self.last_sent
            and _get_report_number(self.last_sent[0]) >= _get_report_number(self._queued)
        )

    @property
    def is_healthy(self) -> bool:
        """True if the last attempt to send via this transport succeeded."""
        return not self._call_status.error and self._call_status.succeeded_at > NEVER

    def offer_to_alternate(self, report: NodeReport) -> None:
        """Pass a report to the alternate publisher, which ignores duplicates and older reports."""
        if self.alternate is not None:
            self.alternate._enqueue(report)  # noqa: SLF001 - same class

    def wait_sent(self, seq: int, timeout_seconds: float) -> bool:
        """Wait until report `seq` or a later report has been sent. Return False on timeout.

        A queued report may be waiting so that the function URL can send it first. This method
        cancels that delay, because EventBridge responds faster than the function URL.
        """
        with self._changed:
            self._deferred_until = 0.0
            self._changed.notify_all()
            return self._changed.wait_for(lambda: self._sent_seq >= seq, timeout_seconds)

    def start(self) -> None:
        """Start the thread that sends the reports."""
        self._system.start_thread(self._run)

    def _run(self) -> None:
        """Send queued reports forever. Skip a report if the other publisher sends it first."""
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._queued is not None)
                while (
                    not self._was_sent_by_alternate()
                    and self._deferred_until > self._system.monotonic()
                ):
                    self._changed.wait(self._deferred_until - self._system.monotonic())
                report = None if self._was_sent_by_alternate() else self._queued
                self._queued = None
            if report is None:
                continue
            try:
                self._send(report)
            except AwsError as error:
                self._call_status.record_failure(error.code, str(error))
                self.offer_to_alternate(report)
                continue
            self._call_status.record_success()
            self._on_sent(report)

    def _record_sent(self, report: NodeReport) -> None:
        """Record that AWS accepted a report. A report sent via both transports counts once."""
        with self._changed:
            if self.last_sent is None or _get_report_number(report) > _get_report_number(
                self.last_sent[0]
            ):
                self.last_sent = report, self._system.monotonic()
                self._sent_seq, self.sent_count = report.seq, self.sent_count + 1
            self._changed.notify_all()


def _get_report_number(report: NodeReport) -> tuple[int, int]:
    return report.incarnation, report.seq


def _list_members(snapshot: NodeState) -> tuple[str, ...]:
    """Return as many cluster members as fit in a report, starting with this node."""
    return tuple(
        sorted(snapshot.membership.members, key=lambda name: name != snapshot.node_name)[:MAX_NODES]
    )


def _list_public_ips(snapshot: NodeState) -> tuple[str, ...] | None:
    """Return this instance's public IPs from IMDS, or None if they are unknown.

    The list is truncated to fit in a report, so floating IPs come first.
    """
    if snapshot.imds.public_ips is None:
        return None
    floating_ips = (
        {address.ip for address in snapshot.arbiter.status.addresses.values()}
        if snapshot.arbiter.status
        else set()
    )
    return tuple(
        sorted(snapshot.imds.public_ips, key=lambda ip: ip not in floating_ips)[:MAX_PUBLIC_IPS]
    )
