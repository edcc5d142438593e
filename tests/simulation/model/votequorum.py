"""Corosync's rings and quorum in a two-node cluster that uses the arbiter as its quorum device.

The model follows votequorum(5) and votequorum_qdevice_poll(3). Each membership change forms a new
*ring*. If a node's device is alive, the ring then waits for the device's next poll, for at most
`sync_timeout`. During that *sync*, the node keeps its previous quorum, and Pacemaker neither sees
the new membership nor acts.
"""

from __future__ import annotations

import math
import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from tests.simulation.model.clock import Condition, Loop, Timer
from tests.simulation.model.corosync import MIN_REJOIN_SECONDS, Corosync, is_running
from tests.simulation.model.pacemaker_state import Peer

DEVICE_TIMEOUT_SECONDS = 10.0
"""Corosync's default for how long it counts the vote of a device that no longer polls."""
FREEZE_SYNC_SECONDS, STOP_SYNC_SECONDS = 3.0, 10.0
"""The `sync_timeout` that `eip-agent setup` configures for each `no-quorum-policy`."""
RING_STEP = 4


@dataclass(frozen=True)
class Ring:
    """One Corosync membership."""

    number: int
    members: tuple[Peer, ...]


class Votequorum:
    """The quorum service of one node.

    Attributes:
        ring: The current ring. It has no members while Corosync is stopped. Its number is on disk.
        generation: The number of times that Corosync has stopped, which ends all connections.
        is_waiting: True while the ring waits for this node's device.
        is_syncing: True while the ring waits for the device of any member.
        is_quorate: The quorum that Pacemaker sees.
        late_quorum_at: When the node last gained quorum while it was alone.
        tie_break_until: Until when Corosync counts a vote that was cast while the node was alone.
        ring_changed: Wakes the library's clients.
        on_vote: Called with the new value when the device of a lone node changes its vote.
    """

    def __init__(
        self, loop: Loop, peer: Peer, sync_seconds: float, on_change: Callable[[], None]
    ) -> None:
        self.peer, self.sync_seconds = peer, sync_seconds
        self._loop, self._on_change = loop, on_change
        self.ring, self.generation = Ring(0, ()), 0
        self.is_registered = self.is_waiting = self.is_syncing = self.is_quorate = False
        self.late_quorum_at = self.tie_break_until = self._alive_until = -math.inf
        self.ring_changed = Condition()
        self.on_vote: Callable[[bool], None] = lambda _: None
        self._timer: Timer | None = None

    @property
    def is_alone(self) -> bool:
        """True if Corosync is running and its ring has no other member."""
        return len(self.ring.members) == 1

    @property
    def has_vote(self) -> bool:
        """True if the node is alone and Corosync counts its device's vote."""
        return self._loop.now < self.tie_break_until

    def enter(self, ring: Ring) -> None:
        """Join a new ring, and wait for the device if it is alive."""
        self.ring, self.is_syncing = ring, True
        self.tie_break_until = min(self.tie_break_until, self._loop.now)
        self.is_waiting = self._loop.now < self._alive_until
        if self.is_waiting:
            self._restart_timer(self.sync_seconds)
        self.ring_changed.notify_all()

    def stop(self) -> None:
        """Discard everything but the ring number, because Corosync has exited."""
        self.enter(Ring(self.ring.number, ()))
        self.generation += 1
        self.is_registered = self.is_waiting = self.is_syncing = self.is_quorate = False
        self._alive_until = -math.inf

    def poll(self, *, cast_vote: bool) -> None:
        """Accept the registered device's vote for the current ring."""
        self._restart_timer(DEVICE_TIMEOUT_SECONDS)
        has_changed = self.is_alone and cast_vote != self.has_vote
        if self.is_alone and (cast_vote or has_changed):
            self.tie_break_until = self._alive_until if cast_vote else self._loop.now
        if has_changed:
            self.on_vote(cast_vote)
        if has_changed or self.is_waiting or self.is_quorate > (cast_vote or not self.is_alone):
            self._end_wait()

    def _restart_timer(self, seconds: float) -> None:
        if self._timer:
            self._timer.cancel()
        self._alive_until = self._loop.now + seconds
        self._timer = self._loop.at(seconds, self._end_wait, self.peer.process)

    def _end_wait(self) -> None:
        self.is_waiting = False
        self._on_change()


class DeviceCorosync(Corosync):
    """The Corosync of two nodes, which passes each membership to Pacemaker after its sync.

    Args:
        on_quorum: Called with each node whose sync has ended or whose quorum has changed.
    """

    def __init__(
        self,
        loop: Loop,
        rng: random.Random,
        peers: Sequence[Peer],
        *,
        sync_seconds: float,
        on_quorum: Callable[[Peer], None],
        **arguments: Any,
    ) -> None:
        super().__init__(loop, rng, peers, **arguments)
        self._on_quorum = on_quorum
        self.services = {
            peer.name: Votequorum(loop, peer, sync_seconds, self._finish_syncs) for peer in peers
        }

    def refresh(self) -> None:
        """Reevaluate the link, and start or stop the quorum service of each node."""
        super().refresh()
        for service in self.services.values():
            is_started = service.peer.stack in ("up", "crashed")
            if is_started and not service.ring.members:
                self._form_ring([service])
                service.is_syncing = False  # No device is registered yet.
            elif service.ring.members and not is_started:
                service.stop()

    def reform(self) -> None:
        """Form rings from the current link. A crash of Pacemaker does not change the ring."""
        (pair,), (first, second) = self.pairs.values(), self.services.values()
        age = self._loop.now - pair.changed_at
        if pair.works:
            if first.ring is not second.ring and age >= MIN_REJOIN_SECONDS:
                self._form_ring([first, second])
        elif pair.clean or age >= self._loss_seconds - 0.01:
            for service in (first, second):
                if is_running(service.peer) and not service.is_alone:
                    self._form_ring([service])
        self._finish_syncs()

    @staticmethod
    def _form_ring(services: list[Votequorum]) -> None:
        number = max(service.ring.number for service in services) + RING_STEP
        ring = Ring(number, tuple(service.peer for service in services))
        for service in services:
            service.enter(ring)

    def _finish_syncs(self) -> None:
        """Update the quorum and Pacemaker's membership in each ring that waits for no device."""
        for service in self.services.values():
            members = [each for each in self.services.values() if each.ring is service.ring]
            if not is_running(service.peer) or any(each.is_waiting for each in members):
                continue
            is_quorate = service.has_vote or not service.is_alone
            has_changed = service.is_syncing or is_quorate != service.is_quorate
            if service.has_vote and not service.is_quorate:
                service.late_quorum_at = self._loop.now
            service.is_syncing, service.is_quorate = False, is_quorate
            self._update_pacemaker(service.ring, [each.peer for each in members])
            if has_changed:
                self._on_quorum(service.peer)

    def _update_pacemaker(self, ring: Ring, peers: list[Peer]) -> None:
        names = tuple(peer.name for peer in ring.members if peer.stack != "crashed")
        peers = [peer for peer in peers if peer.name in names and is_running(peer)]
        if any(peer.view != names or peer.partition is not peers[0].partition for peer in peers):
            for peer in peers:
                peer.view = names
            self._on_membership(names, [*peers])
