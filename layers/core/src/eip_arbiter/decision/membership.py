"""Who belongs to a cluster: instances that have shared a Corosync membership with a member.

An image carries names, tags and files, but not a live membership. Each report names the instances
that its agent has met in one. The first members are a holder and those that it has met, so a copy
cannot found the cluster while the original holds the address.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace

from eip_contract.report import NodeReport

from eip_arbiter.decision import liveness
from eip_arbiter.decision.models import ClusterState, Membership, Node, Phase


def update_membership(snapshot: ClusterState, report: NodeReport) -> Membership:
    """The membership after a report that the snapshot has taken in."""
    known, node = remove_terminated(snapshot), report.instance_id
    living = snapshot.nodes.keys() - _terminated(snapshot)
    if node not in living:
        return known
    if not known.members:
        return _founded(snapshot, report)
    peers = living.intersection(report.peers) - {node}
    holders = living.intersection(a.holder for a in snapshot.addresses.values())
    belongs = not {node, *report.peers}.isdisjoint((*known.members, *known.joining))
    if node in known.members or (node in holders and belongs):
        return _admitted(known, {node, *peers})
    if belongs:
        return _admitted(known, (), joining={node})
    if holders.isdisjoint(known.members) and _serves(snapshot, node):
        # An operator has made a copy the original. The old nodes must not take the address back.
        return _admitted(Membership(), holders | peers)
    # A node that has just joined sees the others before it learns which instances they are.
    is_sure = report.awaiting or len(report.peers) + 1 >= len(report.pacemaker.members)
    if is_sure and report.corosync_cluster and node not in (*holders, *known.unverified):
        known = replace(known, unverified={**known.unverified, node: report.corosync_cluster})
    return known


def remove_terminated(snapshot: ClusterState, gone: Collection[str] = ()) -> Membership:
    """The membership without terminated instances; `gone` are those that sent no event."""
    known, ended = snapshot.membership, _terminated(snapshot).union(gone)
    members = tuple(i for i in known.members if i not in ended)
    if not members:
        return Membership()
    living = snapshot.nodes.keys() - ended
    joining = tuple(i for i in known.joining if i in living)
    return Membership(members, joining, {i: c for i, c in known.unverified.items() if i in living})


def is_kept_without_tag(snapshot: ClusterState, node: Node, tagged_for: str, now_ms: int) -> bool:
    """Whether it stays without its tag: whoever changes tags must not end the failover.

    A member with the tag of another cluster stays for as long as it reports to this one.
    """
    is_member = node.instance_id in snapshot.membership.members
    if tagged_for:
        return is_member and liveness.is_fresh(node, now_ms)
    return is_member or any(a.holder == node.instance_id for a in snapshot.addresses.values())


def _founded(snapshot: ClusterState, report: NodeReport) -> Membership:
    """Waits neither for a grant nor for the peers' reports: a copy's claim would be quicker."""
    node = snapshot.nodes[report.instance_id]
    places = {address.holder or address.interface_id for address in snapshot.addresses.values()}
    met = {node.instance_id, *report.peers} - _terminated(snapshot)
    founds = len(met) > 1 and places & {node.instance_id, node.interface_id}
    return _admitted(Membership(), met if founds else ())


def _admitted(
    known: Membership, members: Collection[str], joining: Collection[str] = ()
) -> Membership:
    inside = {*known.members, *members}
    waiting = {*known.joining, *joining} - inside
    strangers = {i: c for i, c in known.unverified.items() if i not in inside | waiting}
    return Membership(tuple(sorted(inside)), tuple(sorted(waiting)), strangers)


def _serves(snapshot: ClusterState, instance_id: str) -> bool:
    return any(
        (address.holder, address.phase) == (instance_id, Phase.SETTLED)
        and liveness.get_resource_state(snapshot.nodes[instance_id], resource) == "started"
        for resource, address in snapshot.addresses.items()
    ) and not any(address.request for address in snapshot.addresses.values())


def _terminated(snapshot: ClusterState) -> set[str]:
    nodes = snapshot.nodes.items()
    return {
        i for i, node in nodes if liveness.shutdown_state(node) in ("shutting-down", "terminated")
    }
