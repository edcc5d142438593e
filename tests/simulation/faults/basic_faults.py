"""Faults of nodes, networks and clocks, and operator requests.

An injector starts a fault. It returns a function that ends the fault, or None if there is nothing
to undo.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from tests.simulation.invariants import queries

if TYPE_CHECKING:
    from tests.simulation.faults.schedules import Fault
    from tests.simulation.model.node import Node
    from tests.simulation.world import SimulatedCluster, World

Undo = Callable[[], Any]


@dataclass(frozen=True, slots=True)
class FaultContext:
    """A fault, together with the run and the cluster into which it is injected."""

    world: World
    cluster: SimulatedCluster
    fault: Fault

    @property
    def node(self) -> Node:
        """The node that the fault targets."""
        return self.cluster.node(self.fault)

    def call_later(self, seconds: float, action: Callable[[], Any]) -> None:
        """Run an action after a delay, unless the recovery phase has started by then."""
        loop, faults_end_at = self.world.loop, self.world.setup.faults_end_at
        loop.at(seconds, lambda: action() if loop.now < faults_end_at else None)


Injector = Callable[[FaultContext], Undo | None]


def inject_crash(context: FaultContext) -> Undo | None:
    """Cut a node's power, and boot the node when the fault ends."""
    node = context.node
    if not node.powered:
        return None
    node.cut_power()
    return lambda: None if node.powered or node.stays_off else node.boot()


def inject_stop_instance(context: FaultContext) -> Undo | None:
    """Stop an instance, publish EC2's state change events, and start the instance again later."""
    node = context.node
    if not node.powered:
        return None
    context.world.publish_instance_state(node, "stopping")

    def power_off() -> None:
        if node.powered:
            node.cut_power()
        context.world.publish_instance_state(node, "stopped")

    context.world.loop.at(1.0 + 20.0 * context.fault.amount, power_off)

    def power_on() -> None:
        context.world.loop.at(25.0, lambda: None if node.powered or node.stays_off else node.boot())

    return power_on


def inject_stop_stack(context: FaultContext) -> Undo | None:
    """Stop Pacemaker and Corosync cleanly."""
    node = context.node
    if node.peer.stack != "up":
        return None
    context.cluster.pacemaker.stop(node.peer)

    def restart() -> None:
        node.peer.leaving = False
        if node.powered and node.peer.stack == "down":
            node.start_stack()

    return restart


def inject_kill_pacemaker(context: FaultContext) -> Undo | None:
    """Kill Pacemaker until systemd restarts it. Corosync and the resources keep running."""
    node = context.node
    if node.peer.stack != "up":
        return None
    context.cluster.pacemaker.crash(node.peer)

    def restart() -> None:
        if node.powered and node.peer.stack == "crashed":
            context.cluster.pacemaker.start(node.peer)

    return restart


def inject_kill_corosync(context: FaultContext) -> Undo | None:
    """Kill Corosync while Pacemaker is running, and restart both when the fault ends."""
    node = context.node
    if node.peer.stack != "up":
        return None
    context.cluster.pacemaker.lose_corosync(node.peer, "dead")

    def restart() -> None:
        if node.powered and node.peer.stack == "dead":
            node.start_stack()

    return restart


def inject_freeze(context: FaultContext) -> Undo | None:
    """Suspend all processes of a node until the fault ends."""
    node = context.node
    if not node.powered:
        return None
    node.freeze()
    return node.thaw


def inject_freeze_agent(context: FaultContext) -> Undo | None:
    """Make the agent hang until systemd's watchdog restarts it."""
    node = context.node
    if not node.powered or node.agent is None:
        return None
    agent = node.agent
    context.world.loop.freeze(agent.process)

    def restart_agent() -> None:
        # A frozen machine starts no process. Its agent resumes together with the machine.
        if node.powered and node.agent is agent and not node.peer.process.frozen:
            node.restart_agent(cleanly=False)

    return restart_agent


def inject_restart_agent(context: FaultContext) -> Undo | None:
    """Restart the agent, either cleanly or as systemd does after a crash."""
    node = context.node
    if node.powered and not node.peer.process.frozen:  # A frozen machine starts no process.
        node.restart_agent(cleanly=context.fault.amount < 0.5)
    return None


def disconnect_pairs(cluster: SimulatedCluster, pairs: list[tuple[str, str]]) -> Callable[[], None]:
    """Break the Corosync link of each pair of nodes, and return a function that restores them."""
    corosync = cluster.pacemaker.corosync
    for a, b in pairs:
        corosync.change_link_faults(a, b, 1)
    corosync.refresh()

    def heal() -> None:
        for a, b in pairs:
            corosync.change_link_faults(a, b, -1)
        corosync.refresh()

    return heal


def _choose_partition_pairs(context: FaultContext) -> list[tuple[str, str]]:
    fault, names = context.fault, context.cluster.pacemaker.names
    size = 1 + int(fault.amount * (len(names) - 1))
    start = fault.node % len(names)
    group = [(names + names)[start + i] for i in range(min(size, len(names) - 1))]
    return [(a, b) for a in group for b in names if b not in group]


def inject_partition(context: FaultContext) -> Undo | None:
    """Disconnect a group of nodes from the rest of the cluster."""
    return disconnect_pairs(context.cluster, _choose_partition_pairs(context))


def inject_partition_one_way(context: FaultContext) -> Undo | None:
    """Disconnect two nodes from each other. All other nodes can still reach both."""
    names = context.cluster.pacemaker.names
    a = context.fault.node % len(names)
    b = (a + 1 + int(context.fault.amount * (len(names) - 1))) % len(names)
    return disconnect_pairs(
        context.cluster, [(names[a], names[b if b != a else (a + 1) % len(names)])]
    )


def inject_partition_flapping(context: FaultContext) -> Undo | None:
    """Create and heal the same partition at random intervals."""
    pairs = _choose_partition_pairs(context)
    heal: Undo | None = None
    has_ended = False

    def toggle() -> None:
        nonlocal heal
        if has_ended:
            return
        if heal:
            heal()
            heal = None
        else:
            heal = disconnect_pairs(context.cluster, pairs)
        context.world.loop.at(context.world.rng.uniform(0.2, 6.0), toggle)

    def undo() -> None:
        nonlocal has_ended
        has_ended = True
        if heal:
            heal()

    toggle()
    return undo


def inject_aws_unreachable(context: FaultContext) -> Undo | None:
    """Disconnect one node from AWS."""
    node = context.node
    node.aws_disconnections += 1

    def undo() -> None:
        node.aws_disconnections -= 1

    return undo


def inject_aws_unreachable_for_all(context: FaultContext) -> Undo | None:
    """Disconnect all nodes of the cluster from AWS."""
    for node in context.cluster.nodes:
        node.aws_disconnections += 1

    def undo() -> None:
        for node in context.cluster.nodes:
            node.aws_disconnections -= 1

    return undo


def inject_node_clock(context: FaultContext) -> Undo | None:
    """Shift a node's wall clock by up to five minutes in either direction."""
    context.node.jump_clock(600.0 * (context.fault.amount - 0.5))
    return None


def inject_arbiter_clock(context: FaultContext) -> Undo | None:
    """Shift the clock of the Lambda functions by up to 2 s until the fault ends."""
    seconds = 4.0 * (context.fault.amount - 0.5)
    context.world.jump_arbiter_clock(seconds)
    return lambda: context.world.jump_arbiter_clock(-seconds)


CANCEL_THRESHOLD = 0.7
"""If a fault's `amount` is above this value, the operator cancels the request within 6 s."""


def inject_failover_request(context: FaultContext) -> Undo | None:
    """Request a failover, and sometimes cancel it shortly afterward."""
    amount = context.fault.amount
    cancel_after = 20 * (amount - CANCEL_THRESHOLD) if amount > CANCEL_THRESHOLD else 0.0
    context.world.operator_failover(
        context.cluster, context.node, force=amount < 0.2, cancel_after=cancel_after
    )
    return None


def inject_switchover(context: FaultContext) -> Undo | None:
    """Request a switchover. The target is often the active node, which the arbiter refuses."""
    amount = context.fault.amount
    cancel_after = 20 * (amount - CANCEL_THRESHOLD) if amount > CANCEL_THRESHOLD else 0.0
    context.world.operator_switchover(context.cluster, context.node, cancel_after=cancel_after)
    return None


def inject_disable(context: FaultContext) -> Undo | None:
    """Disable a resource in Pacemaker until the fault ends."""
    pacemaker = context.cluster.pacemaker
    resource = context.world.rng.choice(context.node.resources)
    pacemaker.disable(resource)
    return lambda: pacemaker.enable(resource)


def inject_long_stop(context: FaultContext) -> Undo | None:
    """Disable the first resource for more than a minute."""
    pacemaker, amount = context.cluster.pacemaker, context.fault.amount
    resource = context.node.resources[0]
    pacemaker.disable(resource)
    seconds = 60.0 + 14.0 * amount
    context.world.loop.at(seconds, lambda: pacemaker.enable(resource))
    return None


def inject_isolated_restart(context: FaultContext) -> Undo | None:
    """Disconnect the active node from its peers and from AWS, then restart its cluster stack."""
    cluster, loop = context.cluster, context.world.loop
    active = [n for n in cluster.nodes if queries.is_running(n, n.resources[0])]
    node = (active or [context.node])[0]
    node.aws_disconnections += 1
    context.world.observer.mark_disturbed(node)
    heal = disconnect_pairs(
        cluster, [(node.name, other.name) for other in cluster.nodes if other is not node]
    )

    def stop() -> None:
        if node.peer.stack == "up":
            cluster.pacemaker.stop(node.peer)

    def restart() -> None:
        node.peer.leaving = False
        if node.powered and node.peer.stack == "down":
            node.start_stack()

    loop.at(2.0, stop)
    loop.at(12.0 + 15.0 * context.fault.amount, restart)

    def undo() -> None:
        node.aws_disconnections -= 1
        context.world.observer.mark_disturbed(node)
        heal()
        restart()

    return undo


def inject_delayed_claim(context: FaultContext) -> Undo | None:
    """Delay a standby node's claim in EventBridge, and let no newer report overtake it."""
    cluster, loop, region = context.cluster, context.world.loop, context.world.region
    standby_nodes = [n for n in cluster.nodes if not queries.is_running(n, n.resources[0])]
    node = (standby_nodes or [context.node])[0]
    context.world.observer.mark_disturbed(node)
    pending_undos: list[Callable[[], None]] = [
        disconnect_pairs(cluster, [(node.name, n.name) for n in cluster.nodes if n is not node])
    ]
    ended: list[bool] = []

    def heal() -> None:
        if pending_undos:
            pending_undos.pop()()

    def delay_claim() -> None:
        if not ended:
            region.delay_claim(node.instance_id)

    # By this time, the arbiter has refused the node's first claims and recorded the challenge.
    loop.at(4.0 + 6.0 * context.fault.amount, delay_claim)
    loop.at(12.0 + 8.0 * context.fault.amount, heal)

    def undo() -> None:
        ended.append(True)
        heal()
        region.release_reports(node.instance_id)
        context.world.observer.mark_disturbed(node)

    return undo


def inject_interface_refused(context: FaultContext) -> Undo | None:
    """Make EC2 reject moves to a node, as if its network interface were replaced or untagged."""
    refused, interface = context.world.region.ec2.refused, context.node.interface_id
    refused[interface] += 1
    return lambda: refused.subtract([interface])


def inject_stale_cancel(context: FaultContext) -> Undo | None:
    """Cancel a failover request that is no longer pending."""
    context.world.operator_stale_cancel(context.cluster)
    return None


def inject_drift(context: FaultContext) -> Undo | None:
    """Disassociate or move a floating IP manually, bypassing the arbiter."""
    context.world.move_ip_manually(
        context.cluster, context.node, disassociate=context.fault.amount < 0.5
    )
    return None


def make_error_injector(kind: str, low: float, high: float) -> Injector:
    """Return an injector that raises an error rate to a value between `low` and `high`."""

    def inject(context: FaultContext) -> Undo | None:
        rate = low + (high - low) * context.fault.amount
        context.world.error_rates.begin(kind, rate)
        return lambda: context.world.error_rates.end(kind, rate)

    return inject
