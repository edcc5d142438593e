"""What faults do to services for long, to tags, to the table, and by a node's own keys."""

from __future__ import annotations

import dataclasses

from eip_contract.validation import MAX_COUNTER

from tests.simulation.faults.basic_faults import FaultContext, Injector, Undo

FLOOD_SECONDS = 0.25


def make_outage_injector(*kinds: str) -> Injector:
    """Services answer nothing at all."""

    def begin(context: FaultContext) -> Undo | None:
        error_rates = context.world.error_rates
        for kind in kinds:
            error_rates.begin(kind, 1.0)

        def end() -> None:
            for kind in kinds:
                error_rates.end(kind, 1.0)

        return end

    begin.__doc__ = f"{' and '.join(kinds)}, all the time."
    return begin


def _restart_agents(context: FaultContext) -> None:
    for node in context.cluster.nodes:
        if node.powered and not node.peer.process.frozen:
            node.restart_agent(cleanly=True)


def inject_added_address(context: FaultContext) -> Undo | None:
    """Tag a second floating IP for the cluster, and then add its resource to Pacemaker.

    The operator restarts the agents either immediately or after a delay.
    """
    ec2, cluster = context.world.region.ec2, context.cluster
    ours = {i: a for i, (owner, a) in ec2.addresses.items() if owner == cluster.cluster_id}
    later = [i for i in ours if i in ec2.untagged]
    if not later:
        return None
    ec2.untagged.difference_update(later)
    seconds = 0.0 if context.fault.amount < 0.7 else 20.0
    resource = ours[later[0]].resource
    context.call_later(seconds, lambda: _restart_agents(context))

    def configure() -> None:
        cluster.pacemaker.configuration.absent.discard(resource)
        cluster.pacemaker.on_configuration_changed()

    context.call_later(seconds + 8.0, configure)
    return None


def inject_wrong_resource_tag(context: FaultContext) -> Undo | None:
    """Somebody writes another resource's name into an address's tag, and puts it right later."""
    ec2, cluster_id = context.world.region.ec2, context.cluster.cluster_id
    ours = [i for i, (owner, _) in ec2.addresses.items() if owner == cluster_id]
    allocation_id = ours[int(context.fault.amount * len(ours))]
    address = ec2.addresses[allocation_id][1]
    if address.resource not in context.node.resources or allocation_id in ec2.untagged:
        return None
    wrong = dataclasses.replace(address, resource=f"{address.resource}-old")
    ec2.retagged[allocation_id] = wrong
    restarts = context.fault.amount < 0.7
    if restarts:
        _restart_agents(context)

    def end() -> None:
        ec2.retagged.pop(allocation_id, None)
        if restarts:
            _restart_agents(context)

    return end


def inject_untag_node(context: FaultContext) -> Undo | None:
    """A node's cluster tag is removed or mistyped for a while; its agent may be restarted."""
    node, untagged = context.node, context.world.region.ec2.untagged
    if node.stays_off or node.instance_id in untagged:
        return None
    untagged.add(node.instance_id)
    if context.world.setup.seed % 2:
        context.world.region.ec2.wrong_cluster_tags[node.instance_id] = "typo"
        context.world.observer.on_tag_removed(node)
    restarts = context.fault.amount < 0.7
    if restarts and node.powered and not node.peer.process.frozen:
        node.restart_agent(cleanly=True)

    def end() -> None:
        context.world.observer.on_tag_restored(node)
        context.world.region.ec2.wrong_cluster_tags.pop(node.instance_id, None)
        untagged.discard(node.instance_id)
        if restarts and node.powered and not node.peer.process.frozen:
            node.restart_agent(cleanly=True)

    return end


def inject_new_table(context: FaultContext) -> Undo | None:
    """The table is replaced by an empty one: another stack, or a table that was lost."""
    context.world.region.replace_table()
    return None


def inject_forged_counter(context: FaultContext) -> Undo | None:
    """Whoever has a node's keys reports once with the highest counters that there are."""
    node = context.node
    last = node.agent.last_report if node.agent else None
    if last is not None:
        forged = dataclasses.replace(last, incarnation=MAX_COUNTER, seq=MAX_COUNTER)
        context.world.region.report(forged)
    return None


def inject_flood(context: FaultContext) -> Undo | None:
    """Whoever has a node's keys names another cluster, or another start, in each report."""
    node, world = context.node, context.world
    over: list[bool] = []
    count = [0]

    def again() -> None:
        last = node.agent.last_report if node.agent else None
        if over:
            return
        if last is not None and node.powered:
            count[0] += 1
            changes = (
                {"cluster_id": f"other-{count[0]}"}
                if context.fault.amount < 0.5
                else {"incarnation": last.incarnation + count[0], "seq": 0}
            )
            world.region.report(dataclasses.replace(last, **changes))
        world.loop.at(FLOOD_SECONDS, again)

    again()

    # Its own reports are old beside the flood's, until the agent reads that and goes on above them.
    return lambda: over.append(True)


def inject_nofailover(context: FaultContext) -> Undo | None:
    """A node is tagged so. Its agent is restarted each time, which has the tag looked up."""
    node, instances = context.node, context.world.region.ec2.instances

    def tag(value: bool) -> None:
        instance = instances[node.instance_id]
        facts = dataclasses.replace(instance.node, nofailover=value)
        instances[node.instance_id] = dataclasses.replace(instance, node=facts)
        if node.powered and not node.is_frozen:
            node.restart_agent(cleanly=True)

    tag(True)
    return lambda: tag(False)


def inject_unverified_instance(context: FaultContext) -> None:
    """A stranger is launched, and stays to the end of the run."""
    (unverified,) = context.world.unverified
    node = unverified.node(context.fault)
    context.world.region.ec2.untagged.discard(node.instance_id)
    node.boot()


# What befalls the route tables of an overlay address.

DELETED = 0.3


def _table(context: FaultContext) -> tuple[str, str] | None:
    """One table of the cluster's addresses, and the address; None without any."""
    there = context.world.region.routes.list_tables(context.cluster.cluster_id)
    return there[int(context.fault.amount * 997) % len(there)] if there else None


def inject_table_refused(context: FaultContext) -> Undo | None:
    """EC2 refuses each change of one table, as a policy without it has it."""
    routes, loop, found = context.world.region.routes, context.world.loop, _table(context)
    if found is None:
        return None
    table_id, _ = found
    context.world.log(f"changes of {table_id} are refused")
    routes.forbid(loop.now, table_id)
    return lambda: routes.allow(loop.now, table_id)


def inject_manual_route_change(context: FaultContext) -> Undo | None:
    """Somebody leads one table to another node, or deletes its route."""
    world, found = context.world, _table(context)
    if found is None:
        return None
    table_id, allocation_id = found
    to = "" if context.fault.amount < DELETED else context.node.interface_id
    world.log(f"somebody leads {table_id} to {to or 'nowhere'}")
    lag = world.rng.uniform(0.2, world.region.metadata_lag_seconds)
    world.region.routes.set_route_manually(world.loop.now, table_id, allocation_id, to, lag=lag)
    return None
