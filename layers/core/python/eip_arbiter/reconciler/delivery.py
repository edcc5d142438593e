"""Delivers the notifications of a reconciler run: one event for each, and one email for all.

Concurrency contract:
    - Only one run at a time stores check results and delivers notifications. See `begin_run`.
    - One write stores a cluster's new alert states together with their notifications. A second
      write removes the notifications that AWS has accepted, and the next run retries the others.
    - A crash between the two writes can therefore repeat a notification, but cannot lose it.
    - The same two writes queue and dequeue the alerts' history entries.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from itertools import dropwhile
from typing import Any, Protocol

from eip_contract.history import HistoryEntry

from eip_arbiter.arbitration.notifications import Notification, Notifier
from eip_arbiter.health.checker import FleetReader
from eip_arbiter.health.models import CRITICAL, CheckResult, DryRuns
from eip_arbiter.ports import StoreError, Telemetry

MAX_UNSENT = 20
"""The maximum length of a cluster's queues of events, emails and history entries."""


class CheckStore(FleetReader, Protocol):
    """Stores the data that the reconciler keeps between runs. Every method raises `StoreError`."""

    def begin_run(self, at_ms: int, until_ms: int, run_id: str) -> bool:
        """Record the start of a run, and exclude other runs until `end_run` or `until_ms`.

        Return False, and store nothing, if another run is still in progress.
        """

    def end_run(self, at_ms: int) -> None:
        """Allow the next run to begin. `at_ms` is the time that was passed to `begin_run`."""

    def save_cluster_ids(self, cluster_ids: frozenset[str]) -> None:
        """Store the IDs of all clusters, so that a cluster that loses its tags is still checked."""

    def save_silences(self, cluster_id: str, until_ms: Mapping[str, int]) -> None:
        """Store the end time of each given silence, by problem key. A time of 0 ends a silence."""

    def save_check(self, cluster_id: str, result: CheckResult, /) -> None:
        """Store the result of a check, except for its dry runs and its silences."""

    def save_dry_runs(self, cluster_id: str, dry_runs: DryRuns, /) -> None:
        """Store the result of a cluster's dry runs."""


class Mailer(Protocol):
    """Sends emails to the operators."""

    def send(
        self, changes: Mapping[str, Sequence[Notification]], down_ids: Sequence[str], /
    ) -> bool:
        """Send one email, and return True if AWS accepted it. Log a failure, and raise no error.

        Args:
            changes: The notifications of each cluster, oldest first, by cluster ID.
            down_ids: The IDs of all clusters that have an open DOWN alert.
        """


def enqueue(
    result: CheckResult,
    alerts: Sequence[Notification],
    moves: Sequence[Notification],
    entries: Sequence[HistoryEntry],
) -> CheckResult:
    """Return the result with more notifications to deliver, and more history entries to write.

    A move is queued only as an email, because the arbiter sent its event when it moved the IP.
    """
    # The evidence of a large cluster could make a full queue exceed DynamoDB's size limit.
    entries = [replace(entry, evidence={}) for entry in entries]
    return replace(
        result,
        unsent_events=_limit([*result.unsent_events, *map(asdict, alerts)]),
        unsent_emails=_limit([*result.unsent_emails, *map(asdict, [*moves, *alerts])]),
        unsent_entries=(*result.unsent_entries, *entries)[-MAX_UNSENT:],
    )


def _limit(queue: list[Mapping[str, Any]]) -> tuple[Mapping[str, Any], ...]:
    """Drop the oldest entries of a full queue. The entries about outages are dropped last."""
    while len(queue) > MAX_UNSENT:
        queue.remove(min(queue, key=lambda entry: entry["detail"].get("severity") == CRITICAL))
    return tuple(queue)


@dataclass(frozen=True)
class Delivery:
    """Sends the unsent notifications at the end of a run, and writes their history entries.

    Attributes:
        notifier: Sends the events.
        mailer: Sends the email.
        write_history: Writes entries to the history, and returns the versions of the written ones.
        store: Records which notifications are left.
        telemetry: Logs failed writes.
        has_time: Returns False if the remaining notifications must be left to the next run.
    """

    notifier: Notifier
    mailer: Mailer
    write_history: Callable[[Sequence[HistoryEntry]], Sequence[int]]
    store: CheckStore
    telemetry: Telemetry
    has_time: Callable[[], bool]

    def deliver(self, results: Mapping[str, CheckResult]) -> None:
        """Send the notifications in the stored results of this run, which are by cluster ID."""
        changes = {
            cluster_id: [Notification(**entry) for entry in result.unsent_emails]
            for cluster_id, result in results.items()
            if result.unsent_emails
        }
        down_ids = sorted(id_ for id_, result in results.items() if result.down_resources)
        is_emailed = bool(changes) and self.has_time() and self.mailer.send(changes, down_ids)
        is_writable = True
        for cluster_id in sorted(results, key=lambda each: not results[each].down_resources):
            result = results[cluster_id]
            # The first failure stops a cluster's events, so that they stay in order.
            remaining = replace(
                result,
                unsent_events=tuple(dropwhile(self._send_event, result.unsent_events)),
                unsent_emails=() if is_emailed else result.unsent_emails,
            )
            # One failed write stops the history writes of all clusters, because each further
            # timeout would delay the remaining events.
            if is_writable:
                entries = tuple(dropwhile(self._write_entry, result.unsent_entries))
                remaining = replace(remaining, unsent_entries=entries)
                is_writable = not entries
            if remaining != result:
                self._save(cluster_id, remaining)

    def _send_event(self, entry: Mapping[str, Any]) -> bool:
        return self.has_time() and self.notifier.send(Notification(**entry))

    def _write_entry(self, entry: HistoryEntry) -> bool:
        return self.has_time() and bool(self.write_history([entry]))

    def _save(self, cluster_id: str, result: CheckResult) -> None:
        try:
            self.store.save_check(cluster_id, result)
        except StoreError as error:
            self.telemetry.error(
                "Delivery was not recorded; the next run repeats it",
                cluster=cluster_id,
                error=str(error),
            )
