"""No healthy standby waits while the service is down: during lasting faults, and after any run."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tests.simulation import liveness, truth
from tools.lab.limits import Allowance, Limit

if TYPE_CHECKING:
    from tests.simulation.node import Node
    from tests.simulation.watch import Watch
    from tests.simulation.world import SimulatedCluster

SERVES_DURING_FAULTS = f"a node serves within {Limit.SERVICE_DURING_FAULTS.seconds} s"
FINAL_FAILOVER = "the final failover works"
"""The names under which the summary counts the runs in which these checks applied."""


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
        if fit and watch.faults:
            watch.world.result.applied.add(SERVES_DURING_FAULTS)
        if not fit or not watch.faults or any(serves(watch, node) for node in nodes):
            self._since = watch.now
        elif (
            watch.now - max(self._since, watch.faults[-1].at) > Limit.SERVICE_DURING_FAULTS.seconds
        ):
            self._since = float("inf")
            why = "; ".join(liveness.reasons(watch, self._cluster, nodes[0].resources[-1]))
            watch.violate(f"somebody_serves: nobody does, though {fit} could: {why}")


def hopeless_start_is_told(watch: Watch, node: Node, resource: str) -> str | None:
    """A start that a pause keeps from the address does not wait out its time."""
    began = watch.starts[node.instance_id, resource]
    since = max(began, watch.paused_from.get(node.cluster_id, watch.now))
    is_holder = truth.address_of(watch, node.cluster_id, resource).holder == node.instance_id
    if not watch.world.setup.lasting or is_holder:
        return None
    is_heard = liveness.hears(node) and watch.disturbed.get(node.instance_id, 0.0) < since
    if watch.now - since <= Limit.PAUSED_START.seconds:
        return None
    if watch.allowances.allows(Allowance.NODE_UNREACHABLE, not is_heard):
        return None
    return f"{node.key} waited {watch.now - since:.0f} s for {resource} in a paused cluster"


def run_final_failover(watch: Watch) -> None:
    """Cut the power of the first cluster's active node, and check that another node serves."""
    cluster, resource = watch.world.clusters[0], "eip"
    active = next((node for node in cluster.nodes if truth.runs(node, resource)), None)
    others = [node for node in cluster.nodes if node is not active]
    if not active or not cluster.may_lose(active) or not liveness.is_whole(watch, cluster):
        return
    if not any(could_serve(watch, node, resource) for node in others):
        return
    watch.world.result.applied.add(FINAL_FAILOVER)
    watch.world.tell(f"FAULT the next failover: {active.key} loses its power")
    watch.world.watch.disturb(active)
    active.cut_power()
    limit, began = Limit.SERVICE_DURING_FAULTS.seconds, watch.now
    waited = cut_seconds = 0
    while waited < limit + min(cut_seconds, Allowance.MOVE_CUTS_PATH.seconds):
        watch.world.loop.run_until(watch.now + 1.0)
        waited += 1
        if truth.is_served(watch, cluster, resource):
            watch.allowances.used.update([Allowance.MOVE_CUTS_PATH.key] if waited > limit else [])
            return
        if not any(map(liveness.hears, others)):
            cut_seconds += any(_is_cut_by_arriving_ip(watch, node, began) for node in others)
    reasons = "; ".join(liveness.reasons(watch, cluster, resource))
    watch.violate(f"next_failover_works: no node took over from {active.key}: {reasons}")


def _is_cut_by_arriving_ip(watch: Watch, node: Node, since: float) -> bool:
    """Return True if the node's only problem is an Elastic IP that arrived after `since`.

    EC2 then releases the node's own public address, and the agent must reconnect afterward.
    """
    ec2 = watch.world.region.ec2
    has_new_ip = any(
        landing.at > since
        and landing.after is not None
        and landing.after.interface_id == node.interface_id
        and ec2.locate(landing.allocation_id) == landing.after
        for landing in ec2.journal
    )
    is_cut = not node.cuts_from_aws and watch.now < node.way_back_at + Limit.PATH_RECONNECT.seconds
    return has_new_ip and is_cut and liveness.is_running(node)
