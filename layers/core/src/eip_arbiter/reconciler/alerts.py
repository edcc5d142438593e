"""Decides when a problem is alerted and when its alert is resolved.

The reconciler checks each cluster once a minute and passes the current problems to `update_alerts`,
which performs no I/O. `AlertSender` stores the new alert states and sends the notifications.
Normally, operators get one notification when a problem opens and one when it is resolved.

A problem is *flapping* if it keeps clearing and returning. A *failover request* is an operator's
request to move the service. The *holder* is the node that a floating IP is assigned to.

An alert is *open* from its first notification until it is resolved. `AlertState.notified_severity`
is "" unless the alert is open, and `AlertState.cleared_at_ms` is 0 while the problem exists.
"""

from __future__ import annotations

from dataclasses import replace

from eip_contract.fencing import FAILED

from eip_arbiter.arbitration.notifications import (
    PROBLEM_OPENED,
    PROBLEM_PROGRESS,
    PROBLEM_RESOLVED,
    Notification,
)
from eip_arbiter.decision.models import HOUR_MS
from eip_arbiter.health.checker import ClusterHealth
from eip_arbiter.health.models import (
    OUTAGE_GRACE_MS,
    PLANNED_KINDS,
    SEVERITIES,
    AlertState,
    CheckResult,
    Problem,
)
from eip_arbiter.health.problems import get_outage_key
from eip_arbiter.health.readiness import unreachable_reason
from eip_arbiter.text import format_duration, format_time

FLAP_THRESHOLD = 3
"""The number of occurrences, each within an hour of the last, that mark a problem as flapping.

A flapping problem is alerted without a grace period. An outage never counts as flapping.
"""
FLAP_RESOLVE_DELAY_MS = 1_800_000
"""How long a flapping problem must stay clear before its alert is resolved."""
REALERT_DELAY_MS = 300_000
"""How long a problem that returns while its alert is open must last before it is alerted again."""

AlertUpdate = tuple[AlertState, Notification | None]
"""The new state of an alert, and the notification to send, if any."""


def update_alerts(
    cluster: ClusterHealth, last_check: CheckResult, now_ms: int
) -> tuple[dict[str, AlertState], list[Notification]]:
    """Return the cluster's new alert states, by problem key, and the notifications to send."""
    has_request = any(problem.kind == "failover-pending" for problem in cluster.problems)
    resumed_ms = cluster.state.resumed_at_ms if cluster.state else 0
    updates = {
        problem.key: _update_active_problem(
            last_check.alerts.get(problem.key), problem, now_ms, resumed_ms, has_request=has_request
        )
        for problem in cluster.problems
    }
    undetectable = _find_undetectable_problems(cluster)
    for key, alert in last_check.alerts.items():
        if key not in updates:
            # This check did not find the problem. The alert still stays open if the problem cannot
            # be detected now. An outage needs no such rule, because it remains a problem then.
            if alert.notified_severity and alert.problem.kind in undetectable:
                updates[key] = alert, None
            else:
                updates[key] = _update_cleared_problem(alert, cluster, now_ms)
    # Drop the state of a closed alert once its problem has been clear for an hour. Until then, the
    # state is needed to detect flapping.
    alerts = {
        key: alert
        for key, (alert, _) in updates.items()
        if alert.notified_severity or not 0 < alert.cleared_at_ms <= now_ms - HOUR_MS
    }
    return alerts, [notification for _, notification in updates.values() if notification]


def _is_flapping(alert: AlertState) -> bool:
    """Return True if the problem's alerts are damped. Every outage gets its own alert."""
    return alert.count >= FLAP_THRESHOLD and alert.problem.kind != "down"


def _find_undetectable_problems(cluster: ClusterHealth) -> set[str]:
    """Return the kinds of the problems that could exist now without being detected."""
    undetectable = set[str]()
    for health in cluster.addresses:
        context = health.context
        # The address is not ready for automatic failover, so an earlier problem might persist.
        if health.readiness.verdict != "yes":
            undetectable.add("failover")
        # A pending failover request suppresses some problems of the kinds "node" and "failover".
        if context.request_address.request:
            undetectable |= {"node", "failover"}
        # The following problems are detected from the holder's reports, so they are undetectable if
        # there is no holder or the holder is unreachable.
        if context.holder is None or unreachable_reason(context, context.holder):
            undetectable |= {"split-brain", "maintenance", "metadata"}
    return undetectable


def _count_occurrence(
    previous: AlertState | None, problem: Problem, *, has_request: bool
) -> AlertState:
    """Return the alert state with the current problem and its number of occurrences."""
    is_new = previous is None or previous.cleared_at_ms > 0
    alert = replace(previous or AlertState(problem), problem=problem, cleared_at_ms=0)
    # Count a new occurrence for flap detection, with three exceptions. A problem with a `cause` is
    # only the effect of another problem. A brief outage during a requested failover is expected.
    # So are the problems during a silence, such as several reboots for patching.
    if is_new and not (problem.cause or has_request or problem.silenced_until_ms):
        alert = replace(alert, count=alert.count + 1)
    # While the problem is only an effect and has no open alert, reset its count. Otherwise an old
    # count would survive for as long as the cause does, and later mark the problem as flapping.
    if problem.cause and not alert.notified_severity:
        alert = replace(alert, count=0)
    return alert


def _update_active_problem(
    previous: AlertState | None,
    problem: Problem,
    now_ms: int,
    resumed_at_ms: int,
    *,
    has_request: bool,
) -> AlertUpdate:
    """Return the new alert state of a problem that exists now, and the notification, if any.

    `previous` is the state from the last check, or None for a new problem. `has_request` is True if
    an operator's failover request is pending in the cluster.
    """
    alert = _count_occurrence(previous, problem, has_request=has_request)
    # An operator has silenced the problem, so close its open alert.
    if problem.silenced_until_ms and alert.notified_severity:
        until = format_time(problem.silenced_until_ms)
        message = f"Silenced until {until} (not resolved): {problem.message}"
        notification = _build_notification(PROBLEM_RESOLVED, alert, now_ms, message=message)
        return replace(alert, notified_severity=""), notification
    if problem.silenced_until_ms or problem.cause or problem.kind in PLANNED_KINDS:
        return alert, None
    duration_ms = now_ms - problem.since_ms
    is_flapping = _is_flapping(alert)
    is_recoverable = problem.remediation["action"] == "failover"
    stages = alert.reported_stages if alert.notified_severity else ()
    is_new_stage = problem.wait_stage not in ("", *stages)
    stages += (problem.wait_stage,) if is_new_stage else ()
    if previous and alert.notified_severity:
        # The alert is already open, so it is sent again only if the situation has changed.
        # `SEVERITIES` lists the most severe level first.
        is_worse = SEVERITIES.index(problem.severity) < SEVERITIES.index(alert.notified_severity)
        was_recoverable = previous.problem.remediation["action"] == "failover"
        has_returned = alert.notified_at_ms < problem.since_ms and duration_ms >= REALERT_DELAY_MS
        is_due = is_worse or has_returned or (is_recoverable and not was_recoverable)
        # An outage can be alerted before an agent has found its cause.
        is_confirmed_now = previous.problem.is_unconfirmed and not problem.is_unconfirmed
        is_due |= (alert.awaits_repair or is_confirmed_now) and problem.is_repair
        is_due |= is_new_stage and problem.wait_stage == FAILED
        if is_new_stage and not is_due:
            alert = replace(alert, reported_stages=stages)
            return alert, _build_notification(PROBLEM_PROGRESS, alert, now_ms, message="Update:")
    else:
        # After an outage of the arbiter, the stored reports can show a problem that is long over.
        is_lasting = min(duration_ms, now_ms - resumed_at_ms) >= problem.grace_ms
        is_due = is_lasting or (is_flapping and not has_request)
    if not is_due:
        return alert, None
    # Nodes state the age of an outage themselves, so a compromised node could trigger an alert with
    # every other report. Real outages are at least one grace period apart. Keeping the previous
    # state postpones the alert instead of dropping it.
    if previous and problem.kind == "down" and now_ms - previous.notified_at_ms < OUTAGE_GRACE_MS:
        return previous, None
    details = problem.details
    if is_flapping:
        details += f" This problem has occurred {alert.count} times, so the alert stays open until"
        details += f" the problem has been clear for {format_duration(FLAP_RESOLVE_DELAY_MS)}."
    fields: dict[str, object] = {"details": details.strip()}
    if problem.is_unconfirmed:
        fields["is_unconfirmed"] = True
    if alert.notified_severity and problem.kind == "down":
        fields |= {"message": f"Update: {problem.message}", "is_update": True}
    alert = replace(alert, notified_severity=problem.severity, notified_at_ms=now_ms)
    awaits_repair = problem.kind == "down" and not (problem.is_repair or is_recoverable)
    alert = replace(
        alert, notified_zone=problem.zone, awaits_repair=awaits_repair, reported_stages=stages
    )
    return alert, _build_notification(PROBLEM_OPENED, alert, now_ms, **fields)


def _update_cleared_problem(alert: AlertState, cluster: ClusterHealth, now_ms: int) -> AlertUpdate:
    """Return the new alert state of a problem that has cleared, and the notification, if any.

    An open alert is resolved immediately, unless the problem is flapping. The alert of a flapping
    problem stays open for `FLAP_RESOLVE_DELAY_MS`, or until the cluster is removed.
    """
    alert = replace(alert, cleared_at_ms=alert.cleared_at_ms or now_ms)
    is_flapping = _is_flapping(alert)
    is_removed = cluster.state and cluster.state.is_empty
    might_return = is_flapping and now_ms - alert.cleared_at_ms < FLAP_RESOLVE_DELAY_MS
    if not alert.notified_severity or (might_return and not is_removed):
        return alert, None
    duration = format_duration(alert.cleared_at_ms - alert.problem.since_ms)
    summary = f"occurred {alert.count} times" if is_flapping else f"lasted about {duration}"
    # The details of another problem would refer to a command that this alert does not have.
    status = cluster.problems[0].message if cluster.problems else cluster.message
    details = f"The problem {summary}. Current status: {status}"
    overrides = {"message": f"Resolved: {alert.problem.message}", "details": details}
    if reason := _explain_closure(alert.problem, cluster):
        overrides["message"] = f"Closed (not resolved): {alert.problem.message}"
        overrides["details"] = f"The alert is closed because {reason}. {details}"
    notification = _build_notification(PROBLEM_RESOLVED, alert, now_ms, **overrides)
    return replace(alert, notified_severity=""), notification


def _explain_closure(problem: Problem, cluster: ClusterHealth) -> str | None:
    """Return why an outage has ended although its service is not running, or None if it runs."""
    if problem.kind != "down":
        return None
    if not cluster.addresses:
        return "the cluster has left the arbiter"
    healths = [each for each in cluster.addresses if get_outage_key(each.context) == problem.key]
    if not healths:
        return f"the arbiter no longer watches {problem.subject} as a separate service"
    return next(filter(None, (health.out_of_use_reason for health in healths)), None)


def _build_notification(
    kind: str, alert: AlertState, now_ms: int, **fields: object
) -> Notification:
    """Build a notification of the type `kind` about the alert's problem.

    `fields` override values in the problem's JSON form, such as `message` or `details`.
    """
    problem = alert.problem
    metadata = {"cluster_id": problem.cluster, "at_ms": now_ms, "count": max(alert.count, 1)}
    detail = {**problem.to_json(), **metadata, **fields}
    detail |= {"zone": alert.notified_zone} if alert.notified_zone else {}
    if kind == PROBLEM_RESOLVED:
        # Running the remediation after the problem is resolved could do harm. The notifier
        # suggests the `history` command instead.
        del detail["command"], detail["action"]
    return Notification(kind, detail)
