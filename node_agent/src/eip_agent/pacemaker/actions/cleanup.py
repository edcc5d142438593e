"""Corrects Pacemaker's record of the floating IPs' resources on this node.

- `FailureCleanup` cleans up starts that failed because this node did not get the floating IP.
- `Reprobe` makes Pacemaker notice that a local resource has lost its floating IP.
- `StaleProbeCleanup` clears a probe result from before the resource agent was installed.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass

from eip_agent.log import Logger
from eip_agent.node_state import NEVER, NodeState
from eip_agent.ownership import (
    can_retry_start,
    get_resource_state,
    has_lost_grant,
    has_stale_failure,
    is_failure_cleared,
    is_holder_unreachable,
    is_running_on_holder,
    is_view_current,
)
from eip_agent.pacemaker.actions.cib_writer import CibWriter
from eip_agent.runtime_files import RuntimeFiles

logger = Logger(__name__)

# How long the conditions for a cleanup must hold. After a node joins, Pacemaker needs this time to
# learn what runs on the holder. After an AWS outage, the holder needs it to resume reporting.
_CLEANUP_DELAY_SECONDS = 2.0
# The bounds of the exponential backoff between cleanups of the same resource.
_MIN_CLEANUP_BACKOFF_SECONDS = 5.0
_MAX_CLEANUP_BACKOFF_SECONDS = 300.0
# A failure that disappears and returns within this time is considered the same failure.
_FAILURE_REAPPEAR_SECONDS = 60.0

# How long a recurring monitor gets to detect a lost floating IP before the agent requests a probe.
_MONITOR_GRACE_SECONDS = 20.0
# The minimum time between probe requests for the same resource.
_REPROBE_INTERVAL_SECONDS = 10.0
# How long Pacemaker must be idle before each attempt to clear a "not installed" probe result.
_STALE_PROBE_DELAY_SECONDS = 5.0
# The most attempts per resource. If the result keeps returning, the resource agent is missing.
_MAX_STALE_PROBE_ATTEMPTS = 3


@dataclass
class _PendingCleanup:
    """A resource failure that the daemon must clear from Pacemaker.

    The resource failed because this node was refused the floating IP or lost it. This record exists
    until a poll confirms that Pacemaker no longer shows the failure.

    Attributes:
        updated_at: When the failure was recorded or last cleaned up.
        ready_since: When the conditions for a cleanup began to hold. None if they do not hold.
        was_cleaned: Whether a cleanup command has succeeded for this failure.
    """

    updated_at: float
    ready_since: float | None = None
    was_cleaned: bool = False


class FailureCleanup:
    """Clears the failures of resources that could not get or keep their floating IP.

    After a failed start, Pacemaker bans the resource from this node permanently. This class runs
    `crm_resource --cleanup` as soon as a retry is safe. Each pending cleanup is also stored as a
    flag file named "failed", so that it survives a restart of the daemon.
    """

    def __init__(
        self,
        runtime_files: RuntimeFiles,
        watched_resources: tuple[str, ...],
        writer: CibWriter,
        now: float,
    ) -> None:
        self._runtime_files = runtime_files
        self._watched_resources = watched_resources
        self._writer = writer
        self._pending = {
            name: _PendingCleanup(now)
            for name in watched_resources
            if runtime_files.has_flag("failed", name)
        }
        # By resource: when a cleanup was last attempted, how long the next attempt must wait, and
        # when the failure was last confirmed as cleared.
        self._attempted_at: dict[str, float] = {}
        self._backoff_seconds: dict[str, float] = {}
        self._cleared_at: dict[str, float] = {}

    @property
    def resources(self) -> list[str]:
        """The sorted names of the resources that have a pending cleanup."""
        return sorted(self._pending)

    def record_failure(self, resource: str, now: float) -> None:
        """Record that the resource failed because this node was not granted the floating IP."""
        self._pending[resource] = _PendingCleanup(now)
        self._runtime_files.set_flag("failed", resource)

    def step(self, snapshot: NodeState) -> None:
        """Record new failures, drop the cleared failures, and run the cleanups that are due."""
        files = self._runtime_files
        for resource in self._watched_resources:
            if resource in self._pending:
                # Write the flag file again, in case the file system was full the last time.
                files.set_flag("failed", resource)
            elif files.has_flag("failed", resource) or self._has_reappeared(snapshot, resource):
                # Either the OCF resource agent has recorded a failure by creating the flag file, or
                # Pacemaker shows an old failure again.
                self.record_failure(resource, snapshot.now)
        for resource, cleanup in list(self._pending.items()):
            if files.has_flag("discarded", resource):
                # Like any other failed duplicate, this one is cleaned up even without AWS.
                since = max(cleanup.updated_at, self._attempted_at.get(resource, NEVER))
                is_due = snapshot.now - since >= _MIN_CLEANUP_BACKOFF_SECONDS
                if is_due and is_view_current(snapshot):
                    self._backoff_seconds[resource] = _MIN_CLEANUP_BACKOFF_SECONDS
                    self._clean_up(snapshot, resource, cleanup)
            elif is_failure_cleared(snapshot, resource, cleanup.updated_at):
                # Another thread may have recorded a new failure since the snapshot was taken.
                if self._pending.get(resource) is cleanup:
                    del self._pending[resource]
                    self._cleared_at[resource] = snapshot.now
                    self._backoff_seconds.pop(resource, None)
                    files.clear_flag("failed", resource)
            else:
                self._clean_up_if_due(snapshot, resource, cleanup)

    def _has_reappeared(self, snapshot: NodeState, resource: str) -> bool:
        """Return True if Pacemaker again shows a failure that seemed to be cleared.

        While nodes join, a node's operation history can be missing for several seconds.
        """
        is_shown = is_view_current(snapshot) and resource in snapshot.resources.failed_here
        seconds_since_cleared = snapshot.now - self._cleared_at.get(resource, NEVER)
        was_just_cleared = seconds_since_cleared < _FAILURE_REAPPEAR_SECONDS
        # A stale failure is an old failure record of a resource that now runs here normally.
        return (is_shown and was_just_cleared) or has_stale_failure(snapshot, resource)

    def _clean_up_if_due(
        self, snapshot: NodeState, resource: str, cleanup: _PendingCleanup
    ) -> None:
        """Clean up the resource's failure if Pacemaker can safely retry the start.

        The retry must have been safe for `_CLEANUP_DELAY_SECONDS`. Repeated cleanups also wait for
        an exponential backoff.
        """
        address = snapshot.get_address(resource)  # The floating IP's status, or None if unknown.
        is_served = address and is_running_on_holder(snapshot, resource, address)
        # A long backoff is acceptable only while the resource runs on the peer that has the IP.
        if resource not in self._backoff_seconds or not is_served:
            self._backoff_seconds[resource] = _MIN_CLEANUP_BACKOFF_SECONDS
        # "failed" counts as inactive. If Pacemaker blocks a resource because it also runs on
        # another node, the state never changes from "failed" to "stopped".
        is_inactive = get_resource_state(snapshot, resource) in ("stopped", "failed")
        # A running resource is cleaned up only to remove an old (stale) failure record.
        is_ready = can_retry_start(snapshot, resource) and (
            is_inactive or has_stale_failure(snapshot, resource)
        )
        if not is_ready:
            cleanup.ready_since = None
            return
        if cleanup.ready_since is None:
            cleanup.ready_since = snapshot.now
        is_stable = snapshot.now - cleanup.ready_since >= _CLEANUP_DELAY_SECONDS
        # Repeat a successful cleanup only if Pacemaker still shows a failure on this node.
        failed = snapshot.resources.failed_here | snapshot.resources.unrecorded_failures
        is_needed = not cleanup.was_cleaned or resource in failed
        seconds_since_attempt = snapshot.now - self._attempted_at.get(resource, NEVER)
        if is_stable and is_needed and seconds_since_attempt >= self._backoff_seconds[resource]:
            self._clean_up(snapshot, resource, cleanup)

    def _clean_up(self, snapshot: NodeState, resource: str, cleanup: _PendingCleanup) -> None:
        arguments = ["--cleanup", "--resource", resource, "--node", snapshot.node_name]
        result = self._writer.write(f"cleanup of {resource}", ["crm_resource", *arguments])
        if result.is_postponed:
            return
        self._attempted_at[resource] = snapshot.now
        if result.error:
            logger.warning("Cannot clean up failed start", resource=resource, reason=result.error)
        else:
            cleanup.updated_at, cleanup.was_cleaned = snapshot.now, True
            self._runtime_files.clear_flag("discarded", resource)
            # Back off, because each cleanup can lead to another refused start. For example,
            # Pacemaker starts a clone on this node even though it already runs where the IP is.
            self._backoff_seconds[resource] = min(
                2 * self._backoff_seconds[resource], _MAX_CLEANUP_BACKOFF_SECONDS
            )
            logger.info("Cleaned up failed start", resource=resource)


class Reprobe:
    """Requests a probe of a local resource that has lost its floating IP to another node.

    The probe reports the resource as stopped. A recurring monitor normally does that, but after
    Pacemaker restarts, it may not monitor a resource that it found running. If the new holder is in
    this partition, `duplicates.DuplicateCleanup` requests the probe instead.

    `crm_resource --fail` would be faster, but Pacemaker accepts it only from root and hacluster.
    """

    def __init__(self, writer: CibWriter) -> None:
        self._writer = writer
        # By resource, when the arbiter's status first showed that another node has the IP.
        self._lost_since: dict[str, float] = {}
        self._next_probe_at: dict[str, float] = {}

    def step(self, snapshot: NodeState) -> None:
        """Request the probes that are due, provided that the last Pacemaker poll succeeded."""
        status_read_at = snapshot.arbiter.read_at
        # `last_actions` has each resource that the resource agent has started or stopped here.
        for resource in snapshot.last_actions:
            if not is_view_current(snapshot) or not has_lost_grant(snapshot, resource):
                self._lost_since.pop(resource, None)
                continue
            # This duration is 0 at first, and grows only when the arbiter's status is read again.
            lost_seconds = status_read_at - self._lost_since.setdefault(resource, status_read_at)
            # If the node that now has the IP is unreachable, Pacemaker sees no conflict. Give the
            # recurring monitor time to detect the loss first.
            is_monitor_overdue = (
                is_holder_unreachable(snapshot, resource) and lost_seconds >= _MONITOR_GRACE_SECONDS
            )
            if is_monitor_overdue:
                self._request_probe(snapshot, resource)

    def _request_probe(self, snapshot: NodeState, resource: str) -> None:
        if snapshot.now < self._next_probe_at.get(resource, NEVER):
            return
        self._next_probe_at[resource] = snapshot.now + _REPROBE_INTERVAL_SECONDS
        target = ["--resource", resource, "--node", snapshot.node_name]
        command = ["crm_resource", "--refresh", *target]
        # Until the probe, the service keeps running on a node that does not have the IP.
        if error := self._writer.write(f"probe of {resource}", command, urgent=True).error:
            logger.warning("Cannot request a probe", resource=resource, reason=error)
        else:
            logger.info("Requested a probe after losing the floating IP", resource=resource)


class StaleProbeCleanup:
    """Makes Pacemaker probe a resource again that it has recorded as "not installed" on this node.

    The controller of Pacemaker 2.1.5 can exit if a refresh races with a probe. This class therefore
    refreshes one resource at a time, and only after consecutive polls have shown an idle cluster.
    A restart of the daemon, which every installation causes, resets the limit on attempts.
    """

    def __init__(self, writer: CibWriter) -> None:
        self._writer = writer
        self._attempts: Counter[str] = Counter()
        self._idle_since: float | None = None

    def step(self, snapshot: NodeState) -> None:
        """Request one probe if it is due."""
        view, stale = snapshot.pacemaker, snapshot.resources.not_installed
        due = [name for name in stale if self._attempts[name] < _MAX_STALE_PROBE_ATTEMPTS]
        is_busy = view.is_in_transition or view.resources.is_operation_pending
        if not due or is_busy or view.state == "maintenance" or not is_view_current(snapshot):
            self._idle_since = None
        elif self._idle_since is None:
            self._idle_since = snapshot.now
        elif snapshot.poll.read_at - self._idle_since >= _STALE_PROBE_DELAY_SECONDS:
            resource = min(due)
            # Without `--force`, the refresh would also erase the history of the resource's group.
            target = ["--resource", resource, "--node", snapshot.node_name]
            command = ["crm_resource", "--refresh", "--force", *target]
            result = self._writer.write(f"probe of {resource}", command)
            if result.is_postponed:
                return
            self._idle_since = None
            self._attempts[resource] += 1
            if result.error:
                logger.warning("Cannot request a probe", resource=resource, reason=result.error)
            else:
                logger.info("Requested a probe to clear a stale result", resource=resource)
