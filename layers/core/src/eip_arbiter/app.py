"""The arbiter itself, from a function's settings and its AWS clients."""

from __future__ import annotations

import time
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from eip_contract.envelope import (
    is_url_request,
    parse_envelope,
    parse_instance_state,
    parse_url_request,
)
from eip_contract.report import ReportRejected

from eip_arbiter.arbitration.arbiter import Arbiter
from eip_arbiter.arbitration.ratelimit import ReportLimiter
from eip_arbiter.aws import codec
from eip_arbiter.aws.dynamodb import DynamoDbStore
from eip_arbiter.aws.ec2 import build_ec2
from eip_arbiter.aws.notifier import AwsNotifier
from eip_arbiter.config import read_settings
from eip_arbiter.ports import LambdaContext, Telemetry

if TYPE_CHECKING:
    from mypy_boto3_dynamodb import DynamoDBClient
    from mypy_boto3_ec2 import EC2Client
    from mypy_boto3_events import EventBridgeClient

    from eip_arbiter.aws.routes import Ec2ClientFactory


def build_arbiter(
    environment: Mapping[str, str],
    *,
    dynamodb: DynamoDBClient,
    ec2: EC2Client,
    telemetry: Telemetry,
    events: EventBridgeClient,
    for_routes: Ec2ClientFactory | None = None,
) -> Arbiter:
    """The arbiter that a function's environment describes.

    `for_routes` as in `ec2_of`.

    Raises:
        SettingsError: with every problem of the environment in one message.
    """
    settings = read_settings(environment)
    of_stack = build_ec2(settings, ec2, for_routes)
    return Arbiter(
        store=DynamoDbStore(dynamodb, settings.table_name),
        floating_ips=of_stack,
        inventory=of_stack,
        telemetry=telemetry,
        policy=settings.policy,
        clock=now_ms,
        notifier=AwsNotifier(events, settings, telemetry),
    )


def now_ms() -> int:
    """The arbiter's clock: milliseconds since the epoch."""
    return time.time_ns() // 1_000_000


# The handler for node reports and EC2 instance state changes.

URL_SOURCE = "the function's URL"


class ArbitrationHandler:
    """Handles the events of one Lambda execution environment, which has its own rate limiter."""

    def __init__(self, arbiter: Arbiter) -> None:
        self._arbiter = arbiter
        self._limiter = ReportLimiter(clock=arbiter.clock, tell=arbiter.telemetry.rejected)

    def __call__(self, event: Any, context: LambdaContext) -> dict[str, Any] | None:
        """Handle one EventBridge event or one request to the function URL.

        A rejected event ends the invocation normally, because a retry would be rejected too.

        Returns:
            The HTTP response for a request to the function URL, and None for an event.

        Raises:
            StoreUnansweredError: DynamoDB failed. A report is not retried, because the node's next
                report replaces it. EC2 sends a state change only once, so those events go to the
                function `ArbitrationUrgent`, which Lambda retries twice.
            MoveFailedError: EC2 did not describe an instance that reports for the first time.
        """
        arbiter = self._arbiter.for_invocation(context.get_remaining_time_in_millis())
        if is_url_request(event):
            account = context.invoked_function_arn.split(":")[4]
            return self._respond(arbiter, event, account)
        source = event.get("source") if isinstance(event, dict) else None
        try:
            if source == "aws.ec2":
                arbiter.on_instance_state(*parse_instance_state(event))
            else:
                envelope = parse_envelope(event)
                if not self._limiter.should_drop(envelope.report):
                    arbiter.on_report(envelope.report, envelope.sent_at_ms)
        except ReportRejected as rejection:
            self._log_rejection(rejection, ascii(source)[:120])
        return None

    def _respond(self, arbiter: Arbiter, request: dict[str, Any], account: str) -> dict[str, Any]:
        """Apply a report sent to the function URL, and return the cluster's state or an error."""
        try:
            envelope = parse_url_request(request, account)
            if self._limiter.should_drop(envelope.report):
                rate_limited = ReportRejected("rate_limited", "the node reports too often")
                return codec.build_error_response(rate_limited)
            return codec.build_state_response(
                arbiter.on_report(envelope.report, envelope.sent_at_ms)
            )
        except ReportRejected as rejection:
            self._log_rejection(rejection, URL_SOURCE)
            if rejection.reason == "duplicate":
                # The same report already arrived via EventBridge. The node still needs the result.
                state = arbiter.store.read(envelope.report.cluster_id)
                if state is not None:
                    return codec.build_state_response(state)
            return codec.build_error_response(rejection)

    def _log_rejection(self, rejection: ReportRejected, source: str) -> None:
        if self._limiter.should_log_rejection(source):
            self._arbiter.telemetry.rejected(rejection.reason, str(rejection), event_source=source)
