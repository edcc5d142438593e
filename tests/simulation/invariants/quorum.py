"""Invariants of the quorum device. They observe the votes that the simulated Corosync counts."""

from __future__ import annotations

import math
from functools import partial
from typing import TYPE_CHECKING

from tests.simulation.invariants import queries
from tools.lab.limits import ROUNDING_SECONDS, Allowance, Limit

if TYPE_CHECKING:
    from tests.simulation.invariants.observer import Observer
    from tests.simulation.model.node import Node
    from tests.simulation.world import SimulatedCluster

STEP_SECONDS = 0.5
COUNT_PREFIX = "quorum device: "
"""Marks the entries of `Result.counts` that show how much a run exercised the lease."""
RENEWAL_SECONDS = 0.4 * Limit.VOTE_LEASE.seconds
"""A renewal needs two acknowledgments, so a lease cannot expire while each is this recent."""


class QuorumChecker:
    """Checks the votes and the quorum of one cluster that has the quorum device."""

    def __init__(self, observer: Observer, cluster: SimulatedCluster) -> None:
        self._observer, self._cluster_id = observer, cluster.cluster_id
        self._services = {node: node.votequorum for node in cluster.nodes if node.votequorum}
        stops = cluster.pacemaker.configuration.stops_without_quorum
        self._overlap_limit = Limit.QUORUM_OVERLAP_STOP if stops else Limit.QUORUM_OVERLAP_FREEZE
        self._overlap_since: float | None = None
        self._unanswered_at = dict.fromkeys(self._services, 0.0)
        self._last_voter: Node | None = None
        self._count("clusters with stop" if stops else "clusters with freeze")
        for node, service in self._services.items():
            service.on_vote = partial(self._on_vote, node)

    def _count(self, name: str) -> None:
        self._observer.world.result.counts[COUNT_PREFIX + name] += 1

    def sample(self) -> None:
        """Check how long both partitions have had quorum, and schedule the next sample."""
        observer, services = self._observer, self._services
        observer.world.loop.at(STEP_SECONDS, self.sample)
        state = observer.world.region.store.read(self._cluster_id)
        if state and state.addresses:
            observer.vote_lent_at[state.vote_holder] = observer.now
        else:
            observer.unregistered_at[self._cluster_id] = observer.now
        for node, service in services.items():
            if service.is_alone and not self._is_answered(node):
                self._unanswered_at[node] = observer.now
        if all(len(service.ring.members) > 1 for service in services.values()):
            self._last_voter = None
        if not all(s.is_alone and s.is_quorate and not n.is_frozen for n, s in services.items()):
            self._overlap_since = None
        elif self._overlap_since is None:
            self._overlap_since = observer.now
        elif observer.now - self._overlap_since > self._overlap_limit.seconds + ROUNDING_SECONDS:
            observer.record_violation(
                f"one_quorate_partition: {[node.key for node in services]} have both had quorum "
                f"since {self._overlap_since:.1f} s"
            )
            self._overlap_since = math.inf  # Report the violation only once.

    def _is_answered(self, node: Node) -> bool:
        """Return True if the node's agent has read the acknowledgment of a recent report."""
        status = node.agent.status if node.agent else None
        own = status.nodes.get(node.instance_id) if status else None
        if not (own and own.last_report):
            return False
        sent_at = self._observer.sent_at.get((node.instance_id, *own.last_report), -math.inf)
        return self._observer.now - sent_at < RENEWAL_SECONDS

    def _on_vote(self, node: Node, is_cast: bool) -> None:
        observer = self._observer
        if is_cast:
            observer.check(check_one_vote_is_cast, node)
            self._count("votes cast")
            if self._last_voter not in (None, node):
                self._count("handovers")
            self._last_voter = node
        elif observer.now - self._unanswered_at[node] < RENEWAL_SECONDS:
            self._count("leases expired")
        else:
            observer.check(check_vote_is_returned_after_stop, node)
            self._count("votes returned")


def check_one_vote_is_cast(observer: Observer, node: Node) -> str | None:
    """Check that no other instance with the cluster's tag has the vote, even a frozen one."""
    voters = [
        each.instance_id
        for cluster in observer.world.clusters + observer.world.unverified
        for each in cluster.nodes
        if each.cluster_id == node.cluster_id and each.votequorum and each.votequorum.has_vote
    ]
    return f"{voters} of {node.cluster_id} both cast the vote" if len(voters) > 1 else None


def check_vote_is_returned_after_stop(_observer: Observer, node: Node) -> str | None:
    """Check that a node whose reports are acknowledged gives up the vote only if it is idle.

    This covers a recall, and also a lease that ends for no reason.
    """
    active = [
        resource
        for resource, local in node.peer.resources.items()
        if node.cluster.configuration.manages(resource)
        and (local.role != "Stopped" or queries.is_running(node, resource))
    ]
    return f"{node.key} gave up the vote while it ran {active}" if active else None


def list_vote_delays(
    observer: Observer, cluster: SimulatedCluster, since: float
) -> list[Allowance]:
    """Return the allowances for an outage that began at `since`, if a node had to get the vote."""
    delays: list[Allowance] = []
    # A table's age counts from the cluster's registration, which an outage can delay.
    registered_at = max(observer.replaced_at, observer.unregistered_at.get(cluster.cluster_id, 0.0))
    for node, other in zip(cluster.nodes, reversed(cluster.nodes), strict=True):
        service = node.votequorum
        if not (service and service.is_alone):
            continue
        if service.has_vote and since - service.late_quorum_at > Allowance.LATE_QUORUM.seconds:
            continue
        delays += [Allowance.VOTE_WAIT, Allowance.LATE_QUORUM]
        was_lent = observer.vote_lent_at.get(other.instance_id, -math.inf) >= since - STEP_SECONDS
        if was_lent or since - registered_at < Allowance.VOTE_HANDOVER.seconds:
            delays.append(Allowance.VOTE_HANDOVER)
    return list(dict.fromkeys(delays))
