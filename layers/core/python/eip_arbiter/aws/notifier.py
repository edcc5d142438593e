"""Sends notifications as events to the stack's EventBridge bus.

A notification announces that a floating IP has moved, or that a problem has opened or resolved.
A *heartbeat* is a periodic notification that only shows that the arbiter is running.

A notification that cannot be sent is counted and logged in full, so that it is not lost silently.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

from botocore.exceptions import BotoCoreError, ClientError

from eip_arbiter.arbitration.notifications import SCHEMA_VERSION, SOURCE, Notification
from eip_arbiter.config import Settings
from eip_arbiter.ports import Telemetry
from eip_arbiter.text import build_command, defang_links, format_time

if TYPE_CHECKING:
    from mypy_boto3_events import EventBridgeClient


class AwsNotifier:
    """The `Notifier` implementation for EventBridge.

    Notifications are queued in memory until `flush` is called. The timeouts and retry limits of the
    AWS client limit how long `flush` can take.
    """

    def __init__(self, events: EventBridgeClient, settings: Settings, telemetry: Telemetry) -> None:
        self._events, self._settings, self._telemetry = events, settings, telemetry
        self._queue: list[Notification] = []

    def enqueue(self, notification: Notification) -> None:
        """Queue a notification for the next `flush`."""
        self._queue.append(notification)

    def flush(self) -> bool:
        """Send all queued notifications, and return False if any was lost."""
        notifications, self._queue = self._queue, []
        # With a generator, `all` would stop at the first failure and skip the later notifications.
        results = [self.send(notification) for notification in notifications]
        return all(results)

    def send(self, notification: Notification) -> bool:
        """Send a notification now, and return True if EventBridge accepted it."""
        detail = build_detail(notification, self._settings)
        entry: Any = {
            "EventBusName": self._settings.bus_name,
            "Source": SOURCE,
            "DetailType": notification.detail_type,
            "Detail": json.dumps(detail),
        }
        try:
            (result,) = self._events.put_events(Entries=[entry])["Entries"]
            if not result.get("ErrorCode"):
                return True
            failure = f"{result['ErrorCode']} {result.get('ErrorMessage', '')}"
        except (ClientError, BotoCoreError) as error:
            failure = str(error)
        cluster_id = detail.get("cluster_id", "")
        self._telemetry.count("EventsLost", cluster_id or self._settings.stack_name)
        self._telemetry.error(
            "Notification was not sent",
            cluster=cluster_id,
            channel="event",
            event_type=notification.detail_type,
            event_detail=detail,
            error=failure,
        )
        return False


def build_detail(notification: Notification, settings: Settings) -> dict[str, Any]:
    """Return a notification's `detail` as its recipients get it."""
    detail: dict[str, Any] = {"schema_version": SCHEMA_VERSION, **notification.detail}
    if cluster_id := detail.get("cluster_id"):  # A heartbeat has no cluster.
        detail.setdefault("impact", "")
        detail.setdefault("instruction", "For details, run")
        detail.setdefault("command", build_command(cluster_id, "history", settings.cli_options))
        # An input transformer of EventBridge cannot format a number as a time.
        detail["since"] = format_time(detail.get("since_ms", detail["at_ms"]))
        # The text can contain node names, which the nodes choose. A compromised node could use
        # its name to put a link into an email, so any link is made unclickable.
        text_fields = ("message", "details", "impact", "instruction")
        detail |= {field: defang_links(detail[field]) for field in text_fields}
        if "summary" in detail:
            detail["summary"] = defang_links(detail["summary"])
            detail["steps"] = [defang_links(step) for step in detail["steps"]]
    return detail
