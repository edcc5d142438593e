"""The cleanups and node attributes that the agent maintains in Pacemaker.

- `FailureCleanup` cleans up starts that failed because this node did not get the floating IP.
- `Reprobe` makes Pacemaker notice that a local resource has lost its floating IP.
- `StaleProbeCleanup` clears a probe result from before the resource agent was installed.
- `NodeAttribute` shares this node's EC2 instance ID, status and grants with the other nodes.
- `HealthAttribute` publishes the result of this node's health checks.

The daemon calls each `step` method periodically with a snapshot of the node's state. All changes
go through a `CibWriter`. If it postpones a change, the next step evaluates that change again.
Names that end in `_at` or `_since` are monotonic times in seconds.

The arbiter is the service on AWS that receives each node's reports and grants each floating IP to
one node, the holder. The agent reads those decisions from the arbiter's status. A start is
refused, and fails in Pacemaker, if the arbiter does not grant the IP to this node.

`is_view_current` is True if this node has joined the cluster and its last Pacemaker poll succeeded.
`NEVER` is the time of an event that has not happened. It is earlier than all other times.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass

from eip_contract.vote import RECALLED, REFUSED

from eip_agent.config import Settings
from eip_agent.health import GREEN, RED
from eip_agent.log import CallStatus, Logger
from eip_agent.ownership import (
    can_retry_start,
    get_own_grant,
    get_resource_state,
    has_lost_grant,
    has_stale_failure,
    is_failure_cleared,
    is_holder_unreachable,
    is_running_on_holder,
    is_view_current,
)
from eip_agent.pacemaker.cib_writer import CibWriter, WriteResult
from eip_agent.pacemaker.crm_mon import (
    INSTANCE_ATTRIBUTE,
    OUTVOTED_VALUE,
    UNREACHABLE_SUFFIX,
)
from eip_agent.report import is_arbiter_receiving
from eip_agent.state import NEVER, Grant, NodeState, RuntimeFiles
from eip_agent.system import QUERY_TIMEOUT_SECONDS, REAL_SYSTEM, System

logger = Logger(__name__)

HEALTH_ATTRIBUTE = "#health-eip-agent"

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

# How long to wait before rewriting an instance ID attribute that Pacemaker still does not show.
_ATTRIBUTE_RETRY_SECONDS = 30.0
# The time allowed for a node to finish rejoining the cluster after a partition.
_REJOIN_SECONDS = 10.0
# If an ACL denies writing the attribute during a join, Pacemaker 2.1.5 leaves a CIB section without
# an ID. That section hides all attributes of the node from the scheduler, even a shutdown request.
_MALFORMED_SECTION = "//transient_attributes[not(@id)]"
_CIB_REPAIR_COMMAND = ("cibadmin", "--delete-all", "--force", "--xpath", _MALFORMED_SECTION)

# The health attribute is rewritten at this interval, because a restart of Pacemaker erases it.
_HEALTH_REFRESH_SECONDS = 60.0
# All versions of `attrd_updater --query` print this text for an unset attribute. The exit status is
# ambiguous: it is 78 or 105 for an unset attribute, but also 105 for a failed connection.
_ATTRIBUTE_UNSET_MESSAGE = "attribute does not exist"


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
            if is_failure_cleared(snapshot, resource, cleanup.updated_at):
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


class NodeAttribute:
    """Maintains the node attribute that shows this node's EC2 instance ID and status to its peers.

    The attribute is transient, so only current Corosync members see it, and it is never copied
    into a machine image. Its value is one of the following:

    - `<instance ID>@<time>` while the arbiter receives this node's reports. For each IP that the
      arbiter has moved here, `,<resource>:<table ID>:<term>` follows. After a merge, that shows a
      former active node that it has lost the IP, even if it cannot reach the arbiter.
    - The same text followed by `UNREACHABLE_SUFFIX` while the arbiter does not receive them.
    - `OUTVOTED_VALUE` while the arbiter, as the quorum device, votes for the other partition.
      A location constraint then stops this node's resources, which `no-quorum-policy=freeze`
      would leave running.
    """

    def __init__(self, settings: Settings, writer: CibWriter) -> None:
        self._settings, self._writer = settings, writer
        # When a Pacemaker poll last failed, and the last such time that `step` has followed up on.
        self._poll_error_at = self._handled_poll_error_at = NEVER
        # The last time that the quorum device voted for the other node, or that the attribute still
        # said so.
        self._outvoted_at = NEVER
        # The last write attempt: its time, whether the arbiter was receiving this node's reports
        # then, the grants, and its error message (empty on success).
        self._attempted_at = NEVER
        self._was_reporting = False
        self._attempted_grants: Mapping[str, Grant] = {}
        self._last_error = ""
        # The phase at the last successful write: "outvoted", "rejoining" or "normal".
        self._written_phase = "normal"

    def record_poll_error(self, now: float) -> None:
        """Remember a failed Pacemaker poll, because the error can end before the next `step`."""
        self._poll_error_at = max(self._poll_error_at, now)

    def step(self, snapshot: NodeState) -> None:
        """Write the attribute if Pacemaker does not show the correct value."""
        is_reporting = is_arbiter_receiving(snapshot, self._settings)
        # This node is outvoted if the arbiter, as the quorum device, votes for the other node.
        # A recall has the same effect, because the services must stop before the vote can move.
        is_outvoted = is_reporting and snapshot.quorum_vote.state in (REFUSED, RECALLED)
        phase = self._update_vote_phase(snapshot.now, is_outvoted=is_outvoted)
        # Determine what the attribute's current value in Pacemaker says about this node.
        shows_id = snapshot.instance_id in snapshot.membership.instance_ids
        shows_reporting = snapshot.node_name in snapshot.membership.reporting

        # If the attribute is missing after failed polls, an ACL may have denied access to the CIB.
        # That can leave a malformed CIB section that hides this node's attributes, so delete it.
        # An error that is newer than the snapshot is left for the next step.
        error_at = self._poll_error_at
        if snapshot.errors.cluster_poll:
            self.record_poll_error(snapshot.now)
        elif is_view_current(snapshot) and self._handled_poll_error_at < error_at <= snapshot.now:
            if shows_id or shows_reporting:
                self._handled_poll_error_at = error_at
            elif not self._writer.write("CIB repair", _CIB_REPAIR_COMMAND).is_postponed:
                self._handled_poll_error_at = error_at
                self._attempted_at = NEVER  # The repair may have deleted the last write.

        should_show_id = not is_outvoted  # `OUTVOTED_VALUE` replaces the instance ID.
        grants = self._get_grants(snapshot) if should_show_id else {}
        is_correct = (
            shows_id == should_show_id
            and shows_reporting == is_reporting
            and not _list_unpublished(snapshot, grants)
            and not _shows_ended_manual_failover(snapshot, grants)
        )
        if not is_view_current(snapshot) or (is_correct and phase == self._written_phase):
            self._attempted_at = NEVER  # The next write does not have to wait.
        elif (
            phase != self._written_phase
            or is_reporting != self._was_reporting
            or grants != self._attempted_grants
            or snapshot.now - self._attempted_at >= _ATTRIBUTE_RETRY_SECONDS
        ):
            # A new value is written immediately. The same value is retried only after a delay.
            self._write(snapshot, phase, grants, is_reporting=is_reporting)

    def _get_grants(self, snapshot: NodeState) -> dict[str, Grant]:
        """Return the grants to publish, by resource."""
        return {
            name: grant
            for name in self._settings.resources
            if name in snapshot.resources.ip_resources and (grant := get_own_grant(snapshot, name))
        }

    def _update_vote_phase(self, now: float, *, is_outvoted: bool) -> str:
        """Return this node's phase in losing and regaining the quorum device's vote.

        The phase is "outvoted" while the device votes for the other node. It is then "rejoining"
        for `_REJOIN_SECONDS`, and "normal" after that.

        `step` writes the attribute at each change of phase, so "rejoining" causes a second write of
        the instance ID. Pacemaker's designated controller (DC) can miss the first write during the
        join, even though this node shows the new value.
        """
        # The rejoin period starts only after a write has replaced `OUTVOTED_VALUE`.
        if is_outvoted or self._written_phase == "outvoted":
            self._outvoted_at = now
        if is_outvoted:
            return "outvoted"
        return "rejoining" if now - self._outvoted_at < _REJOIN_SECONDS else "normal"

    def _write(
        self, snapshot: NodeState, phase: str, grants: Mapping[str, Grant], *, is_reporting: bool
    ) -> None:
        if phase == "outvoted":
            value = OUTVOTED_VALUE
        else:
            # The time makes each value unique. Pacemaker does not write an unchanged value to the
            # CIB, even if the CIB lost that value during a join.
            suffix = "" if is_reporting else UNREACHABLE_SUFFIX
            terms = "".join(f",{name}:{table}:{term}" for name, (table, term) in grants.items())
            value = f"{snapshot.instance_id}@{snapshot.now:.0f}{terms}{suffix}"
        command = ["attrd_updater", "--name", INSTANCE_ATTRIBUTE, "--update", value]
        # The quorum vote decides whether this node may run resources at all, so it never waits.
        is_vote = "outvoted" in (phase, self._written_phase)
        is_awaited = bool(
            snapshot.resources.duplicates.keys() & _list_unpublished(snapshot, grants)
        )
        result = self._writer.write(
            "instance attribute", command, urgent=is_vote, ends_duplicate=is_awaited
        )
        if result.is_postponed:
            return
        self._attempted_at, self._was_reporting = snapshot.now, is_reporting
        self._attempted_grants = grants
        if not result.error:
            self._written_phase = phase
        elif not self._last_error:  # Log only the first of consecutive failures.
            logger.warning("Cannot set the instance ID node attribute", reason=result.error)
        self._last_error = result.error


def _list_unpublished(snapshot: NodeState, grants: Mapping[str, Grant]) -> list[str]:
    """Return the resources whose grant this node's attribute does not show."""
    shown, node = snapshot.membership.grants, snapshot.node_name
    return [name for name, grant in grants.items() if shown.get((name, node)) != grant]


def _shows_ended_manual_failover(snapshot: NodeState, grants: Mapping[str, Grant]) -> bool:
    """Return True if the attribute shows a term that the arbiter never granted and that has ended.

    Other outdated grants are not worth a CIB change, because the current holder's term is higher.
    """
    return any(
        (address := snapshot.get_address(name)) and shown.term > address.term
        for (name, node), shown in snapshot.membership.grants.items()
        if node == snapshot.node_name and name not in grants
    )


class HealthAttribute:
    """Stores this node's health in the node attribute `#health-eip-agent`.

    Pacemaker acts on the attribute according to `node-health-strategy`. The attribute outlives
    the agent, so that a restart of the agent changes nothing.
    """

    def __init__(self, writer: CibWriter, system: System = REAL_SYSTEM) -> None:
        self._writer, self._system = writer, system
        self._has_logged_wait = False
        self._command = ["attrd_updater", "--name", HEALTH_ATTRIBUTE]
        self._written_value, self._written_at = "", NEVER
        self._write_status = CallStatus("set_health_attribute", system.monotonic)

    def read(self) -> str | None:
        """Return the attribute's value, `GREEN` or `RED`.

        Return "" if the attribute is unset or has any other value. Return None if the query fails.
        """
        result = self._system.run([*self._command, "--query"], QUERY_TIMEOUT_SECONDS)
        output = result.combined_output
        if result.status != 0 and _ATTRIBUTE_UNSET_MESSAGE not in output:
            if not self._has_logged_wait:
                reason = result.describe_error()
                logger.info("Waiting for Pacemaker to return the health attribute", reason=reason)
            self._has_logged_wait = True
            return None
        return next((value for value in (RED, GREEN) if f'value="{value}"' in output), "")

    def write(self, value: str) -> bool:
        """Set the attribute, unless it was just set to this value. Return False if postponed."""
        now = self._system.monotonic()
        if value == self._written_value and now - self._written_at < _HEALTH_REFRESH_SECONDS:
            return True
        result = self._update("--update", value, "--delay", "0")
        if result.status == 0:
            self._written_value, self._written_at = value, now
        return not result.is_postponed

    def delete(self) -> bool:
        """Delete the attribute. Return False if that was postponed."""
        return not self._update("--delete").is_postponed

    def _update(self, *arguments: str) -> WriteResult:
        """Run `attrd_updater`, and record the outcome."""
        result = self._writer.write("health attribute", [*self._command, *arguments])
        if result.status == 0:
            self._write_status.record_success()
        elif result.error:
            self._write_status.record_failure(str(result.status), result.error)
        return result
