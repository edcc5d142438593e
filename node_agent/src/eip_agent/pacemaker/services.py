"""Combines the CIB and the output of `crm_mon` into a `Cluster`. This module runs no commands."""

from __future__ import annotations

import xml.etree.ElementTree as ET
from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace

from eip_contract.service import ServiceInstance, ServiceState
from eip_contract.validation import NAME_PATTERN

from eip_agent.cluster import Cluster, Failure, Mode, Move, Service
from eip_agent.pacemaker import constraints
from eip_agent.pacemaker.cib import (
    Configuration,
    find_failed_at,
    find_probed,
    find_started_at,
    get_property,
)
from eip_agent.pacemaker.crm_mon import ResourceStatus, parse_nodes
from eip_agent.pacemaker.movers import find_movers

_STATES_WORST_FIRST = (
    ServiceState.FAILED,
    ServiceState.STOPPING,
    ServiceState.STARTING,
    ServiceState.UNPROMOTED,
    ServiceState.STOPPED,
    ServiceState.UNKNOWN,
    ServiceState.UNMANAGED,
    ServiceState.DISABLED,
    ServiceState.RUNNING,
)
_INACTIVE_STATES = (ServiceState.STOPPED, ServiceState.UNPROMOTED)


class ClusterView:
    """One reading of the cluster.

    Attributes:
        configuration: The resources and their dependencies.
        status: The state of each primitive on each node.
        movers: The primitives whose agents move a floating IP, each with the IPs that it names.
        remote_nodes: The names of the remote nodes and guest nodes, which cannot run the agent.
    """

    def __init__(self, cib: ET.Element, crm_mon: ET.Element) -> None:
        self._crm_mon = crm_mon
        self.status = ResourceStatus(crm_mon)
        self.configuration = Configuration(cib, self.status.promotable)
        self._disabled = self.configuration.find_disabled(self.status.stopped, self.status.demoted)
        self._probed = find_probed(cib)
        self.movers = find_movers(self.configuration)
        remotes = crm_mon.iterfind("nodes/node[@type='remote']")
        self.remote_nodes = sorted(node.attrib["name"] for node in remotes)
        self._bans = constraints.parse_bans(cib)

    def build_cluster(self, node_name: str, resources: Iterable[str]) -> Cluster:
        """Return the cluster from the perspective of a node, without its quorum mode.

        Raises:
            ClusterError: Pacemaker does not know the node.
        """
        cib, cluster = self.configuration.cib, parse_nodes(self._crm_mon, node_name)
        name = get_property(cib, "cluster-name")
        return replace(
            cluster,
            name=name if NAME_PATTERN.match(name) else "unnamed",
            revision=".".join(cib.get(key, "") for key in ("admin_epoch", "epoch", "num_updates")),
            # Until a lost node is fenced, Pacemaker only assumes that its resources still run.
            services={each: self._build_service(each, cluster.members) for each in resources},
            moves=self._list_moves(self._bans),
            externally_moved_ips=frozenset().union(*self.movers.values()),
        )

    def _build_service(self, name: str, members: Collection[str]) -> Service:
        configuration = self.configuration
        own_parts = configuration.find_own_parts(name) if name in configuration.top_levels else []
        if not own_parts:
            return Service(error=f"Pacemaker has no primitive, group or clone named {name}")
        parts, anchors = configuration.find_service(name), configuration.find_anchors(name)
        states = {node: self._get_resource_state(own_parts, node) for node in members}
        part_states = {
            node: {part: self._get_part_state(part, node) for part in parts}
            for node, state in states.items()
            if state != ServiceState.STOPPED
        }
        # A part that only a disabled part needs can run elsewhere without causing an outage.
        in_use = configuration.find_service(name, self._disabled)
        return Service(
            parts=tuple(parts),
            optional_parts=tuple(p for p in configuration.find_colocated(name) if p not in parts),
            anchor=anchors[-1],
            mode=self._get_mode(own_parts[0]),
            resource_states={
                node: state for node, state in states.items() if state not in _INACTIVE_STATES
            },
            instances={
                node: self._build_instance({part: each[part] for part in in_use}, node)
                for node, each in part_states.items()
            },
            part_states=part_states,
            replicas=self._find_replicas(parts, members),
            failures={node: self._list_failures(parts, node) for node in members},
            decided_by_score=self._find_decided_by_score(parts, members),
            monitor_seconds=max(map(configuration.find_monitor_seconds, parts), default=0.0),
            moves=self._list_moves([ban for ban in self._bans if ban.resource in anchors]),
            preferred_node=constraints.get_preferred_node(configuration.cib, anchors[-1]),
            moves_ip=name in self.movers,
            error=self._find_unsupported_part(name, parts),
        )

    def _find_replicas(self, parts: list[str], members: Collection[str]) -> frozenset[str]:
        clones = list(filter(self.configuration.is_cloned, parts))
        return frozenset(
            node
            for node in members
            if clones and all(self.status.is_healthy(part, node) for part in clones)
        )

    def _find_unsupported_part(self, name: str, parts: Collection[str]) -> str:
        """Return why the agent cannot follow a resource with these parts, or ""."""
        for bundle in sorted(self.configuration.bundles.intersection(parts)):
            return f"the service includes {bundle}, and bundles are not supported"
        for node in self.remote_nodes:
            if self.is_active(name, node):
                return f"{name} runs on {node}, and remote nodes are not supported"
        return ""

    def is_active(self, name: str, node: str) -> bool:
        """Return True if a resource is started or promoted on a node, which may be remote."""
        states = (self.status.get_state(part, node) for part in self.configuration.expand(name))
        return any(state not in _INACTIVE_STATES for state in states)

    def _get_resource_state(self, parts: list[str], node: str) -> ServiceState:
        """Return one of `Service.resource_states`, `STOPPED`, or `UNPROMOTED` in a promotion."""
        states = {self._get_part_state(part, node) for part in parts}
        for state in (
            ServiceState.FAILED,
            ServiceState.STOPPING,
            ServiceState.RUNNING,
            ServiceState.STARTING,
            ServiceState.UNKNOWN,
        ):
            if state in states:
                # A resource agent can refuse a promotion, so the IP waits for the result.
                is_promoting = state == ServiceState.STARTING and parts[0] in self.status.promotable
                return ServiceState.UNPROMOTED if is_promoting else state
        return ServiceState.STOPPED

    def _get_part_state(self, part: str, node: str) -> ServiceState:
        if part in self.configuration.bundles:
            return ServiceState.UNKNOWN
        state = self.status.get_state(part, node)
        if state not in _INACTIVE_STATES:
            return state
        if (
            state == ServiceState.STOPPED
            and self._probed is not None
            and (part, node) not in self._probed
        ):
            return ServiceState.UNKNOWN
        if part in self._disabled:
            return ServiceState.DISABLED
        return ServiceState.UNMANAGED if self.status.is_unmanaged(part, node) else state

    def _get_mode(self, part: str) -> Mode:
        nodes = (node.attrib["name"] for node in self._crm_mon.iterfind("nodes/node"))
        active = [node for node in nodes if self.is_active(part, node)]
        # An unmanaged resource keeps running even if it is disabled.
        if active and all(self.status.is_unmanaged(part, node) for node in active):
            return Mode.UNMANAGED
        if part in self._disabled:
            return Mode.DISABLED
        return Mode.UNMANAGED if part in self.status.unmanaged else Mode.MANAGED

    def _find_decided_by_score(self, parts: list[str], members: Iterable[str]) -> frozenset[str]:
        """Return the members for `Service.decided_by_score`."""
        configuration, status = self.configuration, self.status
        if not status.promotable:
            return frozenset()
        needed = {each for part in parts for each in configuration.find_prerequisites(part)}
        if needed.isdisjoint(status.promotable) or needed & (self._disabled | status.unmanaged):
            return frozenset()
        banned = {
            ban.get("node")
            for ban in self._crm_mon.iterfind("bans/ban")
            if needed.intersection(configuration.expand(ban.get("resource", "")))
        }
        return frozenset(
            node
            for node in members
            if node not in banned and not any(status.find_failure(part, node) for part in needed)
        )

    def _build_instance(self, states: Mapping[str, ServiceState], node: str) -> ServiceInstance:
        """Return the worst state among a service's parts on a node, and the part that is in it."""
        worst = min(states.values(), key=_STATES_WORST_FIRST.index)
        if worst == ServiceState.RUNNING:
            return ServiceInstance(node, worst)
        # Name a cause, and not a part that only waits for it.
        candidates = [part for part, state in states.items() if state == worst]
        waiting = self.configuration.find_dependents(candidates)
        part = next((each for each in candidates if each not in waiting), candidates[0])
        has_failed = worst in _INACTIVE_STATES and self.status.find_failure(part, node)
        return ServiceInstance(node, ServiceState.FAILED if has_failed else worst, part)

    def _list_failures(self, parts: list[str], node: str) -> tuple[Failure, ...]:
        failures = filter(None, (self.status.find_failure(part, node) for part in parts))
        return tuple(
            each._replace(
                failed_at=find_failed_at(self.configuration.cib, each.resource, node),
                started_at=find_started_at(self.configuration.cib, each.resource, node),
                monitor_seconds=self.configuration.find_monitor_seconds(each.resource),
            )
            for each in failures
            if each.resource not in self._disabled
        )

    def _list_moves(self, bans: Collection[constraints.Ban]) -> tuple[Move, ...]:
        """Return one move for each request. A request can ban several top-level resources."""
        failed_ids = {
            ban.request_id
            for ban in bans
            for failure in self._list_failures(
                self.configuration.find_service(ban.resource), ban.target
            )
            if failure.is_start
        }
        moves = (Move(ban.request_id, ban.target, ban.request_id in failed_ids) for ban in bans)
        return tuple(dict.fromkeys(moves))
