"""The handler for node reports and EC2 instance state changes."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

from eip_contract.envelope import (
    is_url_request,
    parse_envelope,
    parse_instance_state,
    parse_url_request,
)
from eip_contract.report import ReportRejected

from eip_arbiter.arbitration.arbiter import Arbiter
from eip_arbiter.arbitration.ratelimit import ReportLimiter
from eip_arbiter.decision.models import ClusterState
from eip_arbiter.ports import LambdaContext

URL_SOURCE = "the function's URL"


class ArbitrationHandler:
    """Handles the events of one Lambda execution environment, which has its own rate limiter.

    Args:
        arbiter: The control loop.
        encode_state: Returns the JSON body with which the function URL responds to a report.
    """

    def __init__(
        self, arbiter: Arbiter, encode_state: Callable[[ClusterState], dict[str, Any]]
    ) -> None:
        self._arbiter, self._encode_state = arbiter, encode_state
        self._limiter = ReportLimiter(clock=arbiter.clock, tell=arbiter.telemetry.rejected)

    def __call__(self, event: Any, context: LambdaContext) -> dict[str, Any] | None:
        """Handle one EventBridge event or one request to the function URL.

        A rejected event ends the invocation normally, because a retry would be rejected too.

        Returns:
            The HTTP response for a request to the function URL, and None for an event.

        Raises:
            StoreError: DynamoDB failed. A report is not retried, because the node's next
                report replaces it. EC2 sends a state change only once, so those events go to the
                function `ArbitrationUrgent`, which Lambda retries twice.
            Ec2Error: EC2 did not describe an instance that reports for the first time.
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
                return build_error_response(rate_limited)
            state = arbiter.on_report(envelope.report, envelope.sent_at_ms)
            return _build_response(200, self._encode_state(state))
        except ReportRejected as rejection:
            self._log_rejection(rejection, URL_SOURCE)
            if rejection.reason == "duplicate":
                # The same report already arrived via EventBridge. The node still needs the result.
                stored = arbiter.store.read(envelope.report.cluster_id)
                if stored is not None:
                    return _build_response(200, self._encode_state(stored))
            return build_error_response(rejection)

    def _log_rejection(self, rejection: ReportRejected, source: str) -> None:
        if self._limiter.should_log_rejection(source):
            self._arbiter.telemetry.rejected(rejection.reason, str(rejection), event_source=source)


def build_error_response(rejection: ReportRejected) -> dict[str, Any]:
    """Return the response to a rejected report, in the error format of AWS's JSON APIs."""
    return _build_response(400, {"__type": rejection.reason, "message": str(rejection)})


def _build_response(status: int, body: dict[str, Any]) -> dict[str, Any]:
    """Return an HTTP response in the format that Lambda function URLs expect."""
    return {
        "statusCode": status,
        "headers": {"content-type": "application/json"},
        "body": json.dumps(body, separators=(",", ":")),
    }
