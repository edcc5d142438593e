"""The automatic behavior of the simulated Pacemaker: elections, scheduling and monitors."""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence

from tests.simulation.model.clock import EPOCH_SECONDS, Loop
from tests.simulation.model.configuration import GROUP, Configuration
from tests.simulation.model.corosync import Corosync
from tests.simulation.model.pacemaker_state import (
    LocalResource,
    Partition,
    Peer,
    is_busy,
    merge_cibs,
)
from tools.lab.simulated.constraints import Ban
from tools.lab.simulated.plan import Member as PlanMember
from tools.lab.simulated.plan import Role, Step, next_step

DC_DEADTIME_SECONDS = 2.0
MONITOR_SECONDS = 10.0
OPERATION_SECONDS = 20.0

Run = Callable[[Peer, str, str, float, Callable[[int], None]], Callable[[], None] | None]
"""Runs a resource agent, given the peer, resource, action, timeout and an exit code callback.

It returns a function that kills the action, or None if the action cannot be killed.
"""


class Transitions:
    """The scheduler of one cluster. `alert` is called with each peer that sees a change."""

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
            on_membership=self._on_membership,  # type: ignore[arg-type]
        )

    @property
    def now(self) -> float:
        """The virtual time, without any node's clock error."""
        return self._loop.now

    def quorate(self, partition: Partition) -> bool:
        """Return True if a partition has quorum. In two-node mode, both partitions do."""
        size, votes, mode = (
            len(self.configuration.names),
            len(partition.members),
            self.quorum_mode(),
        )
        if mode == "device":
            return 2 * (votes + (partition is self._choose_device_partition())) > size + 1
        return mode == "two_node" or 2 * votes > size

    def _choose_device_partition(self) -> Partition | None:
        """Return the partition with the device's vote: the largest, then by lowest node ID."""
        running = [p for p in self.peers.values() if p.stack == "up" and p.process.alive]
        partitions = [p.partition for p in running if not p.process.frozen]
        return max(
            partitions,
            key=lambda partition: (len(partition.members), -_get_lowest_node_id(partition)),
            default=None,
        )

    def _operate(
        self, peer: Peer, resource: str, action: str, seconds: float, on_done: Callable[[int], None]
    ) -> None:
        """Queue an operation. A node runs only one operation at a time on each resource."""
        local, generation = peer.resources[resource], peer.generation
        waiting = local.waiting

        def on_exit(code: int) -> None:
            waiting.pop(0)
            if peer.generation != generation or peer.stack == "crashed":
                return  # The Pacemaker process that started the operation has exited.
            if waiting and peer.stack == "up":
                waiting[0]()
            on_done(code)

        def begin() -> None:
            local.kill = self._run(peer, resource, action, seconds, on_exit)

        waiting.append(begin)
        if len(waiting) == 1:
            waiting[0]()

    def _probe(self, peer: Peer, resource: str) -> None:
        probed = self._create_probe_callback(peer, resource)
        self._operate(peer, resource, "monitor", OPERATION_SECONDS, probed)

    def _create_probe_callback(self, peer: Peer, resource: str) -> Callable[[int], None]:
        def on_done(code: int) -> None:
            local = peer.resources[resource]
            local.busy = local.survived_crash = False
            if code == 0:
                self._set_role(local, "Started")
                peer.partition.cib.last_on.setdefault(resource, peer.name)
                # Pacemaker schedules no recurring monitor for a blocked resource.
                if not self.is_blocked(peer.partition, resource):
                    self._start_monitor(peer, resource)
            self.schedule(peer.partition)

        return on_done

    def lose_corosync(self, peer: Peer, stack: str) -> None:
        """Stop Corosync, either together with Pacemaker (`down`) or on its own (`dead`)."""
        # Until the membership changes, the other nodes assume that this node's resources still run.
        peer.stack = stack
        peer.leaving = peer.pending = False
        for local in peer.resources.values():
            local.survived_crash = False
        self.corosync.refresh()
        self._alert(peer)

    def _on_membership(self, members: tuple[str, ...], nodes: list[Peer]) -> None:
        """Form a partition for a new membership: merge the CIBs and elect a DC."""
        rng = self._rng
        sources: list[Partition] = []
        # A node that has just started has only its CIB on disk, and joins immediately.
        established = [n for n in nodes if not n.unprobed]
        for node in established or nodes:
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
        # A node that rejoins no longer counts as shut down.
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
        """Start the next operations in a partition, if its DC is ready."""
        if self._loop.now < partition.ready_at or not self._is_dc_running(partition):
            return
        peers = [self.peers[name] for name in partition.members]
        peers = [p for p in peers if p.partition is partition and not p.left_cleanly]
        if not self._finish_joins(partition, peers) or not self._probe_new_nodes(peers):
            return
        for resource in peers[0].resources:
            self._schedule_resource(partition, peers, resource)
        for peer in peers:
            if peer.leaving and not is_busy(peer):
                self._leave_if_empty(peer)

    def _finish_joins(self, partition: Partition, peers: list[Peer]) -> bool:
        if any(p.partition is partition and is_busy(p) for p in partition.waits_for):
            return False
        partition.waits_for = []
        for peer in peers:
            if peer.pending:
                peer.pending = False
                self._alert(peer)
        return True

    def _probe_new_nodes(self, peers: list[Peer]) -> bool:
        """Start the probes on nodes that have just joined; return False if they must wait.

        Probes precede all new operations, but running operations finish first. That includes a
        start that is still waiting for its IP.
        """
        new = [peer for peer in peers if peer.unprobed]
        if new and any(map(is_busy, peers)):
            return False
        for peer in new:
            peer.unprobed = False
            for resource, local in peer.resources.items():
                local.busy = True
                self._probe(peer, resource)
        return True

    def _is_dc_running(self, partition: Partition) -> bool:
        dc = self.peers[partition.dc]
        return (
            dc.partition is partition
            and dc.stack == "up"
            and dc.process.alive
            and not dc.process.frozen
        )

    def _schedule_resource(self, partition: Partition, peers: list[Peer], resource: str) -> None:
        preferred, _ = self.get_move_constraint(partition, resource)
        if not self.configuration.manages(resource) or self.is_blocked(partition, resource):
            return
        lost_quorum = self.configuration.requires_quorum and not self.quorate(partition)
        members, allowed = [], self._list_allowed_nodes(partition, peers, resource)
        active_count = sum(peer.resources[resource].role == "Started" for peer in peers)
        for peer in peers:
            local = peer.resources[resource]
            banned = peer not in allowed
            # If a resource is active on multiple nodes, the first allowed node keeps it.
            order = float(self._order[peer.name] + banned * len(self.names))
            since = local.since if active_count < 2 else order
            members.append(
                PlanMember(peer.name, local.role, since, banned or lost_quorum, peer.leaving)
            )
            related = (peer.resources[name] for name in self.configuration.group or [resource])
            if any(each.busy and each.role == "Stopped" for each in related):
                return  # A probe is still running.
        # Each instance of a clone is scheduled independently.
        groups = [[m] for m in members] if self.configuration.clones[resource] > 0 else [members]
        for group in groups:
            self._start_operation(
                next_step(group, partition.cib.last_on.get(resource), preferred), resource
            )

    def _list_allowed_nodes(
        self, partition: Partition, peers: list[Peer], resource: str
    ) -> list[Peer]:
        """Return the nodes that may run a resource, preferring those that may run its group."""

        def may_run(peer: Peer, name: str) -> bool:
            banned = peer.name == self.get_move_constraint(partition, name)[1]
            if move_ban := self.find_move_ban(partition, name):
                banned |= peer.name != move_ban.target
            banned |= (name, peer.name) in self.list_merge_bans(partition)
            failed = (name, peer.name) in partition.cib.failures
            return not (banned or failed or self.configuration.forbids(name, peer.name))

        allowed = [peer for peer in peers if may_run(peer, resource)]
        if not self.configuration.group:
            return allowed
        first, second = self.configuration.group
        if resource == first:
            return [peer for peer in allowed if may_run(peer, second)] or allowed
        has_failed = any(each.failed for each in self.list_instances(partition, first).values())
        if has_failed and self.is_blocked(partition, first):
            return []  # One failed instance makes a blocked resource count as failed on all nodes.
        return [
            peer
            for peer in allowed
            if (local := peer.resources[first]).role == "Started" and not local.failed
        ]

    def _start_operation(self, step: Step | None, resource: str) -> None:
        """Start an operation, unless its node is busy or down."""
        if step is None:
            return
        peer, group = self.peers[step.node], self.configuration.group
        if group and step.operation == "stop" and peer.resources[group[-1]].role != "Stopped":
            resource = group[-1]
        local = peer.resources[resource]
        if self.is_blocked(peer.partition, resource):
            return  # A blocked member also keeps the earlier members of its group from stopping.
        if local.busy or peer.stack != "up" or not peer.process.alive:
            return
        self._set_role(local, "Starting" if step.operation == "start" else "Stopping")
        local.busy = True
        action = step.operation
        self._operate(
            peer,
            resource,
            action,
            self._start_seconds if action == "start" else OPERATION_SECONDS,
            lambda code: self._on_operation_finished(peer, resource, action, code),
        )
        self._alert(peer)

    def is_blocked(self, partition: Partition, resource: str) -> bool:
        """Return True if `multiple-active=block` prevents all operations on a resource."""
        configuration = self.configuration
        is_in_blocked_group = configuration.blocks_group and resource in configuration.group
        return configuration.blocks_multiple_active and any(
            name not in configuration.third_party and len(self.list_instances(partition, name)) > 1
            for name in (configuration.group if is_in_blocked_group else [resource])
        )

    def list_instances(self, partition: Partition, resource: str) -> dict[str, LocalResource]:
        """Return the instances that Pacemaker counts as active, including failed ones, by node."""
        return {
            peer.name: local
            for peer in map(self.peers.__getitem__, partition.members)
            if (local := peer.resources[resource]).role != "Stopped"
            if peer.partition is partition and not peer.left_cleanly
        }

    def list_merge_bans(self, partition: Partition) -> frozenset[tuple[str, str]]:
        """Return the resource and the node of each merge ban that is in effect."""
        bans = partition.cib.merge_bans
        return frozenset(key for key, end in bans.items() if self.now + EPOCH_SECONDS < end)

    def find_move_ban(self, partition: Partition, resource: str) -> Ban | None:
        """Return the ban of a failover request that is in effect for a resource or its group."""
        ban = partition.cib.move_bans.get(GROUP if self.configuration.group else resource)
        return ban if ban and self.now + EPOCH_SECONDS < ban.expires_at else None

    def get_move_constraint(
        self, partition: Partition, resource: str
    ) -> tuple[str | None, str | None]:
        constraint = partition.cib.move_constraints.get(resource)
        if constraint is None or self._loop.now > constraint[2]:
            return None, None
        return constraint[0], constraint[1]

    def _on_operation_finished(self, peer: Peer, resource: str, action: str, code: int) -> None:
        local = peer.resources[resource]
        local.busy = False
        if peer.stack == "down":
            return
        cib = peer.partition.cib
        if action == "stop":
            self._set_role(local, "Stopped")
            local.failed = False
        else:
            self._set_role(local, "Started")
            local.failed = code != 0
            if code:
                cib.failures[resource, peer.name] = action
            else:
                cib.last_on[resource] = peer.name
                self._start_monitor(peer, resource)
        self._alert(peer)
        self.schedule(peer.partition)

    def _start_monitor(self, peer: Peer, resource: str) -> None:
        """Schedule the recurring monitor of a resource that has started."""
        local = peer.resources[resource]
        local.monitors += 1
        number = local.monitors

        def on_result(code: int) -> None:
            if local.monitors != number or local.role != "Started":
                return
            if code and peer.stack == "up":
                self._on_monitor_failed(peer, resource)
                return
            self._loop.at(MONITOR_SECONDS, run_monitor, peer.process)

        def run_monitor() -> None:
            if self.configuration.maintenance:
                self._loop.at(MONITOR_SECONDS, run_monitor, peer.process)
            elif local.monitors == number and local.role == "Started":
                self._operate(peer, resource, "monitor", OPERATION_SECONDS, on_result)

        self._loop.at(MONITOR_SECONDS, run_monitor, peer.process)

    def _on_monitor_failed(self, peer: Peer, resource: str) -> None:
        peer.resources[resource].failed = True
        peer.partition.cib.failures[resource, peer.name] = "monitor"
        self._alert(peer)
        self.schedule(peer.partition)

    def _leave_if_empty(self, peer: Peer) -> None:
        managed = {r: h for r, h in peer.resources.items() if self.configuration.manages(r)}
        if any(local.role != "Stopped" for local in managed.values()):
            return  # Only managed resources must stop before the node leaves.
        for name in peer.partition.members:
            if name != peer.name:
                self.peers[name].partition.cib.left.add(peer.name)
        peer.left_cleanly = True
        self.lose_corosync(peer, "down")

    def _set_role(self, local: LocalResource, role: Role) -> None:
        local.role, local.since = role, self._loop.now

    @staticmethod
    def _cancel_monitor(local: LocalResource) -> None:
        """Cancel the recurring monitor, and kill it if it is running."""
        local.monitors += 1
        if local.waiting and local.kill:
            local.kill()

    def quorum_mode(self) -> str:
        """Return the quorum mode that `corosync-quorumtool` reports."""
        return self.configuration.mode


def _get_lowest_node_id(partition: Partition) -> int:
    return min(int(name.removeprefix("n")) for name in partition.members)
