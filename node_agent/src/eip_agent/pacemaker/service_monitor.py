"""Observes whether the service of each floating IP runs on the node that runs the IP's resource.

After each poll of Pacemaker, `ServiceReader` combines the output of `crm_mon` with the constraints
in the CIB. `ServiceMonitor` then adds what depends on time. Nothing is simulated.

There are two results. `Service.status` is immediate, and determines the status and the alerts.
`Service.missing` shows only lasting faults, because the arbiter can move an IP in response to them.
"""

from __future__ import annotations

import math
import xml.etree.ElementTree as ET
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace
from typing import Callable

from eip_contract.report import OUTAGE_GRACE_MS, MissingService, ReasonCode
from eip_contract.service import ServiceStatus
from eip_contract.validation import NAME_PATTERN

from eip_agent.node_state import NEVER, NodeState, Service, Services
from eip_agent.ownership import MANAGED_STATES, SETTLED_STATES
from eip_agent.pacemaker.cib import check_cib_complete, parse_xml, query_live_cib
from eip_agent.pacemaker.crash_loops import CrashLoopDetector
from eip_agent.pacemaker.crm_mon import find_fail_counts
from eip_agent.pacemaker.erased_history import ErasedHistoryDetector, find_nodes_without_history
from eip_agent.pacemaker.multiple_active import find_members_inheriting_block, lacks_merge_settings
from eip_agent.pacemaker.promotion_order import find_missing_orders
from eip_agent.pacemaker.service_graph import ServiceGraph
from eip_agent.report_rules import to_report_text
from eip_agent.state_store import StateStore

SERVICE_GRACE_SECONDS = OUTAGE_GRACE_MS / 1000
"""How long a part of the service must be missing, while Pacemaker is idle, to be reported."""
_MAX_TRANSITION_SECONDS = 90.0
"""The grace period if Pacemaker is never idle. An outage must be alerted within 120 s."""
_TRANSITION_GAP_SECONDS = 6.0
"""How long Pacemaker can show no pending action between two steps of a recovery."""
_MAX_WAIT_SECONDS = 60.0
"""The longest wait for the next step, which each poll of Pacemaker triggers."""
_LAST_CHANGE_RESOLUTION_SECONDS = 1.0
"""`crm_mon` shows the time of the last configuration change in whole seconds."""


class ServiceReader:
    """Determines the services of the watched resources. It keeps the CIB until that changes."""

    def __init__(self, resources: Sequence[str]) -> None:
        self._resources = resources
        self._cib = ET.Element("cib")
        self._last_change: list[dict[str, str]] | None = None
        self._changed_at = self._cib_read_at = NEVER

    def read(self, snapshot: NodeState) -> Services:
        """Return the services as of the last poll, without any grace period.

        Raises:
            CommandError: The CIB has changed and cannot be read completely.
        """
        status = parse_xml(snapshot.poll.crm_mon_xml, "crm_mon")
        last_change = [element.attrib for element in status.iterfind("summary/last_change")]
        if last_change != self._last_change:
            self._last_change, self._changed_at = last_change, snapshot.now
        # A second change within the same second would be invisible, so read the CIB again later.
        if self._cib_read_at < self._changed_at + _LAST_CHANGE_RESOLUTION_SECONDS:
            cib = query_live_cib(self._resources)
            check_cib_complete(cib)
            self._cib, self._cib_read_at = cib, snapshot.now
        graph = ServiceGraph(self._cib, status)
        return Services(
            {name: self._build(graph, status, name, snapshot) for name in self._resources},
            cluster_name=_get_cluster_name(self._cib),
        )

    def _build(
        self, graph: ServiceGraph, status: ET.Element, name: str, snapshot: NodeState
    ) -> Service:
        parts, node = tuple(graph.find_service(name)), snapshot.node_name
        inheriting = find_members_inheriting_block(self._cib, name)
        return Service(
            parts=parts,
            enabled_parts=tuple(p for p in parts if graph.explain_missing(p, node).is_fault),
            status=graph.observe(name, snapshot.membership.members),
            fail_counts=find_fail_counts(status, parts),
            nodes_without_history=find_nodes_without_history(
                status, parts, snapshot.membership.members
            ),
            follows=graph.find_followed(name),
            missing=graph.find_missing_part(name, node),
            inactive_reason=graph.find_inactive_reason(name),
            starts_before_promotion=bool(find_missing_orders(self._cib, [name])),
            lacks_merge_settings=lacks_merge_settings(self._cib, name),
            inherits_block=to_report_text(inheriting[0]) if inheriting else "",
        )


class ServiceMonitor:
    """Keeps the store's `services` record current. `read` is `ServiceReader.read` or a fake.

    Durations are measured between polls, so only a new poll can end a grace period.
    """

    def __init__(self, store: StateStore, read: Callable[[NodeState], Services]) -> None:
        self._store, self._read = store, read
        self._missing_since: dict[str, float] = {}  # When each fault was first seen.
        self._in_transition_at = NEVER  # When Pacemaker was last seen changing any resource.
        self._busy_since = math.inf  # When the current series of changes began, on any node.
        self._crash_loops: dict[str, CrashLoopDetector] = defaultdict(CrashLoopDetector)
        self._erasures: dict[str, ErasedHistoryDetector] = defaultdict(ErasedHistoryDetector)

    def step(self) -> float:
        """Evaluate the last poll, and return the seconds until the next step."""
        snapshot = self._store.snapshot()
        self._track_transitions(snapshot)
        if snapshot.pacemaker.state in SETTLED_STATES:
            services = self._apply_grace_periods(snapshot, self._read(snapshot))
            has_changed = services != replace(snapshot.services, read_at=services.read_at)
            self._store.update(services=services, notify=has_changed)
        elif any(service.status for service in snapshot.services.by_resource.values()):
            # When Pacemaker returns, a report must not repeat what it showed before it stopped.
            outdated = {
                name: replace(service, status=None, interrupted_since=None)
                for name, service in snapshot.services.by_resource.items()
            }
            self._store.update_record("services", by_resource=outdated)
        return _MAX_WAIT_SECONDS

    def record_error(self, message: str) -> None:
        """Mark the services as unknown. The last result remains, because no recovery was seen."""
        self._store.update_record("services", error=message, is_in_grace_period=False)

    def _track_transitions(self, snapshot: NodeState) -> None:
        """Record when Pacemaker began to change resources, and when it last changed one."""
        now = snapshot.poll.read_at
        if snapshot.pacemaker.state not in MANAGED_STATES:
            self._in_transition_at, self._busy_since = snapshot.now, math.inf
            self._missing_since = {}
        elif snapshot.pacemaker.is_in_transition:
            self._in_transition_at, self._busy_since = now, min(self._busy_since, now)
        elif now - self._in_transition_at >= SERVICE_GRACE_SECONDS:
            self._busy_since = math.inf

    def _apply_grace_periods(self, snapshot: NodeState, observed: Services) -> Services:
        """Return the observed services without the faults that are too new to be reported."""
        self._missing_since = {
            name: self._missing_since.get(name, snapshot.poll.read_at)
            for name, service in observed.by_resource.items()
            if service.missing and service.missing.is_fault
        }
        confirmed = {
            name: replace(
                service,
                missing=self._confirm(snapshot, name, service.missing),
                status=self._correct_status(snapshot, name, service),
            )
            for name, service in observed.by_resource.items()
        }
        timed = {name: self._add_timing(snapshot, name, each) for name, each in confirmed.items()}
        return Services(
            timed,
            observed.cluster_name,
            snapshot.poll.read_at,
            is_in_grace_period=confirmed != observed.by_resource,
        )

    def _correct_status(
        self, snapshot: NodeState, name: str, service: Service
    ) -> ServiceStatus | None:
        """Return the service's status, corrected for what only a series of polls reveals."""
        if service.status is None:
            return None
        now = snapshot.poll.read_at
        status = self._erasures[name].update(service.status, service.nodes_without_history, now)
        return self._crash_loops[name].update(status, service.fail_counts, now)

    def _add_timing(self, snapshot: NodeState, name: str, service: Service) -> Service:
        """Return the service with the start of its interruption and the state of its recovery."""
        status, now, reason = service.status, snapshot.poll.read_at, service.inactive_reason
        # Until Pacemaker has probed a node that has joined, it shows all resources as stopped.
        is_unprobed = snapshot.resources.roles.get(name) == "unknown"
        if not status or is_unprobed or (reason and reason.code is ReasonCode.RESOURCE_MISSING):
            return replace(service, status=None)
        if status.uninterrupted or status.is_disabled:
            return service
        previous = snapshot.services.get(name).interrupted_since
        # A node that has just joined might have run the service in another partition.
        since = now if previous is None else max(previous, snapshot.history.joined_at)
        is_recovering = now - self._in_transition_at < _TRANSITION_GAP_SECONDS
        is_recovering |= status.is_recovering
        is_recovering &= snapshot.pacemaker.state in MANAGED_STATES
        return replace(
            service, status=replace(status, is_recovering=is_recovering), interrupted_since=since
        )

    def _confirm(
        self, snapshot: NodeState, name: str, missing: MissingService | None
    ) -> MissingService | None:
        """Return the missing part to report for a watched resource, if any.

        Pacemaker runs one transition at a time, so a slow action on any resource can delay the
        service. That extends the grace period, unless the service has already failed to start. A
        reported fault remains until the service runs, so that a retry does not resolve its alert.
        """
        now, reported = snapshot.poll.read_at, snapshot.services.get(name).missing
        if missing is None or not missing.is_fault or (reported and reported.is_fault):
            return missing
        missing_seconds = now - self._missing_since[name]
        is_idle = now - self._in_transition_at >= SERVICE_GRACE_SECONDS
        # In a switchover, the outage begins with the stop on the other node, so the extended grace
        # period counts from Pacemaker's first action.
        is_overdue = max(missing_seconds, now - self._busy_since) >= _MAX_TRANSITION_SECONDS
        is_certain = is_idle or is_overdue or missing.state == "failed"
        return missing if is_certain and missing_seconds >= SERVICE_GRACE_SECONDS else None


def _get_cluster_name(cib: ET.Element) -> str:
    """Return the CIB's `cluster-name` option, or "unnamed" if the name is missing or invalid."""
    pairs = cib.iterfind("configuration/crm_config//nvpair[@name='cluster-name']")
    return next(filter(NAME_PATTERN.match, (pair.get("value", "") for pair in pairs)), "unnamed")
