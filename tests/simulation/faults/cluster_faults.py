"""Faults of the cluster's tools and configuration, and permanent node failures."""

from __future__ import annotations

import functools
from collections import Counter
from collections.abc import Callable
from typing import Any

from tests import ROOT
from tests.simulation.faults.basic_faults import FaultContext, Injector, Undo, disconnect_pairs
from tests.simulation.invariants import queries
from tests.simulation.model.node import Node

AGENT_UNIT_FILE = ROOT / "node_agent/systemd/eip-agent.service"
TOOL_FAILURE_MODES = ("hangs", "fails", "not_connected")


def get_holder(context: FaultContext, resource: str = "") -> Node:
    """Return the holder of a resource (by default the first), or else the fault's target node."""
    cluster, resource = context.cluster, resource or context.node.resources[0]
    address = queries.get_address(context.world.observer, cluster.cluster_id, resource)
    return next((n for n in cluster.nodes if n.instance_id == address.holder), context.node)


def break_tool(node: Node, command: str, mode: str) -> Callable[[], None]:
    """Make a command fail or hang on a node, and return a function that restores it."""
    node.tool_failures.setdefault(command, []).append(mode)

    def undo() -> None:
        if mode in node.tool_failures.get(command, []):
            node.tool_failures[command].remove(mode)

    return undo


def make_tool_failure_injector(
    command: str, modes: tuple[str, ...] = TOOL_FAILURE_MODES
) -> Injector:
    """Return an injector that breaks a command on one node, continuously or intermittently."""

    def inject(context: FaultContext) -> Undo | None:
        rng, loop = context.world.rng, context.world.loop
        node = get_holder(context) if context.fault.amount < 0.5 else context.node
        mode, is_intermittent = rng.choice(modes), rng.random() < 0.5
        ended: list[bool] = []
        undos = [break_tool(node, command, mode)]

        def toggle() -> None:
            if ended:
                return
            if undos:
                undos.pop()()
            else:
                undos.append(break_tool(node, command, mode))
            loop.at(rng.uniform(0.5, 6.0), toggle)

        if is_intermittent:
            loop.at(rng.uniform(0.5, 6.0), toggle)

        def undo() -> None:
            ended.append(True)
            if undos:
                undos.pop()()

        return undo

    return inject


def inject_partition_without_crm_mon(context: FaultContext) -> Undo | None:
    """Partition the holder, and temporarily break `crm_mon` on one node during the partition."""
    cluster, loop, rng = context.cluster, context.world.loop, context.world.rng
    holder = get_holder(context)
    others = [n for n in cluster.nodes if n is not holder]
    heal = disconnect_pairs(cluster, [(holder.name, n.name) for n in others])
    node = holder if context.fault.amount < 0.7 else rng.choice(others)
    mode, seconds = rng.choice(TOOL_FAILURE_MODES), rng.choice((0.5, 3.0, 20.0))
    seconds = min(seconds, context.fault.seconds)

    def fail() -> None:
        loop.at(seconds, break_tool(node, "crm_mon", mode))

    context.call_later(rng.uniform(1.0, context.fault.seconds - seconds + 1.0), fail)
    return heal


def inject_survivor_without_crm_mon(context: FaultContext) -> Undo | None:
    """Cut the holder's power, and break `crm_mon` on all other nodes."""
    cluster, node = context.cluster, get_holder(context)
    context.world.observer.mark_disturbed(node)
    if not node.powered:
        return None
    node.cut_power()
    mode = context.world.rng.choice(TOOL_FAILURE_MODES)
    seconds = min(30.0, context.fault.seconds)
    for other in cluster.nodes:
        if other is not node:
            context.world.loop.at(seconds, break_tool(other, "crm_mon", mode))
    return lambda: None if node.powered or node.stays_off else node.boot()


def inject_permanent_power_loss(context: FaultContext) -> Undo | None:
    """Cut a node's power permanently. In half of the cases, EC2 reports it as terminated."""
    power_off_permanently(context, context.node, publish_events=context.fault.amount < 0.5)
    return None


def power_off_permanently(context: FaultContext, node: Node, *, publish_events: bool) -> None:
    """Cut a node's power permanently, unless the cluster cannot serve without the node.

    With `publish_events`, EC2 also publishes the state change events of a termination.
    """
    if not node.powered or not context.cluster.can_serve_without(node):
        return
    node.cut_power()
    node.stays_off = True
    if publish_events:
        context.world.publish_instance_state(node, "shutting-down")
        world = context.world
        world.loop.at(5.0, lambda: world.publish_instance_state(node, "terminated"))


def inject_holder_dies(context: FaultContext) -> Undo | None:
    """Cut the holder's power, sometimes permanently if the cluster can serve without it."""
    node = get_holder(context)
    context.world.observer.mark_disturbed(node)
    if not node.powered:
        return None
    if context.fault.amount < 0.5 and context.cluster.can_serve_without(node):
        power_off_permanently(context, node, publish_events=context.fault.amount < 0.25)
        return None
    node.cut_power()
    return lambda: None if node.powered or node.stays_off else node.boot()


def inject_all_but_one_die(context: FaultContext) -> Undo | None:
    """Cut the power of all nodes but one, which may lose quorum, and throttle one EC2 call."""
    nodes = [node for node in context.cluster.nodes if node.powered and node is not context.node]
    context.world.region.ec2.calls_to_throttle = 1
    for node in nodes:
        context.world.observer.mark_disturbed(node)
        node.cut_power()

    def undo() -> None:
        context.world.region.ec2.calls_to_throttle = 0
        for node in nodes:
            if not node.powered and not node.stays_off:
                node.boot()

    return undo


def inject_request_target_dies(context: FaultContext) -> Undo | None:
    """Request a failover, then cut the target's power, permanently if the cluster allows it."""
    world, node = context.world, context.node
    world.operator_failover(context.cluster, node, force=False)

    def cut_power() -> None:
        world.observer.mark_disturbed(node)
        if context.cluster.can_serve_without(node):
            power_off_permanently(context, node, publish_events=context.fault.amount < 0.3)
        elif node.powered:
            node.cut_power()

    context.call_later(0.3 + 5.0 * context.fault.amount, cut_power)
    return lambda: None if node.powered or node.stays_off else node.boot()


def inject_two_requests(context: FaultContext) -> Undo | None:
    """Request two failovers to different nodes within 3 s."""
    world, cluster = context.world, context.cluster
    world.operator_failover(cluster, context.node, force=False)
    other = cluster.nodes[(context.fault.node + 1) % len(cluster.nodes)]
    seconds = 0.2 + 2.8 * context.fault.amount
    context.call_later(seconds, lambda: world.operator_failover(cluster, other, force=False))
    # Slow down EC2, so that the first move is still in progress when the second request arrives.
    world.error_rates.begin("ec2_slow", 1.0)
    return lambda: world.error_rates.end("ec2_slow", 1.0)


def increment_setting(context: FaultContext, counter: Counter[Any], *keys: Any) -> Undo:
    """Apply a Pacemaker setting to the given keys, and return a function that reverts it."""
    pacemaker = context.cluster.pacemaker
    counter.update(keys)
    pacemaker.on_configuration_changed()

    def undo() -> None:
        for key in keys:
            counter[key] = max(0, counter[key] - 1)
        pacemaker.on_configuration_changed()

    return undo


def inject_unmanaged(context: FaultContext) -> Undo | None:
    """Make a resource unmanaged in Pacemaker."""
    configuration = context.cluster.pacemaker.configuration
    return increment_setting(
        context, configuration.unmanaged, context.world.rng.choice(context.node.resources)
    )


def inject_maintenance(context: FaultContext) -> Undo | None:
    """Put the cluster into Pacemaker's maintenance mode."""
    pacemaker = context.cluster.pacemaker
    pacemaker.configuration.maintenance += 1
    pacemaker.on_configuration_changed()

    def undo() -> None:
        pacemaker.configuration.maintenance = max(0, pacemaker.configuration.maintenance - 1)
        pacemaker.on_configuration_changed()

    return undo


def inject_standby(context: FaultContext) -> Undo | None:
    """Put one node, or sometimes all nodes, into standby mode."""
    affects_all = context.fault.amount < 0.2
    names = context.cluster.pacemaker.names if affects_all else [context.node.name]
    return increment_setting(context, context.cluster.pacemaker.configuration.standby, *names)


def inject_ban(context: FaultContext) -> Undo | None:
    """Ban a resource from a node. Sometimes the operator forgets to remove the constraint."""
    cluster = context.cluster
    resource = context.world.rng.choice(context.node.resources)
    is_permanent = context.fault.amount < 0.3 and cluster.can_serve_without(context.node)
    undo = increment_setting(
        context, cluster.pacemaker.configuration.bans, (resource, context.node.name)
    )
    if is_permanent:
        cluster.banned_nodes.add(context.node.name)
    return None if is_permanent else undo


def inject_red_health(context: FaultContext) -> Undo | None:
    """Set a node's health attribute to red."""
    return increment_setting(
        context, context.cluster.pacemaker.configuration.unhealthy, context.node.name
    )


def _misconfigure_agent(context: FaultContext, **wrong_settings: Any) -> Undo | None:
    """Restart an agent with wrong settings, and return a function that restores the old ones."""
    node = context.node
    original_settings = {name: getattr(node, name) for name in wrong_settings}

    def apply_settings(settings: dict[str, Any]) -> None:
        for name, value in settings.items():
            setattr(node, name, value)
        restart_when_thawed()

    def restart_when_thawed() -> None:
        context.world.observer.mark_disturbed(node)
        if node.powered and node.peer.process.frozen:
            context.world.loop.at(0.5, restart_when_thawed)
        elif node.powered:
            node.restart_agent(cleanly=True)

    already_wrong = any(original_settings[name] == value for name, value in wrong_settings.items())
    if not node.powered or node.stays_off or already_wrong:
        return None
    apply_settings(wrong_settings)
    return lambda: apply_settings(original_settings)


def inject_wrong_resource_names(context: FaultContext) -> Undo | None:
    """Restart an agent with settings that list none of the cluster's resources.

    The operator who fixes the settings also cleans up the failed actions, because the agent cleans
    up only the failures that it caused.
    """
    node, undo = context.node, _misconfigure_agent(context, watched=("nothing",))
    ended: list[bool] = []

    def fix_settings() -> None:
        ended.append(True)
        if undo:
            undo()
        clean_up()

    def clean_up() -> None:
        if node.peer.stack != "up":
            if not node.stays_off:
                context.world.loop.at(0.5, clean_up)
            return
        for resource in node.resources:
            _clear_move_constraints(context, resource)
            context.cluster.pacemaker.clean_up(node.peer, resource, node.name)

    peers = [n for n in context.cluster.nodes if n is not node and n.powered]
    if undo and peers and node.peer.stack == "up":
        # Meanwhile, an operator moves the resources with Pacemaker, as is usual in maintenance.
        pacemaker, target = context.cluster.pacemaker, peers[0].name

        def move() -> None:
            for resource in node.resources if not ended else ():
                pacemaker.move(node.peer, resource, target, 60.0)

        context.call_later(10.0, move)
    return fix_settings if undo else None


def _clear_move_constraints(context: FaultContext, resource: str) -> None:
    """Remove a move constraint from every node's CIB, because any CIB may win the next join."""
    for node in context.cluster.nodes:
        node.peer.partition.cib.move_constraints.pop(resource, None)


def inject_duplicate_name(context: FaultContext) -> Undo | None:
    """Make a node report another node's name, and request a failover to each of the two."""
    nodes = context.cluster.nodes
    other = nodes[(context.fault.node + 1) % len(nodes)]
    world, cluster = context.world, context.cluster
    for node in (other, context.node):
        seconds = 4.0 + 6.0 * world.rng.random()
        context.call_later(seconds, lambda n=node: world.operator_failover(cluster, n, force=False))  # type: ignore[misc]
    return _misconfigure_agent(context, reported_name=other.name)


def inject_reboot(context: FaultContext) -> Undo | None:
    """Reboot a node, stopping its services in the sequence that the agent's unit file defines."""
    node = context.node
    if not node.powered or node.peer.stack != "up":
        return None
    context.world.observer.on_reboot(node)
    if not agent_outlives_pacemaker() and node.agent:
        node.agent.kill()
    context.cluster.pacemaker.stop(node.peer)
    loop = context.world.loop
    loop.at(4.0, lambda: node.cut_power() if node.powered else None)

    def power_on() -> None:
        if not node.powered and not node.stays_off:
            node.boot()

    # The delay lets the node power off first, even if the fault is very short.
    return lambda: loop.at(4.5, power_on)


@functools.lru_cache(maxsize=1)
def agent_outlives_pacemaker() -> bool:
    """Return True if the shipped unit file makes systemd stop the agent after Pacemaker."""
    lines = AGENT_UNIT_FILE.read_text(encoding="utf-8").splitlines()
    return any(line.startswith("Before=") and "pacemaker.service" in line for line in lines)


def inject_join(context: FaultContext) -> Undo | None:
    """Add a new node to the cluster."""
    new_node = next(
        (n for n in context.cluster.nodes if n.name in context.cluster.late_joiners), None
    )
    if new_node is None:
        return None
    cluster = context.cluster
    cluster.late_joiners.discard(new_node.name)
    cluster.pacemaker.configuration.names.append(new_node.name)
    context.world.region.ec2.untagged.discard(new_node.instance_id)
    new_node.stays_off = False
    new_node.boot()
    cluster.pacemaker.on_configuration_changed()
    return None


def inject_quorum_device(context: FaultContext) -> Undo | None:
    """Add corosync-qdevice to a two-node cluster, and remove it again in half of the cases."""
    pacemaker = context.cluster.pacemaker
    if pacemaker.configuration.device or len(pacemaker.configuration.names) > 2:
        return None
    pacemaker.configuration.device = True
    pacemaker.on_configuration_changed()

    def undo() -> None:
        pacemaker.configuration.device = False
        pacemaker.on_configuration_changed()

    return undo if context.fault.amount < 0.5 else None
