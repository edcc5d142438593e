"""Notes the steps by which a service leaves the holder of its IP. No decision reads them.

Pacemaker forgets a loss of contact once it has fenced the node, so the steps accumulate until the
holder serves again. They begin only after this agent has seen the holder serve, because an agent
that starts later would see each step immediately, however long ago it happened.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

from eip_contract.history import Milestone
from eip_contract.report import FencingState, NodeState
from eip_contract.service import INTERRUPTED_STATES, ServiceState

from eip_agent.cluster import Cluster, Service

WHILE_SERVING = frozenset({Milestone.SERVED, Milestone.DISABLED})
"""The steps that show no outage."""


class Holder(NamedTuple):
    """The holder of an IP as this node sees it. It can be this node.

    Attributes:
        name: The holder's name in Pacemaker.
        state: The state of the service there.
        is_lost: Whether the holder is unreachable.
        has_failed: Whether a part has failed there, and the service has not run since.
    """

    name: str
    state: ServiceState
    is_lost: bool
    has_failed: bool


def list_steps(
    cluster: Cluster, service: Service, holder: Holder, seen: Collection[Milestone]
) -> set[Milestone]:
    """Return the steps so far, given the earlier ones."""
    if cluster.state == NodeState.OFFLINE:
        return {*seen, Milestone.LOST} if seen and holder.name == cluster.node_name else set()
    if not cluster.is_joined or holder.state == ServiceState.UNKNOWN:
        return set(seen)
    is_unclean = holder.name in cluster.unclean
    if holder.state == ServiceState.UNMANAGED and not (holder.is_lost or is_unclean):
        return set(seen) - {Milestone.SERVED}  # No monitor shows whether the service runs.
    disabled = {Milestone.DISABLED} if service.has_disabled_part else set()
    if not (holder.is_lost or is_unclean or holder.state in INTERRUPTED_STATES):
        return {Milestone.SERVED, *disabled}
    # A third node can serve with its fallback, although the arbiter still names the old holder.
    active = set(service.active_on)
    is_elsewhere = active and active.isdisjoint((holder.name, cluster.node_name))
    if not seen or (is_elsewhere and holder.name != cluster.node_name):
        return set()
    # Pacemaker shows the service as stopped on every node that is not a member.
    was_lost = Milestone.LOST in seen or Milestone.UNCLEAN in seen
    is_visible = not (holder.is_lost or is_unclean or was_lost)
    is_stopping = holder.state == ServiceState.STOPPING
    steps = {
        Milestone.LOST: holder.is_lost,
        Milestone.FAILED: is_visible and holder.has_failed,
        Milestone.LOOPED: holder.state == ServiceState.CRASHING,
        Milestone.STOPPING: is_visible and is_stopping and Milestone.STOPPED not in seen,
        Milestone.STOPPED: is_visible and not is_stopping,
        Milestone.UNCLEAN: is_unclean,
        Milestone.FENCED: Milestone.UNCLEAN in seen
        and cluster.fencing.get(holder.name) == FencingState.CLEAN,
    }
    return {*seen, *disabled, *(step for step, is_true in steps.items() if is_true)}
