"""Recognizes the resources that an operator has added to a service. This module does no I/O.

A resource is *new* from the poll in which it becomes part of a service until it first runs. Clients
cannot have been using such a resource, so it is no evidence of an outage that it is not running.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from eip_contract.service import INTERRUPTED_STATES, ServiceInstance, ServiceState

from eip_agent.cluster import Cluster, Service


def mark_new_resources(previous: Cluster, cluster: Cluster) -> Cluster:
    """Return the cluster with `NEW` for each service instance that lacks only new resources.

    Args:
        previous: This function's result for the previous poll.
        cluster: The result of this poll.
    """
    services = {
        name: _mark_service(previous.services.get(name, service), service)
        for name, service in cluster.services.items()
    }
    return replace(cluster, services=services)


def _mark_service(previous: Service, service: Service) -> Service:
    # Without an earlier list of parts, any part might have run before.
    added = set(service.parts).difference(previous.parts) if previous.parts else set()
    new_parts = frozenset(
        part
        for part in service.parts
        if part in added or part in previous.new_parts
        # A clone can start on one node long before it starts on another.
        if {states[part] for states in service.part_states.values()} != {ServiceState.RUNNING}
    )
    instances = dict(service.instances)
    for node, states in service.part_states.items():
        if _lacks_only(instances[node], states, new_parts):
            instances[node] = replace(instances[node], state=ServiceState.NEW)
    return replace(service, new_parts=new_parts, instances=instances)


def _lacks_only(
    instance: ServiceInstance, states: Mapping[str, ServiceState], parts: frozenset[str]
) -> bool:
    """Return True if an instance is interrupted, but all enabled parts except `parts` run."""
    others = (state for part, state in states.items() if part not in parts)
    return instance.state in INTERRUPTED_STATES and all(
        s in (ServiceState.RUNNING, ServiceState.DISABLED) for s in others
    )
