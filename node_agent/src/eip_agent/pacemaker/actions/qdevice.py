"""Runs the agent as Corosync's quorum device in a two-node cluster.

When the two nodes lose contact, each needs the device's vote to keep quorum. A node requests the
vote by including a ballot in its reports to the arbiter, the service on AWS that decides failovers.
The node then reads the response from the arbiter's status:

- `GRANTED`: the node may vote for the duration of a lease, which each acknowledged report renews.
- `RECALLED`: the same, but the node must stop its services and then return the vote.
- `REFUSED`: the other node has the vote.

A report is acknowledged when its number appears in the arbiter's status. The node measures the
lease from before it sent the report, and the arbiter measures it from the report's arrival. The
lease therefore ends on the node first, without any need for synchronized clocks.

A ring is one Corosync membership. Names that end in `_at` are monotonic times in seconds. This
module is imported only if corosync.conf configures the device.
"""

from __future__ import annotations

import ctypes
import select
import time

from eip_contract.vote import DEVICE_TIMEOUT_MS, GRANTED, LEASE_MS, RECALLED, REFUSED, Ballot

from eip_agent.config import Settings
from eip_agent.heartbeat import Reporter
from eip_agent.log import CallStatus, Logger
from eip_agent.node_state import NEVER, VOTE_PENDING, NodeState, QuorumVote
from eip_agent.ownership import find_lost_peers, is_view_current
from eip_agent.pacemaker import corosync
from eip_agent.report_rules import is_arbiter_receiving
from eip_agent.state_store import StateStore

logger = Logger(__name__)

# After this time without an acknowledgment, a node considers itself disconnected from the arbiter.
_ACK_TIMEOUT_SECONDS = 2.5
# How long the ballot states that this node has just reconnected to the arbiter. After an AWS
# outage, the other node may need this much time to reconnect too.
_RECONNECT_GRACE_SECONDS = 10.0
# The interval between votes, and the shorter interval while the arbiter's response is pending.
_POLL_SECONDS = 0.25
_PENDING_POLL_SECONDS = 0.02
# Both nodes of a partition get their responses at about the same time. The winner keeps Corosync
# waiting for this part of `sync_timeout`, so that the loser normally gives up its quorum first.
_WINNER_WAIT_FRACTION = 0.1
# An unchanged vote is stored again at this interval, to show that the device's thread is alive.
_LIVENESS_SECONDS = 3.0
# How long the membership must be stable before the device registers. Registering while two nodes
# join for the first time crashes Corosync 3.1.7 on the other node.
_REGISTRATION_DELAY_SECONDS = 3.0
# The arbiter breaks ties only in clusters of this size.
_SUPPORTED_NODE_COUNT = 2

# A report number is a pair: a number that increases with each start of the agent, and a sequence
# number. `_NO_REPORT` is lower than every real report number.
_NO_REPORT = (0, 0)
# The ring number in a ballot that requests nothing.
_NO_RING = 0

# Constants from corosync/corotypes.h.
_CS_OK = 1
_CS_ERR_NOT_EXIST = 12  # The device is not registered.
_CS_ERR_MESSAGE_ERROR = 22  # The vote is for an outdated ring.
_CS_TRACK_CURRENT_AND_CHANGES = 3
_CS_DISPATCH_ALL = 2


class QuorumDevice:
    """Passes the arbiter's vote to Corosync, in a dedicated thread.

    If the thread hangs, the vote expires in Corosync, and the reports show the device as down.
    """

    def __init__(self, store: StateStore, settings: Settings, reporter: Reporter) -> None:
        self._store, self._settings, self._reporter = store, settings, reporter
        self._call_status = CallStatus("cast_quorum_vote")
        # Corosync might still count a vote of the previous agent process. Until the device is
        # connected, the reports must therefore not state that this node has stopped voting.
        ballot = Ballot(is_casting=True, sync_timeout_ms=DEVICE_TIMEOUT_MS)
        store.update_record("quorum_vote", ballot=ballot, updated_at=store.system.monotonic())

    def run(self) -> None:
        """Vote whenever Corosync is running, until the device is removed from corosync.conf."""
        while corosync.read_qdevice_node_count():
            try:
                if not corosync.is_corosync_stopped():
                    device, lease = Votequorum(corosync.QDEVICE_MODEL), Lease()
                    # `count` becomes 0 when the device is removed from corosync.conf. A node that
                    # is alone (`needs_vote`) would lose quorum without the device, so the device
                    # keeps voting until the peer returns.
                    while (count := corosync.read_qdevice_node_count()) or lease.ballot.needs_vote:
                        self._vote(device, lease, count or _SUPPORTED_NODE_COUNT)
                        self._call_status.record_success()
                    device.unregister()
                elif self._store.peek().quorum_vote.ballot != Ballot():
                    # An empty ballot returns the vote, so that the peer need not wait for it.
                    self._store.update_record("quorum_vote", ballot=Ballot())
            # Under systemd's MemoryDenyWriteExecute, an old libffi cannot create a callback, and
            # ctypes raises a MemoryError without a message.
            except (OSError, MemoryError) as error:
                reason = str(error) or "ctypes cannot create a callback"
                self._call_status.record_failure("votequorum", reason)
                self._store.update_record("quorum_vote", state="", is_cast=False)
            time.sleep(_POLL_SECONDS)
        # Record that there is no device (`ballot`) and no response from the arbiter (`state`).
        self._store.update_record("quorum_vote", ballot=None, state="", is_cast=False)

    def _vote(self, device: Votequorum, lease: Lease, node_count: int) -> None:
        """Wait briefly for a membership change, cast or withhold the vote, and store the result.

        `node_count` is the number of configured nodes, including those that are not members now.
        """
        store = self._store
        # `ring` is the sequence number of Corosync's current membership.
        ring, member_count = device.wait_for_membership(
            _PENDING_POLL_SECONDS if lease.state == VOTE_PENDING else _POLL_SECONDS
        )
        if ring == _NO_RING:
            return
        has_majority = 2 * member_count > node_count
        with store.changed:
            snapshot, next_report = store.snapshot(), self._reporter.next_report_number
        # The ballot is this node's request for the arbiter's vote. The arbiter breaks ties only
        # between two nodes, so a minority of a larger cluster requests nothing (`_NO_RING`).
        ballot_ring = ring if has_majority or node_count == _SUPPORTED_NODE_COUNT else _NO_RING
        lease.sync_timeout_ms = min(corosync.read_sync_timeout_ms(), DEVICE_TIMEOUT_MS)
        cast_vote = lease.update(snapshot, ballot_ring, next_report, has_majority=has_majority)
        if has_majority and find_lost_peers(snapshot):
            # A membership change is probably imminent. Corosync 3.1.7 would queue a changed vote
            # and apply it in the new membership, which would interrupt the winner's quorum.
            cast_vote = snapshot.quorum_vote.is_cast
        elif has_majority:
            # A majority has quorum anyway. Here the vote only shows operators, in Corosync's tools,
            # that the arbiter is available. The device votes if the arbiter receives this node's
            # reports and is ready to give it the vote (`is_voter`). In a one-node cluster, the
            # device always votes.
            cast_vote = node_count < _SUPPORTED_NODE_COUNT or (
                snapshot.own_node.is_voter and is_arbiter_receiving(snapshot, self._settings)
            )
        # `poll` sends the vote to Corosync. Skip it while waiting for the arbiter's response,
        # because Corosync treats a "no" as final.
        if lease.state != VOTE_PENDING:
            device.poll(cast_vote=cast_vote)
        # Store the ballot only after updating Corosync, because the arbiter treats a new ballot as
        # proof that this node has stopped casting the old vote.
        previous = snapshot.quorum_vote
        has_vote_changed = lease.state != previous.state or cast_vote != previous.is_cast
        is_refresh_due = snapshot.now - previous.updated_at > _LIVENESS_SECONDS
        if has_vote_changed or lease.ballot != previous.ballot or is_refresh_due:
            store.update(quorum_vote=QuorumVote(lease.ballot, lease.state, cast_vote, snapshot.now))
        if has_vote_changed:
            logger.info(
                "Quorum device vote changed",
                voting=cast_vote,
                arbiter_response=lease.state or "none",
                ring=ring,
                members=member_count,
            )
            for wake_event in (store.status_wake, store.action_wake, store.forecast_wake):
                wake_event.set()


class Lease:
    """Tracks the arbiter's time-limited permission to cast the quorum device's vote.

    The lease is renewed when the arbiter acknowledges a report from this node, by showing the
    report's number in its status. This class performs no I/O.

    Attributes:
        ballot: This node's request for the vote, which is sent in the next report.
        state: The arbiter's response to the ballot, or "" if there is none. While Corosync should
            wait for the arbiter, the value is `VOTE_PENDING` instead.
        sync_timeout_ms: How long Corosync waits for the device after a membership change.
    """

    def __init__(self) -> None:
        self.ballot = Ballot()
        self.state = ""
        self.sync_timeout_ms = DEVICE_TIMEOUT_MS
        self._requested_at = NEVER  # When this node last made a new request for the vote.
        self._pending_until = NEVER  # Until when Corosync may wait for the arbiter's response.
        self._expires_at = NEVER  # `NEVER` precedes all times, so it means that there is no lease.
        # The next renewal of the lease waits for the acknowledgment of this report. The time is a
        # lower bound for when the report was sent.
        self._awaited_report, self._awaited_sent_at = _NO_REPORT, NEVER
        # The acknowledged report on which the lease is based. The lease starts at its send time.
        self._lease_report, self._lease_report_sent_at = _NO_REPORT, NEVER
        self._highest_acked_report = _NO_REPORT
        # When the timeout for the next acknowledgment was last restarted.
        self._ack_timer_reset_at = NEVER
        # When this node last considered itself disconnected from the arbiter.
        self._disconnected_at = NEVER

    def update(
        self, snapshot: NodeState, ring: int, next_report: tuple[int, int], *, has_majority: bool
    ) -> bool:
        """Update `ballot` and `state`, and return True if the arbiter allows this node to vote.

        Args:
            snapshot: The node's state, including the last status read from the arbiter.
            ring: The sequence number of Corosync's current membership.
            next_report: The number of the next report that this node will send.
            has_majority: Whether the membership includes more than half of the nodes.
        """
        now, status = snapshot.now, snapshot.arbiter.status
        # The number of this node's latest report that appears in the arbiter's status.
        acked_report = snapshot.own_node.last_report or _NO_REPORT
        self._track_reports(acked_report, next_report, now)
        self._track_connection(snapshot, has_majority=has_majority)
        if ring != self.ballot.ring:
            self._enter_ring(ring, now, has_majority=has_majority)

        vote = status.votes.get(snapshot.instance_id) if status else None
        # The response is empty until the arbiter has answered the current ballot.
        response = vote.state if vote and vote.is_for_ballot(self.ballot) else ""
        # Renew the lease if the vote is granted, and end it otherwise. A read can return an older
        # status than the previous read, so ignore a status that lacks the report on which the lease
        # is based.
        if response and acked_report >= self._lease_report:
            is_granted = response in (GRANTED, RECALLED)
            self._expires_at = self._lease_report_sent_at + LEASE_MS / 1000 if is_granted else NEVER
        # A node that can send but not receive would renew a vote that it cannot use. It therefore
        # returns the vote, even one that it does not know about, after a lease without a response.
        unanswered_seconds = now - max(self._lease_report_sent_at, self._requested_at)
        is_unanswered = not has_majority and unanswered_seconds >= LEASE_MS / 1000
        is_unusable = now - self._requested_at >= LEASE_MS / 1000 and _is_blocking_peer(snapshot)
        if (
            is_unanswered
            or is_unusable
            or (response == RECALLED and _has_stopped_services(snapshot))
        ):
            self.ballot = self.ballot._replace(votes_returned=self.ballot.votes_returned + 1)
            self._requested_at = self._awaited_sent_at = now
            # Stop waiting, so that Corosync also drops the vote of a previous agent process.
            self._expires_at = self._pending_until = NEVER
            # That process might have used the same count, so only a later status is a response.
            self._lease_report = self._awaited_report = next_report

        may_vote = now < self._expires_at
        cast_at = self._requested_at + _WINNER_WAIT_FRACTION * self.sync_timeout_ms / 1000
        if (may_vote and now >= cast_at) or response == REFUSED:
            self._pending_until = NEVER
        self.state = VOTE_PENDING if now < self._pending_until else response
        self.ballot = self.ballot._replace(
            is_casting=may_vote,
            reconnected=now - self._disconnected_at < _RECONNECT_GRACE_SECONDS,
            sync_timeout_ms=self.sync_timeout_ms,
            ring_age_ms=int(min(1000 * (now - self._requested_at), DEVICE_TIMEOUT_MS)),
        )
        return may_vote

    def _enter_ring(self, ring: int, now: float, *, has_majority: bool) -> None:
        """Update the ballot and the timers after a membership change.

        A node that was already alone keeps its lease and its timers. Repeated membership changes
        can therefore neither interrupt its quorum nor extend it.
        """
        if has_majority:
            self.ballot = Ballot(last_full_ring=ring)
            self._expires_at = self._pending_until = NEVER
        elif not self.ballot.needs_vote:
            self._requested_at, self._pending_until = now, now + self.sync_timeout_ms / 1000
        self.ballot = self.ballot._replace(ring=ring)

    def _track_reports(
        self, acked_report: tuple[int, int], next_report: tuple[int, int], now: float
    ) -> None:
        """Record which reports have reached the arbiter, and choose the next one to wait for.

        Args:
            acked_report: The number of this node's latest report in the arbiter's status.
            next_report: The number of the next report that this node will send.
            now: The monotonic time in seconds.
        """
        if acked_report >= self._awaited_report:
            # The awaited report has arrived, so the lease can now count from its send time.
            self._lease_report = self._awaited_report
            self._lease_report_sent_at = self._awaited_sent_at
            self._awaited_report = next_report
        # Until the awaited report is sent, the current time is a lower bound for its send time.
        if self._awaited_report == next_report:
            self._awaited_sent_at = now
        if acked_report > self._highest_acked_report:
            self._highest_acked_report, self._ack_timer_reset_at = acked_report, now

    def _track_connection(self, snapshot: NodeState, *, has_majority: bool) -> None:
        """Record the time if the arbiter's acknowledgment of a report is overdue."""
        # Suspend the timeout until the first membership is known (`_NO_RING`), and while the
        # cluster is healthy. A healthy node reads the arbiter's status too rarely to see
        # acknowledgments in time.
        if self.ballot.ring == _NO_RING or (has_majority and not find_lost_peers(snapshot)):
            self._ack_timer_reset_at = snapshot.now
            # A node that starts alone is treated as if it had just reconnected.
            self._disconnected_at = NEVER if has_majority else snapshot.now
        waiting_since = max(self._awaited_sent_at, self._ack_timer_reset_at)
        if snapshot.now - waiting_since > _ACK_TIMEOUT_SECONDS:
            self._disconnected_at = snapshot.now


def _is_blocking_peer(snapshot: NodeState) -> bool:
    """Return True if this node should give up the vote because only its peer can use it.

    That is the case if the peer is waiting for the vote, no floating IP is started here, and
    Pacemaker cannot be polled. The arbiter cannot recall the vote from such a node, because only
    Pacemaker can confirm that the node's services have stopped.
    """
    votes = snapshot.arbiter.status.votes if snapshot.arbiter.status else {}
    is_peer_refused = any(
        votes[id_].state == REFUSED for id_ in votes.keys() - {snapshot.instance_id}
    )
    # A resource that uses another resource agent has no recorded action, so its last role counts.
    actions = {name: action.state for name, action in snapshot.last_actions.items()}
    is_serving = "started" in {**snapshot.history.last_roles, **actions}.values()
    return is_peer_refused and snapshot.pacemaker.state == "unknown" and not is_serving


def _has_stopped_services(snapshot: NodeState) -> bool:
    """Return True if this node is known to run no services, and cannot start any."""
    view = snapshot.pacemaker
    # One node attribute holds either the instance ID or the value that bans all resources.
    is_banned = snapshot.instance_id not in snapshot.membership.instance_ids
    is_idle = is_view_current(snapshot) and not (view.has_services or view.is_in_transition)
    return is_banned and is_idle


class _RingId(ctypes.Structure):
    """`votequorum_ring_id_t` from corosync/votequorum.h."""

    _fields_ = (("nodeid", ctypes.c_uint32), ("seq", ctypes.c_uint64))


class Votequorum:
    """A connection to Corosync's quorum device API. See votequorum_qdevice_register(3).

    This class is not thread-safe. If a library call fails, the connection is closed and `OSError`
    is raised.
    """

    def __init__(self, device_name: str) -> None:
        self._library = ctypes.CDLL("libvotequorum.so.8")
        self._device_name = device_name.encode()
        self._handle, self._fd = ctypes.c_uint64(), ctypes.c_int()
        self._ring, self._member_count = _RingId(), 0
        callback_type = ctypes.CFUNCTYPE(
            None, ctypes.c_uint64, ctypes.c_uint64, _RingId, ctypes.c_uint32, ctypes.c_void_p
        )
        # Keep a reference, so that Python does not free the callback while the library uses it.
        self._callback = callback_type(self._on_membership_change)
        self._ring_changed_at = time.monotonic()
        # `votequorum_callbacks_t` has three function pointers. The third is for membership changes.
        callbacks = (ctypes.c_void_p * 3)(None, None, ctypes.cast(self._callback, ctypes.c_void_p))
        code = self._library.votequorum_initialize(ctypes.byref(self._handle), callbacks)
        if code != _CS_OK:
            raise OSError(f"votequorum_initialize failed with Corosync error {code}")
        unused_context = ctypes.c_uint64(0)
        self._call("trackstart", unused_context, _CS_TRACK_CURRENT_AND_CHANGES)
        self._call("fd_get", ctypes.byref(self._fd))

    def wait_for_membership(self, timeout_seconds: float) -> tuple[int, int]:
        """Wait for a membership change, for at most `timeout_seconds`.

        Return the current membership's sequence number (the ring number) and its member count. Both
        values are 0 until Corosync has reported a membership.
        """
        readable, _, _ = select.select([self._fd.value], [], [], timeout_seconds)
        if readable:
            self._call("dispatch", _CS_DISPATCH_ALL)
        return self._ring.seq, self._member_count

    def poll(self, *, cast_vote: bool) -> None:
        """Tell Corosync whether the device votes, and register the device if needed.

        Corosync's API calls this operation a poll. The vote applies to the last known membership
        (ring). Corosync ignores the vote if the membership has changed since.
        """
        code = self._call("qdevice_poll", self._device_name, int(cast_vote), self._ring)
        is_stable = time.monotonic() - self._ring_changed_at > _REGISTRATION_DELAY_SECONDS
        # `_CS_ERR_NOT_EXIST` means that the device is not registered. Wait for a stable membership,
        # because registering during a join can crash Corosync on the other node.
        if code == _CS_ERR_NOT_EXIST and cast_vote and is_stable:
            self._call("qdevice_register", self._device_name)

    def unregister(self) -> None:
        """Unregister the device and close the connection."""
        self._call("qdevice_unregister", self._device_name)
        self._library.votequorum_finalize(self._handle)

    def _on_membership_change(
        self, _handle: int, _context: int, ring: _RingId, member_count: int, _node_ids: int
    ) -> None:
        """Store the new membership. The ring is copied, because the library owns its memory."""
        self._ring, self._member_count = _RingId(ring.nodeid, ring.seq), member_count
        self._ring_changed_at = time.monotonic()

    def _call(self, function: str, *arguments: object) -> int:
        """Call `votequorum_<function>` and return its result code.

        An unregistered device and an outdated ring are expected errors, so their codes are
        returned. Any other error closes the connection and raises `OSError`.
        """
        code: int = getattr(self._library, f"votequorum_{function}")(self._handle, *arguments)
        if code not in (_CS_OK, _CS_ERR_NOT_EXIST, _CS_ERR_MESSAGE_ERROR):
            self._library.votequorum_finalize(self._handle)
            raise OSError(f"votequorum_{function} failed with Corosync error {code}")
        return code
