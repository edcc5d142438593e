"""A simulated Pacemaker cluster, and the commands that can be run against it.

`tools.lab.simulated.plan` chooses the next operation, and the shipped resource agent runs it. The
configuration matches the example cluster: resource stickiness, `migration-threshold=1` and no
fencing. With three or more nodes, a partition that loses quorum may stop its resources.

If a resource is active on multiple nodes, Pacemaker either leaves it alone
(`multiple-active=block`, the documented setting) or immediately stops all instances but one
(`stop_unexpected`). An instance that has failed counts as active until it is stopped or probed.
"""

from __future__ import annotations

from tests.simulation.model.clock import EPOCH_SECONDS
from tests.simulation.model.pacemaker_state import Cib, Partition, Peer, is_busy
from tests.simulation.model.pacemaker_transitions import DC_DEADTIME_SECONDS, Transitions
from tests.simulation.model.pacemaker_view import build_view
from tests.simulation.product import ClusterView
from tools.lab.simulated.constraints import update_merge_bans, update_move_bans

REJOIN_SECONDS = (0.5, 3.0)
"""The time that a restarted Pacemaker takes to rejoin the cluster if Corosync kept running."""


class PacemakerCluster(Transitions):
    """The operations that systemd, faults and `crm_resource` apply to a cluster."""

    def start(self, peer: Peer) -> None:
        """Start Pacemaker, and Corosync if it is not running. Resources are probed later."""
        crashed, peer.stack, peer.stack_since = peer.stack == "crashed", "up", self._loop.now
        peer.leaving = peer.left_cleanly = peer.pending = False
        peer.unprobed = True
        peer.generation += 1
        peer.view = (peer.name,)
        if not crashed:
            self.corosync.reset_links(peer)
        saved_cib = peer.partition.cib
        cib = Cib(
            move_constraints=dict(saved_cib.move_constraints),
            move_bans=dict(saved_cib.move_bans),
            merge_bans=dict(saved_cib.merge_bans),
            epoch=saved_cib.epoch,
        )
        # If Corosync kept running, the node rejoins before it would elect itself as the DC.
        election_delay = REJOIN_SECONDS[1] + 0.1 if crashed else DC_DEADTIME_SECONDS
        peer.partition = Partition(peer.view, peer.name, self._loop.now + election_delay, cib)
        for local in peer.resources.values():
            local.role, local.failed, local.busy = "Stopped", False, False
            local.waiting = []  # Discard the operations of the previous Pacemaker process.
        self.corosync.refresh()
        if crashed:
            self._loop.at(self._rng.uniform(*REJOIN_SECONDS), self.corosync.reform)
        self._alert(peer)
        self._loop.at(election_delay, lambda: self.schedule(peer.partition), peer.process)

    def stop(self, peer: Peer) -> None:
        """Request a clean shutdown, which stops the node's resources first."""
        if peer.stack == "up":
            peer.leaving = True
            self.schedule(peer.partition)

    def crash(self, peer: Peer) -> None:
        """Kill Pacemaker. Its resources keep running, and its peers are notified immediately."""
        for local in peer.resources.values():
            local.survived_crash = local.survived_crash or (
                local.role == "Started" and not local.failed and not local.busy
            )
        peer.stack = "crashed"
        peer.leaving = peer.pending = False
        self._loop.at(0.05, self.corosync.reform)

    def disable(self, resource: str) -> None:
        """Stop a resource on all nodes."""
        self.configuration.disabled.add(resource)
        self.on_configuration_changed()

    def enable(self, resource: str) -> None:
        """Allow a disabled resource to run again."""
        self.configuration.disabled.discard(resource)
        self.on_configuration_changed()

    def on_configuration_changed(self) -> None:
        """Alert all running nodes and run the scheduler in every partition."""
        for peer in self.peers.values():
            if peer.stack == "up":
                self._alert(peer)
            self.schedule(peer.partition)

    def _schedule_all(self) -> None:
        for peer in self.peers.values():
            self.schedule(peer.partition)

    def clean_up(self, peer: Peer, resource: str, node: str) -> None:
        """Run `crm_resource --cleanup`: clear the failure, and probe the resource if it failed."""
        peer.partition.cib.failures.pop((resource, node), None)
        target = self.peers[node]
        local = target.resources[resource]
        is_reachable = target.partition is peer.partition and target.stack == "up"
        if is_reachable and local.failed and not local.busy:
            local.role, local.failed, local.busy = "Stopped", False, True
            self._cancel_monitor(local)
            self._probe(target, resource)
        self.schedule(peer.partition)

    def refresh(self, peer: Peer, resource: str, node: str) -> None:
        """Run `crm_resource --refresh`: clear a resource's history on a node and probe it."""
        target = self.peers[node]
        local = target.resources[resource]
        if local.busy or target.stack != "up":
            return
        peer.partition.cib.failures.pop((resource, node), None)
        self._set_role(local, "Stopped")
        local.failed, local.busy = False, True
        self._cancel_monitor(local)
        self._probe(target, resource)

    def move(self, peer: Peer, resource: str, node: str, seconds: float) -> None:
        """Run `crm_resource --move --force --lifetime`: prefer a node and ban the active one."""
        active = [
            name
            for name in peer.partition.members
            if self.peers[name].resources[resource].role != "Stopped"
        ]
        banned = next(
            (
                n
                for n in (*active, self.get_move_constraint(peer.partition, resource)[1])
                if n != node
            ),
            None,
        )
        peer.partition.cib.move_constraints[resource] = node, banned, self._loop.now + seconds
        # Pacemaker runs its scheduler again when a constraint expires.
        self._loop.at(seconds + 0.1, self._schedule_all)
        peer.partition.cib.epoch += 1
        self.schedule(peer.partition)

    def change_bans(self, peer: Peer, arguments: list[str]) -> None:
        """Run a `cibadmin` command that creates or deletes move bans or merge bans."""
        cib = peer.partition.cib
        move_bans = update_move_bans(cib.move_bans, arguments)
        merge_bans = update_merge_bans(cib.merge_bans, arguments)
        if (move_bans, merge_bans) == (cib.move_bans, cib.merge_bans):
            return
        cib.move_bans, cib.merge_bans, cib.epoch = move_bans, merge_bans, cib.epoch + 1
        for expires_at in (*(ban.expires_at for ban in move_bans.values()), *merge_bans.values()):
            seconds = max(0.0, expires_at - EPOCH_SECONDS - self.now)
            self._loop.at(seconds + 0.1, self._schedule_all)
        for name, (_, banned, until) in cib.move_constraints.items():
            if f"'cli-prefer-{name}'" in arguments[-1]:
                cib.move_constraints[name] = None, banned, until
        self.schedule(peer.partition)

    def query_dc(self, partition: Partition) -> str:
        """Return the DC's state as `crmadmin` prints it, or "" if the DC does not respond."""
        if not self._is_dc_running(partition):
            return ""
        if self.now < partition.ready_at:
            return "S_INTEGRATION"
        has_operations = any(is_busy(self.peers[name]) for name in partition.members)
        return "S_TRANSITION_ENGINE" if has_operations else "S_IDLE"

    def clear(self, peer: Peer, resource: str, node: str) -> None:
        """Run `crm_resource --clear` for one node, which also removes an operator's ban."""
        if self.configuration.bans.pop((resource, node), 0):
            self.on_configuration_changed()
        preferred, banned, until = peer.partition.cib.move_constraints.pop(
            resource, (None, None, 0.0)
        )
        remaining = preferred if preferred != node else None, banned if banned != node else None
        if any(remaining):
            peer.partition.cib.move_constraints[resource] = (*remaining, until)
        peer.partition.cib.epoch += 1
        self.schedule(peer.partition)

    def build_view(self, peer: Peer) -> ClusterView:
        """Return what `crm_mon` shows on a node, in the form that the agent's parser produces."""
        return build_view(self, peer)
