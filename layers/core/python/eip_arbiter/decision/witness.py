"""Find out from a node's peers whether the node runs a resource.

Pacemaker shows every node the resources of its whole partition. The *testimony* of a witness, that
a resource is starting or started on another member, stands in for the report of a node whose agent
is dead or slow.

An agent's view of Pacemaker can be several seconds older than its report, and reports arrive in any
order. This module therefore compares the times of observations, not those of the reports.
"""

from __future__ import annotations

from dataclasses import dataclass

from eip_contract.report import JOINED_STATES, ResourceState
from eip_contract.state import ClusterState, Node

from eip_arbiter.decision import liveness
from eip_arbiter.decision.policy import MAX_REPORT_DELAY_MS


@dataclass(frozen=True, slots=True)
class Testimony:
    """A witness's evidence that another node runs a resource.

    Attributes:
        node: The node that runs the resource.
        witness: The node that has reported this.
        observed_after_ms: The earliest time at which the witness can have observed this.
    """

    node: Node
    witness: Node
    observed_after_ms: int


def find_testimony(state: ClusterState, node: Node, resource: str, now_ms: int) -> Testimony | None:
    """Return the newest evidence from a peer that `node` runs the resource.

    Return None if there is none, or if the node or another peer has newer information.
    """
    if not _is_identified_by_name(state, node):
        return None
    dissenters: list[Node] = []
    for observed_at_ms, peer in list_observers(state, resource, now_ms):
        if peer is node:
            continue
        is_active = node.name in liveness.get_active_nodes(peer, resource)
        # Pacemaker still shows a dead node's resources until the node has left the membership.
        if not is_active or not liveness.can_reach(peer, node):
            dissenters.append(peer)
            continue
        # A peer in another partition knows nothing about the node, so its view does not count.
        is_outdated = any(
            liveness.can_reach(other, peer) or liveness.can_reach(other, node)
            for other in dissenters
        )
        testimony = Testimony(node, peer, observed_at_ms - liveness.TIMESTAMP_RESOLUTION_MS)
        return None if is_outdated or _is_overruled(testimony, resource, now_ms) else testimony
    return None


def is_seen_by_quorate_peer(
    state: ClusterState, node: Node, resource: str, since_ms: int, now_ms: int
) -> bool:
    """Return True if a peer with sole quorum has seen `node` run the resource after `since_ms`."""
    return _is_identified_by_name(state, node) and any(
        liveness.can_reach(peer, node) and node.name in liveness.get_active_nodes(peer, resource)
        for observed_at_ms, peer in list_observers(state, resource, now_ms)
        if observed_at_ms > since_ms and peer.report and peer.report.has_sole_quorum
    )


def list_observers(state: ClusterState, resource: str, now_ms: int) -> list[tuple[int, Node]]:
    """Return the possible witnesses with the times of their observations, newest first."""
    observers = [
        (node.report.observed_at_ms, node)
        for node in state.nodes.values()
        if state.is_confirmed_member(node.instance_id)
        and node.report
        and node.report.pacemaker_state in JOINED_STATES
        and resource in node.report.resources
        and liveness.is_fresh(node, now_ms)
    ]
    return sorted(observers, key=lambda pair: (pair[0], pair[1].instance_id), reverse=True)


def _is_identified_by_name(state: ClusterState, node: Node) -> bool:
    """Return True if the node is a confirmed member, and a witness can mean no other instance.

    A witness reports node names, but a replacement or a clone can have a member's name.
    """
    is_unique = state.find_nodes(node.name) == (node,)
    return is_unique and state.is_confirmed_member(node.instance_id)


def _is_overruled(testimony: Testimony, resource: str, now_ms: int) -> bool:
    """Return True if an EC2 event or the node's own report overrules what a peer has seen."""
    node, report = testimony.node, testimony.node.report
    if node.ec2_event and (instance_state := liveness.shutdown_state(node)):
        # A much later observation shows that a stopped instance runs again, as a report would.
        is_later = testimony.observed_after_ms - node.ec2_event.at_ms > MAX_REPORT_DELAY_MS
        if not (is_later and instance_state in ("stopping", "stopped")):
            return True
    if report is None or not liveness.release_reason(node, resource):
        return False
    # A live agent that reports a failure will claim the IP itself once the resource has recovered.
    has_failed = liveness.get_resource_state(node, resource) == ResourceState.FAILED
    is_newer = report.sent_at_ms >= testimony.observed_after_ms
    return is_newer or (has_failed and liveness.is_fresh(node, now_ms))
