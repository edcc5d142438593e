"""Stores alert states and delivers the alerts. The `alerts` module decides which ones are due.

An outage cannot wait for the next minute, so the arbitration function also calls
`AlertSender.check_outages` after it has handled a report.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Protocol

from eip_arbiter.arbitration.arbiter import Arbiter
from eip_arbiter.arbitration.history import build_standalone_entry
from eip_arbiter.arbitration.notifications import (
    EMAIL,
    EmailPostponedError,
    Notification,
)
from eip_arbiter.decision.models import ClusterState
from eip_arbiter.health.checker import FleetReader, HealthChecker
from eip_arbiter.health.models import CRITICAL, CheckResult
from eip_arbiter.reconciler.alerts import update_alerts

MAX_UNSENT_ALERTS = 40
"""How many unsent alerts a cluster keeps per channel. The others remain only in the history."""
SEND_WINDOW_MS = 2_000
"""How long one invocation keeps starting deliveries via one channel."""
SEND_LEASE_MS = 15_000
"""How long a sender excludes other senders. This covers each channel's window and last call."""
RETRY_DELAY_MS = 10_000
"""How long after a failed delivery a report can trigger a retry."""
MIN_OUTAGE_AGE_MS = 5_000
"""The age at which a report triggers AWS calls for an outage. Most failovers end before that."""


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

    def remove_move_email(self, cluster_id: str, email_id: str) -> None:
        """Remove an entry of `CheckResult.move_emails`."""

    def save_check(self, cluster_id: str, result: CheckResult, /) -> bool:
        """Store the result of a check, except for its silences, which operators write.

        Return False, and store nothing, if another result was stored since `result` was read.
        """


def is_urgent(queue: Iterable[Any]) -> bool:
    """Return True if a queue contains the alert or the resolution of an outage.

    The cluster's earlier emails share that priority. If a DOWN overtook them, the last email that
    operators receive could say that the cluster is ok.
    """
    return any(detail.get("severity") == CRITICAL for _, detail in queue)


def _has_postponed_outage_email(result: CheckResult) -> bool:
    return not result.sending_until_ms and is_urgent(result.unsent.get(EMAIL, ()))


def _needs_outage_flag(result: CheckResult) -> bool:
    """Return True if each report of the cluster must trigger an outage check."""
    return bool(result.outage_keys) or _has_postponed_outage_email(result)


def _append_alert(queue: Sequence[Any], entry: Any) -> list[Any]:
    """Return the queue with a new entry. A full queue drops its oldest entry, outages last."""
    entries = [*queue, entry]
    if len(entries) > MAX_UNSENT_ALERTS:
        entries.remove(min(entries, key=lambda each: is_urgent([each])))
    return entries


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
        failed deliveries are retried only when an outage begins, is alerted or ends.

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
        unconfirmed = {problem.key for problem in health.problems if problem.is_unconfirmed}
        alerts, notifications = update_alerts(health, previous, now_ms)
        outages = {
            key: alert
            for key, alert in alerts.items()
            if alert.problem.kind == "down" and key not in unconfirmed
        }
        result = replace(previous, alerts={**previous.alerts, **outages})
        due = [each for each in notifications if each.detail["key"] in outages]
        # Reports can arrive several times a second, so a change of wording alone is not stored.
        keys = result.outage_keys
        has_changed = keys != previous.outage_keys or _needs_outage_flag(result) != state.has_outage
        is_retry_due = result.unsent and 0 < result.sending_until_ms <= now_ms - RETRY_DELAY_MS
        if due or has_changed or (may_retry and is_retry_due):
            timeline = health.build_timeline(now_ms, self.fleet_store.read_last_run())
            self.save_and_send(state, replace(result, timeline=timeline), due)
        elif _has_postponed_outage_email(previous):
            self.send_emails(state.cluster_id, previous, only_urgent=True)

    def save_and_send(
        self, state: ClusterState, result: CheckResult, notifications: Sequence[Notification]
    ) -> CheckResult | None:
        """Store a check's result, and send its unsent alerts, followed by `notifications`.

        Emails that are not urgent stay in the queue until the end of the reconciler's run, so that
        the outages of all clusters go first.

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
                    queues[channel] = _append_alert(queues.get(channel, ()), entry)
        if queues:
            result = replace(result, unsent=queues, sending_until_ms=clock() + SEND_LEASE_MS)
        if not self.fleet_store.save_check(state.cluster_id, result):
            return None
        details = (notification.detail for notification in notifications)
        self.record(state, (f"{each['message']} {each['details']}".rstrip() for each in details))
        if queues:
            result = self._deliver(state.cluster_id, result, list(queues), only_urgent=True)
        if _needs_outage_flag(result) != state.has_outage:
            self.fleet_store.save_outage_flag(state.cluster_id, has_outage=not state.has_outage)
        return result

    def send_emails(self, cluster_id: str, result: CheckResult, *, only_urgent: bool) -> bool:
        """Send the queued emails of a result that was just read.

        Returns:
            True if the rate limit has postponed one of the requested emails.

        Raises:
            StoreError: DynamoDB failed.
        """
        now_ms = self.arbiter.clock()
        if EMAIL not in result.unsent or now_ms < result.sending_until_ms:
            return False
        result = replace(result, sending_until_ms=now_ms + SEND_LEASE_MS)
        if not self.fleet_store.save_check(cluster_id, result):
            return False
        result = self._deliver(cluster_id, result, [EMAIL], only_urgent=only_urgent)
        if only_urgent:
            return _has_postponed_outage_email(result)
        return EMAIL in result.unsent and not result.sending_until_ms

    def _deliver(
        self, cluster_id: str, leased: CheckResult, channels: Iterable[str], *, only_urgent: bool
    ) -> CheckResult:
        """Send the channels' queues in order, end the lease, and return the new result.

        A channel stops when a delivery fails, an email is postponed or time runs out.
        `only_urgent` applies only to emails.
        """
        clock, notifier = self.arbiter.clock, self.arbiter.notifier
        queues, is_postponed = dict(leased.unsent), False
        for channel in channels:
            # After its lease, a stalled sender could repeat an alert that has been resolved.
            deadline_ms = min(clock() + SEND_WINDOW_MS, leased.sending_until_ms)
            while (queue := queues[channel]) and clock() < deadline_ms:
                detail_type, detail = queue[0]
                notification = Notification(detail_type, detail, is_urgent(queue))
                if channel == EMAIL and only_urgent and not notification.is_urgent:
                    break
                try:
                    if not notifier.send(notification, channel):
                        break
                except EmailPostponedError:
                    is_postponed = True
                    break
                queues[channel] = queue[1:]
        # Zone emails are removed without the lease, so the revision might have changed.
        latest = self.fleet_store.read_last_check(cluster_id)
        if latest.sending_until_ms != leased.sending_until_ms:
            return leased
        unsent = {channel: queue for channel, queue in queues.items() if queue}
        attempted_at_ms = clock() if unsent and not is_postponed else 0
        result = replace(latest, unsent=unsent, sending_until_ms=attempted_at_ms)
        self.fleet_store.save_check(cluster_id, result)
        return result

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
