"""The simulated cluster, which tracks membership and calls the resource agent as Pacemaker would.

A background thread advances the model in short ticks, and the public methods inject faults. The
delays were measured on a real cluster.
"""

from __future__ import annotations

import itertools
import os
import random
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from xml.etree import ElementTree as ET

from tools.lab.cluster.protocol import AwsBlockMode, ClusterError
from tools.lab.cluster.status import ClusterView, parse_crm_mon
from tools.lab.simulated.constraints import update_merge_bans, update_move_bans
from tools.lab.simulated.node import SimulatedNode
from tools.lab.simulated.output import format_crm_mon, format_quorumtool
from tools.lab.simulated.plan import Member, Role, next_step, predict_roles

LINK_DOWN_SECONDS = 0.4
LINK_UP_SECONDS = 0.5
REJOIN_SECONDS = 1.3
MAX_ELECTION_SECONDS = 0.8
MONITOR_INTERVAL_SECONDS = 10.0
DC_DEADTIME_SECONDS = 2.0
OPERATION_TIMEOUT_SECONDS = 20.0
TICK_SECONDS = 0.02

Partition = list[SimulatedNode]


class SimulatedCluster:
    """Implements `tools.lab.cluster.protocol.Cluster` for one resource or one group.

    Args:
        folder: The parent folder of the nodes' folders.
        resource_agent: The command that runs the resource agent, without the action.
        at_boot: Starts the daemons on a node that systemd would start.
        cut: Blocks a node's access to AWS in the given mode, or restores it if the mode is None.
        size: The number of nodes.
        resources: The resource IDs. Several resources form a group.
        token_ms: Corosync's token timeout.
        seed: The seed for the random duration of elections.
    """

    def __init__(
        self,
        folder: Path,
        *,
        resource_agent: Sequence[str],
        at_boot: Callable[[SimulatedCluster, str], None],
        cut: Callable[[str, AwsBlockMode | None], None],
        size: int = 2,
        resources: Sequence[str] = ("eip",),
        token_ms: int = 1000,
        seed: int = 1,
    ) -> None:
        names = [f"n{number}" for number in range(1, size + 1)]
        self._nodes = {name: SimulatedNode(name, folder / name) for name in names}
        self._resources = tuple(resources)
        self._resource_agent = list(resource_agent)
        self._at_boot, self._set_aws_block = at_boot, cut
        # Corosync drops a member after the token timeout plus the consensus timeout (1.2 tokens).
        self._member_timeout_seconds = 2.2 * token_ms / 1000
        self._random = random.Random(seed)  # noqa: S311 - Not used for security.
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

    def boot_all(self) -> None:
        """Start the model, boot all nodes, and wait until they have formed a cluster."""
        self._thread.start()
        for name in self._nodes:
            self.power_on(name)
        self.wait_until(self._has_full_membership, "all nodes are members")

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
            state = self._nodes[node]
            state.stack_running, state.leaving, state.members = True, False, {node}
            state.reachable_since, state.unreachable_since, state.shut_down = {}, {}, set()
            state.stack_started_at = time.monotonic()
            state.last_active_node = state.move_target = None
            state.move_bans, state.merge_bans = {}, {}
            state.attribute, state.needs_probe = "", False
            state.failures.clear()  # The node receives the current failures when it joins a peer.

    def stop(self, node: str) -> None:
        """Stop the resource on a node, and then stop Pacemaker and Corosync cleanly."""
        with self._lock:
            self._nodes[node].leaving = True
        self.wait_until(lambda: not self._nodes[node].stack_running, f"{node} has stopped")

    def power_off(self, node: str) -> None:
        """Kill all processes of a node without warning."""
        with self._lock:
            self._nodes[node].power_off()

    def power_on(self, node: str) -> None:
        """Boot a node that is powered off."""
        with self._lock:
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
        """Return the parsed output of the fake `crm_mon` on a node."""
        try:
            return parse_crm_mon((self._nodes[node].folder / "crm_mon.xml").read_text())
        except ET.ParseError:
            return None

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

    def run_resource_agent(self, node: str, action: str, resource: str = "") -> int:
        """Run an action for a resource (by default the first), and return the exit code."""
        state = self._nodes[node]
        env = {
            "PATH": os.environ["PATH"],
            "OCF_ROOT": "/usr/lib/ocf",
            "OCF_RESOURCE_INSTANCE": resource or self._resources[0],
            "OCF_RESKEY_CRM_meta_timeout": str(int(OPERATION_TIMEOUT_SECONDS * 1000)),
            "OCF_RESKEY_socket": str(state.folder / "run" / "agent.sock"),
            "HA_RSCTMP": str(state.folder / "run"),
        }
        return state.run_action([*self._resource_agent, action], env, OPERATION_TIMEOUT_SECONDS)

    def _has_full_membership(self) -> bool:
        return all(node.members == set(self._nodes) for node in self._nodes.values())

    def _run(self) -> None:
        while not self._stopping.wait(TICK_SECONDS):
            with self._lock:
                now = time.monotonic()
                requests = []
                for node in self._nodes.values():
                    for request in node.list_requests():
                        self._apply_request(node, request.read_text().splitlines())
                        requests.append(request)
                    bans = node.move_bans.items()
                    node.move_bans = {name: b for name, b in bans if time.time() < b.expires_at}
                    ends = node.merge_bans.items()
                    node.merge_bans = {key: end for key, end in ends if time.time() < end}
                    if node.stack_running:
                        self._update_membership(node, now)
                for partition in self._find_partitions():
                    self._schedule(partition, now)
                for node in self._nodes.values():
                    self._write_outputs(node)
                for request in requests:
                    request.unlink()

    def _update_membership(self, node: SimulatedNode, now: float) -> None:
        """Add or remove each peer that has been reachable or unreachable for long enough."""
        for name, peer in self._nodes.items():
            if peer is node:
                continue
            if peer.stack_running and (name in self._isolated) == (node.name in self._isolated):
                node.unreachable_since.pop(name, None)
                since = node.reachable_since.setdefault(name, now)
                if now - since > REJOIN_SECONDS and name not in node.members:
                    self._join(node, peer)
            else:
                node.reachable_since.pop(name, None)
                election_seconds = self._random.uniform(0, MAX_ELECTION_SECONDS)
                since = node.unreachable_since.setdefault(name, now + election_seconds)
                if name in node.shut_down or now - since > self._member_timeout_seconds:
                    node.members.discard(name)

    def _join(self, node: SimulatedNode, peer: SimulatedNode) -> None:
        node.members.add(peer.name)
        node.shut_down.discard(peer.name)
        # Pacemaker merges the two CIBs and keeps the failures of both.
        node.failures.update(peer.failures)
        node.merge_bans.update(peer.merge_bans)
        node.last_active_node = node.last_active_node or peer.last_active_node

    def _leave(self, node: SimulatedNode) -> None:
        node.stack_running = node.leaving = False
        for peer in self._nodes.values():
            if node.name in peer.members and peer is not node:
                peer.shut_down.add(node.name)

    def _find_partitions(self) -> list[Partition]:
        """Return the groups of nodes that agree on their membership."""
        groups: dict[frozenset[str], Partition] = {}
        for node in self._nodes.values():
            if node.stack_running:
                groups.setdefault(frozenset(node.members), []).append(node)
        return [nodes for members, nodes in groups.items() if {n.name for n in nodes} == members]

    def _schedule(self, partition: Partition, now: float) -> None:
        if len(partition) == 1 and now - partition[0].stack_started_at < DC_DEADTIME_SECONDS:
            return  # After startup, Pacemaker waits for a peer before it acts alone.
        for node in partition:
            if node.needs_probe and not node.busy:
                node.needs_probe = False
                self._begin_probe(node)
        # The resource has `multiple-active=block`, so only a probe can remove a duplicate.
        is_blocked = sum(node.role != "Stopped" for node in partition) > 1
        step = None if is_blocked else next_step(*_build_scheduler_input(partition))
        if step is not None and not self._nodes[step.node].busy:
            node = self._nodes[step.node]
            node.role = "Starting" if step.operation == "start" else "Stopping"
            node.role_since = time.monotonic()
            self._begin_operation(node, step.operation)
        for node in partition:
            if node.role == "Started" and now >= node.next_monitor and not node.busy:
                node.next_monitor = now + MONITOR_INTERVAL_SECONDS
                self._begin_operation(node, "monitor")
            if node.leaving and node.role == "Stopped" and not node.busy:
                self._leave(node)

    def _begin_probe(self, node: SimulatedNode) -> None:
        def run() -> None:
            running = [
                r for r in self._resources if self.run_resource_agent(node.name, "monitor", r) == 0
            ]
            is_complete = len(running) == len(self._resources)
            if not is_complete:  # The model has one role for the whole group.
                for resource in reversed(running):
                    self.run_resource_agent(node.name, "stop", resource)
            with self._lock:
                node.busy = False
                if not is_complete:
                    node.role, node.role_since = "Stopped", time.monotonic()

        node.busy = True
        threading.Thread(target=run, name=f"{node.name}-probe", daemon=True).start()

    def _begin_operation(self, node: SimulatedNode, action: str) -> None:
        # A group starts in order and stops in reverse order. The first failure ends the sequence.
        resources = self._resources[::-1] if action == "stop" else self._resources

        def run() -> None:
            failures = (r for r in resources if self.run_resource_agent(node.name, action, r) != 0)
            failed_resource = next(failures, "")
            with self._lock:
                node.busy = False
                if node.is_powered_on:
                    self._finish_operation(node, action, failed_resource)

        node.busy = True
        threading.Thread(target=run, name=f"{node.name}-{action}", daemon=True).start()

    def _finish_operation(self, node: SimulatedNode, action: str, failed_resource: str) -> None:
        now = time.monotonic()
        if action == "start":
            # The role is also "Started" after a failure, so that the scheduler runs a stop next.
            node.role, node.role_since = "Started", now
            node.next_monitor = now + MONITOR_INTERVAL_SECONDS
        elif action == "stop":
            node.role, node.role_since = "Stopped", now
        for member in (self._nodes[name] for name in node.members):
            if failed_resource and action != "stop":
                member.failures[node.name] = f"{failed_resource}_{action}_0"
            elif action == "start":
                member.last_active_node = node.name

    def _apply_request(self, node: SimulatedNode, arguments: list[str]) -> None:
        """Apply a `crm_resource`, `cibadmin` or `attrd_updater` call to the caller's partition."""
        target = arguments[arguments.index("--node") + 1] if "--node" in arguments else None
        with self._lock:
            if "--update" in arguments:
                node.attribute = arguments[arguments.index("--update") + 1]
            for name in node.members:
                member = self._nodes[name]
                clears_failure = "--cleanup" in arguments and name in member.failures
                if target in (None, name) and (clears_failure or "--refresh" in arguments):
                    member.needs_probe = member.role == "Started"
                if {"--cleanup", "--refresh"} & set(arguments) and target is not None:
                    member.failures.pop(target, None)
                elif "--cleanup" in arguments:
                    member.failures.clear()
                elif "--move" in arguments:
                    member.move_target = target
                elif "--clear" in arguments and target in (None, member.move_target):
                    member.move_target = None
                elif arguments[0] in ("--patch", "--delete-all"):
                    member.move_bans = update_move_bans(member.move_bans, arguments)
                    member.merge_bans = update_merge_bans(member.merge_bans, arguments)

    def _write_outputs(self, node: SimulatedNode) -> None:
        """Update the files that the node's fake commands print."""
        if not node.stack_running:
            node.write_offline_output()
            return
        roles = {name: self._nodes[name].role for name in node.members}
        self._write_crm_mon(node, "crm_mon.xml", roles, with_bans=True)
        is_busy = {"Starting", "Stopping"} & set(roles.values())
        node.write_output("dc-state", "S_TRANSITION_ENGINE" if is_busy else "S_IDLE")
        self._write_predictions(node)
        node.write_output("quorumtool", format_quorumtool(self.nodes, node.members))
        links = "".join(
            f"nodeid: {node_id} reachable\n"
            for node_id, name in enumerate(self._nodes, 1)
            if name != node.name and _is_link_up(node, name)
        )
        node.write_output("cfgtool", f"Local node ID 1, transport knet\n{links}")

    def _write_predictions(self, node: SimulatedNode) -> None:
        """Write the result of `crm_simulate` for each combination of members that could fail."""
        names = sorted(node.members)
        partition = [self._nodes[name] for name in names]
        # The agent removes these bans from its copy of the CIB.
        scheduler_input = _build_scheduler_input(partition, with_bans=False)
        inputs = scheduler_input, dict(node.failures), set(node.shut_down)
        if inputs == node.prediction_inputs:
            return
        node.prediction_inputs = inputs
        for count in range(len(names)):
            for failed_nodes in itertools.combinations(names, count):
                suffix = "".join(f"{name}-" for name in failed_nodes)
                roles = predict_roles(*scheduler_input, failed_nodes)
                self._write_crm_mon(node, f"after-{suffix}.xml", roles, with_bans=False)

    def _write_crm_mon(
        self, node: SimulatedNode, file: str, roles: Mapping[str, Role], *, with_bans: bool
    ) -> None:
        xml = format_crm_mon(
            names=self.nodes,
            shut_down=node.shut_down,
            roles=roles,
            failed=node.failures,
            resources=self._resources,
            bans=node.move_bans if with_bans else {},
            merge_bans=node.merge_bans if with_bans else (),
            attributes={name: self._nodes[name].attribute for name in roles},
        )
        node.write_output(file, xml)


def _build_scheduler_input(
    nodes: Partition, *, with_bans: bool = True
) -> tuple[list[Member], str | None, str | None]:
    """Return the arguments of `next_step` for a partition."""
    targets = {ban.target for node in nodes for ban in node.move_bans.values() if with_bans}
    banned = {n.name for n in nodes if n.name in n.failures or targets - {n.name}}
    banned |= {name for node in nodes for _, name in node.merge_bans if with_bans}
    members = [Member(n.name, n.role, n.role_since, n.name in banned, n.leaving) for n in nodes]
    last_active_node = next((n.last_active_node for n in nodes if n.last_active_node), None)
    move_target = next((n.move_target for n in nodes if n.move_target), None)
    return members, last_active_node, move_target


def _is_link_up(node: SimulatedNode, peer: str) -> bool:
    """Return the link state that Corosync reports, which lags behind the state of the network."""
    now = time.monotonic()
    if now - node.reachable_since.get(peer, now) > LINK_UP_SECONDS:
        return True
    return peer in node.members and now - node.unreachable_since.get(peer, now) < LINK_DOWN_SECONDS
