"""Sends notifications as events to the stack's EventBridge bus and as emails via its SNS topic.

A notification announces that a floating IP has moved, or that a problem has opened or resolved.
A *heartbeat* is a periodic notification that only shows that the arbiter is running.

This module formats the emails and publishes them to SNS directly. An EventBridge rule could forward
the events to SNS instead, but such an email would have no custom subject, and its body would be a
single quoted line.

A notification that cannot be sent is counted and logged in full, so that it is not lost silently.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from functools import cached_property
from typing import TYPE_CHECKING, Any

import boto3
from botocore.exceptions import BotoCoreError, ClientError

from eip_arbiter.arbitration.notifications import (
    ADDRESS_MOVED,
    EMAIL,
    PROBLEM_OPENED,
    PROBLEM_RESOLVED,
    SCHEMA_VERSION,
    SOURCE,
    EmailPostponedError,
    Notification,
)
from eip_arbiter.aws.clients import EVENTS_CONFIG
from eip_arbiter.aws.email_limiter import EmailLimiter
from eip_arbiter.config import Settings
from eip_arbiter.ports import StoreError, Telemetry
from eip_arbiter.text import build_command, defang_links, format_time

if TYPE_CHECKING:
    from mypy_boto3_events import EventBridgeClient

MAX_SUBJECT_CHARS = 99
"""The longest subject that SNS accepts: https://docs.aws.amazon.com/sns/latest/api/API_Publish.html"""


class AwsNotifier:
    """The `Notifier` implementation for EventBridge and SNS.

    Notifications are queued in memory until `flush` is called. The timeouts and retry limits of the
    AWS clients limit how long `flush` can take.
    """

    def __init__(
        self,
        events: EventBridgeClient,
        settings: Settings,
        telemetry: Telemetry,
        limiter: EmailLimiter,
    ) -> None:
        self._events, self._settings, self._telemetry = events, settings, telemetry
        self._limiter = limiter
        self._queue: list[Notification] = []

    @cached_property
    def sns(self) -> Any:
        """Return the SNS client.

        Creating a client takes time. The client is therefore created for the first email instead of
        at startup, where it could delay the move of a floating IP.
        """
        return boto3.client("sns", config=EVENTS_CONFIG)

    def enqueue(self, notification: Notification) -> None:
        """Queue a notification for the next `flush`."""
        self._queue.append(notification)

    def flush(self) -> bool:
        """Send all queued notifications, and return False if any event or email was lost.

        Failed notifications are not queued again. An email that exceeds the rate limit is stored
        for the reconciler.
        """
        notifications, self._queue = self._queue, []
        # With a generator, `all` would stop at the first failure and skip the later notifications.
        results = [
            self._send_or_store(each, channel)
            for each in notifications
            for channel in each.channels
        ]
        return all(results)

    def _send_or_store(self, notification: Notification, channel: str) -> bool:
        try:
            return self.send(notification, channel)
        except EmailPostponedError:
            try:
                self._limiter.store.save_move_email(notification)
            except StoreError as error:
                self._log_failure(notification, channel, str(error))
                return False
            return True

    def send(self, notification: Notification, channel: str) -> bool:
        """Send a notification as an event or as an email, and return True if AWS accepted it.

        Raises:
            EmailPostponedError: The email was not sent because of the rate limit.
        """
        event_type, settings = notification.detail_type, self._settings
        detail = {"schema_version": SCHEMA_VERSION, **notification.detail}
        cluster_id = detail.get("cluster_id", "")
        if cluster_id:  # A heartbeat and a zone's combined email have no cluster.
            # The text can contain node names, which the nodes choose. A compromised node could use
            # its name to put a link into an email, so any link is made unclickable.
            detail |= {field: defang_links(detail[field]) for field in ("message", "details")}
            history_command = build_command(cluster_id, {"action": "history"}, settings.cli_options)
            # If the notification suggests no command, suggest viewing the cluster's history.
            detail.setdefault("command", history_command)
        entry: Any = {"Source": SOURCE, "DetailType": event_type, "Detail": json.dumps(detail)}
        entry["EventBusName"] = settings.bus_name
        failure = None
        try:
            if channel == EMAIL:
                subject = detail["message"][:MAX_SUBJECT_CHARS]
                body = format_email(event_type, detail, settings)
                with self._limiter.hold_slot(is_urgent=notification.is_urgent):
                    self.sns.publish(TopicArn=settings.topic_arn, Subject=subject, Message=body)
            else:
                (result,) = self._events.put_events(Entries=[entry])["Entries"]
                if result.get("ErrorCode"):
                    failure = f"{result['ErrorCode']} {result.get('ErrorMessage', '')}"
        except (ClientError, BotoCoreError) as error:
            failure = str(error)
        if failure is not None:
            self._log_failure(Notification(event_type, detail), channel, failure)
        return failure is None

    def _log_failure(self, notification: Notification, channel: str, error: str) -> None:
        cluster_id = notification.detail.get("cluster_id", "")
        self._telemetry.count("EventsLost", cluster_id or self._settings.stack_name)
        self._telemetry.error(
            "Notification was not sent",
            cluster=cluster_id,
            channel=channel,
            event_type=notification.detail_type,
            event_detail=notification.detail,
            error=error,
        )


def format_email(event_type: str, detail: Mapping[str, Any], settings: Settings) -> str:
    """Return the plain-text email body for an EventBridge event, given its type and its `detail`.

    The body has the message and its details, a command to run, and links to the dashboard and the
    runbook. For a newly opened problem, the body also has the command that silences the alert.
    Each command is on its own line, so that it is easy to copy. The body states its time, because
    an email can be postponed. A zone's email ends with an `appendix` about each cluster.
    """
    summary = f"{detail['message']}\n{detail['details']}".rstrip()
    region, url = settings.region, settings.runbook_url
    console_url = f"https://{region}.console.aws.amazon.com/cloudwatch/home?region={region}"
    runbook_prefix = f"{url}#" if url else "EIP Arbiter's file docs/runbook.md, section "
    links = (
        f"As of: {format_time(detail['at_ms'])}\n"
        f"Clusters: {console_url}#dashboards:name={settings.stack_name}-{region}\n"
        f"Runbook: {runbook_prefix}{detail['runbook']}"
    )
    label = "For details, run" if event_type in (ADDRESS_MOVED, PROBLEM_RESOLVED) else "Run"
    paragraphs = [summary, f"{label}:\n{detail['command']}", links]
    if event_type == PROBLEM_OPENED:
        silence_command = build_command(detail["key"], {"action": "silence"}, settings.cli_options)
        paragraphs.append(f"To silence this alert for a day:\n{silence_command}")
    paragraphs += [detail["appendix"]] if "appendix" in detail else []
    return "\n\n".join(paragraphs) + "\n"
