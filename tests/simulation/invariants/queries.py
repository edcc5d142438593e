"""Queries about the actual state of a run, for the invariant checks and the statistics."""

from __future__ import annotations

import itertools
from collections import Counter
from typing import TYPE_CHECKING

from eip_contract.report import NodeReport

from tests.simulation.product import Address, Phase
from tools.lab.limits import Limit

if TYPE_CHECKING:
    from tests.simulation.invariants.observer import Observer
    from tests.simulation.model.node import Node
    from tests.simulation.world import SimulatedCluster


EXCLUSIVE_QUORUM_MODES = ("majority", "device")


def is_claim(report: NodeReport, resource: str) -> bool:
    """Return True if the report is a claim for the resource.

    Only Pacemaker starts a resource, so "starting" counts for a limited time even if the agent
    cannot read Pacemaker's state.
    """
    state = report.resources.get(resource)
    if state is None:
        return False
    lacks_service = state.missing_service and state.missing_service.is_fault
    if report.health_failures and state.state == "started" and lacks_service:
        return False
    if report.pacemaker.state == "unknown":
        return state.state == "starting" and state.for_ms <= 1000 * Limit.UNCONFIRMED_START.seconds
    return state.state in ("started", "starting") and report.pacemaker.state != "offline"


def has_partial_group(node: Node) -> bool:
    """Return True if a member of the resource group has failed on this node and is not running."""
    failures, group = node.peer.partition.cib.failures, node.cluster.configuration.group
    return any((each, node.name) in failures and not is_running(node, each) for each in group)


def is_running(node: Node, resource: str) -> bool:
    """Return True if the resource is actually running on this node, whatever the node reports."""
    local_state = node.peer.resources[resource]
    if local_state.survived_crash:
        return node.powered and not node.peer.process.frozen
    return (
        node.powered
        and not node.peer.process.frozen
        and node.peer.stack == "up"
        and local_state.role == "Started"
        and not local_state.failed
        and not local_state.busy
    )


def is_misplaced(observer: Observer, cluster: SimulatedCluster, resource: str) -> bool:
    """Return True if the resource is running, but only on nodes that do not have its IP."""
    running = [node for node in cluster.nodes if is_running(node, resource)]
    return is_elsewhere(observer, cluster, resource, running)


def is_elsewhere(
    observer: Observer, cluster: SimulatedCluster, resource: str, running: list[Node]
) -> bool:
    """Return True if `running` is not empty and none of its nodes has the resource's IP."""
    if not running:
        return False
    address = get_address(observer, cluster.cluster_id, resource)
    location = observer.world.region.ec2.locate(address.allocation_id) if address else None
    return location is None or location.interface_id not in [node.interface_id for node in running]


def is_everything_healthy(observer: Observer) -> bool:
    """Return True if no enabled resource in any cluster has a problem."""
    return next(iter(list_problems(observer)), None) is None


def list_enabled_resources(cluster: SimulatedCluster) -> list[str]:
    """Return the resources that are configured in Pacemaker and not disabled."""
    configuration = cluster.pacemaker.configuration
    excluded = configuration.disabled | configuration.absent
    return [resource for resource in cluster.nodes[0].resources if resource not in excluded]


def list_problems(observer: Observer) -> list[str]:
    problems = (
        find_problem(observer, cluster, resource)
        for cluster in observer.world.clusters
        for resource in list_enabled_resources(cluster)
    )
    return [problem for problem in problems if problem]


def find_problem(observer: Observer, cluster: SimulatedCluster, resource: str) -> str | None:
    """Return a description of the resource's problem, or None if the resource is healthy."""
    name = f"{cluster.cluster_id} {resource}"
    running = [node for node in cluster.nodes if is_running(node, resource)]
    busy = any(
        node.peer.resources[resource].role != "Stopped"
        for node in cluster.nodes
        if node.powered and node not in running
    )
    if len(running) != 1 or busy:
        return f"{name} runs on {[node.name for node in running]}, busy: {busy}"
    address = get_address(observer, cluster.cluster_id, resource)
    if address.request:
        return f"{name} has a pending failover request"
    if is_misplaced(observer, cluster, resource):
        return f"{name} runs on {running[0].key}, which does not have the IP"
    if address.holder != running[0].instance_id or address.phase is not Phase.SETTLED:
        return f"{name} is held by {address.holder}"
    return None


def has_request_ban(cluster: SimulatedCluster, resource: str) -> bool:
    """Return True if a running node still has the ban of a failover request."""
    partitions = (node.peer.partition for node in cluster.nodes if node.powered)
    return any(cluster.pacemaker.find_move_ban(partition, resource) for partition in partitions)


def is_served(observer: Observer, cluster: SimulatedCluster, resource: str) -> bool:
    """Return True if exactly one node runs the resource, and that node has the IP."""
    running = [node for node in cluster.nodes if is_running(node, resource)]
    return len(running) == 1 and not is_misplaced(observer, cluster, resource)


def has_drifted(observer: Observer, cluster: SimulatedCluster, resource: str) -> bool:
    """Return True if the arbiter and Pacemaker agree on the active node, but EC2 differs."""
    address = get_address(observer, cluster.cluster_id, resource)
    running = [node.instance_id for node in cluster.nodes if is_running(node, resource)]
    is_settled_on_active = running == [address.holder] and address.phase is Phase.SETTLED
    return is_settled_on_active and is_misplaced(observer, cluster, resource)


def list_overlay_resources(observer: Observer, cluster: SimulatedCluster) -> list[str]:
    """Return the resources with an overlay IP, whose drift only the reconciler can detect."""
    addresses = observer.world.region.ec2.addresses.values()
    return [
        a.resource for c, a in addresses if c == cluster.cluster_id and a.private_ip_index is None
    ]


def has_holder_died_during_move(
    observer: Observer, cluster: SimulatedCluster, resource: str
) -> bool:
    """Return True if the holder is powered off and last reported around the time of its grant."""
    address = get_address(observer, cluster.cluster_id, resource)
    holder = next((n for n in cluster.nodes if n.instance_id == address.holder), None)
    received = observer.last_reports.get(address.holder or "")
    if holder is None or received is None or holder.powered:
        return False
    granted_at, _ = observer.last_granted.get(address.allocation_id, (0.0, None))
    window_start = granted_at - Limit.MOVE_DEADLINE.seconds
    return window_start < received.at < granted_at + Limit.REPORT_DURING_MOVE.seconds


def list_holders(observer: Observer) -> list[tuple[str, str, str | None, int]]:
    """Return the cluster ID, current network interface, holder and term of each floating IP."""
    holders = []
    for allocation_id, (cluster_id, address) in observer.world.region.ec2.addresses.items():
        location = observer.world.region.ec2.locate(allocation_id)
        stored = get_address(observer, cluster_id, address.resource)
        holders.append(
            (cluster_id, location.interface_id if location else "", stored.holder, stored.term)
        )
    return holders


def count_moves_per_fault(observer: Observer) -> list[int]:
    """Return, for each fault, the highest number of moves of any one IP before the next fault."""
    times = [fault.at for fault in observer.faults] + [float("inf")]
    pairs = itertools.pairwise(times)
    return [max(_count_moves_between(observer, *pair).values(), default=0) for pair in pairs]


def _count_moves_between(observer: Observer, begin: float, end: float) -> Counter[str]:
    return Counter(m.allocation_id for at, _, m in observer.moves if begin <= at < end)


def list_locations(observer: Observer, allocation_id: str) -> list[tuple[float, str]]:
    """Return the time and the new network interface of each change to an IP in EC2."""
    return [
        (ip_change.at, ip_change.after.interface_id if ip_change.after else "")
        for ip_change in observer.world.region.ec2.journal
        if ip_change.allocation_id == allocation_id
    ]


def get_address(observer: Observer, cluster_id: str, resource: str) -> Address:
    snapshot = observer.world.region.store.read(cluster_id)
    if snapshot is not None and resource in snapshot.addresses:
        return snapshot.addresses[resource]
    addresses = observer.world.region.ec2.addresses.values()
    return next(a for c, a in addresses if c == cluster_id and a.resource == resource)


def get_address_by_allocation(observer: Observer, cluster_id: str, allocation_id: str) -> Address:
    """Return an IP's stored state by allocation ID, since a tag may change its resource name."""
    snapshot = observer.world.region.store.read(cluster_id)
    stored_addresses = snapshot.addresses.values() if snapshot else ()
    tagged = observer.world.region.ec2.addresses[allocation_id][1]
    return next((a for a in stored_addresses if a.allocation_id == allocation_id), tagged)


def only_claimant_has_quorum(observer: Observer, old: Address, after: Address) -> bool:
    claimant, holder = (
        observer.last_reports.get(after.holder or ""),
        observer.last_reports.get(old.holder or ""),
    )
    return (
        claimant is not None
        and holder is not None
        and claimant.report.pacemaker.quorum_mode in EXCLUSIVE_QUORUM_MODES
        and claimant.report.pacemaker.quorate
        and not holder.report.pacemaker.quorate
    )


def is_requested_move(observer: Observer, old: Address, after: Address) -> bool:
    """Return True if a move follows a failover request, or another IP of the same group."""
    node = observer.node(after.holder or "")
    group = [get_address(observer, node.cluster_id, r) for r in node.cluster.configuration.group]
    return any(a.request and a.request.target == after.holder for a in (old, *group)) or any(
        other.holder == after.holder and other.granted_at_ms > old.granted_at_ms
        for other in group
        if other.resource != old.resource
    )
