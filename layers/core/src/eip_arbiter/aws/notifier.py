"""Announcements as events on the stack's bus, and as mails by its topic.

The functions write the mails themselves: a rule's template gives no subject, and one quoted line.
What was not taken is counted and logged in full, so that nothing is lost silently.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from functools import cached_property
from typing import TYPE_CHECKING, Any

import boto3
from botocore.exceptions import BotoCoreError, ClientError

from eip_arbiter.arbitration.notifications import (
    PROBLEM_OPENED,
    SCHEMA_VERSION,
    SOURCE,
    Notification,
)
from eip_arbiter.aws.clients import EVENTS_CONFIG
from eip_arbiter.config import Settings
from eip_arbiter.ports import Telemetry
from eip_arbiter.text import build_command, defang_links

if TYPE_CHECKING:
    from mypy_boto3_events import EventBridgeClient

LONGEST_SUBJECT = 99
"""https://docs.aws.amazon.com/sns/latest/api/API_Publish.html"""


class AwsNotifier:
    """Implements `announcing.Announcer`; the clients' time-outs and retries bound `send`."""

    def __init__(self, events: EventBridgeClient, settings: Settings, telemetry: Telemetry) -> None:
        self._events, self._settings, self._telemetry = events, settings, telemetry
        self._waiting: list[Notification] = []

    @cached_property
    def sns(self) -> Any:
        """Made for the first mail, so that no move waits for it."""
        return boto3.client("sns", config=EVENTS_CONFIG)

    def enqueue(self, announcement: Notification) -> None:
        """Takes one in."""
        self._waiting.append(announcement)

    def flush(self) -> bool:
        """One PutEvents for each, and one Publish unless it is quiet. The bus alone counts."""
        waiting, self._waiting = self._waiting, []
        return all([self._send(each) for each in waiting])  # noqa: C419 - each one is tried

    def _send(self, announcement: Notification) -> bool:
        kind, settings = announcement.detail_type, self._settings
        detail = {"schema_version": SCHEMA_VERSION, **announcement.detail}
        cluster_id, is_taken = detail.get("cluster_id", ""), False
        if cluster_id:
            detail |= {name: defang_links(detail[name]) for name in ("message", "details")}
            detail.setdefault(
                "command", build_command(cluster_id, {"action": "history"}, settings.cli_options)
            )
        entry: Any = {"Source": SOURCE, "DetailType": kind, "Detail": json.dumps(detail)}
        entry["EventBusName"] = settings.bus_name
        try:
            answer = self._events.put_events(Entries=[entry])
            (taken,) = answer["Entries"]
            is_taken = not taken.get("ErrorCode")
            failure = None if is_taken else f"{taken['ErrorCode']} {taken.get('ErrorMessage', '')}"
            if is_taken and not detail.get("quiet"):
                subject, text = (
                    detail["message"][:LONGEST_SUBJECT],
                    format_email(kind, detail, settings),
                )
                self.sns.publish(TopicArn=settings.topic_arn, Subject=subject, Message=text)
        except (ClientError, BotoCoreError) as error:
            failure = str(error)
        if failure is not None:
            self._telemetry.count("EventsLost", cluster_id or settings.stack_name)
            self._telemetry.error(
                "Notification was not sent",
                cluster=cluster_id,
                event_type=kind,
                event_detail=detail,
                error=failure,
            )
        return is_taken


def format_email(kind: str, detail: Mapping[str, Any], settings: Settings) -> str:
    """Return the email body: the message, its details, and the command on a line of its own."""
    parts = [f"{detail['message']}\n{detail['details']}".rstrip(), f"Run:\n{detail['command']}"]
    region, url = settings.region, settings.runbook_url
    console = f"https://{region}.console.aws.amazon.com/cloudwatch/home?region={region}"
    runbook = f"{url}#" if url else "EIP Arbiter's file docs/runbook.md, section "
    parts.append(
        f"Clusters: {console}#dashboards:name={settings.stack_name}-{region}\n"
        f"Runbook: {runbook}{detail['runbook']}"
    )
    if kind == PROBLEM_OPENED:
        silence = build_command(detail["key"], {"action": "silence"}, settings.cli_options)
        parts.append(f"To silence it for a day:\n{silence}")
    return "\n\n".join(parts) + "\n"
