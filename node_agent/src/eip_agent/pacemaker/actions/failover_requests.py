"""Moves a service to this node when an operator requests a failover or switchover to this node.

The agent reads each request from the arbiter's status, and reports one of these states for it:

- `seen`: The agent waits until AWS and Pacemaker are available, and until Pacemaker's scheduler
  predicts that the service could run here.
- `moving`: The agent has created the ban that makes Pacemaker move the service (see `move_bans`).
  From then on, only observations decide the result.
- `done`: Every enabled part of the service runs here.
- `failed`: The move could not begin, a part of the service failed here, or Pacemaker became idle
  without starting the service here.

Only the arbiter ends a request. Names that end in `_at` are monotonic times in seconds.
"""

from __future__ import annotations

import logging
import math
import re
from dataclasses import dataclass, field

from eip_contract.report import RequestProgress
from eip_contract.service import INTERRUPTED_STATES
from eip_contract.state import AddressStatus

from eip_agent.log import Logger
from eip_agent.node_state import NodeState, ResourceStatus
from eip_agent.ownership import find_lost_peers, get_resource_state, is_view_current
from eip_agent.pacemaker.actions.cib_writer import CibWriter, DcState
from eip_agent.pacemaker.actions.move_bans import Move, MoveBans, find_failed_start
from eip_agent.pacemaker.crm_mon import parse_crm_mon
from eip_agent.report_rules import describe_service

logger = Logger(__name__)

# A move is done when its transition has ended, which includes the service's first monitor. If other
# resources keep Pacemaker busy, it is enough that the service has run for this long.
_MAX_CONFIRMATION_SECONDS = 10.0
# After a failed monitor, how long Pacemaker gets to begin a local restart, and to complete one.
_RESTART_DELAY_SECONDS = 2.0
_MAX_RESTART_SECONDS = 60.0
# A failover request fails after this much time without any activity in Pacemaker.
_IDLE_TIMEOUT_SECONDS = 15.0
# How long a failover request may wait for Pacemaker's scheduler before the idle timeout starts. A
# query takes many seconds on a busy machine. If it began before the request, it must also be
# repeated after a pause.
_SCHEDULER_WAIT_SECONDS = 45.0
# The age at which the arbiter's status or a scheduler result is stale. A request can end while this
# node cannot reach AWS, and a move based on the stale status would stop a healthy service.
_MAX_DATA_AGE_SECONDS = 5.0
# A report holds the progress of only one request, chosen in this order. Failures come first,
# because reporting a failure ends that request and frees the field for the next request.
_PROGRESS_PRIORITY = ("failed", "moving", "seen", "done")
# The report format's limit for a progress message, in characters.
_MAX_DETAIL_LENGTH = 120
_MOVING_MESSAGE = "waiting for Pacemaker to move the resource"
_DEFAULT_REJECTION_REASON = "Pacemaker would not run the resource on the target node"


@dataclass
class _Request:
    """The local state of one failover request.

    Attributes:
        progress: The progress to report to the arbiter.
        ready_at: When the request arrived, or last had to wait for a change in Pacemaker. Older
            polls and predictions cannot allow the move.
        last_activity_at: When Pacemaker last made progress. The idle timeout counts from then.
        force_commands: The commands for `--force` that have yet to run. None until they are known.
        has_begun: Whether the move's ban has been created.
        initial_status: The resources' status when the move began, including earlier failures.
        crashed_at: When a monitor of the service first failed here during the move.
        settled_at: The request is done if a poll after this time shows the service running here.
    """

    progress: RequestProgress
    ready_at: float
    last_activity_at: float
    force_commands: list[list[str]] | None = None
    has_begun: bool = False
    initial_status: ResourceStatus = field(default_factory=ResourceStatus)
    crashed_at: float = math.inf
    settled_at: float = math.inf


@dataclass(frozen=True)
class _Service:
    """The service of a floating IP, as of the last poll of Pacemaker.

    Attributes:
        parts: The IP's resource and all resources that must run on the same node.
        to_move: The top-level resources that determine the service's node. Moving only the IP would
            separate it from a resource that it follows, or stop both.
        missing: The parts and groups that are not running on this node.
        status: The status of these resources.
    """

    parts: tuple[str, ...]
    to_move: tuple[str, ...]
    missing: tuple[str, ...]
    status: ResourceStatus


class FailoverRequests:
    """Handles the failover requests whose target is this node.

    Attributes:
        progress: The progress to include in the next report. None if there is no request.
    """

    def __init__(self, writer: CibWriter, bans: MoveBans) -> None:
        self._writer, self._bans = writer, bans
        self._requests: dict[str, _Request] = {}
        self.progress: RequestProgress | None = None

    def step(self, snapshot: NodeState, now_epoch_ms: int) -> bool:
        """Advance each request, and return True if `progress` changed."""
        # Drop the requests that the arbiter has ended or replaced.
        for resource, request in list(self._requests.items()):
            current = snapshot.failover_requests.get(resource)
            if current is None or current.request_id != request.progress.id:
                self._bans.release(self._requests.pop(resource).progress.id)
        # `address` is the status of a floating IP, which includes the request's ID and expiry time.
        for resource, address in snapshot.failover_requests.items():
            new_request = _Request(
                # The ID is always set here; `or ""` only satisfies the type checker.
                RequestProgress(address.request_id or "", "seen"),
                ready_at=snapshot.arbiter.read_at,
                last_activity_at=snapshot.now,
            )
            request = self._requests.setdefault(resource, new_request)
            is_pending = (
                request.progress.state != "failed" and now_epoch_ms < address.request_until_ms
            )
            if is_pending and (error := self._advance(snapshot, address, request)):
                self._set_progress(request, "failed", error)
                self._bans.release(request.progress.id)
        # A report has room for the progress of only one request, so choose the most important.
        previous = self.progress
        self.progress = min(
            (request.progress for request in self._requests.values()),
            key=lambda progress: _PROGRESS_PRIORITY.index(progress.state),
            default=None,
        )
        return self.progress != previous

    def _advance(self, snapshot: NodeState, address: AddressStatus, request: _Request) -> str:
        """Begin or follow one request's move. Return why the request has failed, or ""."""
        service = _observe_service(snapshot, address.resource)
        if not request.has_begun and request.progress.id in snapshot.resources.move_bans:
            self._record_beginning(snapshot, request)  # The agent has restarted during the move.
        is_starting = get_resource_state(snapshot, address.resource) == "starting"
        if snapshot.pacemaker.is_in_transition or is_starting:
            request.last_activity_at = snapshot.now
        is_leaving = snapshot.node_name in _find_banned_nodes(snapshot, service)
        if not service.missing and not is_leaving:
            request.last_activity_at = snapshot.now
            # Until the CIB has been read, the service may have parts that are not known here.
            is_unknowable = snapshot.services.error and address.request_force
            is_known = address.resource in snapshot.services.by_resource
            if (is_known or is_unknowable) and not _is_shown_interrupted(
                snapshot, address.resource
            ):
                self._confirm(snapshot, request)
            return ""
        request.settled_at = math.inf
        if request.has_begun:
            return self._follow(snapshot, service, request)
        self._set_progress(request, "seen", "the service is not running on the target node")
        return self._begin(snapshot, address, service, request)

    def _begin(  # noqa: PLR0911 - one return per precondition
        self, snapshot: NodeState, address: AddressStatus, service: _Service, request: _Request
    ) -> str:
        """Create the move's ban if nothing prevents that. Return why the request failed, or ""."""
        now, change = snapshot.now, f"request {request.progress.id}"
        # A blocker says why the move must wait. It fails the request only after the idle timeout.
        if blocker := _find_connection_blocker(snapshot, request.ready_at):
            return blocker if _has_timed_out(snapshot, request) else ""
        # An earlier move of the service must end first. Both that move and any other transition can
        # change the prediction.
        if _find_banned_nodes(snapshot, service) or self._writer.must_wait(change):
            request.ready_at = request.last_activity_at = now
            return ""
        blocker = _find_fencing_blocker(snapshot, address.resource)
        if blocker := blocker or _find_service_blocker(snapshot, address, request.ready_at):
            return blocker if _has_timed_out(snapshot, request) else ""
        if address.request_force and request.force_commands is None:
            request.force_commands = _build_force_commands(snapshot, service)
        if request.force_commands:
            request.ready_at = request.last_activity_at = now
            return self._run_force_commands(change, request.force_commands)
        # Each Pacemaker poll advances `checked_at` while the prediction is still valid. An old
        # `checked_at` therefore means that the scheduler is computing a new prediction.
        is_scheduler_busy = now - snapshot.forecast.checked_at > _MAX_DATA_AGE_SECONDS
        if is_scheduler_busy and now - request.ready_at <= _SCHEDULER_WAIT_SECONDS:
            request.last_activity_at = now
        blocker = _find_scheduler_blocker(snapshot, address, request.ready_at)
        if blocker := blocker or _find_failure_blocker(snapshot, service):
            return blocker if _has_timed_out(snapshot, request) else ""
        if self._bans.is_view_outdated(snapshot):
            return ""
        move = Move(
            request.progress.id,
            target=snapshot.node_name,
            resources=service.to_move,
            promotable=service.status.promotable,
            parts={name: service.status.top_level.get(name, name) for name in service.parts},
            bundle_nodes=service.status.bundle_nodes,
        )
        result = self._bans.create(change, move)
        if result.status == 0:
            self._record_beginning(snapshot, request)
        return result.error

    def _run_force_commands(self, change: str, commands: list[list[str]]) -> str:
        """Run and remove commands until one is postponed or fails. Return the error, if any."""
        while commands:
            result = self._writer.write(change, commands[0])
            if result.is_postponed or result.error:
                return result.error
            del commands[0]
        return ""

    def _record_beginning(self, snapshot: NodeState, request: _Request) -> None:
        request.has_begun, request.last_activity_at = True, snapshot.now
        request.initial_status = snapshot.resources
        self._set_progress(request, "moving", _MOVING_MESSAGE)

    def _follow(self, snapshot: NodeState, service: _Service, request: _Request) -> str:
        """Check a move whose service is not running here yet. Return why it has failed, or ""."""
        self._set_progress(request, "moving", _MOVING_MESSAGE)
        now, node, status = snapshot.now, snapshot.node_name, snapshot.resources
        failed_starts = status.failed_starts - request.initial_status.failed_starts
        if failed := [part for part in service.parts if (part, node) in failed_starts]:
            self._bans.release(request.progress.id, has_start_failed=True)
            return _describe_failure(snapshot, failed[0])
        is_busy = request.last_activity_at == now or self._writer.query_dc() is DcState.BUSY
        if is_busy:
            request.last_activity_at = now
        # After a failed monitor, Pacemaker may still restart the resource here.
        failures = status.failed_here - request.initial_status.failed_here
        if crashed := [part for part in service.missing if part in failures]:
            request.crashed_at = min(request.crashed_at, now)
            idle_seconds = snapshot.poll.read_at - max(request.last_activity_at, request.crashed_at)
            is_overdue = now - request.crashed_at >= _MAX_RESTART_SECONDS
            if idle_seconds >= _RESTART_DELAY_SECONDS or is_overdue:
                return _describe_failure(snapshot, crashed[0])
        if not _has_timed_out(snapshot, request):
            return ""
        suffix = "" if snapshot.membership.quorate else ", which has no quorum"
        missing = ", ".join(service.missing or service.to_move)
        return (
            _find_connection_blocker(snapshot, request.ready_at)
            or f"Pacemaker does not run {missing} on {node}{suffix}"
        )

    def _confirm(self, snapshot: NodeState, request: _Request) -> None:
        """Mark a request as done if its service still runs here after the transition has ended."""
        if snapshot.poll.read_at >= request.settled_at:
            self._set_progress(request, "done", "the service is running on the target node")
        elif request.settled_at > snapshot.now:
            is_idle = self._writer.query_dc() is DcState.IDLE
            wait_seconds = 0.0 if is_idle else _MAX_CONFIRMATION_SECONDS
            request.settled_at = min(request.settled_at, snapshot.now + wait_seconds)

    def _set_progress(self, request: _Request, state: str, detail: str) -> None:
        """Store and log a new progress state. If the state is unchanged, `detail` is ignored."""
        if state == request.progress.state:
            return
        request_id = request.progress.id
        detail = re.sub("[^ -~]", " ", detail)[:_MAX_DETAIL_LENGTH]  # Printable ASCII only.
        request.progress = RequestProgress(request_id, state, detail)
        level = logging.WARNING if state == "failed" else logging.INFO
        logger.log(
            level, "Failover request state changed", request=request_id, state=state, details=detail
        )


def _observe_service(snapshot: NodeState, resource: str) -> _Service:
    """Return the service of a floating IP's resource, and its state on this node."""
    service = snapshot.services.get(resource)
    parts = tuple(dict.fromkeys((resource, *service.enabled_parts)))
    status, names = snapshot.resources, {*parts, *service.follows}
    if not names <= status.roles.keys():  # The snapshot covers only the watched resources.
        status = parse_crm_mon(snapshot.poll.crm_mon_xml, snapshot.node_name, names).resources
    # A resource moves with the outermost group or clone that contains it.
    to_move = (*service.follows, snapshot.resources.top_level.get(resource, resource))
    states = {**status.roles, resource: get_resource_state(snapshot, resource)}
    missing = [name for name in parts if states.get(name) != "started" or name in status.stopping]
    missing = missing or [name for name in to_move if name in status.incomplete_groups]
    return _Service(parts, to_move, tuple(missing), status)


def _is_shown_interrupted(snapshot: NodeState, resource: str) -> bool:
    """Return True if this node's next report would still show the service as interrupted here.

    The request's result and the cluster's status come from the same report, and must agree.
    """
    status = describe_service(snapshot, resource)
    instance = status.get_instance(snapshot.node_name, resource) if status else None
    return instance is not None and instance.state in INTERRUPTED_STATES


def _find_banned_nodes(snapshot: NodeState, service: _Service) -> set[str]:
    """Return the nodes from which a move currently bans the service."""
    return {
        node
        for ban in snapshot.resources.move_bans.values()
        if not ban.resources.isdisjoint(service.to_move)
        for node in ban.banned_nodes
    }


def _build_force_commands(snapshot: NodeState, service: _Service) -> list[list[str]]:
    """Return the commands that clear the service's failures and bans here, and end standby mode."""
    status = service.status
    failed = (part for part in service.parts if part in status.failed_here)
    to_clean = dict.fromkeys((*service.to_move, *(status.top_level.get(p, p) for p in failed)))
    commands = [["crm_resource", "--cleanup", "--resource", name] for name in to_clean]
    for top_level in service.to_move:  # The members of a group can have their own bans.
        banned = sorted(status.banned_here.get(top_level, ()))
        commands += [["crm_resource", "--clear", "--resource", name] for name in banned]
    if snapshot.pacemaker.state == "standby":
        end_standby = ["crm_attribute", "--delete", "--name", "standby", "--lifetime"]
        commands += [[*end_standby, "forever"], [*end_standby, "reboot"]]
    return [[*command, "--node", snapshot.node_name] for command in commands]


def _describe_failure(snapshot: NodeState, resource: str) -> str:
    reason = snapshot.resources.exit_reasons.get(resource)
    return f"{resource} failed on {snapshot.node_name}" + (f": {reason}" if reason else "")


def _has_timed_out(snapshot: NodeState, request: _Request) -> bool:
    return snapshot.now - request.last_activity_at >= _IDLE_TIMEOUT_SECONDS


def _find_failure_blocker(snapshot: NodeState, service: _Service) -> str:
    """Return why an earlier failure on this node prevents the move, or "".

    The agents would attribute that failure to the new move, and remove its ban in mid-transition.
    """
    failed = find_failed_start(snapshot, snapshot.node_name, service.to_move)
    return f"{failed} failed on {snapshot.node_name} earlier and needs a cleanup" if failed else ""


def _find_connection_blocker(snapshot: NodeState, ready_at: float) -> str:
    """Return why a move must wait for AWS or Pacemaker, or "" if both are available.

    AWS is unavailable if the arbiter's status is stale or reports cannot be sent. Pacemaker is
    available if its latest poll succeeded and is not older than `ready_at`.
    """
    if snapshot.now - snapshot.arbiter.read_at > _MAX_DATA_AGE_SECONDS or snapshot.errors.publish:
        return "cannot reach AWS"
    if not is_view_current(snapshot) or snapshot.poll.read_at < ready_at:
        return "cannot read the Pacemaker status"
    return ""


def _find_fencing_blocker(snapshot: NodeState, resource: str) -> str:
    """Return why the move of a running resource must wait for fencing, or "".

    Pacemaker would stop the resource immediately, but start it only after fencing has succeeded.
    """
    to_fence = snapshot.pacemaker.unclean
    if snapshot.pacemaker.may_fence:  # These members become unclean after Corosync's timeout.
        to_fence |= find_lost_peers(snapshot).intersection(snapshot.membership.members)
    if to_fence and snapshot.resources.running_on.get(resource, frozenset()) - to_fence:
        return f"Pacemaker must first fence {', '.join(sorted(to_fence))}"
    return ""


def _find_service_blocker(snapshot: NodeState, address: AddressStatus, ready_at: float) -> str:
    """Return why the resources to move are not known as of `ready_at`, or "" if they are.

    If they cannot be determined, a forced request moves the resources that were last known.
    """
    services = snapshot.services
    if services.read_at >= ready_at or (services.error and address.request_force):
        return ""
    return f"the service's resources are unknown, so the move needs --force: {services.error}"


def _find_scheduler_blocker(snapshot: NodeState, address: AddressStatus, ready_at: float) -> str:
    """Return why the move cannot begin, or "" if it can.

    Pacemaker's scheduler predicts whether the resource could run here (`could_run`). True allows
    the move, and False prevents it. None means inconclusive, and allows the move only with
    `--force`. The prediction must not be older than `ready_at`.
    """
    placement = snapshot.forecast.placements.get(address.resource)
    if placement is None or snapshot.forecast.checked_at < ready_at:
        return "Pacemaker's scheduler has not responded"
    if placement.could_run is None:
        is_running = snapshot.resources.running_on.get(address.resource)
        if is_running and snapshot.pacemaker.health_problems:  # The ban would probably stop it.
            return "the node's health is red, and it is unknown whether Pacemaker tolerates that"
        return (
            ""
            if address.request_force
            else f"the move may fail and needs --force: {placement.reason}"
        )
    return "" if placement.could_run else (placement.reason or _DEFAULT_REJECTION_REASON)
