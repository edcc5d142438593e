"""Sends the waiting emails of all clusters at the end of a reconciler run, most important first.

This is the only code that waits for the email rate limit. It runs after the run's moves, and it
holds no lease while it waits, so it delays neither a move nor a new DOWN alert.

Each email stays in its cluster's stored result until SNS has accepted it, so the next run sends
any that remain. A crash or a write conflict can only repeat an email.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace

from eip_arbiter.arbitration.notifications import (
    ADDRESS_MOVED,
    EMAIL,
    EmailPostponedError,
    Notification,
)
from eip_arbiter.health.models import CheckResult
from eip_arbiter.ports import StoreError
from eip_arbiter.reconciler.delivery import AlertSender, is_urgent
from eip_arbiter.reconciler.zone_emails import combine_emails, group_due_emails

POLL_SECONDS = 0.3
"""How long to wait before trying a postponed email again."""


@dataclass(frozen=True)
class EmailBacklog:
    """Sends waiting emails until none remain or time runs out.

    Attributes:
        sender: Sends a cluster's queued alerts, and provides the store, notifier and clock.
        deadline_ms: The time after which no delivery starts.
    """

    sender: AlertSender
    deadline_ms: int

    def send(self, results: Mapping[str, CheckResult], cli_options: str) -> None:
        """Send the emails about outages, then zones, then other problems, and then moves.

        Args:
            results: The stored result of each cluster that this run checked, by cluster ID.
            cli_options: The options to append to suggested CLI commands.

        Raises:
            StoreError: DynamoDB failed.
        """
        queued_ids = [cluster_id for cluster_id in results if EMAIL in results[cluster_id].unsent]
        for cluster_id in queued_ids:
            if is_urgent(results[cluster_id].unsent[EMAIL]):
                self._send_alerts(cluster_id, only_urgent=True)
        self._send_zone_emails(results, cli_options)
        for cluster_id in queued_ids:
            self._send_alerts(cluster_id, only_urgent=False)
        for cluster_id, result in results.items():
            for email_id, detail in sorted(result.move_emails.items()):
                if not self._send_email(Notification(ADDRESS_MOVED, detail)):
                    return
                self.sender.fleet_store.remove_move_email(cluster_id, email_id)

    def _send_alerts(self, cluster_id: str, *, only_urgent: bool) -> None:
        """Send a cluster's queued emails. A failure must not hold up the other clusters."""
        try:
            for _ in self._pace_attempts():
                result = self.sender.fleet_store.read_last_check(cluster_id)
                if not self.sender.send_emails(cluster_id, result, only_urgent=only_urgent):
                    return
        except StoreError as error:
            self.sender.arbiter.telemetry.error(
                "Email queue is unavailable; will retry", cluster=cluster_id, error=str(error)
            )

    def _send_zone_emails(self, results: Mapping[str, CheckResult], cli_options: str) -> None:
        """Send the due emails about unreachable nodes, combined by Availability Zone."""
        store = self.sender.fleet_store
        for group in group_due_emails(results.values(), self.sender.arbiter.clock()):
            cluster_ids = sorted({detail["cluster_id"] for _, detail in group})
            emails = combine_emails(group, cluster_ids, cli_options)
            if not all(self._send_email(Notification(*email)) for email in emails):
                return  # Stop, so that a resolution cannot overtake its alert.
            for cluster_id in cluster_ids:
                result = store.read_last_check(cluster_id)
                remaining = tuple(email for email in result.zone_emails if email not in group)
                store.save_check(cluster_id, replace(result, zone_emails=remaining))

    def _send_email(self, notification: Notification) -> bool:
        """Send an email when the rate limit allows it, and return True if SNS accepted it."""
        for _ in self._pace_attempts():
            with suppress(EmailPostponedError):
                return self.sender.arbiter.notifier.send(notification, EMAIL)
        return False

    def _pace_attempts(self) -> Iterator[None]:
        """Yield immediately, and again after each pause, until the deadline."""
        while self.sender.arbiter.clock() < self.deadline_ms:
            yield
            time.sleep(POLL_SECONDS)
