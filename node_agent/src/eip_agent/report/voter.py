"""This node as Corosync's quorum device: it asks the arbiter for the third vote, and obeys.

No two clocks are compared. A lease runs from before the sending of a report that the state shows,
and the arbiter counts from its arrival. It is loaded only where corosync.conf asks for it.
"""

from __future__ import annotations

import time

from eip_contract.vote import DEVICE_TIMEOUT_MS, KEPT, LEASE_MS, LENT, RECALLED, Ballot

from eip_agent.calls.commands import Say
from eip_agent.calls.outcome import Outcome
from eip_agent.calls.votequorum import Device
from eip_agent.conclude.view import lost_peers
from eip_agent.observe.corosync import nobody_listens
from eip_agent.observe.quorum import MODEL, configured_nodes
from eip_agent.remember.board import Board
from eip_agent.remember.sight import NEVER, OPEN, Sight
from eip_agent.report.contents import is_heard
from eip_agent.report.reporter import Reporter
from eip_agent.settings import Settings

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

    def casts(self, s: Sight, ring: int, next_report: tuple[int, int], *, whole: bool) -> bool:
        """Whether the answers let this node vote; `word` is `OPEN` while Corosync is to wait."""
        ballot, status = self.ballot, s.status
        if ring != ballot.ring:
            ballot = Ballot(ring, ring if whole else ballot.last_full_ring)
            self._ring_at, self._until = s.now, NEVER
        heard = s.own_node.last_report or (0, 0)
        if heard >= self._awaited:
            self._heard, self._heard_at = self._awaited, self._awaited_at
            self._awaited = next_report
        if self._awaited == next_report:
            self._awaited_at = s.now
        if heard > self._newest:
            self._newest, self._calm_at = heard, s.now
        if not self.ballot.ring or (whole and not lost_peers(s)):
            self._calm_at, self._unheard_at = s.now, NEVER if whole else s.now
        is_unheard = s.now - max(self._awaited_at, self._calm_at) > UNHEARD_SECONDS
        self._unheard_at = s.now if is_unheard else self._unheard_at
        vote = status.votes.get(s.instance_id) if status else None
        word = vote.state if vote and vote.is_for_ballot(ballot) else ""
        # A read may be older than the one before it.
        if word and heard >= self._heard:
            self._until = self._heard_at + LEASE_MS / 1000 if word in (LENT, KEPT) else NEVER
        if word == RECALLED:
            ballot, self._until = ballot._replace(votes_returned=ballot.votes_returned + 1), NEVER
        if not ballot.keeps_vote:
            self._keeps_from = next_report
        is_back = word != KEPT and s.now - self._unheard_at < BACK_SECONDS
        self.ballot = ballot._replace(keeps_vote=word == KEPT, reconnected=is_back)
        casts = s.now < self._until or (word == KEPT and heard >= self._keeps_from)
        may_come = not (casts or whole or is_unheard) and word in ("", LENT, KEPT)
        self.word = OPEN if may_come and s.now - self._ring_at < _OPEN_SECONDS else word
        return casts


class Voter:
    """The device's thread. Should it hang, the vote lapses, and the reports say so."""

    def __init__(self, board: Board, settings: Settings, reporter: Reporter, say: Say) -> None:
        self._board, self._settings, self._reporter, self._say = board, settings, reporter, say
        self._voting = Outcome("Voting in Corosync", say)
        board.know(ballot=Ballot())

    def run(self) -> None:
        """Votes whenever Corosync runs, until corosync.conf no longer asks for it."""
        while configured_nodes():
            try:
                if not nobody_listens():
                    device, lease = Device(MODEL), Lease()
                    while (nodes := configured_nodes()) or lease.ballot.needs_vote:
                        self._vote(device, lease, nodes or _TWO)
                        self._voting.succeeded()
                    device.unregister()
            # MemoryError: an old libffi makes no callback under MemoryDenyWriteExecute.
            except (OSError, MemoryError) as error:
                self._voting.failed("votequorum", str(error) or "ctypes makes no callback")
                self._board.know(vote="", casts=False)
            time.sleep(_STEP_SECONDS)
        self._board.know(ballot=None, vote="", casts=False)

    def _vote(self, device: Device, lease: Lease, nodes: int) -> None:
        board = self._board
        ring, size = device.membership(_OPEN_STEP_SECONDS if lease.word == OPEN else _STEP_SECONDS)
        whole = 2 * size > nodes
        with board.changed:
            s, next_report = board.sight(), self._reporter.next_order
        # The arbiter decides between two nodes only.
        casts = lease.casts(s, ring if whole or nodes == _TWO else 0, next_report, whole=whole)
        word = lease.word
        if whole:
            # It decides nothing now, but lets Corosync's own tools show whether it is there.
            is_known = s.own_node.is_voter and not s.publish_trouble
            casts = nodes < _TWO or (is_known and is_heard(s, self._settings))
        if word != OPEN:
            device.poll(casts=casts)
        # Only now: the arbiter takes a new ballot for the end of the old vote.
        facts = {"ballot": lease.ballot, "vote": word, "casts": casts}
        if (
            facts != {name: getattr(s, name) for name in facts}
            or s.now - s.voted_at > _ALIVE_SECONDS
        ):
            board.know(**facts, voted_at=s.now)
        if (word, casts) != (s.vote, s.casts):
            self._say("The third vote", casts=casts, answer=word or "none", ring=ring, members=size)
            for wake in (board.status_wake, board.order_wake, board.outlook_wake):
                wake.set()
