"""Decides when a problem is alerted and when its alert is resolved, and delivers the alerts.

The reconciler checks each cluster once a minute and passes the current problems to `update_alerts`,
which performs no I/O. `AlertSender` stores the new alert states and sends the notifications.
Normally, operators get one notification when a problem opens and one when it is resolved.

An outage cannot wait for the next minute, so the arbitration function also calls
`AlertSender.check_outages` after it has handled a report.

A problem is *flapping* if it keeps clearing and returning. A *failover request* is an operator's
request to move the service. The *holder* is the node that a floating IP is assigned to.

An alert is *open* from its first notification until it is resolved. `AlertState.notified_severity`
is "" unless the alert is open, and `AlertState.cleared_at_ms` is 0 while the problem exists.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Protocol

from eip_contract.report import OUTAGE_GRACE_MS

from eip_arbiter.arbitration.arbiter import Arbiter
from eip_arbiter.arbitration.history import build_standalone_entry
from eip_arbiter.arbitration.notifications import (
    EMAIL,
    PROBLEM_OPENED,
    PROBLEM_RESOLVED,
    Notification,
)
from eip_arbiter.decision.models import HOUR_MS, ClusterState
from eip_arbiter.health.checker import ClusterHealth, FleetReader, HealthChecker
from eip_arbiter.health.models import PLANNED_KINDS, SEVERITIES, AlertState, CheckResult, Problem
from eip_arbiter.health.readiness import unreachable_reason
from eip_arbiter.text import defang_links, format_duration, format_time

RECOVERY_ACTIONS = ("failover", "resume")
"""The operator actions that can end an outage.

An open alert is sent again when its remediation changes from another action to one of these.
"""
FLAP_THRESHOLD = 3
"""The number of occurrences, each within an hour of the last, that mark a problem as flapping.

A flapping problem is alerted without a grace period. An outage never counts as flapping.
"""
FLAP_RESOLVE_DELAY_MS = 1_800_000
"""How long a flapping problem must stay clear before its alert is resolved."""
REALERT_DELAY_MS = 300_000
"""How long a problem that returns while its alert is open must last before it is alerted again."""
MAX_UNSENT_ALERTS = 40
"""How many unsent alerts a cluster keeps per channel. Older ones remain only in the history."""
SEND_WINDOW_MS = 2_000
"""How long one invocation keeps starting deliveries via one channel."""
SEND_LEASE_MS = 15_000
"""How long a sender excludes other senders. This covers each channel's window and last call."""
ZONE_WAIT_MS = 90_000
"""How long a zone's email waits for further nodes. The second run after the first alert ends it."""
MAX_ZONE_EMAIL_CHARS = 60_000
"""Keeps a zone's email within the 256 KB that SNS accepts, at up to four bytes per character."""
RETRY_DELAY_MS = 10_000
"""How long after a failed delivery a report can trigger a retry."""
MIN_OUTAGE_AGE_MS = 5_000
"""The age at which a report triggers AWS calls for an outage. Most failovers end before that."""

AlertUpdate = tuple[AlertState, Notification | None]
"""The new state of an alert, and the notification to send, if any."""


def update_alerts(
    cluster: ClusterHealth, last_check: CheckResult, now_ms: int
) -> tuple[dict[str, AlertState], list[Notification]]:
    """Return the cluster's new alert states, by problem key, and the notifications to send."""
    has_request = any(problem.kind == "failover-pending" for problem in cluster.problems)
    updates = {
        problem.key: _update_active_problem(
            last_check.alerts.get(problem.key), problem, now_ms, has_request=has_request
        )
        for problem in cluster.problems
    }
    undetectable = _find_undetectable_problems(cluster)
    for key, alert in last_check.alerts.items():
        if key not in updates:
            # This check did not find the problem. The alert still stays open if the problem cannot
            # be detected now. The exception is an unconfirmed outage, which only means that no node
            # is reporting. Such an outage ends as soon as any node reports.
            might_persist = key in undetectable or alert.problem.kind in undetectable
            if alert.notified_severity and might_persist and not alert.problem.is_unconfirmed:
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
    """Return the kinds and keys of the problems that could exist now without being detected."""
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
            undetectable |= {"split-brain", "multiple-active", "maintenance", "metadata"}
            undetectable.add("inherited-block")
            undetectable.add(f"{cluster.cluster_id}/{context.address.resource}/down")
    return undetectable


def _update_active_problem(
    previous: AlertState | None, problem: Problem, now_ms: int, *, has_request: bool
) -> AlertUpdate:
    """Return the new alert state of a problem that exists now, and the notification, if any.

    `previous` is the state from the last check, or None for a new problem. `has_request` is True if
    an operator's failover request is pending in the cluster.
    """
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
    is_recoverable = problem.remediation["action"] in RECOVERY_ACTIONS
    if previous and alert.notified_severity:
        # The alert is already open, so it is sent again only if the situation has changed.
        # `SEVERITIES` lists the most severe level first.
        is_worse = SEVERITIES.index(problem.severity) < SEVERITIES.index(alert.notified_severity)
        was_recoverable = previous.problem.remediation["action"] in RECOVERY_ACTIONS
        has_returned = alert.notified_at_ms < problem.since_ms and duration_ms >= REALERT_DELAY_MS
        is_due = is_worse or has_returned or (is_recoverable and not was_recoverable)
        # An outage can be alerted before an agent has found its cause.
        is_due |= alert.awaits_repair and problem.is_repair
    else:
        is_due = duration_ms >= problem.grace_ms or (is_flapping and not has_request)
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
    alert = replace(alert, notified_severity=problem.severity, notified_at_ms=now_ms)
    awaits_repair = problem.kind == "down" and not (problem.is_repair or is_recoverable)
    alert = replace(alert, notified_zone=problem.zone, awaits_repair=awaits_repair)
    return alert, _build_notification(PROBLEM_OPENED, alert, now_ms, details=details.strip())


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
    details = f"The problem {summary}. Current status: {cluster.message}"
    overrides = {"message": f"Resolved: {alert.problem.message}", "details": details}
    notification = _build_notification(PROBLEM_RESOLVED, alert, now_ms, **overrides)
    return replace(alert, notified_severity=""), notification


def _build_notification(kind: str, alert: AlertState, now_ms: int, **fields: str) -> Notification:
    """Build a `PROBLEM_OPENED` or `PROBLEM_RESOLVED` notification about the alert's problem.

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


# Zone outages. An email is a pair of a notification's `detail_type` and `detail`. Events are never
# combined, because a pager opens and resolves incidents by problem key.


def _group_due_emails(results: Iterable[CheckResult], now_ms: int) -> list[list[Any]]:
    """Return the zone emails to send now, in order, with one group for each combined email.

    The nodes of a zone rarely fail or recover within one run. For up to `ZONE_WAIT_MS`, an alert
    therefore waits while another node in its zone is in the grace period, and a resolution waits
    while another alert in its zone is open. When one email is due, so are all emails of its zone.
    """
    expected, emails = set[tuple[str, str]](), list[Any]()
    for result in results:
        emails += result.zone_emails
        for alert in result.alerts.values():
            problem = alert.problem
            if alert.notified_severity:
                expected.add((alert.notified_zone, PROBLEM_RESOLVED))
            elif not (alert.cleared_at_ms or problem.cause or problem.silenced_until_ms):
                expected.add((problem.zone, PROBLEM_OPENED))
    due_zones, resolutions = set[str](), Counter[str]()
    groups = dict[tuple[int, bool, bool, str], list[Any]]()
    for kind, detail in emails:
        zone, is_resolved = detail["zone"], kind == PROBLEM_RESOLVED
        if (zone, kind) not in expected or now_ms - detail["at_ms"] >= ZONE_WAIT_MS:
            due_zones.add(zone)
        # Alerts sort before resolutions, except that a problem that returned after its resolution
        # goes into a later group. The last email about a problem then gives its current status.
        key = resolutions[detail["key"]], is_resolved, bool(detail["silenced_until_ms"]), zone
        groups.setdefault(key, []).append([kind, detail])
        resolutions[detail["key"]] += is_resolved
    return [group for (*_, zone), group in sorted(groups.items()) if zone in due_zones]


def _combine_emails(group: list[Any], cluster_ids: Sequence[str], cli_options: str) -> list[Any]:
    """Return one email for the whole group, or the group itself if it covers only one cluster.

    The email repeats each alert with its command, because the nodes might have different faults.
    """
    if len(cluster_ids) == 1:
        return group
    kind, first = group[0]
    zone, count = first["zone"], len(cluster_ids)
    message = f"{count} clusters are at risk: nodes in {zone} are unreachable."
    if kind == PROBLEM_RESOLVED:
        status = "Silenced (not resolved)" if first["silenced_until_ms"] else "Resolved"
        message = f"{status}: unreachable nodes of {count} clusters in {zone}."
    text = f"Affected clusters: {', '.join(cluster_ids)}."
    for _, detail in group:
        text += defang_links(f"\n\n{detail['message']} {detail['details']}")
        text += f"\n{detail['command']}" if kind == PROBLEM_OPENED else ""
    command = f"eip-arbiter list --problems --zone {zone} {cli_options}".rstrip()
    summary = {"message": message, "details": text[:MAX_ZONE_EMAIL_CHARS], "command": command}
    return [["Zone Summary", {**summary, "runbook": "node"}]]


# Storage and delivery.


class CheckStore(FleetReader, Protocol):
    """Stores the data that the reconciler keeps between runs."""

    def record_run(self, at_ms: int) -> int:
        """Store the time of this run, and return the previous run's time (0 on the first run)."""

    def save_cluster_ids(self, cluster_ids: frozenset[str]) -> None:
        """Store the IDs of all clusters, so that a cluster that loses its tags is still checked."""

    def save_outage_flag(self, cluster_id: str, *, has_outage: bool) -> None:
        """Store `ClusterState.has_outage` without changing the state's version."""

    def save_silences(self, cluster_id: str, until_ms: Mapping[str, int]) -> None:
        """Store the end time of each given silence, by problem key. A time of 0 ends a silence."""

    def save_check(self, cluster_id: str, result: CheckResult, /) -> bool:
        """Store the result of a check, except for its silences, which operators write.

        Return False, and store nothing, if another result was stored since `result` was read.
        """


@dataclass(frozen=True)
class AlertSender:
    """Stores a cluster's alert states, and delivers its alerts in order via each channel.

    Concurrency contract:
        - One conditional write stores the new alert states, queues their notifications, and takes a
          lease on the queues. Of several concurrent invocations, only one succeeds and sends.
        - A second write removes the accepted notifications from the queues and ends the lease.
        - If the sender crashes between the writes, another invocation sends the queues after the
          lease has expired. A crash can therefore repeat an alert, but cannot lose it.

    Attributes:
        arbiter: Provides the notifier, the history and the clock.
        fleet_store: Stores the alert states and the queues.
    """

    arbiter: Arbiter
    fleet_store: CheckStore

    def check_outages(
        self, state: ClusterState, cli_options: str, *, may_retry: bool = True
    ) -> None:
        """Open and resolve a cluster's DOWN alerts after a report. Leave other alerts unchanged.

        This method calls AWS only if `state` shows an outage or has the `has_outage` flag.
        `cli_options` is appended to the commands that the alerts suggest. If `may_retry` is False,
        unsent alerts are retried only when an outage begins, is alerted or ends.

        Raises:
            StoreError: DynamoDB failed.
        """
        checker = HealthChecker(self.arbiter.policy, self.arbiter.clock, cli_options)
        if not (state.has_outage or checker.has_lasting_outage(state, MIN_OUTAGE_AGE_MS)):
            return
        # Read the state again after the alerts. With an older state than the last sender had, this
        # invocation could reopen an outage that the last sender has resolved.
        previous = self.fleet_store.read_last_check(state.cluster_id)
        state = self.arbiter.store.read(state.cluster_id) or state
        health, now_ms = checker.check_cluster(state, previous), self.arbiter.clock()
        # Leave unconfirmed outages to the reconciler, which can detect that the reports are missing
        # because the control plane itself was unavailable.
        if any(problem.is_unconfirmed for problem in health.problems):
            return
        alerts, notifications = update_alerts(health, previous, now_ms)
        outages = {key: alert for key, alert in alerts.items() if alert.problem.kind == "down"}
        result = replace(previous, alerts={**previous.alerts, **outages})
        due = [each for each in notifications if each.detail["key"] in outages]
        # Reports can arrive several times a second, so a change of wording alone is not stored.
        keys = result.outage_keys
        has_changed = keys != previous.outage_keys or bool(keys) != state.has_outage
        is_retry_due = result.unsent and now_ms >= result.sending_until_ms + RETRY_DELAY_MS
        if due or has_changed or (may_retry and is_retry_due):
            timeline = health.build_timeline(now_ms, self.fleet_store.read_last_run())
            self.save_and_send(state, replace(result, timeline=timeline), due)

    def save_and_send(
        self, state: ClusterState, result: CheckResult, notifications: Sequence[Notification]
    ) -> CheckResult | None:
        """Store a check's result, and send its unsent alerts, followed by `notifications`.

        Returns:
            The stored result. None if nothing was stored or sent, because another invocation is
            sending or has stored a newer result.

        Raises:
            StoreError: DynamoDB failed.
        """
        clock, queues = self.arbiter.clock, dict(result.unsent)
        if clock() < result.sending_until_ms:
            return None
        for notification in notifications:
            entry = [notification.detail_type, notification.detail]
            for channel in notification.channels:
                if channel == EMAIL and notification.detail.get("zone"):
                    emails = (*result.zone_emails, entry)[-MAX_UNSENT_ALERTS:]
                    result = replace(result, zone_emails=emails)
                else:
                    queues[channel] = [*queues.get(channel, ()), entry][-MAX_UNSENT_ALERTS:]
        if queues:
            result = replace(result, unsent=queues, sending_until_ms=clock() + SEND_LEASE_MS)
        if not self.fleet_store.save_check(state.cluster_id, result):
            return None
        details = (notification.detail for notification in notifications)
        self.record(state, (f"{each['message']} {each['details']}".rstrip() for each in details))
        if queues:
            unsent = {name: rest for name in queues if (rest := self._deliver(name, queues[name]))}
            # `send_zone_emails` writes without the lease, so the revision might have changed.
            latest = self.fleet_store.read_last_check(state.cluster_id)
            if latest.sending_until_ms == result.sending_until_ms:
                result = replace(latest, unsent=unsent, sending_until_ms=clock() if unsent else 0)
                self.fleet_store.save_check(state.cluster_id, result)
        if bool(result.outage_keys) != state.has_outage:
            self.fleet_store.save_outage_flag(state.cluster_id, has_outage=not state.has_outage)
        return result

    def send_zone_emails(self, results: Mapping[str, CheckResult], cli_options: str) -> None:
        """Send the due emails about unreachable nodes, combined by Availability Zone.

        The emails stay in each cluster's stored result until SNS has accepted them, so the next
        run retries a failed delivery. A crash or a write conflict can only repeat an email.

        Args:
            results: The stored result of each cluster that this run checked, by cluster ID.
            cli_options: The options to append to suggested CLI commands.

        Raises:
            StoreError: DynamoDB failed.
        """
        for group in _group_due_emails(results.values(), self.arbiter.clock()):
            cluster_ids = sorted({detail["cluster_id"] for _, detail in group})
            if self._deliver(EMAIL, _combine_emails(group, cluster_ids, cli_options)):
                return  # Stop, so that a resolution cannot overtake its alert.
            for cluster_id in cluster_ids:
                result = self.fleet_store.read_last_check(cluster_id)
                remaining = tuple(email for email in result.zone_emails if email not in group)
                self.fleet_store.save_check(cluster_id, replace(result, zone_emails=remaining))

    def _deliver(self, channel: str, queue: Sequence[Any]) -> Sequence[Any]:
        """Send a queue in order until a delivery fails or time runs out, and return the rest."""
        clock, notifier = self.arbiter.clock, self.arbiter.notifier
        deadline_ms = clock() + SEND_WINDOW_MS
        while queue and clock() < deadline_ms and notifier.send(Notification(*queue[0]), channel):
            queue = queue[1:]
        return queue

    def record(self, state: ClusterState, messages: Iterable[str]) -> None:
        """Write messages about the cluster's problems to the log and the history."""
        entries = []
        # Each entry gets its own timestamp, which keeps the entries in order.
        for at_ms, message in enumerate(messages, start=self.arbiter.clock()):
            self.arbiter.telemetry.info(
                "Problem status changed", rule="problem", cluster=state.cluster_id, details=message
            )
            entries.append(build_standalone_entry(state, at_ms, "problem", message))
        self.arbiter.write_history(entries)
