"""What faults do: each begins in a scene, and returns what ends it, if anything has to."""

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
    """Where a fault happens."""

    world: World
    cluster: SimulatedCluster
    fault: Fault

    @property
    def node(self) -> Node:
        """The node that the fault is about."""
        return self.cluster.node(self.fault)

    def call_later(self, seconds: float, act: Callable[[], Any]) -> None:
        """Does something so much later, unless the calm has begun by then."""
        loop, faults_end_at = self.world.loop, self.world.setup.faults_end_at
        loop.at(seconds, lambda: act() if loop.now < faults_end_at else None)


Injector = Callable[[FaultContext], Undo | None]


def inject_crash(context: FaultContext) -> Undo | None:
    """Power loss; the node comes back later."""
    node = context.node
    if not node.powered:
        return None
    node.cut_power()
    return lambda: None if node.powered or node.stays_off else node.boot()


def inject_stop_instance(context: FaultContext) -> Undo | None:
    """The instance is stopped in EC2, which says so; it is started again later."""
    node = context.node
    if not node.powered:
        return None
    context.world.publish_instance_state(node, "stopping")

    def off() -> None:
        if node.powered:
            node.cut_power()
        context.world.publish_instance_state(node, "stopped")

    context.world.loop.at(1.0 + 20.0 * context.fault.amount, off)

    def on() -> None:
        context.world.loop.at(25.0, lambda: None if node.powered or node.stays_off else node.boot())

    return on


def inject_stop_stack(context: FaultContext) -> Undo | None:
    """A planned stop of Pacemaker and Corosync."""
    node = context.node
    if node.peer.stack != "up":
        return None
    context.cluster.pacemaker.stop(node.peer)

    def back() -> None:
        node.peer.leaving = False
        if node.powered and node.peer.stack == "down":
            node.start_stack()

    return back


def inject_kill_pacemaker(context: FaultContext) -> Undo | None:
    """Pacemaker dies above Corosync; what it ran goes on, and systemd starts it again."""
    node = context.node
    if node.peer.stack != "up":
        return None
    context.cluster.pacemaker.crash(node.peer)

    def back() -> None:
        if node.powered and node.peer.stack == "crashed":
            context.cluster.pacemaker.start(node.peer)

    return back


def inject_kill_corosync(context: FaultContext) -> Undo | None:
    """Corosync dies under Pacemaker; somebody restarts the stack later."""
    node = context.node
    if node.peer.stack != "up":
        return None
    context.cluster.pacemaker.lose_corosync(node.peer, "dead")

    def back() -> None:
        if node.powered and node.peer.stack == "dead":
            node.start_stack()

    return back


def inject_freeze(context: FaultContext) -> Undo | None:
    """The whole node stands still and goes on later."""
    node = context.node
    if not node.powered:
        return None
    node.freeze()
    return node.thaw


def inject_freeze_agent(context: FaultContext) -> Undo | None:
    """The agent alone hangs; systemd's watchdog starts it anew."""
    node = context.node
    if not node.powered or node.agent is None:
        return None
    agent = node.agent
    context.world.loop.freeze(agent.process)

    def watchdog() -> None:
        if node.powered and node.agent is agent:
            node.restart_agent(cleanly=False)

    return watchdog


def inject_restart_agent(context: FaultContext) -> Undo | None:
    """The agent is restarted, or crashes and is started by systemd."""
    node = context.node
    if node.powered:
        node.restart_agent(cleanly=context.fault.amount < 0.5)
    return None


def disconnect_pairs(cluster: SimulatedCluster, pairs: list[tuple[str, str]]) -> Callable[[], None]:
    """Cuts pairs of nodes from each other; returns what heals that."""
    corosync = cluster.pacemaker.corosync
    for a, b in pairs:
        corosync.change_link_faults(a, b, 1)
    corosync.refresh()

    def heal() -> None:
        for a, b in pairs:
            corosync.change_link_faults(a, b, -1)
        corosync.refresh()

    return heal


def _split(context: FaultContext) -> list[tuple[str, str]]:
    fault, names = context.fault, context.cluster.pacemaker.names
    size = 1 + int(fault.amount * (len(names) - 1))
    start = fault.node % len(names)
    group = [(names + names)[start + i] for i in range(min(size, len(names) - 1))]
    return [(a, b) for a in group for b in names if b not in group]


def inject_partition(context: FaultContext) -> Undo | None:
    """A group of nodes and the rest cannot hear each other."""
    return disconnect_pairs(context.cluster, _split(context))


def inject_partition_one_way(context: FaultContext) -> Undo | None:
    """One pair of nodes is cut, the others hear both."""
    names = context.cluster.pacemaker.names
    a = context.fault.node % len(names)
    b = (a + 1 + int(context.fault.amount * (len(names) - 1))) % len(names)
    return disconnect_pairs(
        context.cluster, [(names[a], names[b if b != a else (a + 1) % len(names)])]
    )


def inject_partition_flapping(context: FaultContext) -> Undo | None:
    """A partition that comes and goes."""
    pairs = _split(context)
    state: dict[str, Callable[[], None] | None] = {"heal": None, "over": None}

    def flip() -> None:
        if state["over"]:
            return
        heal = state["heal"]
        if heal:
            heal()
            state["heal"] = None
        else:
            state["heal"] = disconnect_pairs(context.cluster, pairs)
        context.world.loop.at(context.world.rng.uniform(0.2, 6.0), flip)

    flip()

    def end() -> None:
        state["over"] = end
        if heal := state["heal"]:
            heal()

    return end


def inject_aws_unreachable(context: FaultContext) -> Undo | None:
    """A node cannot reach AWS."""
    node = context.node
    node.aws_disconnections += 1

    def end() -> None:
        node.aws_disconnections -= 1

    return end


def inject_aws_unreachable_for_all(context: FaultContext) -> Undo | None:
    """No node of the cluster can reach AWS."""
    for node in context.cluster.nodes:
        node.aws_disconnections += 1

    def end() -> None:
        for node in context.cluster.nodes:
            node.aws_disconnections -= 1

    return end


def inject_node_clock(context: FaultContext) -> Undo | None:
    """A node's wall clock jumps."""
    context.node.jump_clock(600.0 * (context.fault.amount - 0.5))
    return None


def inject_arbiter_clock(context: FaultContext) -> Undo | None:
    """The clock of the functions is off for a while."""
    seconds = 4.0 * (context.fault.amount - 0.5)
    context.world.jump_arbiter_clock(seconds)
    return lambda: context.world.jump_arbiter_clock(-seconds)


CANCELLED_FROM = 0.7
"""Orders of at least this amount are cancelled, up to 6 s after they were given."""


def inject_failover_request(context: FaultContext) -> Undo | None:
    """An operator's failover, which may be taken back soon after."""
    amount = context.fault.amount
    cancel_after = 20 * (amount - CANCELLED_FROM) if amount > CANCELLED_FROM else 0.0
    context.world.operator_failover(
        context.cluster, context.node, force=amount < 0.2, cancel_after=cancel_after
    )
    return None


def inject_switchover(context: FaultContext) -> Undo | None:
    """An operator's switchover, often to the node that runs it already, which is refused."""
    amount = context.fault.amount
    cancel_after = 20 * (amount - CANCELLED_FROM) if amount > CANCELLED_FROM else 0.0
    context.world.operator_switchover(context.cluster, context.node, cancel_after=cancel_after)
    return None


def inject_disable(context: FaultContext) -> Undo | None:
    """An operator disables a resource in Pacemaker, and enables it later."""
    pacemaker = context.cluster.pacemaker
    resource = context.world.rng.choice(context.node.resources)
    pacemaker.disable(resource)
    return lambda: pacemaker.enable(resource)


def inject_long_stop(context: FaultContext) -> Undo | None:
    """Nobody is to run a resource for more than a minute."""
    pacemaker, amount = context.cluster.pacemaker, context.fault.amount
    resource = context.node.resources[0]
    pacemaker.disable(resource)
    seconds = 60.0 + 14.0 * amount
    context.world.loop.at(seconds, lambda: pacemaker.enable(resource))
    return None


def inject_isolated_restart(context: FaultContext) -> Undo | None:
    """The active node loses peers and AWS, and is restarted in that solitude."""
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

    def back() -> None:
        node.peer.leaving = False
        if node.powered and node.peer.stack == "down":
            node.start_stack()

    loop.at(2.0, stop)
    loop.at(12.0 + 15.0 * context.fault.amount, back)

    def end() -> None:
        node.aws_disconnections -= 1
        context.world.observer.mark_disturbed(node)
        heal()
        back()

    return end


def inject_delayed_claim(context: FaultContext) -> Undo | None:
    """EventBridge keeps a claim back, and nothing newer of that node comes through before it."""
    cluster, loop, region = context.cluster, context.world.loop, context.world.region
    idle = [n for n in cluster.nodes if not queries.is_running(n, n.resources[0])]
    node = (idle or [context.node])[0]
    context.world.observer.mark_disturbed(node)
    ending: list[Callable[[], None]] = [
        disconnect_pairs(cluster, [(node.name, n.name) for n in cluster.nodes if n is not node])
    ]
    over: list[bool] = []

    def heal() -> None:
        if ending:
            ending.pop()()

    def delay_claim() -> None:
        if not over:
            region.delay_claim(node.instance_id)

    # By then its first claims were refused, and the challenge is known.
    loop.at(4.0 + 6.0 * context.fault.amount, delay_claim)
    loop.at(12.0 + 8.0 * context.fault.amount, heal)

    def end() -> None:
        over.append(True)
        heal()
        region.release_reports(node.instance_id)
        context.world.observer.mark_disturbed(node)

    return end


def inject_interface_refused(context: FaultContext) -> Undo | None:
    """EC2 associates nothing with a node's interface: it was replaced, or is not tagged."""
    refused, interface = context.world.region.ec2.refused, context.node.interface_id
    refused[interface] += 1
    return lambda: refused.subtract([interface])


def inject_pause(context: FaultContext) -> Undo | None:
    """An operator pauses the cluster and resumes it later; another may pause it for less."""
    context.world.operator_pause(context.cluster, again=context.fault.amount > 0.6)
    return lambda: context.world.operator_resume(context.cluster)


def inject_stale_cancel(context: FaultContext) -> Undo | None:
    """An operator cancels an order that is long over."""
    context.world.operator_stale_cancel(context.cluster)
    return None


def inject_drift(context: FaultContext) -> Undo | None:
    """Somebody takes the address off by hand, or puts it elsewhere."""
    context.world.move_ip_manually(
        context.cluster, context.node, disassociate=context.fault.amount < 0.5
    )
    return None


def make_error_injector(kind: str, low: float, high: float) -> Injector:
    def begin(context: FaultContext) -> Undo | None:
        level = low + (high - low) * context.fault.amount
        context.world.error_rates.begin(kind, level)
        return lambda: context.world.error_rates.end(kind, level)

    begin.__doc__ = f"{kind} becomes likely in the region."
    return begin
