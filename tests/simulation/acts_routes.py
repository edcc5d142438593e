"""What befalls the route tables of an overlay address."""

from __future__ import annotations

from tests.simulation.acts import End, Scene

DELETED = 0.3


def _table(scene: Scene) -> tuple[str, str] | None:
    """One table of the cluster's addresses, and the address; None without any."""
    there = scene.world.region.routes.of(scene.cluster.cluster_id)
    return there[int(scene.fault.amount * 997) % len(there)] if there else None


def table_refused(scene: Scene) -> End | None:
    """EC2 refuses each change of one table, as a policy without it has it."""
    routes, loop, found = scene.world.region.routes, scene.world.loop, _table(scene)
    if found is None:
        return None
    table_id, _ = found
    scene.world.tell(f"changes of {table_id} are refused")
    routes.forbid(loop.now, table_id)
    return lambda: routes.allow(loop.now, table_id)


def route_by_hand(scene: Scene) -> End | None:
    """Somebody leads one table to another node, or deletes its route."""
    world, found = scene.world, _table(scene)
    if found is None:
        return None
    table_id, allocation_id = found
    to = "" if scene.fault.amount < DELETED else scene.node.interface_id
    world.tell(f"somebody leads {table_id} to {to or 'nowhere'}")
    lag = world.rng.uniform(0.2, world.region.metadata_lag_seconds)
    world.region.routes.lead_by_hand(world.loop.now, table_id, allocation_id, to, lag=lag)
    return None
