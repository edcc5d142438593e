"""Connects the agent's daemon to Pacemaker and Corosync.

The daemon learns which resources run on this node from a role source (`RoleSource`). This module
implements that interface by combining the pollers and actions of this package into tasks, which
the daemon runs in threads. The daemon imports no other module of this package.

The arbiter is the service on AWS that receives each node's reports and moves the floating IPs.
"""

from __future__ import annotations

import shlex
from dataclasses import dataclass
from typing import Callable

from eip_contract.report import RequestProgress

from eip_agent.aws.client import AwsClock
from eip_agent.config import Settings
from eip_agent.log import Logger
from eip_agent.node_state import NodeState, Services
from eip_agent.ownership import is_view_current
from eip_agent.pacemaker.actions.cib_writer import CibWriter
from eip_agent.pacemaker.actions.cleanup import FailureCleanup, Reprobe, StaleProbeCleanup
from eip_agent.pacemaker.actions.duplicates import DuplicateCleanup
from eip_agent.pacemaker.actions.failover_requests import FailoverRequests
from eip_agent.pacemaker.actions.fatal_starts import FatalStartCleanup
from eip_agent.pacemaker.actions.merge_bans import MergeBans
from eip_agent.pacemaker.actions.move_bans import MoveBans
from eip_agent.pacemaker.actions.node_attribute import NodeAttribute
from eip_agent.pacemaker.cluster_monitor import (
    ClusterMonitor,
    Controller,
    ControllerProcess,
    CrmMon,
    CrmMonCommand,
    Links,
    is_uninstalled,
)
from eip_agent.pacemaker.corosync import CommandLinks, LibraryLinks, find_unconfigured
from eip_agent.pacemaker.forecast.updater import ForecastUpdater, Predictor, predict_live
from eip_agent.pacemaker.service_monitor import ServiceMonitor, ServiceReader
from eip_agent.state_store import StateStore
from eip_agent.task import Task, check_timeout
from eip_agent.timing import CLAIM_INTERVAL_SECONDS, REPORT_INTERVAL_SECONDS

logger = Logger(__name__)

# The interval between runs of `_run_actions` during fast reporting or while a change is pending.
_FAST_ACTION_INTERVAL_SECONDS = 1.0
# The interval in the steady state. It is longer to save CPU time.
_STEADY_ACTION_INTERVAL_SECONDS = 3.0
# The interval between comparisons of Corosync's node list with the arbiter's nodes.
_NODE_LIST_INTERVAL_SECONDS = 20.0
# If one step of these tasks takes longer, the service or the forecast becomes unknown.
_SERVICE_TIMEOUT_SECONDS, _FORECAST_TIMEOUT_SECONDS = 15.0, 45.0


@dataclass(frozen=True)
class PacemakerEnvironment:
    """The interfaces to Pacemaker and Corosync. Simulation tests replace them with fakes.

    Attributes:
        crm_mon: Polls Pacemaker.
        controller: Detects a crash of Pacemaker.
        read_services: Determines the watched resources' services from a poll and the CIB.
        predict: Runs Pacemaker's scheduler on a copy of the CIB.
        links: Polls Corosync's links.
    """

    crm_mon: CrmMon
    controller: ControllerProcess
    read_services: Callable[[NodeState], Services]
    predict: Predictor
    links: Links


def build_pacemaker_environment(settings: Settings) -> PacemakerEnvironment:
    """Return the interfaces to Pacemaker and Corosync on a real node."""
    return PacemakerEnvironment(
        crm_mon=CrmMonCommand(settings),
        controller=Controller(),
        read_services=ServiceReader(settings.resources).read,
        predict=predict_live,
        links=_open_links(settings),
    )


def _open_links(settings: Settings) -> CommandLinks | LibraryLinks:
    """Return a reader for Corosync's link state.

    The reader uses Corosync's libcfg by default. It runs a command instead if the
    `corosync_cfgtool` setting specifies one, or if the library is unavailable.
    """
    if not settings.corosync_cfgtool:
        try:
            return LibraryLinks()
        except (OSError, AttributeError):  # The library is missing or older than Corosync 3.1.1.
            logger.info("Corosync library unavailable; using corosync-cfgtool")
    return CommandLinks(shlex.split(settings.corosync_cfgtool or "corosync-cfgtool"))


class PacemakerSource:
    """Tells the daemon which resources Pacemaker runs here, and makes changes in Pacemaker.

    This class implements the `RoleSource` interface.

    Args:
        store: The state that the daemon's threads share.
        settings: The agent's configuration.
        environment: The interfaces to Pacemaker and Corosync.
        clock: The time according to AWS, which determines when a failover request expires.
    """

    def __init__(
        self,
        store: StateStore,
        settings: Settings,
        environment: PacemakerEnvironment,
        *,
        clock: AwsClock,
    ) -> None:
        self._store = store
        self._clock = clock
        self._system = system = store.system

        self._writer = writer = CibWriter(system, store.snapshot)
        self._cleanup = FailureCleanup(
            store.runtime_files, settings.resources, writer, system.monotonic()
        )
        self._merge_bans = MergeBans(writer, system)
        self._duplicates = DuplicateCleanup(writer, self._merge_bans)
        self._reprobe = Reprobe(writer)
        self._stale_probes = StaleProbeCleanup(writer)
        self._fatal_starts = FatalStartCleanup(settings.resources, writer, system)
        self._move_bans = MoveBans(writer, system)
        self._failover_requests = FailoverRequests(writer, self._move_bans)
        self._node_attribute = NodeAttribute(settings, writer)

        self._monitor = ClusterMonitor(
            store,
            settings,
            crm_mon=environment.crm_mon,
            controller=environment.controller,
            links=environment.links,
        )
        services = ServiceMonitor(store, environment.read_services)
        forecast = ForecastUpdater(store, settings, environment.predict)
        self._service_task = Task(
            "check_services",
            services.step,
            store.service_wake,
            is_optional=True,
            on_error=services.record_error,
        )
        self._forecast_task = Task(
            "query_scheduler",
            forecast.step,
            store.forecast_wake,
            is_optional=True,
            on_error=forecast.record_error,
        )

    def run_first_poll(self) -> None:
        """Poll Corosync and Pacemaker."""
        # The two polls depend on each other. The Pacemaker poll needs to know whether Corosync is
        # stopped, which the first link poll finds out. The second link poll then queries the node
        # IDs that Pacemaker returned.
        self._monitor.poll_links()
        self._monitor.poll_pacemaker()
        self._monitor.poll_links()

    def list_tasks(self) -> list[Task]:
        """Return the tasks that observe the cluster, change it and predict its reactions."""
        return [
            Task("poll_pacemaker", self._poll_pacemaker, self._store.cluster_wake),
            Task("poll_corosync_links", self._monitor.poll_links),
            Task("run_actions", self._run_actions, self._store.action_wake),
            Task("poll_node_list", self._poll_node_list, is_optional=True),
            self._service_task,
            self._forecast_task,
        ]

    def on_failure(self, resource: str) -> None:
        """Schedule a cleanup for a resource that failed because this node lacks its floating IP.

        Pacemaker bans the resource from this node until the cleanup. While the resource is in
        `pending_cleanups`, this node keeps requesting the IP in its reports, and the arbiter's
        reply shows when a retry can succeed. This method updates `pending_cleanups` immediately, so
        that the next report already includes the request.
        """
        with self._store.changed:
            self._cleanup.record_failure(resource, self._system.monotonic())
            self._store.update(pending_cleanups=frozenset(self._cleanup.resources))

    def on_refusal(self, resource: str, started_at: float) -> None:
        """Keep a start from before a merge from becoming a duplicate when it fails."""
        if self._duplicates.discard_orphaned_start(self._store.snapshot(), resource, started_at):
            self._store.runtime_files.set_flag("discarded", resource)

    def on_loss(self, resource: str) -> None:
        """Keep the resource on the peer that runs it, before Pacemaker learns of the local loss.

        If Corosync has crashed here, the first probe after the restart finds the IP lost but the
        service still running. Pacemaker could then move the IP's resource to that service, without
        ever showing the resource as active on multiple nodes.
        """
        snapshot = self._store.snapshot()
        peers = snapshot.resources.running_on.get(resource, frozenset()) - {snapshot.node_name}
        if peers and is_view_current(snapshot):
            self._merge_bans.restrict(snapshot, resource, peers)
            self._store.cluster_wake.set()

    def _poll_pacemaker(self) -> float:
        """Poll Pacemaker, and return the seconds until the next poll."""
        delay_seconds = self._monitor.poll_pacemaker()
        check_timeout(self._service_task, self._store, _SERVICE_TIMEOUT_SECONDS)
        check_timeout(self._forecast_task, self._store, _FORECAST_TIMEOUT_SECONDS)
        self._store.service_wake.set()
        self._store.forecast_wake.set()
        if self._store.cluster_polls.error:
            self._node_attribute.record_poll_error(self._store.system.monotonic())
        resources = self._store.peek().resources
        if resources.duplicates:
            self._store.metadata_wake.set()  # Find out whether the local instance is stale.
            self._store.status_wake.set()
        has_bans = resources.move_bans or resources.merge_bans
        if has_bans or resources.duplicates or resources.fatal_starts:
            self._store.action_wake.set()
        return delay_seconds

    def get_request_progress(self) -> RequestProgress | None:
        """Return the progress of a failover request that targets this node, if there is one."""
        return self._failover_requests.progress

    def is_uninstalled(self) -> bool:
        """Return True if Pacemaker confirms that no resource uses `ocf:eip-arbiter:eip`."""
        return is_uninstalled(self._store.snapshot(), self._system)

    def _poll_node_list(self) -> float:
        """Store the instances that Corosync does not list. Return the seconds to the next poll."""
        snapshot = self._store.peek()
        if (unconfigured := find_unconfigured(snapshot, self._system)) != snapshot.unconfigured:
            self._store.update(unconfigured=unconfigured)
        return _NODE_LIST_INTERVAL_SECONDS

    def _run_actions(self) -> float:
        """Make the changes in Pacemaker that are due. Return the seconds until the next run."""
        snapshot = self._store.snapshot()
        self._cleanup.step(snapshot)
        with self._store.changed:
            pending_cleanups = frozenset(self._cleanup.resources)
            # Compare with the latest state (`peek`), because `on_failure` may have run in another
            # thread since the snapshot was taken.
            if pending_cleanups != self._store.peek().pending_cleanups:
                self._store.update(pending_cleanups=pending_cleanups)
        self._duplicates.step(snapshot)
        self._merge_bans.step(snapshot)
        self._reprobe.step(snapshot)
        self._stale_probes.step(snapshot)
        self._fatal_starts.step(snapshot)
        if self._failover_requests.step(snapshot, self._clock.now_ms()):
            self._store.update()  # Wakes the reporter, so that it sends the new progress.
        self._node_attribute.step(snapshot)
        self._move_bans.step(snapshot)
        if snapshot.failover_requests:
            # An operator is waiting for a move. Use the shortest report interval.
            return CLAIM_INTERVAL_SECONDS
        if self._move_bans.has_bans or self._writer.has_postponed_changes():
            return _FAST_ACTION_INTERVAL_SECONDS
        # A shortened report interval means that something needs attention, such as a missing peer.
        if pending_cleanups or self._store.report_interval_seconds < REPORT_INTERVAL_SECONDS:
            return _FAST_ACTION_INTERVAL_SECONDS
        return _STEADY_ACTION_INTERVAL_SECONDS
