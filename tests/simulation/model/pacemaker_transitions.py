"""What the modelled Pacemaker does by itself: memberships, operations and monitors."""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence

from tests.simulation.model.clock import Loop
from tests.simulation.model.configuration import Configuration
from tests.simulation.model.corosync import Corosync
from tests.simulation.model.pacemaker_state import (
    LocalResource,
    Partition,
    Peer,
    is_busy,
    merge_cibs,
)
from tools.lab.simulated.plan import Member as PlanMember
from tools.lab.simulated.plan import Role, Step, next_step

DC_DEADTIME_SECONDS = 2.0
MONITOR_SECONDS = 10.0
OPERATION_SECONDS = 20.0
NOT_RUNNING = 7

Run = Callable[[Peer, str, str, float, Callable[[int], None]], Callable[[], None] | None]
"""Runs the resource agent: peer, resource, action, time-out; calls back with the exit code.

What it returns ends the action where it stands.
"""


class Transitions:
    """One cluster. `alert` is called with a peer that has something new to look at."""

    def __init__(
        self,
        loop: Loop,
        rng: random.Random,
        *,
        size: int,
        configuration: Configuration,
        resources: Sequence[str],
        token_seconds: float,
        start_seconds: float,
        run: Run,
        alert: Callable[[Peer], None],
    ) -> None:
        self._loop, self._rng, self._run, self._alert = loop, rng, run, alert
        self._start_seconds = start_seconds
        self.names = [f"n{number}" for number in range(1, size + 1)]
        self.peers = {n: Peer(n, i, resources) for i, n in enumerate(self.names, 1)}
        self._order = dict(zip(self.names, rng.sample(range(size), size), strict=True))
        self.configuration = configuration
        self.corosync = Corosync(
            loop,
            rng,
            list(self.peers.values()),
            token_seconds=token_seconds,
            reformed=self._reformed,  # type: ignore[arg-type]
        )

    @property
    def now(self) -> float:
        """True time."""
        return self._loop.now

    def quorate(self, partition: Partition) -> bool:
        """Whether a side says that it has quorum; each half of a two-node cluster does."""
        size, votes, mode = (
            len(self.configuration.names),
            len(partition.members),
            self.quorum_mode(),
        )
        if mode == "device":
            return 2 * (votes + (partition is self._side_with_device())) > size + 1
        return mode == "two_node" or 2 * votes > size

    def _side_with_device(self) -> Partition | None:
        """The side that the quorum device votes for: the largest, or that of the lowest node."""
        living = [p for p in self.peers.values() if p.stack == "up" and p.process.alive]
        sides = [p.partition for p in living if not p.process.frozen]
        return max(
            sides, key=lambda partition: (len(partition.members), -_lowest(partition)), default=None
        )

    def _operate(
        self, peer: Peer, resource: str, action: str, seconds: float, done: Callable[[int], None]
    ) -> None:
        """Runs an operation once the one before it has ended: Pacemaker never runs two at once."""
        here, life = peer.resources[resource], peer.generation
        waiting = here.waiting

        def ended(code: int) -> None:
            waiting.pop(0)
            if peer.generation != life or peer.stack == "crashed":
                return  # who began it does not hear of it any more
            if waiting and peer.stack == "up":
                waiting[0]()
            done(code)

        def begin() -> None:
            here.kill = self._run(peer, resource, action, seconds, ended)

        waiting.append(begin)
        if len(waiting) == 1:
            waiting[0]()

    def _probe(self, peer: Peer, resource: str) -> None:
        probed = self._probed(peer, resource)
        self._operate(peer, resource, "monitor", OPERATION_SECONDS, probed)

    def _probed(self, peer: Peer, resource: str) -> Callable[[int], None]:
        def done(code: int) -> None:
            here = peer.resources[resource]
            here.busy = here.survived_crash = False
            if code == 0:
                self._set(here, "Started")
                peer.partition.cib.last_on.setdefault(resource, peer.name)
                # Pacemaker schedules no monitor for what it finds blocked.
                if not self._is_blocked(peer.partition, resource):
                    self._observer(peer, resource)
            self.schedule(peer.partition)

        return done

    def lose_corosync(self, peer: Peer, stack: str) -> None:
        """Corosync is gone: with its node or its host (`down`), or under Pacemaker (`dead`)."""
        # Until the membership says so, the others go on believing in what ran there.
        peer.stack = stack
        peer.leaving = peer.pending = False
        for here in peer.resources.values():
            here.survived_crash = False
        self.corosync.refresh()
        self._alert(peer)

    def _reformed(self, members: tuple[str, ...], nodes: list[Peer]) -> None:
        """A new membership: one CIB is copied, or several become one; a DC is elected."""
        rng = self._rng
        sources: list[Partition] = []
        # Who has just started brings nothing but what it has on disk, and joins at once.
        settled = [n for n in nodes if not n.unprobed]
        for node in settled or nodes:
            if node.partition not in sources:
                sources.append(node.partition)
        chosen = sources[0] if len(sources) == 1 else rng.choice(sources)
        dc_stays = chosen.dc in members
        dc = chosen.dc if dc_stays else rng.choice([n.name for n in nodes])
        ready_at = self._loop.now + (0.05 if dc_stays else rng.uniform(0.1, 0.9))
        partition = Partition(members, dc, ready_at, merge_cibs(nodes, sources, chosen))
        if len(sources) > 1:
            partition.ready_at = self._loop.now + rng.uniform(0.3, 1.0)
            partition.waits_for = [n for n in nodes if n.partition is chosen]
        # Whoever is heard of again did not leave.
        partition.cib.left -= set(members)
        for node in nodes:
            node.pending = len(sources) > 1 and node.partition is not chosen and not node.unprobed
            alone_until = node.stack_since + DC_DEADTIME_SECONDS if len(members) == 1 else 0.0
            partition.ready_at = max(partition.ready_at, alone_until)
        for node in nodes:
            node.partition = partition
            self._alert(node)
        self._loop.at(partition.ready_at - self._loop.now, lambda: self.schedule(partition))

    def schedule(self, partition: Partition) -> None:
        """Begins what Pacemaker would do next on this side, if it is ready to do anything."""
        if self._loop.now < partition.ready_at or not self._dc_acts(partition):
            return
        peers = [self.peers[name] for name in partition.members]
        peers = [p for p in peers if p.partition is partition and not p.left_cleanly]
        if not self._all_have_joined(partition, peers) or not self._all_are_probed(peers):
            return
        for resource in peers[0].resources:
            self._schedule_resource(partition, peers, resource)
        for peer in peers:
            if peer.leaving and not is_busy(peer):
                self._leave_if_empty(peer)

    def _all_have_joined(self, partition: Partition, peers: list[Peer]) -> bool:
        if any(p.partition is partition and is_busy(p) for p in partition.waits_for):
            return False
        partition.waits_for = []
        for peer in peers:
            if peer.pending:
                peer.pending = False
                self._alert(peer)
        return True

    def _all_are_probed(self, peers: list[Peer]) -> bool:
        """Looks at what runs on nodes whose Pacemaker has just started, before anything else.

        What is under way ends first: a start, for as long as it waits.
        """
        new = [peer for peer in peers if peer.unprobed]
        if new and any(map(is_busy, peers)):
            return False
        for peer in new:
            peer.unprobed = False
            for resource, here in peer.resources.items():
                here.busy = True
                self._probe(peer, resource)
        return True

    def _dc_acts(self, partition: Partition) -> bool:
        dc = self.peers[partition.dc]
        return (
            dc.partition is partition
            and dc.stack == "up"
            and dc.process.alive
            and not dc.process.frozen
        )

    def _schedule_resource(self, partition: Partition, peers: list[Peer], resource: str) -> None:
        wanted_on, _ = self._wanted(partition, resource)
        if not self.configuration.manages(resource) or self._is_blocked(partition, resource):
            return
        lost_quorum = self.configuration.requires_quorum and not self.quorate(partition)
        members, allowed = [], self._allowed(partition, peers, resource)
        copies = sum(peer.resources[resource].role == "Started" for peer in peers)
        for peer in peers:
            here = peer.resources[resource]
            banned = peer not in allowed
            # Of several copies Pacemaker keeps one on a node it may use, by the order of nodes.
            order = float(self._order[peer.name] + banned * len(self.names))
            since = here.since if copies < 2 else order
            members.append(
                PlanMember(peer.name, here.role, since, banned or lost_quorum, peer.leaving)
            )
            if here.busy and here.role == "Stopped":
                return  # its probe has not ended
        # Of a clone each copy is as if it were alone.
        groups = [[m] for m in members] if self.configuration.clones[resource] > 0 else [members]
        for group in groups:
            self._begin(next_step(group, partition.cib.last_on.get(resource), wanted_on), resource)

    def _allowed(self, partition: Partition, peers: list[Peer], resource: str) -> list[Peer]:
        """Where a resource may run. A group goes where all of it may, if there is such a node."""

        def may_run(peer: Peer, name: str) -> bool:
            banned = peer.name == self._wanted(partition, name)[1]
            failed = (name, peer.name) in partition.cib.failures
            return not (banned or failed or self.configuration.forbids(name, peer.name))

        allowed = [peer for peer in peers if may_run(peer, resource)]
        if not self.configuration.group:
            return allowed
        first, second = self.configuration.group
        if resource == first:
            return [peer for peer in allowed if may_run(peer, second)] or allowed
        return [
            peer
            for peer in allowed
            if (here := peer.resources[first]).role == "Started" and not here.failed
        ]

    def _begin(self, step: Step | None, resource: str) -> None:
        """Begins one operation, unless its node cannot do it now."""
        if step is None:
            return
        peer, group = self.peers[step.node], self.configuration.group
        if group and step.operation == "stop" and peer.resources[group[-1]].role != "Stopped":
            resource = group[-1]
        here = peer.resources[resource]
        if here.busy or peer.stack != "up" or not peer.process.alive:
            return
        self._set(here, "Starting" if step.operation == "start" else "Stopping")
        here.busy = True
        action = step.operation
        self._operate(
            peer,
            resource,
            action,
            self._start_seconds if action == "start" else OPERATION_SECONDS,
            lambda code: self._ended(peer, resource, action, code),
        )
        self._alert(peer)

    def _is_blocked(self, partition: Partition, resource: str) -> bool:
        """Whether Pacemaker sees several copies and is not to choose between them."""
        if (
            not self.configuration.blocks_multiple_active
            or resource in self.configuration.third_party
        ):
            return False
        seen = [
            p for p in map(self.peers.__getitem__, partition.members) if p.partition is partition
        ]
        here = [peer.resources[resource] for peer in seen if not peer.left_cleanly]
        return sum(copy.role != "Stopped" and not copy.found_stopped for copy in here) > 1

    def _wanted(self, partition: Partition, resource: str) -> tuple[str | None, str | None]:
        wanted = partition.cib.move_constraints.get(resource)
        if wanted is None or self._loop.now > wanted[2]:
            return None, None
        return wanted[0], wanted[1]

    def _ended(self, peer: Peer, resource: str, action: str, code: int) -> None:
        here = peer.resources[resource]
        here.busy = False
        if peer.stack == "down":
            return
        cib = peer.partition.cib
        if action == "stop":
            self._set(here, "Stopped")
            here.failed = False
        else:
            self._set(here, "Started")
            here.failed = code != 0
            if code:
                cib.failures[resource, peer.name] = action
            else:
                cib.last_on[resource] = peer.name
                self._observer(peer, resource)
        self._alert(peer)
        self.schedule(peer.partition)

    def _observer(self, peer: Peer, resource: str) -> None:
        """The recurring monitor of a resource that was started."""
        here = peer.resources[resource]
        here.monitors += 1
        number = here.monitors

        def monitored(code: int) -> None:
            if here.monitors != number or here.role != "Started":
                return
            if code and peer.stack == "up":
                self._failed(peer, resource, gone=code == NOT_RUNNING)
                return
            self._loop.at(MONITOR_SECONDS, again, peer.process)

        def again() -> None:
            if self.configuration.maintenance:
                self._loop.at(MONITOR_SECONDS, again, peer.process)
            elif here.monitors == number and here.role == "Started":
                self._operate(peer, resource, "monitor", OPERATION_SECONDS, monitored)

        self._loop.at(MONITOR_SECONDS, again, peer.process)

    def _failed(self, peer: Peer, resource: str, *, gone: bool = False) -> None:
        peer.resources[resource].failed, peer.resources[resource].found_stopped = True, gone
        peer.partition.cib.failures[resource, peer.name] = "monitor"
        self._alert(peer)
        self.schedule(peer.partition)

    def _leave_if_empty(self, peer: Peer) -> None:
        managed = {r: h for r, h in peer.resources.items() if self.configuration.manages(r)}
        if any(here.role != "Stopped" for here in managed.values()):
            return  # What is not managed stays as it is.
        for name in peer.partition.members:
            if name != peer.name:
                self.peers[name].partition.cib.left.add(peer.name)
        peer.left_cleanly = True
        self.lose_corosync(peer, "down")

    def _set(self, here: LocalResource, role: Role) -> None:
        here.role, here.since, here.found_stopped = role, self._loop.now, False

    @staticmethod
    def _end_monitor(here: LocalResource) -> None:
        """Cancels the recurring monitor, and kills one that runs."""
        here.monitors += 1
        if here.waiting and here.kill:
            here.kill()

    def quorum_mode(self) -> str:
        """What `corosync-quorumtool` tells of the cluster."""
        return self.configuration.mode


def _lowest(partition: Partition) -> int:
    return min(int(name.removeprefix("n")) for name in partition.members)
