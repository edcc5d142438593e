"""AWS outages, wrong tags, loss of the state table, forged reports and route table faults."""

from __future__ import annotations

import dataclasses

from eip_contract.validation import MAX_COUNTER

from tests.simulation.faults.basic_faults import FaultContext, Injector, Undo

FLOOD_INTERVAL_SECONDS = 0.25


def make_outage_injector(*kinds: str) -> Injector:
    """Return an injector that makes every call fail with the given kinds of errors."""

    def inject(context: FaultContext) -> Undo | None:
        error_rates = context.world.error_rates
        for kind in kinds:
            error_rates.begin(kind, 1.0)

        def undo() -> None:
            for kind in kinds:
                error_rates.end(kind, 1.0)

        return undo

    return inject


def _restart_agents(context: FaultContext) -> None:
    for node in context.cluster.nodes:
        if node.powered and not node.peer.process.frozen:
            node.restart_agent(cleanly=True)


def inject_added_address(context: FaultContext) -> Undo | None:
    """Tag a second floating IP for the cluster, and then add its resource to Pacemaker.

    The operator restarts the agents either immediately or after a delay.
    """
    ec2, cluster = context.world.region.ec2, context.cluster
    cluster_addresses = {
        i: a for i, (owner, a) in ec2.addresses.items() if owner == cluster.cluster_id
    }
    untagged_ids = [i for i in cluster_addresses if i in ec2.untagged]
    if not untagged_ids:
        return None
    ec2.untagged.difference_update(untagged_ids)
    seconds = 0.0 if context.fault.amount < 0.7 else 20.0
    resource = cluster_addresses[untagged_ids[0]].resource
    context.call_later(seconds, lambda: _restart_agents(context))

    def configure() -> None:
        cluster.pacemaker.configuration.absent.discard(resource)
        cluster.pacemaker.on_configuration_changed()

    context.call_later(seconds + 8.0, configure)
    return None


def inject_wrong_resource_tag(context: FaultContext) -> Undo | None:
    """Put a wrong resource name into a floating IP's tag until the fault ends."""
    ec2, cluster_id = context.world.region.ec2, context.cluster.cluster_id
    cluster_addresses = [i for i, (owner, _) in ec2.addresses.items() if owner == cluster_id]
    allocation_id = cluster_addresses[int(context.fault.amount * len(cluster_addresses))]
    address = ec2.addresses[allocation_id][1]
    if address.resource not in context.node.resources or allocation_id in ec2.untagged:
        return None
    wrong = dataclasses.replace(address, resource=f"{address.resource}-old")
    ec2.retagged[allocation_id] = wrong
    restarts = context.fault.amount < 0.7
    if restarts:
        _restart_agents(context)

    def undo() -> None:
        ec2.retagged.pop(allocation_id, None)
        if restarts:
            _restart_agents(context)

    return undo


def inject_untag_node(context: FaultContext) -> Undo | None:
    """Remove or mistype a node's cluster tag until the fault ends. The agent may also restart."""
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

    def undo() -> None:
        context.world.observer.on_tag_restored(node)
        context.world.region.ec2.wrong_cluster_tags.pop(node.instance_id, None)
        untagged.discard(node.instance_id)
        if restarts and node.powered and not node.peer.process.frozen:
            node.restart_agent(cleanly=True)

    return undo


def inject_new_table(context: FaultContext) -> Undo | None:
    """Replace the state table with an empty one, as after data loss or a new deployment."""
    context.world.region.replace_table()
    return None


def inject_forged_counter(context: FaultContext) -> Undo | None:
    """Use a node's credentials to forge one report with the maximum counter values."""
    node = context.node
    last_report = node.agent.last_report if node.agent else None
    if last_report is not None:
        forged = dataclasses.replace(last_report, incarnation=MAX_COUNTER, seq=MAX_COUNTER)
        context.world.region.report(forged)
    return None


def inject_flood(context: FaultContext) -> Undo | None:
    """Use a node's credentials to forge reports, each with a new cluster ID or incarnation."""
    node, world = context.node, context.world
    ended: list[bool] = []
    count = [0]

    def send_report() -> None:
        last_report = node.agent.last_report if node.agent else None
        if ended:
            return
        if last_report is not None and node.powered:
            count[0] += 1
            changes = (
                {"cluster_id": f"other-{count[0]}"}
                if context.fault.amount < 0.5
                else {"incarnation": last_report.incarnation + count[0], "seq": 0}
            )
            world.region.report(dataclasses.replace(last_report, **changes))
        world.loop.at(FLOOD_INTERVAL_SECONDS, send_report)

    send_report()

    # The arbiter treats the agent's real reports as outdated until the agent reads the forged
    # incarnation from the state and continues with a higher one.
    return lambda: ended.append(True)


def inject_unverified_instance(context: FaultContext) -> None:
    """Launch an unverified instance, which keeps running until the end of the run."""
    (unverified,) = context.world.unverified
    node = unverified.node(context.fault)
    context.world.region.ec2.untagged.discard(node.instance_id)
    node.boot()


# Faults of an overlay IP's route tables.

ROUTE_DELETION_PROBABILITY = 0.3


def _choose_route_table(context: FaultContext) -> tuple[str, str] | None:
    """Return the IDs of a route table and its overlay IP, or None if the cluster has none."""
    tables = context.world.region.routes.list_tables(context.cluster.cluster_id)
    return tables[int(context.fault.amount * 997) % len(tables)] if tables else None


def inject_table_refused(context: FaultContext) -> Undo | None:
    """Make EC2 reject all changes to one route table, as if the IAM policy omitted the table."""
    routes, loop, table = (
        context.world.region.routes,
        context.world.loop,
        _choose_route_table(context),
    )
    if table is None:
        return None
    table_id, _ = table
    context.world.log(f"EC2 now rejects changes to {table_id}")
    routes.forbid(loop.now, table_id)
    return lambda: routes.allow(loop.now, table_id)


def inject_manual_route_change(context: FaultContext) -> Undo | None:
    """Point the route in one table to another node, or delete it, bypassing the arbiter."""
    world, table = context.world, _choose_route_table(context)
    if table is None:
        return None
    table_id, allocation_id = table
    target = "" if context.fault.amount < ROUTE_DELETION_PROBABILITY else context.node.interface_id
    world.log(f"manual route change in {table_id}: {target or 'deleted'}")
    lag = world.rng.uniform(0.2, world.region.metadata_lag_seconds)
    world.region.routes.set_route_manually(world.loop.now, table_id, allocation_id, target, lag=lag)
    return None
