"""The third vote: the agent as Corosync's quorum device.

Corosync's interface for a quorum device: votequorum_qdevice_register(3) and its neighbors.

This node as Corosync's quorum device: it asks the arbiter for the third vote, and obeys.

No two clocks are compared. A lease runs from before the sending of a report that the state shows,
and the arbiter counts from its arrival. It is loaded only where corosync.conf asks for it.
"""

from __future__ import annotations

import ctypes as c
import select
import time

from eip_contract.vote import DEVICE_TIMEOUT_MS, KEPT, LEASE_MS, LENT, RECALLED, Ballot

from eip_agent.config import Settings
from eip_agent.heartbeat import Reporter
from eip_agent.log import CallStatus, Logger
from eip_agent.ownership import find_lost_peers
from eip_agent.pacemaker.corosync import QDEVICE_MODEL, is_corosync_stopped, read_qdevice_node_count
from eip_agent.report import is_arbiter_receiving
from eip_agent.state import NEVER, VOTE_PENDING, NodeState, QuorumVote, StateStore

logger = Logger(__name__)

_OK, _NOT_REGISTERED, _OLD_RING = 1, 12, 22
_TRACK_CURRENT_AND_CHANGES, _DISPATCH_ALL = 3, 2
_SETTLED_SECONDS = 3.0
"""A registration that crosses the first join of two nodes aborts the peer's Corosync (3.1.7)."""


class _Ring(c.Structure):
    _fields_ = (("nodeid", c.c_uint32), ("seq", c.c_uint64))


class Votequorum:
    """A quorum device, for one thread; each method raises `OSError`."""

    def __init__(self, name: str) -> None:
        self._library, self._name = c.CDLL("libvotequorum.so.8"), name.encode()
        self._handle, self._fd, self._ring, self._members = c.c_uint64(), c.c_int(), _Ring(), 0
        kind = c.CFUNCTYPE(None, c.c_uint64, c.c_uint64, _Ring, c.c_uint32, c.c_void_p)
        self._callback, self._changed_at = kind(self._changed), time.monotonic()
        # Of votequorum_callbacks_t, only the last one is set: that for a new membership.
        callbacks = (c.c_void_p * 3)(None, None, c.cast(self._callback, c.c_void_p))
        if (code := self._library.votequorum_initialize(c.byref(self._handle), callbacks)) != _OK:
            raise OSError(f"votequorum_initialize: Corosync's error {code}")
        self._call("trackstart", c.c_uint64(0), _TRACK_CURRENT_AND_CHANGES)
        self._call("fd_get", c.byref(self._fd))

    def membership(self, seconds: float) -> tuple[int, int]:
        """The ring's sequence number and size, after so long or once they change; 0 at first."""
        if select.select([self._fd.value], [], [], seconds)[0]:
            self._call("dispatch", _DISPATCH_ALL)
        return self._ring.seq, self._members

    def poll(self, *, casts: bool) -> None:
        """Casts or withholds the vote for that ring; Corosync ignores it for an older one."""
        code = self._call("qdevice_poll", self._name, int(casts), self._ring)
        is_settled = time.monotonic() - self._changed_at > _SETTLED_SECONDS
        if code == _NOT_REGISTERED and casts and is_settled:
            self._call("qdevice_register", self._name)

    def unregister(self) -> None:
        """Ends it."""
        self._call("qdevice_unregister", self._name)
        self._library.votequorum_finalize(self._handle)

    def _changed(self, _handle: int, _context: int, ring: _Ring, size: int, _ids: int) -> None:
        self._ring, self._members = _Ring(ring.nodeid, ring.seq), size
        self._changed_at = time.monotonic()

    def _call(self, name: str, *arguments: object) -> int:
        code: int = getattr(self._library, f"votequorum_{name}")(self._handle, *arguments)
        if code not in (_OK, _NOT_REGISTERED, _OLD_RING):
            self._library.votequorum_finalize(self._handle)
            raise OSError(f"votequorum_{name}: Corosync's error {code}")
        return code


UNHEARD_SECONDS = 2.5
"""A node that is cut off gives up when the other one can get the vote."""
BACK_SECONDS = 10.0
"""After an outage of AWS the other node may need so long to be heard as well."""
_OPEN_SECONDS = DEVICE_TIMEOUT_MS / 1000
"""While an answer may come, a no would be final. Corosync ends its own wait, by `sync_timeout`."""
_STEP_SECONDS, _OPEN_STEP_SECONDS, _ALIVE_SECONDS, _TWO = 0.25, 0.02, 3.0, 2


class Lease:
    """What follows from Corosync's memberships and the arbiter's answers; it calls nothing."""

    def __init__(self) -> None:
        self.ballot, self.word = Ballot(), ""
        self._ring_at = self._calm_at = self._unheard_at = self._heard_at = self._until = NEVER
        self._awaited = self._heard = self._newest = self._keeps_from = (0, 0)
        self._awaited_at = NEVER

    def casts(
        self, snapshot: NodeState, ring: int, next_report: tuple[int, int], *, whole: bool
    ) -> bool:
        """Whether the answers let this node vote; `word` is `VOTE_PENDING` while Corosync is to wait."""
        ballot, status = self.ballot, snapshot.arbiter.status
        if ring != ballot.ring:
            ballot = Ballot(ring, ring if whole else ballot.last_full_ring)
            self._ring_at, self._until = snapshot.now, NEVER
        heard = snapshot.own_node.last_report or (0, 0)
        if heard >= self._awaited:
            self._heard, self._heard_at = self._awaited, self._awaited_at
            self._awaited = next_report
        if self._awaited == next_report:
            self._awaited_at = snapshot.now
        if heard > self._newest:
            self._newest, self._calm_at = heard, snapshot.now
        if not self.ballot.ring or (whole and not find_lost_peers(snapshot)):
            self._calm_at, self._unheard_at = snapshot.now, NEVER if whole else snapshot.now
        is_unheard = snapshot.now - max(self._awaited_at, self._calm_at) > UNHEARD_SECONDS
        self._unheard_at = snapshot.now if is_unheard else self._unheard_at
        vote = status.votes.get(snapshot.instance_id) if status else None
        word = vote.state if vote and vote.is_for_ballot(ballot) else ""
        # A read may be older than the one before it.
        if word and heard >= self._heard:
            self._until = self._heard_at + LEASE_MS / 1000 if word in (LENT, KEPT) else NEVER
        if word == RECALLED:
            ballot, self._until = ballot._replace(votes_returned=ballot.votes_returned + 1), NEVER
        if not ballot.keeps_vote:
            self._keeps_from = next_report
        is_back = word != KEPT and snapshot.now - self._unheard_at < BACK_SECONDS
        self.ballot = ballot._replace(keeps_vote=word == KEPT, reconnected=is_back)
        casts = snapshot.now < self._until or (word == KEPT and heard >= self._keeps_from)
        may_come = not (casts or whole or is_unheard) and word in ("", LENT, KEPT)
        self.word = (
            VOTE_PENDING if may_come and snapshot.now - self._ring_at < _OPEN_SECONDS else word
        )
        return casts


class QuorumDevice:
    """The device's thread. Should it hang, the vote lapses, and the reports say so."""

    def __init__(self, store: StateStore, settings: Settings, reporter: Reporter) -> None:
        self._store, self._settings, self._reporter = store, settings, reporter
        self._voting = CallStatus("cast_quorum_vote")
        store.update_record("quorum_vote", ballot=Ballot())

    def run(self) -> None:
        """Votes whenever Corosync runs, until corosync.conf no longer asks for it."""
        while read_qdevice_node_count():
            try:
                if not is_corosync_stopped():
                    device, lease = Votequorum(QDEVICE_MODEL), Lease()
                    while (nodes := read_qdevice_node_count()) or lease.ballot.needs_vote:
                        self._vote(device, lease, nodes or _TWO)
                        self._voting.record_success()
                    device.unregister()
            # MemoryError: an old libffi makes no callback under MemoryDenyWriteExecute.
            except (OSError, MemoryError) as error:
                self._voting.record_failure("votequorum", str(error) or "ctypes makes no callback")
                self._store.update_record("quorum_vote", state="", is_cast=False)
            time.sleep(_STEP_SECONDS)
        self._store.update_record("quorum_vote", ballot=None, state="", is_cast=False)

    def _vote(self, device: Votequorum, lease: Lease, nodes: int) -> None:
        store = self._store
        ring, size = device.membership(
            _OPEN_STEP_SECONDS if lease.word == VOTE_PENDING else _STEP_SECONDS
        )
        whole = 2 * size > nodes
        with store.changed:
            snapshot, next_report = store.snapshot(), self._reporter.next_report_number
        # The arbiter decides between two nodes only.
        casts = lease.casts(
            snapshot, ring if whole or nodes == _TWO else 0, next_report, whole=whole
        )
        word = lease.word
        if whole:
            # It decides nothing now, but lets Corosync's own tools show whether it is there.
            is_known = snapshot.own_node.is_voter and not snapshot.errors.publish
            casts = nodes < _TWO or (is_known and is_arbiter_receiving(snapshot, self._settings))
        if word != VOTE_PENDING:
            device.poll(casts=casts)
        # Only now: the arbiter takes a new ballot for the end of the old vote.
        previous = snapshot.quorum_vote
        has_changed = (lease.ballot, word, casts) != (
            previous.ballot,
            previous.state,
            previous.is_cast,
        )
        if has_changed or snapshot.now - previous.updated_at > _ALIVE_SECONDS:
            store.update(quorum_vote=QuorumVote(lease.ballot, word, casts, snapshot.now))
        if (word, casts) != (snapshot.quorum_vote.state, snapshot.quorum_vote.is_cast):
            logger.info(
                "Quorum device vote changed",
                voting=casts,
                arbiter_response=word or "none",
                ring=ring,
                members=size,
            )
            for wake in (store.status_wake, store.action_wake, store.readiness_wake):
                wake.set()
