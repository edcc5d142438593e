"""Determines whether a resource has recovered from a failure. This module does no I/O.

A successful start proves little, because a resource that crashes right afterward appears to run
until its next recurring monitor. A *recovery* therefore lasts from a failure until the service has
run again, on any node, for as long as a monitor needs to detect a failure. Another failure during a
recovery is a *crash loop*.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from eip_contract.service import INTERRUPTED_STATES, ServiceState

from eip_agent.cluster import Cluster, Failure, Mode, Service

MONITOR_MARGIN_SECONDS = 5.0
"""The time for a monitor's result to become visible to a poll."""


@dataclass(frozen=True)
class Recovery:
    """The recovery from a resource's last failure.

    Attributes:
        failures: The last failure on each node. The cluster manager may have deleted its records.
        state: `RESTARTED`, `CRASHING`, or `RUNNING` if the recovery is over.
        monitor_seconds: How long a recurring monitor can take to detect another failure.
        failed_on: The nodes on which the resource has failed since it last recovered.
        unaffected: The nodes that the failure does not concern, such as those of a clone's peers.
        running_since: Since when the service has run without interruption, or infinity.
        has_run: Whether the service has run on an affected node at any time after the failure.
    """

    failures: Mapping[str, Failure] = field(default_factory=dict)
    state: ServiceState = ServiceState.RUNNING
    monitor_seconds: float = 0.0
    failed_on: frozenset[str] = frozenset()
    unaffected: frozenset[str] = frozenset()
    running_since: float = math.inf
    has_run: bool = False

    def get_state(self, node: str) -> ServiceState:
        """Return the resource's state on a node that runs it. A move can end a crash loop."""
        if self.state == ServiceState.RUNNING or node in self.unaffected:
            return ServiceState.RUNNING
        return self.state if node in self.failed_on else ServiceState.RESTARTED


Recoveries = Mapping[tuple[str, str], Recovery]
"""The recoveries by (followed resource, failed resource)."""


def update_recoveries(
    recoveries: Recoveries,
    previous: Cluster,
    cluster: Cluster,
    polled_at: float,
    clock_offset_seconds: float,
) -> Recoveries:
    """Return the recoveries after a poll.

    Args:
        recoveries: The result for the previous poll.
        previous: The result of the previous poll.
        cluster: The result of this poll, on a node that has joined the cluster.
        polled_at: When this poll began, on the monotonic clock.
        clock_offset_seconds: The wall clock minus the monotonic clock.
    """
    updated = {key: each for key, each in recoveries.items() if key[0] in cluster.services}
    for name, service in cluster.services.items():
        for node, failures in service.failures.items():
            was_observed = previous.is_joined and node in previous.members
            before = previous.services.get(name, service) if was_observed else service
            for failure in failures:
                last = updated.get((name, failure.resource), Recovery())
                # The time identifies a failure. The count can expire and rise between two polls.
                known = last.failures.get(node)
                if not failure.failed_at or (known and known.failed_at == failure.failed_at):
                    continue
                # A failed start or promotion is no evidence that the resource crashes elsewhere.
                others = cluster.members if failure.is_start else before.active_on
                recovery = _begin(last, node, failure, frozenset(others) - {node})
                # The nodes' clocks can differ, so use them only for what the agent did not observe.
                if not was_observed:
                    since = max(failure.failed_at, failure.started_at) - clock_offset_seconds
                    recovery = replace(recovery, running_since=since)
                # A failure on a node that does not serve must not end the serving node's recovery.
                if (
                    last.has_run
                    and last.state != ServiceState.RUNNING
                    and node not in before.instances
                ):
                    recovery = replace(last, failures=recovery.failures)
                updated[name, failure.resource] = recovery
    return {
        (name, resource): _advance(recovery, cluster.services[name], polled_at)
        for (name, resource), recovery in updated.items()
    }


def _begin(last: Recovery, node: str, failure: Failure, others: frozenset[str]) -> Recovery:
    """Return the recovery from a new failure. `others` are the nodes that it does not affect."""
    state = last.get_state(node)
    is_loop = state == ServiceState.CRASHING or (state == ServiceState.RESTARTED and last.has_run)
    return Recovery(
        failures={**last.failures, node: failure},
        state=ServiceState.CRASHING if is_loop else ServiceState.RESTARTED,
        monitor_seconds=failure.monitor_seconds,
        failed_on=last.failed_on | {node} if is_loop else frozenset({node}),
        unaffected=others,
    )


def _advance(recovery: Recovery, service: Service, polled_at: float) -> Recovery:
    if service.mode is Mode.DISABLED or not recovery.monitor_seconds:
        return replace(recovery, state=ServiceState.RUNNING)
    affected = [each for each in service.instances.values() if each.node not in recovery.unaffected]
    is_interrupted = not service.instances or any(e.state in INTERRUPTED_STATES for e in affected)
    # No monitor runs in maintenance mode.
    if is_interrupted or service.mode is Mode.UNMANAGED:
        return replace(recovery, running_since=math.inf)
    running_since = min(recovery.running_since, polled_at)
    if polled_at - running_since >= recovery.monitor_seconds + MONITOR_MARGIN_SECONDS:
        return replace(recovery, state=ServiceState.RUNNING)
    return replace(
        recovery, running_since=running_since, has_run=recovery.has_run or bool(affected)
    )
