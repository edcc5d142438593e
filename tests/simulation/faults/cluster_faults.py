"""What faults do to a cluster's own tools, its configuration, and its nodes for good."""

from __future__ import annotations

import functools
from collections import Counter
from collections.abc import Callable
from typing import Any

from tests import ROOT
from tests.simulation.faults.basic_faults import FaultContext, Injector, Undo, disconnect_pairs
from tests.simulation.invariants import queries
from tests.simulation.model.node import Node

UNIT = ROOT / "node_agent/systemd/eip-agent.service"
TOOL_FAILURE_MODES = ("hangs", "fails", "not_connected")


def get_holder(context: FaultContext, resource: str = "") -> Node:
    """The node that this or the first address is granted to, else the one that the fault names."""
    cluster, resource = context.cluster, resource or context.node.resources[0]
    address = queries.get_address(context.world.observer, cluster.cluster_id, resource)
    return next((n for n in cluster.nodes if n.instance_id == address.holder), context.node)


def break_tool(node: Node, command: str, mode: str) -> Callable[[], None]:
    """A command does not do its work on a node; returns what ends it."""
    node.tool_failures.setdefault(command, []).append(mode)

    def end() -> None:
        if mode in node.tool_failures.get(command, []):
            node.tool_failures[command].remove(mode)

    return end


def make_tool_failure_injector(
    command: str, modes: tuple[str, ...] = TOOL_FAILURE_MODES
) -> Injector:
    """A command fails or hangs, at once or again and again, on the holder or on another node."""

    def begin(context: FaultContext) -> Undo | None:
        rng, loop = context.world.rng, context.world.loop
        node = get_holder(context) if context.fault.amount < 0.5 else context.node
        mode, again = rng.choice(modes), rng.random() < 0.5
        over: list[bool] = []
        ends = [break_tool(node, command, mode)]

        def flip() -> None:
            if over:
                return
            if ends:
                ends.pop()()
            else:
                ends.append(break_tool(node, command, mode))
            loop.at(rng.uniform(0.5, 6.0), flip)

        if again:
            loop.at(rng.uniform(0.5, 6.0), flip)

        def end() -> None:
            over.append(True)
            if ends:
                ends.pop()()

        return end

    begin.__doc__ = f"{command} cannot be run, hangs, or answers nothing."
    return begin


def inject_partition_without_crm_mon(context: FaultContext) -> Undo | None:
    """The nodes are split, and on one of them `crm_mon` does not answer for a while."""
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
    """The holder loses power, and `crm_mon` does not answer on the others."""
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
    """A node loses power for good; EC2 may say that it is terminated."""
    power_off_permanently(context, context.node, told=context.fault.amount < 0.5)
    return None


def power_off_permanently(context: FaultContext, node: Node, *, told: bool) -> None:
    """A node loses power and stays off, unless its cluster can lose no more; EC2 may say so."""
    if not node.powered or not context.cluster.can_serve_without(node):
        return
    node.cut_power()
    node.stays_off = True
    if told:
        context.world.publish_instance_state(node, "shutting-down")
        world = context.world
        world.loop.at(5.0, lambda: world.publish_instance_state(node, "terminated"))


def inject_holder_dies(context: FaultContext) -> Undo | None:
    """The holder loses power, for good if the cluster can do without it."""
    node = get_holder(context)
    context.world.observer.mark_disturbed(node)
    if not node.powered:
        return None
    if context.fault.amount < 0.5 and context.cluster.can_serve_without(node):
        power_off_permanently(context, node, told=context.fault.amount < 0.25)
        return None
    node.cut_power()
    return lambda: None if node.powered or node.stays_off else node.boot()


def inject_all_but_one_die(context: FaultContext) -> Undo | None:
    """One node is left, which has no quorum where that is real, and EC2 refuses once."""
    nodes = [node for node in context.cluster.nodes if node.powered and node is not context.node]
    context.world.region.ec2.calls_to_throttle = 1
    for node in nodes:
        context.world.observer.mark_disturbed(node)
        node.cut_power()

    def end() -> None:
        context.world.region.ec2.calls_to_throttle = 0
        for node in nodes:
            if not node.powered and not node.stays_off:
                node.boot()

    return end


def inject_request_target_dies(context: FaultContext) -> Undo | None:
    """An operator sends an address to a node that dies a moment later, for good if it may."""
    world, node = context.world, context.node
    world.operator_failover(context.cluster, node, force=False)

    def dies() -> None:
        world.observer.mark_disturbed(node)
        if context.cluster.can_serve_without(node):
            power_off_permanently(context, node, told=context.fault.amount < 0.3)
        elif node.powered:
            node.cut_power()

    context.call_later(0.3 + 5.0 * context.fault.amount, dies)
    return lambda: None if node.powered or node.stays_off else node.boot()


def inject_two_requests(context: FaultContext) -> Undo | None:
    """Two operators, or one who thinks again: two orders close together."""
    world, cluster = context.world, context.cluster
    world.operator_failover(cluster, context.node, force=False)
    other = cluster.nodes[(context.fault.node + 1) % len(cluster.nodes)]
    seconds = 0.2 + 2.8 * context.fault.amount
    context.call_later(seconds, lambda: world.operator_failover(cluster, other, force=False))
    # A call of the first order is under way when the second one comes.
    world.error_rates.begin("ec2_slow", 1.0)
    return lambda: world.error_rates.end("ec2_slow", 1.0)


def increment_setting(context: FaultContext, counter: Counter[Any], *keys: Any) -> Undo:
    """Puts something into the configuration; returns what takes it away."""
    pacemaker = context.cluster.pacemaker
    counter.update(keys)
    pacemaker.on_configuration_changed()

    def end() -> None:
        for key in keys:
            counter[key] = max(0, counter[key] - 1)
        pacemaker.on_configuration_changed()

    return end


def inject_unmanaged(context: FaultContext) -> Undo | None:
    """An operator has Pacemaker leave a resource alone."""
    configuration = context.cluster.pacemaker.configuration
    return increment_setting(
        context, configuration.unmanaged, context.world.rng.choice(context.node.resources)
    )


def inject_maintenance(context: FaultContext) -> Undo | None:
    """An operator has Pacemaker leave everything alone."""
    pacemaker = context.cluster.pacemaker
    pacemaker.configuration.maintenance += 1
    pacemaker.on_configuration_changed()

    def end() -> None:
        pacemaker.configuration.maintenance = max(0, pacemaker.configuration.maintenance - 1)
        pacemaker.on_configuration_changed()

    return end


def inject_standby(context: FaultContext) -> Undo | None:
    """An operator puts a node on standby, or all of them."""
    every = context.fault.amount < 0.2
    names = context.cluster.pacemaker.names if every else [context.node.name]
    return increment_setting(context, context.cluster.pacemaker.configuration.standby, *names)


def inject_ban(context: FaultContext) -> Undo | None:
    """A location constraint keeps a resource off a node; some are forgotten there."""
    cluster = context.cluster
    resource = context.world.rng.choice(context.node.resources)
    stays = context.fault.amount < 0.3 and cluster.can_serve_without(context.node)
    end = increment_setting(
        context, cluster.pacemaker.configuration.bans, (resource, context.node.name)
    )
    if stays:
        cluster.banned_nodes.add(context.node.name)
    return None if stays else end


def inject_failed_health_check(context: FaultContext) -> Undo | None:
    """A health check takes a node out of service."""
    end = increment_setting(
        context, context.cluster.pacemaker.configuration.unhealthy, context.node.name
    )

    def recover() -> None:
        end()
        context.world.observer.recovered_at[context.node.instance_id] = context.world.observer.now

    return recover


def _with_settings(context: FaultContext, **wrong: Any) -> Undo | None:
    """An agent runs with wrong settings until somebody puts them right."""
    node = context.node
    right = {name: getattr(node, name) for name in wrong}

    def restart(settings: dict[str, Any]) -> None:
        for name, value in settings.items():
            setattr(node, name, value)
        take_effect()

    def take_effect() -> None:
        context.world.observer.mark_disturbed(node)
        if node.powered and node.peer.process.frozen:
            context.world.loop.at(0.5, take_effect)
        elif node.powered:
            node.restart_agent(cleanly=True)

    already_wrong = any(right[name] == value for name, value in wrong.items())
    if not node.powered or node.stays_off or already_wrong:
        return None
    restart(wrong)
    return lambda: restart(right)


def inject_wrong_resource_names(context: FaultContext) -> Undo | None:
    """An agent is restarted with settings that do not name the resources.

    Whoever puts them right cleans up what failed by it: the agent did not cause it.
    """
    node, end = context.node, _with_settings(context, watched=("nothing",))
    over: list[bool] = []

    def right() -> None:
        over.append(True)
        if end:
            end()
        tidy()

    def tidy() -> None:
        if node.peer.stack != "up":
            if not node.stays_off:
                context.world.loop.at(0.5, tidy)
            return
        for resource in node.resources:
            _clear_everywhere(context, resource)
            context.cluster.pacemaker.clean_up(node.peer, resource, node.name)

    moved = [n for n in context.cluster.nodes if n is not node and n.powered]
    if end and moved and node.peer.stack == "up":
        # Somebody has Pacemaker move the resources meanwhile, as in any maintenance.
        pacemaker, target = context.cluster.pacemaker, moved[0].name

        def move() -> None:
            for resource in node.resources if not over else ():
                pacemaker.move(node.peer, resource, target, 60.0)

        context.call_later(10.0, move)
    return right if end else None


def _clear_everywhere(context: FaultContext, resource: str) -> None:
    """Takes a move back in each node's CIB: any of them may win the next join."""
    for node in context.cluster.nodes:
        node.peer.partition.cib.move_constraints.pop(resource, None)


def inject_duplicate_name(context: FaultContext) -> Undo | None:
    """A node says that its name is another one's."""
    nodes = context.cluster.nodes
    other = nodes[(context.fault.node + 1) % len(nodes)]
    world, cluster = context.world, context.cluster
    for node in (other, context.node):
        seconds = 4.0 + 6.0 * world.rng.random()
        context.call_later(seconds, lambda n=node: world.operator_failover(cluster, n, force=False))  # type: ignore[misc]
    return _with_settings(context, reported_name=other.name)


def inject_reboot(context: FaultContext) -> Undo | None:
    """A node is rebooted: systemd stops its units in the order that the agent's unit asks for."""
    node = context.node
    if not node.powered or node.peer.stack != "up":
        return None
    context.world.observer.on_reboot(node)
    if not agent_outlives_pacemaker() and node.agent:
        node.agent.kill()
    context.cluster.pacemaker.stop(node.peer)
    loop = context.world.loop
    loop.at(4.0, lambda: node.cut_power() if node.powered else None)

    def on() -> None:
        if not node.powered and not node.stays_off:
            node.boot()

    # It goes down first, however short the fault is.
    return lambda: loop.at(4.5, on)


@functools.lru_cache(maxsize=1)
def agent_outlives_pacemaker() -> bool:
    """Whether the shipped unit is ordered before Pacemaker's, so that it is stopped after it."""
    lines = UNIT.read_text(encoding="utf-8").splitlines()
    return any(line.startswith("Before=") and "pacemaker.service" in line for line in lines)


def inject_join(context: FaultContext) -> Undo | None:
    """A node that was not there before joins the cluster."""
    spare = next((n for n in context.cluster.nodes if n.name in context.cluster.late_joiners), None)
    if spare is None:
        return None
    cluster = context.cluster
    cluster.late_joiners.discard(spare.name)
    cluster.pacemaker.configuration.names.append(spare.name)
    context.world.region.ec2.untagged.discard(spare.instance_id)
    spare.stays_off = False
    spare.boot()
    cluster.pacemaker.on_configuration_changed()
    return None


def inject_quorum_device(context: FaultContext) -> Undo | None:
    """A quorum device is added to two nodes, and some are taken away again."""
    pacemaker = context.cluster.pacemaker
    if pacemaker.configuration.device or len(pacemaker.configuration.names) > 2:
        return None
    pacemaker.configuration.device = True
    pacemaker.on_configuration_changed()

    def end() -> None:
        pacemaker.configuration.device = False
        pacemaker.on_configuration_changed()

    return end if context.fault.amount < 0.5 else None
