"""Determines when each task is due. This module does no I/O.

Each function returns a monotonic time, which may be in the past or infinite. The daemon evaluates
the functions whenever the snapshot changes, so no task needs to wake another.
"""

from __future__ import annotations

import math
from collections.abc import Callable

from eip_contract.address import ElasticIp
from eip_contract.report import CheckCode, NodeState, RequestState

from eip_agent.rules import fallback
from eip_agent.rules.changes import plan_changes
from eip_agent.rules.failover_request import is_prediction_current
from eip_agent.rules.report import (
    FAST_SECONDS,
    RECENT_SECONDS,
    STEADY_SECONDS,
    has_changed,
    is_node_state_uncertain,
)
from eip_agent.rules.snapshot import (
    NEVER,
    SETTLING_SECONDS,
    STATE_READ_SECONDS,
    Condition,
    Snapshot,
    Task,
)

LINK_SECONDS = 0.25
"""The interval between queries of the links, each of which takes a few microseconds."""
_BUSY_POLL_SECONDS = 0.5
"""The interval between polls of a changing cluster. Alerts show only the end of an operation."""
_HEAD_START_SECONDS = 0.15
"""How long the function URL has to deliver an urgent report before EventBridge sends it too."""
_PREDICTION_SECONDS = 180.0
"""The interval between predictions for an unchanged cluster, whose rules can depend on the time."""
_MAX_IDLE_PREDICTION_SHARE, _MAX_IDLE_SECONDS = 0.01, 1800.0
"""A slow prediction is repeated less often, up to this interval."""
_MAX_PREDICTION_SHARE = 0.1
"""The share of the time that predictions for the status may take. A large cluster needs seconds."""
_MAX_PAUSE_SECONDS = 60.0
"""The longest pause after a change. An outdated prediction must end within an alert's grace period.
With a much shorter pause, a slow prediction could use a whole core."""
_TAKEOVER_SECONDS = 180.0
"""The interval between checks of quorum and fencing in an unchanged cluster."""
_LOOKUP_SECONDS = 5.0
"""The interval between the fallback's lookups in EC2 while the arbiter is down."""
_CHECK_SECONDS = 600.0
"""The longest interval between checks of the fallback. The arbiter needs up to three more minutes
to send an alert, so a deleted policy is reported within 15 minutes."""


def apply_recheck(task: Task, get_due_at: Callable[[Snapshot], float], snapshot: Snapshot) -> float:
    """Return when a task is due, which a recheck makes sooner. Many requests cause no busy loop."""
    if task in snapshot.rechecks:
        recheck_at = max(snapshot.rechecks[task], snapshot.started_at[task] + _BUSY_POLL_SECONDS)
        return min(get_due_at(snapshot), recheck_at)
    return get_due_at(snapshot)


def schedule_report(snapshot: Snapshot) -> float:
    """Return when the next report must be built. The first waits for a poll of the cluster."""
    if snapshot.polled_at == NEVER:
        return math.inf
    if snapshot.outgoing is None or has_changed(snapshot):
        return snapshot.now
    return snapshot.outgoing.created_at + snapshot.outgoing.report.next_report_within_ms / 1000


def schedule_send(transport: Task, snapshot: Snapshot) -> float:
    """Return when a transport must send the newest report. Each transport backs up the other."""
    outgoing = snapshot.outgoing
    if outgoing is None or snapshot.sent.get(transport, (0, 0)) >= outgoing.number:
        return math.inf
    if transport is outgoing.transport or snapshot.errors[outgoing.transport]:
        return outgoing.created_at
    return outgoing.created_at + (_HEAD_START_SECONDS if outgoing.is_urgent else FAST_SECONDS)


def schedule_poll(snapshot: Snapshot) -> float:
    """Return when the cluster must be polled."""
    cluster, started_at = snapshot.cluster, snapshot.started_at[Task.CLUSTER]
    if snapshot.alerted_at > started_at:
        return snapshot.alerted_at
    is_changing = cluster.is_joined and (cluster.is_in_transition or snapshot.is_moving)
    if is_changing or started_at - snapshot.alerted_at < SETTLING_SECONDS:
        return started_at + _BUSY_POLL_SECONDS
    is_uncertain = (
        is_node_state_uncertain(snapshot)
        or snapshot.is_contested
        or plan_changes(snapshot)
        # Pacemaker does not alert this node when the instance of a clone stops on a peer.
        or fallback.is_waiting(snapshot)
    )
    return started_at + (FAST_SECONDS if is_uncertain else STEADY_SECONDS)


def schedule_prediction(snapshot: Snapshot) -> float:
    """Return when the scheduler must be asked: before a move, after a change, and periodically."""
    cluster, prediction, request = snapshot.cluster, snapshot.prediction, snapshot.request
    if not cluster.is_joined:
        return math.inf
    has_request_ended = prediction.requested_resource and not request
    has_new_resource = not cluster.services.keys() <= set(prediction.resources)
    is_outdated = prediction.revision != cluster.revision or has_request_ended or has_new_resource
    # A prediction during the maintenance mode of `setup` would outlast it, and delay the next one.
    is_in_setup = cluster.needs_setup and cluster.state == NodeState.MAINTENANCE
    # The same applies to the ban of a move.
    is_temporary = cluster.moves or (is_in_setup and prediction.asked_at != NEVER)
    is_changing = cluster.is_in_transition or is_temporary
    if request and is_request_waiting(snapshot):
        if is_outdated or not is_prediction_current(snapshot, request):
            return prediction.asked_at + prediction.duration_seconds + _BUSY_POLL_SECONDS
    elif is_outdated and not is_changing:
        # Wait for a pause, so that the query does not slow down a recovery.
        quiet_at = snapshot.get_since(Condition.QUIET) + FAST_SECONDS
        pause_seconds = max(FAST_SECONDS, prediction.duration_seconds / _MAX_PREDICTION_SHARE)
        if not all(map(snapshot.is_serving, prediction.served)):  # The status has no result now.
            pause_seconds = FAST_SECONDS
        return max(quiet_at, prediction.asked_at + min(pause_seconds, _MAX_PAUSE_SECONDS))
    idle_seconds = prediction.duration_seconds / _MAX_IDLE_PREDICTION_SHARE
    return prediction.asked_at + min(max(_PREDICTION_SECONDS, idle_seconds), _MAX_IDLE_SECONDS)


def is_request_waiting(snapshot: Snapshot) -> bool:
    """Return True if the move of this node's request, if there is one, has not begun."""
    return snapshot.progress is None or snapshot.progress.state == RequestState.SEEN


def schedule_takeover_checks(snapshot: Snapshot) -> float:
    """Return when quorum and fencing must be checked: after a change, and periodically.

    A failed check is repeated well within the alert's grace period, so a fault that lasts only a
    moment causes no alert.
    """
    cluster, last = snapshot.cluster, snapshot.takeover
    if not cluster.is_joined:
        return math.inf
    if last.members != cluster.members.keys() or last.inputs != snapshot.risk_inputs:
        return last.checked_at + FAST_SECONDS
    codes = {*last.checks.quorum.values(), *last.checks.fencing.values()}
    has_failed = snapshot.errors[Task.TAKEOVER] or codes - {CheckCode.PASSED, CheckCode.NOT_CHECKED}
    is_soon = has_failed or last.checks.findings or last.revision != cluster.revision
    return last.checked_at + (RECENT_SECONDS if is_soon else _TAKEOVER_SECONDS)


def schedule_state_read(snapshot: Snapshot) -> float:
    """Return when the arbiter's state must be read. The function URL also returns that state."""
    read_at = max(snapshot.started_at[Task.DYNAMODB], snapshot.state_read_at)
    if snapshot.is_moving or snapshot.pending_claims:
        return read_at + FAST_SECONDS
    # Check soon whether the last report has arrived.
    sent_at = snapshot.get_since(Condition.UNCONFIRMED, snapshot.confirmed)
    if snapshot.silence_seconds >= RECENT_SECONDS:
        sent_at = math.inf
    return min(read_at + STATE_READ_SECONDS, max(read_at, sent_at) + FAST_SECONDS)


def schedule_metadata(snapshot: Snapshot) -> float:
    """Return when instance metadata must be read, which is sooner while a public IP may change."""
    is_changing = snapshot.pending_claims or any(
        (address.ip in (snapshot.public_ips or ())) != snapshot.is_holder(name)
        for name, address in snapshot.addresses.items()
        if isinstance(address.floating_ip, ElasticIp)
    )
    # An operator can move the IP of an unmanaged resource, and then have Pacemaker probe it.
    is_manual = any(each.is_manual for each in snapshot.cluster.replacements.values())
    is_fast = is_changing or is_manual or snapshot.errors[Task.METADATA]
    return snapshot.started_at[Task.METADATA] + (FAST_SECONDS if is_fast else STEADY_SECONDS)


def schedule_fallback(snapshot: Snapshot) -> float:
    """Return when the fallback must look up an IP, or check that it would work."""
    lookups = (schedule_lookup(snapshot, name) for name in snapshot.addresses)
    return min((*lookups, _schedule_fallback_check(snapshot)))


def schedule_lookup(snapshot: Snapshot, name: str) -> float:
    """Return when the fallback must look up a followed resource's IP, and move it if necessary."""
    polled_at = snapshot.get_fallback(name).polled_at
    return max(fallback.get_needed_at(snapshot, name), polled_at + _LOOKUP_SECONDS)


def _schedule_fallback_check(snapshot: Snapshot) -> float:
    check = snapshot.fallback_check
    if fallback.is_check_outdated(snapshot):
        return check.checked_at + FAST_SECONDS
    if check.has_unconfirmed_error:
        return check.checked_at + _LOOKUP_SECONDS
    if not check.error:
        full_check_at = check.fully_checked_at + fallback.FULL_CHECK_SECONDS
        return min(check.checked_at + _CHECK_SECONDS, full_check_at)
    # The interval doubles with each failure. A new IAM policy takes effect after a few seconds.
    failing_seconds = max(check.checked_at - check.failing_since, _LOOKUP_SECONDS)
    return check.checked_at + min(failing_seconds, _CHECK_SECONDS)
