"""Invariants that the service does not stay down while a standby node could take over.

They are checked during persistent faults, and with a final failover at the end of each run.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from tests.simulation.invariants import liveness, queries
from tools.lab.limits import Allowance, Limit

if TYPE_CHECKING:
    from tests.simulation.invariants.observer import Observer
    from tests.simulation.model.node import Node
    from tests.simulation.world import SimulatedCluster


def is_serving(observer: Observer, node: Node) -> bool:
    """Return True if a node runs all resources and has all of their IPs."""
    cluster = observer.get_cluster(node)
    return all(
        queries.is_running(node, resource)
        and not queries.is_elsewhere(observer, cluster, resource, [node])
        for resource in node.resources
    )


def can_serve(observer: Observer, node: Node, resource: str) -> bool:
    """Return True if a node is healthy, can reach the arbiter, and may run the resource."""
    return liveness.can_reach_arbiter(node) and is_eligible(observer, node, resource)


def is_eligible(observer: Observer, node: Node, resource: str) -> bool:
    """Return True unless a node is off, or Pacemaker, EC2 or an operator rules it out."""
    pacemaker, ec2, partition = node.cluster, observer.world.region.ec2, node.peer.partition
    configuration = pacemaker.configuration
    return (
        node.powered
        and not any(node.tool_failures.values())
        and configuration.manages(resource)
        and not configuration.forbids(resource, node.name)
        and (not configuration.requires_quorum or pacemaker.quorate(partition))
        and not ec2.refused[node.interface_id]
    )


class DowntimeChecker:
    """Limits the downtime after the most recent fault, while any node is able to serve."""

    def __init__(self, observer: Observer, cluster: SimulatedCluster) -> None:
        self._observer, self._cluster, self._since = observer, cluster, 0.0

    def sample(self) -> None:
        """Record a violation if the service has now been down for too long."""
        observer, nodes = self._observer, self._cluster.nodes
        eligible = [n.name for n in nodes if all(can_serve(observer, n, r) for r in n.resources)]
        if not eligible or not observer.faults or any(is_serving(observer, node) for node in nodes):
            self._since = observer.now
            return
        observer.mark_applied("service_during_faults")
        if observer.allowances.evaluate(self._check_downtime):
            self._since = float("inf")
            details = "; ".join(
                liveness.explain_outage(observer, self._cluster, nodes[0].resources[-1])
            )
            observer.record_violation(
                f"service_during_faults: no node is serving, although {eligible} could: {details}"
            )

    def _check_downtime(self) -> list[str]:
        observer, limit = self._observer, Limit.SERVICE_DURING_FAULTS.seconds
        since = max(self._since, observer.faults[-1].at)
        return ["missed"] if observer.now - since > limit else []


def run_final_failover(observer: Observer) -> None:
    """Cut the power of the first cluster's active node, and check that another node serves."""
    cluster, resource = observer.world.clusters[0], "eip"
    active = next((node for node in cluster.nodes if queries.is_running(node, resource)), None)
    others = [node for node in cluster.nodes if node is not active]
    if (
        not active
        or not cluster.can_serve_without(active)
        or not liveness.is_cluster_ready(observer, cluster)
    ):
        return
    if not any(can_serve(observer, node, resource) for node in others):
        return
    observer.mark_applied("final_failover_works")
    observer.world.log(f"FAULT final failover: {active.key} loses power")
    observer.world.observer.mark_disturbed(active)
    active.cut_power()
    limit, started_at = Limit.SERVICE_DURING_FAULTS.seconds, observer.now
    waited = reconnect_seconds = 0
    while waited < limit + min(reconnect_seconds, Allowance.MOVE_CUTS_PATH.seconds):
        observer.world.loop.run_until(observer.now + 1.0)
        waited += 1
        if queries.is_served(observer, cluster, resource):
            observer.allowances.used.update(
                [Allowance.MOVE_CUTS_PATH.key] if waited > limit else []
            )
            return
        if not any(map(liveness.can_reach_arbiter, others)):
            reconnect_seconds += any(
                _is_disconnected_by_arriving_ip(observer, node, started_at) for node in others
            )
    reasons = "; ".join(liveness.explain_outage(observer, cluster, resource))
    observer.record_violation(
        f"final_failover_works: no node took over from {active.key}: {reasons}"
    )


def _is_disconnected_by_arriving_ip(observer: Observer, node: Node, since: float) -> bool:
    """Return True if the node's only problem is an Elastic IP that arrived after `since`.

    EC2 then releases the node's own public address, and the agent must reconnect afterward.
    """
    ec2 = observer.world.region.ec2
    has_new_ip = any(
        ip_change.at > since
        and ip_change.after is not None
        and ip_change.after.interface_id == node.interface_id
        and ec2.locate(ip_change.allocation_id) == ip_change.after
        for ip_change in ec2.journal
    )
    is_reconnecting = (
        not node.aws_disconnections
        and observer.now < node.reconnects_at + Limit.PATH_RECONNECT.seconds
    )
    return has_new_ip and is_reconnecting and liveness.is_node_up(node)
