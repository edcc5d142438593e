"""The simulated cluster, which tracks membership and places one service as Pacemaker would.

The model assumes `resource-stickiness=INFINITY`, `multiple-active=stop_unexpected`,
`no-quorum-policy=ignore`, and no fencing. A background thread advances it in short ticks, and the
public methods inject faults. The delays were measured on a real cluster.
"""

from __future__ import annotations

import random
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from tools.lab.cluster.protocol import AwsBlockMode, ClusterError
from tools.lab.cluster.status import ClusterView, NodeView, ResourceView
from tools.lab.simulated.node import NodeStatus, SimulatedNode

LINK_DOWN_SECONDS = 0.4
REJOIN_SECONDS = 1.3
MAX_ELECTION_SECONDS = 0.8
DC_DEADTIME_SECONDS = 2.0
OPERATION_SECONDS = 0.1
TICK_SECONDS = 0.02


@dataclass(frozen=True)
class _Configuration:
    """The CIB's constraints; see `NodeStatus`. When partitions merge, the higher epoch wins."""

    epoch: int = 0
    moves: Mapping[str, str] = field(default_factory=dict)
    preferred_node: str = ""


@dataclass
class _Member:
    """A node on which Corosync and Pacemaker are running. Times are `time.monotonic()` values.

    Attributes:
        name: The node's name.
        started_at: When Corosync and Pacemaker were started.
        members: The nodes in this node's partition, including itself.
        is_pending: The node waits for a peer before it acts alone.
        is_leaving: A clean shutdown is in progress.
        service_state: `stopped`, `starting`, `started` or `stopping`.
        service_state_since: When the service entered that state.
        joins_at: When each reachable peer becomes a member.
        unreachable_since: When each other peer became unreachable, plus a random election delay.
        shut_down: The peers that left the cluster cleanly.
        instance_id: The instance ID that the node's agent has published, or "".
    """

    name: str
    started_at: float
    members: set[str]
    is_pending: bool = True
    is_leaving: bool = False
    service_state: str = "stopped"
    service_state_since: float = 0.0
    joins_at: dict[str, float] = field(default_factory=dict)
    unreachable_since: dict[str, float] = field(default_factory=dict)
    shut_down: set[str] = field(default_factory=set)
    instance_id: str = ""


class SimulatedCluster:
    """Implements `tools.lab.cluster.protocol.Cluster` for two nodes and one resource or group.

    Args:
        folder: The parent folder of the nodes' folders.
        at_boot: Starts the daemons on a node that systemd would start.
        cut: Blocks a node's access to AWS in the given mode, or restores it if the mode is None.
        resources: The resource IDs. Several resources form a group.
        token_ms: Corosync's token timeout.
    """

    def __init__(
        self,
        folder: Path,
        *,
        at_boot: Callable[[SimulatedCluster, str], None],
        cut: Callable[[str, AwsBlockMode | None], None],
        resources: Sequence[str] = ("eip",),
        token_ms: int = 1000,
    ) -> None:
        self._nodes = {name: SimulatedNode(folder / name) for name in ("n1", "n2")}
        self._configurations = dict.fromkeys(self._nodes, _Configuration())
        self._running: dict[str, _Member] = {}
        self._resources = tuple(resources)
        self._at_boot, self._set_aws_block = at_boot, cut
        # Corosync drops a member after the token timeout plus the consensus timeout (1.2 tokens).
        self._member_timeout_seconds = 2.2 * token_ms / 1000
        self._random = random.Random(1)  # noqa: S311 - Not used for security.
        self._isolated: set[str] = set()
        self._lock = threading.RLock()
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, name="simulated-pacemaker", daemon=True)

    @property
    def nodes(self) -> Sequence[str]:
        """The names of the nodes, starting with `n1`."""
        return tuple(self._nodes)

    def node(self, name: str) -> SimulatedNode:
        """Return a node, for operations that the `Cluster` protocol does not offer."""
        return self._nodes[name]

    def running_since(self, node: str) -> float | None:
        """Return the `time.monotonic()` at which the service started on a node, or None."""
        with self._lock:
            member = self._running.get(node)
            is_started = member is not None and member.service_state == "started"
            return member.service_state_since if member and is_started else None

    def boot_all(self) -> None:
        """Boot all nodes, start the model, and wait until the nodes have formed a cluster."""
        for name in self._nodes:
            self.power_on(name)
        for name in self._nodes:  # A slow boot of one node must not leave the other alone.
            self.start(name)
        self._thread.start()
        self.wait_until(
            lambda: all(set(n.status.members) == set(self._nodes) for n in self._nodes.values()),
            "all nodes are members",
        )

    def tear_down(self) -> None:
        """Stop the model and kill the processes of all nodes."""
        self._stopping.set()
        if self._thread.is_alive():
            self._thread.join()
        for name in self._nodes:
            self.power_off(name)

    def start(self, node: str) -> None:
        """Start Corosync and Pacemaker on a node that is powered on."""
        with self._lock:
            self._running[node] = _Member(node, time.monotonic(), {node})

    def stop(self, node: str) -> None:
        """Stop the service on a node, and then stop Pacemaker and Corosync cleanly."""
        with self._lock:
            if node in self._running:
                self._running[node].is_leaving = True
        self.wait_until(lambda: node not in self._running, f"{node} has stopped")

    def power_off(self, node: str) -> None:
        """Kill all processes of a node without warning."""
        with self._lock:
            self._running.pop(node, None)
            self._nodes[node].power_off()

    def power_on(self, node: str) -> None:
        """Boot a node that is powered off."""
        self._nodes[node].is_powered_on = True
        self._at_boot(self, node)
        self.start(node)

    def partition(self, *nodes: str) -> None:
        """Disconnect these nodes from the other nodes. They can still reach each other."""
        with self._lock:
            self._isolated.update(nodes)

    def heal(self) -> None:
        """End the partition."""
        with self._lock:
            self._isolated.clear()

    def block_aws(self, node: str, how: AwsBlockMode) -> None:
        """Make the AWS emulator block a node's requests."""
        self._set_aws_block(node, how)

    def restore_aws(self, node: str) -> None:
        """Restore a node's access to AWS."""
        self._set_aws_block(node, None)

    def view(self, node: str) -> ClusterView | None:
        """Return what `crm_mon` would show on a node."""
        status = self._nodes[node].status
        if status.state != "online":
            return None
        nodes = tuple(
            NodeView(
                name,
                online=name in status.members,
                standby=False,
                expected_up=name in (*status.members, *status.lost),
            )
            for name in self._nodes
        )
        active_on, states = tuple(status.resource_states), status.resource_states.values()
        pending = next((state.title() for state in states if state != "started"), None)
        role = "Started" if active_on else "Stopped"
        resources = tuple(
            ResourceView(
                name, role, active_on, managed=True, failed=False, blocked=False, pending=pending
            )
            for name in self._resources
        )
        dc = min(status.members)
        return ClusterView(with_quorum=True, dc=dc, nodes=nodes, resources=resources, failures=())

    def wait_until(self, condition: Callable[[], bool], what: str, seconds: float = 30.0) -> float:
        """Wait for the condition that `what` describes, and return the elapsed seconds.

        Raises:
            ClusterError: The condition was still false after `seconds`.
        """
        started_at = time.monotonic()
        while not condition():
            if time.monotonic() - started_at > seconds:
                views = "; ".join(f"{name}: {self.view(name)}" for name in self._nodes)
                raise ClusterError(f"Timed out after {seconds:.0f} s waiting for: {what} ({views})")
            time.sleep(TICK_SECONDS)
        return time.monotonic() - started_at

    def _run(self) -> None:
        while not self._stopping.wait(TICK_SECONDS):
            with self._lock:
                now = time.monotonic()
                for name, node in self._nodes.items():
                    for change in node.read_new_changes():
                        if name in self._running:
                            self._apply_change(self._running[name], change)
                for member in self._running.values():
                    self._update_membership(member, now)
                for partition in self._find_partitions():
                    self._schedule(partition, now)
                for name in self._nodes:
                    self._publish_status(name, now)

    def _apply_change(self, member: _Member, change: Mapping[str, str]) -> None:
        """Apply an agent's change. `ClearObstacles` has no effect, because the model has none."""
        old = self._configurations[member.name]
        moves, preferred_node = dict(old.moves), old.preferred_node
        match change:
            case {"kind": "PublishInstanceId", "instance_id": instance_id}:
                member.instance_id = instance_id
            case {"kind": "BeginMove", "request_id": request_id}:
                moves[request_id] = member.name
            case {"kind": "EndMove", "request_id": request_id}:
                moves.pop(request_id, None)
            case {"kind": "SetPreference", "node": node}:
                preferred_node = node
        if (new := _Configuration(old.epoch, moves, preferred_node)) != old:
            for name in member.members:
                if name == member.name or self._is_reachable(member, name):
                    self._configurations[name] = replace(new, epoch=old.epoch + 1)

    def _is_reachable(self, member: _Member, peer: str) -> bool:
        return peer in self._running and (peer in self._isolated) == (member.name in self._isolated)

    def _update_membership(self, member: _Member, now: float) -> None:
        """Add or remove each peer that has been reachable or unreachable for long enough."""
        for peer in self._nodes.keys() - {member.name}:
            if self._is_reachable(member, peer):
                member.unreachable_since.pop(peer, None)
                if now > member.joins_at.setdefault(peer, now + REJOIN_SECONDS):
                    member.members.add(peer)
                    member.shut_down.discard(peer)
                    both = (self._configurations[name] for name in sorted((member.name, peer)))
                    self._configurations[member.name] = max(both, key=lambda each: each.epoch)
            else:
                member.joins_at.pop(peer, None)
                election_seconds = self._random.uniform(0, MAX_ELECTION_SECONDS)
                since = member.unreachable_since.setdefault(peer, now + election_seconds)
                if now - since > self._member_timeout_seconds:
                    member.members.discard(peer)
        has_waited = not member.joins_at and now - member.started_at > DC_DEADTIME_SECONDS
        if has_waited or len(member.members) > 1:
            member.is_pending = False

    def _find_partitions(self) -> list[list[_Member]]:
        """Return the groups of nodes that agree on their membership."""
        groups: dict[frozenset[str], list[_Member]] = {}
        for member in self._running.values():
            if not member.is_pending:
                groups.setdefault(frozenset(member.members), []).append(member)
        return [group for names, group in groups.items() if {m.name for m in group} == names]

    def _schedule(self, partition: Sequence[_Member], now: float) -> None:
        """Finish or begin one operation, and let a node leave once its service has stopped."""
        configuration = self._configurations[partition[0].name]
        target = min(
            (
                member
                for member in partition
                if not member.is_leaving and set(configuration.moves.values()) <= {member.name}
            ),
            key=lambda member: (
                member.service_state == "stopped",
                member.name != configuration.preferred_node,
                member.name,
            ),
            default=None,
        )
        active = [member for member in partition if member.service_state != "stopped"]
        if busy := next((member for member in active if member.service_state != "started"), None):
            if now - busy.service_state_since >= OPERATION_SECONDS:
                result = "started" if busy.service_state == "starting" else "stopped"
                busy.service_state, busy.service_state_since = result, now
        elif misplaced := next((member for member in active if member is not target), None):
            misplaced.service_state, misplaced.service_state_since = "stopping", now
        elif target and not active:
            target.service_state, target.service_state_since = "starting", now
        else:
            for name in [member.name for member in partition if member.is_leaving]:
                del self._running[name]
                for member in partition:
                    member.members.discard(name)
                    member.shut_down.add(name)

    def _publish_status(self, name: str, now: float) -> None:
        """Update a node's status. Only membership changes and finished operations cause alerts."""
        node, member = self._nodes[name], self._running.get(name)
        old, new = node.status, self._build_status(member, now) if member else NodeStatus()
        if new == old:
            return
        node.write_status(new)
        before, after = old.resource_states.get(name), new.resource_states.get(name)
        has_finished = before != after and after in ("started", None)
        if member and (has_finished or new.members != old.members):
            node.send_alert()

    def _build_status(self, member: _Member, now: float) -> NodeStatus:
        old, configuration = self._nodes[member.name].status, self._configurations[member.name]
        names = sorted(member.members)
        # Until an unreachable peer has left the membership, its last known state remains visible.
        stale = {name for name in names if name in member.unreachable_since}
        current = [self._running[name] for name in names if name not in stale]
        states = {name: state for name, state in old.resource_states.items() if name in stale}
        states |= {each.name: each.service_state for each in current}
        instance_ids = {each.instance_id for each in current} - {""}
        absent = self._nodes.keys() - member.members - member.shut_down
        return NodeStatus(
            state="pending" if member.is_pending else "online",
            members={name: self.nodes.index(name) + 1 for name in names},
            lost=[] if member.is_pending else sorted(absent),
            unreachable=[
                name
                for name, since in member.unreachable_since.items()
                if now - since > LINK_DOWN_SECONDS
            ],
            resource_states={n: state for n, state in sorted(states.items()) if state != "stopped"},
            instance_ids=sorted(instance_ids.union(old.instance_ids if stale else ())),
            moves=configuration.moves,
            preferred_node=configuration.preferred_node,
        )
