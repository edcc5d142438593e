"""What is true in a run, whoever knows it: questions that invariants and figures ask."""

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


REAL_QUORUM = ("majority", "device")


def is_claim(report: NodeReport, resource: str) -> bool:
    """Whether a report is a claim of a healthy node.

    A start is Pacemaker's own word, for a while also where its view cannot be read.
    """
    state = report.resources.get(resource)
    if state is None or report.failing:
        return False
    if report.pacemaker.state == "unknown":
        return state.state == "starting" and state.for_ms <= 1000 * Limit.UNCONFIRMED_START.seconds
    return state.state in ("started", "starting") and report.pacemaker.state != "offline"


def has_partial_group(node: Node) -> bool:
    """Whether a member of this node's group has failed there and does not run."""
    failures, group = node.peer.partition.cib.failures, node.cluster.configuration.group
    return any((each, node.name) in failures and not is_running(node, each) for each in group)


def is_running(node: Node, resource: str) -> bool:
    """Whether this node really runs the resource."""
    here = node.peer.resources[resource]
    if here.survived_crash:
        return node.powered and not node.peer.process.frozen
    return (
        node.powered
        and not node.peer.process.frozen
        and node.peer.stack == "up"
        and here.role == "Started"
        and not here.failed
        and not here.busy
    )


def is_misplaced(observer: Observer, cluster: SimulatedCluster, resource: str) -> bool:
    """Whether some node runs the resource, and the address is with none that does."""
    running = [node for node in cluster.nodes if is_running(node, resource)]
    return is_elsewhere(observer, cluster, resource, running)


def is_elsewhere(
    observer: Observer, cluster: SimulatedCluster, resource: str, running: list[Node]
) -> bool:
    """Whether the address is with none of the nodes that run the resource, if any does."""
    if not running:
        return False
    address = get_address(observer, cluster.cluster_id, resource)
    where = observer.world.region.ec2.locate(address.allocation_id) if address else None
    return where is None or where.interface_id not in [node.interface_id for node in running]


def is_everything_healthy(observer: Observer) -> bool:
    """Whether nothing is wrong anywhere."""
    return next(iter(list_problems(observer)), None) is None


def list_enabled_resources(cluster: SimulatedCluster) -> list[str]:
    """The resources that are to run."""
    configuration = cluster.pacemaker.configuration
    off = configuration.disabled | configuration.absent
    return [resource for resource in cluster.nodes[0].resources if resource not in off]


def list_problems(observer: Observer) -> list[str]:
    found = (
        find_problem(observer, cluster, resource)
        for cluster in observer.world.clusters
        for resource in list_enabled_resources(cluster)
    )
    return [problem for problem in found if problem]


def find_problem(observer: Observer, cluster: SimulatedCluster, resource: str) -> str | None:
    """What is wrong with a resource's service, or None."""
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
        return f"{name} is still to be switched over"
    if is_misplaced(observer, cluster, resource):
        return f"{name} is not where {running[0].key} runs it"
    if address.holder != running[0].instance_id or address.phase is not Phase.SETTLED:
        return f"{name} is held by {address.holder}"
    return None


def has_request_ban(observer: Observer, cluster: SimulatedCluster, resource: str) -> bool:
    """Whether the ban that an order's target asked for has yet to lapse."""
    resource = (cluster.pacemaker.configuration.group or [resource])[0]
    leases = filter(
        None, (node.peer.partition.cib.move_constraints.get(resource) for node in cluster.nodes)
    )
    return any(banned and observer.now < until for _, banned, until in leases)


def is_served(observer: Observer, cluster: SimulatedCluster, resource: str) -> bool:
    """Whether one copy runs, and EC2 has the address there."""
    running = [node for node in cluster.nodes if is_running(node, resource)]
    return len(running) == 1 and not is_misplaced(observer, cluster, resource)


def has_drifted(observer: Observer, cluster: SimulatedCluster, resource: str) -> bool:
    """Whether the state has it with the node that runs it, and EC2 alone does not."""
    address = get_address(observer, cluster.cluster_id, resource)
    running = [node.instance_id for node in cluster.nodes if is_running(node, resource)]
    with_it = running == [address.holder] and address.phase is Phase.SETTLED
    return with_it and is_misplaced(observer, cluster, resource)


def list_overlay_resources(observer: Observer, cluster: SimulatedCluster) -> list[str]:
    """The resources with an overlay address, of which only the watch can tell that it is away."""
    ours = observer.world.region.ec2.addresses.values()
    return [a.resource for c, a in ours if c == cluster.cluster_id and a.private_ip_index is None]


def has_holder_died_during_move(
    observer: Observer, cluster: SimulatedCluster, resource: str
) -> bool:
    """Whether the holder is dead, and hardly a word of it came through since its grant."""
    address = get_address(observer, cluster.cluster_id, resource)
    holder = next((n for n in cluster.nodes if n.instance_id == address.holder), None)
    heard = observer.last_reports.get(address.holder or "")
    if holder is None or heard is None or holder.powered:
        return False
    granted_at, _ = observer.last_granted.get(address.allocation_id, (0.0, None))
    until_the_grant = granted_at - Limit.MOVE_DEADLINE.seconds
    return until_the_grant < heard.at < granted_at + Limit.REPORT_DURING_MOVE.seconds


def list_holders(observer: Observer) -> list[tuple[str, str, str | None, int]]:
    """Every address with its holder and term, and where EC2 has it."""
    found = []
    for allocation_id, (cluster_id, address) in observer.world.region.ec2.addresses.items():
        where = observer.world.region.ec2.locate(allocation_id)
        now = get_address(observer, cluster_id, address.resource)
        found.append((cluster_id, where.interface_id if where else "", now.holder, now.term))
    return found


def count_moves_per_fault(observer: Observer) -> list[int]:
    """Moves of the arbiter's own accord between each fault and the next, of one address."""
    times = [fault.at for fault in observer.faults] + [float("inf")]
    pairs = itertools.pairwise(times)
    return [max(moves_between(observer, *pair).values(), default=0) for pair in pairs]


def moves_between(observer: Observer, begin: float, end: float) -> Counter[str]:
    return Counter(m.allocation_id for at, _, m in observer.moves if begin <= at < end)


def list_locations(observer: Observer, allocation_id: str) -> list[tuple[float, str]]:
    """Since when EC2 had an address where, by its allocation."""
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
    """What the state says of an address, by whatever name a tag gave it."""
    snapshot = observer.world.region.store.read(cluster_id)
    known = snapshot.addresses.values() if snapshot else ()
    tagged = observer.world.region.ec2.addresses[allocation_id][1]
    return next((a for a in known if a.allocation_id == allocation_id), tagged)


def only_claimant_has_quorum(observer: Observer, old: Address, after: Address) -> bool:
    claimant, holder = (
        observer.last_reports.get(after.holder or ""),
        observer.last_reports.get(old.holder or ""),
    )
    return (
        claimant is not None
        and holder is not None
        and claimant.report.pacemaker.quorum_mode in REAL_QUORUM
        and claimant.report.pacemaker.quorate
        and not holder.report.pacemaker.quorate
    )


def is_requested_move(observer: Observer, old: Address, after: Address) -> bool:
    """Whether an order sends an address to its new holder, or the rest of its group went first."""
    node = observer.node(after.holder or "")
    group = [get_address(observer, node.cluster_id, r) for r in node.cluster.configuration.group]
    return any(a.request and a.request.target == after.holder for a in (old, *group)) or any(
        other.holder == after.holder and other.granted_at_ms > old.granted_at_ms
        for other in group
        if other.resource != old.resource
    )
