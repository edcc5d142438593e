"""A modelled Pacemaker on a modelled Corosync: what it starts and stops, and what it shows.

What to do next is decided by `tools.lab.simulated.plan`; the resource agent that is run is the
shipped
one. The set-up is the classic one: stickiness, migration-threshold 1, no fencing; clusters of three
and more may stop what lost its quorum. Of two copies it touches neither, as documented
(`multiple-active=block`), or it chooses at once, as with `stop_unexpected`.
"""

from __future__ import annotations

from tests.simulation.model.pacemaker_state import Cib, Partition, Peer
from tests.simulation.model.pacemaker_transitions import DC_DEADTIME_SECONDS, Transitions
from tests.simulation.model.pacemaker_view import build_view
from tests.simulation.product import ClusterView

REJOIN_SECONDS = (0.5, 3.0)
"""From the start of Pacemaker's daemons, where Corosync runs, until they are members."""


class PacemakerCluster(Transitions):
    """One cluster, and what is done to it: by systemd, by faults and by `crm_resource`."""

    def start(self, peer: Peer) -> None:
        """Starts Pacemaker, and Corosync where it is not there; what runs is probed later."""
        crashed, peer.stack, peer.stack_since = peer.stack == "crashed", "up", self._loop.now
        peer.leaving = peer.left_cleanly = peer.pending = False
        peer.unprobed = True
        peer.generation += 1
        peer.view = (peer.name,)
        if not crashed:
            self.corosync.reset_links(peer)
        disk = peer.partition.cib
        cib = Cib(move_constraints=dict(disk.move_constraints), epoch=disk.epoch)
        # Where Corosync has members, they take it in before it would elect itself.
        alone_after = REJOIN_SECONDS[1] + 0.1 if crashed else DC_DEADTIME_SECONDS
        peer.partition = Partition(peer.view, peer.name, self._loop.now + alone_after, cib)
        for here in peer.resources.values():
            here.role, here.failed, here.busy = "Stopped", False, False
            here.waiting = []  # of an earlier life
        self.corosync.refresh()
        if crashed:
            self._loop.at(self._rng.uniform(*REJOIN_SECONDS), self.corosync.reform)
        self._alert(peer)
        self._loop.at(alone_after, lambda: self.schedule(peer.partition), peer.process)

    def stop(self, peer: Peer) -> None:
        """Asks for a clean leave: resources stop first."""
        if peer.stack == "up":
            peer.leaving = True
            self.schedule(peer.partition)

    def crash(self, peer: Peer) -> None:
        """Pacemaker is gone, and Corosync tells the others at once; what ran here runs on."""
        for here in peer.resources.values():
            here.survived_crash = here.survived_crash or (
                here.role == "Started" and not here.failed and not here.busy
            )
        peer.stack = "crashed"
        peer.leaving = peer.pending = False
        self._loop.at(0.05, self.corosync.reform)

    def disable(self, resource: str) -> None:
        """Nobody is to run a resource."""
        self.configuration.disabled.add(resource)
        self.on_configuration_changed()

    def enable(self, resource: str) -> None:
        """A resource may run again."""
        self.configuration.disabled.discard(resource)
        self.on_configuration_changed()

    def on_configuration_changed(self) -> None:
        """The configuration changed: everybody sees it, and acts on it."""
        for peer in self.peers.values():
            if peer.stack == "up":
                self._alert(peer)
            self.schedule(peer.partition)

    def _schedule_all(self) -> None:
        for peer in self.peers.values():
            self.schedule(peer.partition)

    def clean_up(self, peer: Peer, resource: str, node: str) -> None:
        """`crm_resource --cleanup`: forgets, and probes what it no longer knows."""
        peer.partition.cib.failures.pop((resource, node), None)
        there = self.peers[node]
        here = there.resources[resource]
        if here.failed and not here.busy:
            here.role, here.failed, here.busy = "Stopped", False, True
            self._end_monitor(here)
            self._probe(there, resource)
        self.schedule(peer.partition)

    def refresh(self, peer: Peer, resource: str, node: str) -> None:
        """`crm_resource --refresh`: forgets all that is known of a copy, and probes it anew."""
        there = self.peers[node]
        here = there.resources[resource]
        if here.busy or there.stack != "up":
            return
        peer.partition.cib.failures.pop((resource, node), None)
        self._set(here, "Stopped")
        here.failed, here.busy = False, True
        self._end_monitor(here)
        self._probe(there, resource)

    def move(self, peer: Peer, resource: str, node: str, seconds: float) -> None:
        """`crm_resource --move --force` with a lifetime: prefers a node, bans the present one."""
        active = [
            name
            for name in peer.partition.members
            if self.peers[name].resources[resource].role != "Stopped"
        ]
        banned = next(
            (n for n in (*active, self._wanted(peer.partition, resource)[1]) if n != node), None
        )
        self._constrain(peer, resource, (node, banned), seconds)

    def ban(self, peer: Peer, resource: str, node: str, seconds: float) -> None:
        """`crm_resource --ban` with a lifetime."""
        self._constrain(peer, resource, (self._wanted(peer.partition, resource)[0], node), seconds)

    def _constrain(
        self, peer: Peer, resource: str, to_and_off: tuple[str | None, str | None], seconds: float
    ) -> None:
        peer.partition.cib.move_constraints[resource] = (*to_and_off, self._loop.now + seconds)
        # Pacemaker looks again when a constraint with a lifetime ends.
        self._loop.at(seconds + 0.1, self._schedule_all)
        peer.partition.cib.epoch += 1
        self.schedule(peer.partition)

    def clear(self, peer: Peer, resource: str, node: str) -> None:
        """`crm_resource --clear` of one node, which ends an operator's ban as well."""
        if self.configuration.bans.pop((resource, node), 0):
            self.on_configuration_changed()
        to, banned, until = peer.partition.cib.move_constraints.pop(resource, (None, None, 0.0))
        left = to if to != node else None, banned if banned != node else None
        if any(left):
            peer.partition.cib.move_constraints[resource] = (*left, until)
        peer.partition.cib.epoch += 1
        self.schedule(peer.partition)

    def build_view(self, peer: Peer) -> ClusterView:
        """What `crm_mon` shows on this node, as the agent's parser reads it."""
        return build_view(self, peer)
