"""No healthy standby waits while the service is down: during lasting faults, and after any run."""

from __future__ import annotations

from typing import TYPE_CHECKING

from simulation import liveness, truth

if TYPE_CHECKING:
    from simulation.node import Node
    from simulation.watch import Watch
    from simulation.world import SimulatedCluster

MOST_SECONDS = 30.0
TOLD_SECONDS = 15.0
MAPPING_SECONDS = 20.0
"""So long a move may cut a node's only way to AWS. Meanwhile it is no node that could serve."""


def serves(watch: Watch, node: Node) -> bool:
    """Whether a node runs all resources, and EC2 has their addresses there."""
    cluster = watch.cluster_of(node)
    return all(
        truth.runs(node, resource) and not truth.is_elsewhere(watch, cluster, resource, [node])
        for resource in node.resources
    )


def could_serve(watch: Watch, node: Node, resource: str) -> bool:
    """Whether neither Pacemaker, nor EC2, nor an operator keeps a resource from a healthy node."""
    return liveness.hears(node) and may_serve(watch, node, resource)


def may_serve(watch: Watch, node: Node, resource: str) -> bool:
    """The same, whether or not the node reaches AWS now."""
    pacemaker, ec2, side = node.cluster, watch.world.region.ec2, node.peer.side
    configuration = pacemaker.configuration
    return (
        node.powered
        and not any(node.troubles.values())
        and configuration.manages(resource)
        and not configuration.forbids(resource, node.name)
        and (not configuration.strict or pacemaker.quorate(side))
        and not ec2.refused[node.interface_id]
        and not ec2.instances[node.instance_id].node.nofailover
        and not watch.is_paused(watch.cluster_of(node))
    )


class Unserved:
    """For how long a cluster has had no service and no new fault, though a node could serve."""

    def __init__(self, watch: Watch, cluster: SimulatedCluster) -> None:
        self._watch, self._cluster, self._since = watch, cluster, 0.0

    def look(self) -> None:
        """One look."""
        watch, nodes = self._watch, self._cluster.nodes
        fit = [n.name for n in nodes if all(could_serve(watch, n, r) for r in n.resources)]
        if not fit or not watch.faults or any(serves(watch, node) for node in nodes):
            self._since = watch.now
        elif watch.now - max(self._since, watch.faults[-1].at) > MOST_SECONDS:
            self._since = float("inf")
            why = "; ".join(liveness.reasons(watch, self._cluster, nodes[0].resources[-1]))
            watch.violate(f"somebody_serves: nobody does, though {fit} could: {why}")


def hopeless_start_is_told(watch: Watch, node: Node, resource: str) -> str | None:
    """A start that a pause keeps from the address does not wait out its time."""
    began = watch.starts[node.instance_id, resource]
    since = max(began, watch.paused_from.get(node.cluster_id, watch.now))
    is_holder = truth.address_of(watch, node.cluster_id, resource).holder == node.instance_id
    is_heard = liveness.hears(node) and watch.disturbed.get(node.instance_id, 0.0) < since
    if (
        watch.world.setup.lasting
        and is_heard
        and not is_holder
        and watch.now - since > TOLD_SECONDS
    ):
        return f"{node.key} waited {watch.now - since:.0f} s for {resource} in a paused cluster"
    return None


def next_failover_works(watch: Watch) -> str | None:
    """Once all is well, the active node of the first cluster dies, and another one serves."""
    cluster, resource = watch.world.clusters[0], "eip"
    active = next((node for node in cluster.nodes if truth.runs(node, resource)), None)
    others = [node for node in cluster.nodes if node is not active]
    if not active or not cluster.may_lose(active) or not liveness.is_whole(watch, cluster):
        return None
    if not any(could_serve(watch, node, resource) for node in others):
        return None
    watch.world.tell(f"FAULT the next failover: {active.key} loses its power")
    watch.world.watch.disturb(active)
    active.cut_power()
    end, last = watch.now + MOST_SECONDS, watch.now + MOST_SECONDS + MAPPING_SECONDS
    while watch.now < min(end, last):
        watch.world.loop.run_until(watch.now + 1.0)
        if truth.is_served(watch, cluster, resource):
            return None
        if not any(map(liveness.hears, others)):
            end += 1.0
    return f"nobody took over from {active.key}: " + "; ".join(
        liveness.reasons(watch, cluster, resource)
    )
