"""The Lambda control plane: the API, asynchronous invocation, retries and failure destinations."""

from __future__ import annotations

import base64
import json
import time
import uuid
from typing import TYPE_CHECKING, Any

from tools.lab.emulator.pool import Function, ThrottledError
from tools.lab.emulator.wire import Reply, Request, WireError

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from tools.lab.emulator.runtime import FunctionSpec, Invocation
    from tools.lab.emulator.scheduler import Scheduler

    SendToQueue = Callable[[str, str, Mapping[str, str]], None]
    PutMetric = Callable[..., None]
    """Records an AWS metric, given its namespace, name, optional value and dimensions."""

THROTTLE_SECONDS = (1.0, 2.0, 4.0, 8.0, 16.0)
"""Lambda backs off "from 1 second to a maximum of 5 minutes" for a throttled asynchronous event."""


_STALL_POLL_SECONDS = 0.5


class Functions:
    """The Lambda service with all deployed functions.

    Args:
        scheduler: Runs asynchronous invocations.
        send_to_queue: Sends an SQS message, given the queue ARN, body and attributes.
        retry_seconds: The delay before each retry of a failed asynchronous invocation.
        put_metric: Records the metrics that Lambda publishes.
    """

    def __init__(
        self,
        scheduler: Scheduler,
        send_to_queue: SendToQueue,
        retry_seconds: Sequence[float],
        put_metric: PutMetric,
    ) -> None:
        self.by_name: dict[str, Function] = {}
        self.url_function_arn: str | None = None
        """The function that has a URL."""
        self.invocations: list[Invocation] = []
        self.async_queue_stalled = False
        """If True, asynchronous events stay queued while synchronous invocations still work, as in
        the AWS outage of October 20, 2025."""
        self._scheduler = scheduler
        self._send_to_queue = send_to_queue
        self._retry_seconds = retry_seconds
        self._put_metric = put_metric
        self._subscribers: list[Callable[[Invocation], None]] = []

    def subscribe(self, callback: Callable[[Invocation], None]) -> None:
        """Call `callback` with each completed invocation, on the invocation's thread."""
        self._subscribers.append(callback)

    def get(self, name: str) -> Function:
        """Find a function by logical ID, name or ARN.

        Raises:
            WireError: The function does not exist.
        """
        for function in self.by_name.values():
            if name in {function.spec.logical_id, function.spec.name, function.spec.arn}:
                return function
        raise WireError("ResourceNotFoundException", f"Function not found: {name}", 404)

    def check_invoke_permission(self, arn: str, principal: str, source_arn: str) -> str | None:
        """Return an error code if an AWS service cannot invoke the function, or None if it can."""
        function = next((f for f in self.by_name.values() if f.spec.arn == arn), None)
        if function is None:
            return "RESOURCE_NOT_FOUND"
        allowed = {(principal, source_arn), (principal, "")} & set(function.permissions)
        return None if allowed else "NO_PERMISSIONS"

    def invoke(self, name: str, payload: bytes) -> Invocation:
        """Invoke a function synchronously.

        Raises:
            WireError: The function does not exist or is throttled.
        """
        function = self.get(name)
        try:
            invocation = function.invoke(payload)
        except ThrottledError as error:
            self._put_metric("AWS/Lambda", "Throttles", FunctionName=function.spec.name)
            raise WireError("TooManyRequestsException", "Rate Exceeded.", 429) from error
        self._put_metric("AWS/Lambda", "Invocations", FunctionName=function.spec.name)
        failed = int(invocation.error is not None)
        self._put_metric("AWS/Lambda", "Errors", failed, FunctionName=function.spec.name)
        self.invocations.append(invocation)
        for subscriber in list(self._subscribers):
            subscriber(invocation)
        return invocation

    def invoke_async(self, name: str, payload: bytes) -> None:
        """Queue an event. Failed invocations are retried, then sent to the failure destination."""
        function, queued_at = self.get(name), time.monotonic()
        self._scheduler.run(0.0, lambda: self._attempt(function, payload, queued_at, 0, 0))

    def _attempt(
        self, function: Function, payload: bytes, queued_at: float, failures: int, throttles: int
    ) -> None:
        if self.async_queue_stalled:
            retry = lambda: self._attempt(function, payload, queued_at, failures, throttles)  # noqa: E731
            self._scheduler.run(_STALL_POLL_SECONDS, retry)
            return
        policy = function.async_policy
        try:
            invocation = self.invoke(function.spec.arn, payload)
        except WireError:
            throttles += 1
            wait = THROTTLE_SECONDS[min(throttles, len(THROTTLE_SECONDS)) - 1]
            error: dict[str, Any] = {"errorType": "TooManyRequestsException"}
            exhausted = False
        else:
            if invocation.error is None:
                return
            error, failures = invocation.error, failures + 1
            exhausted = failures > policy.max_retry_attempts
            wait = self._retry_seconds[min(failures, len(self._retry_seconds)) - 1]
        if exhausted:
            self._discard_event(function, payload, "RetriesExhausted", failures, error)
        elif time.monotonic() + wait - queued_at > policy.max_event_age_seconds:
            self._discard_event(function, payload, "EventAgeExceeded", failures, error)
        else:
            self._scheduler.run(
                wait, lambda: self._attempt(function, payload, queued_at, failures, throttles)
            )

    def _discard_event(
        self,
        function: Function,
        payload: bytes,
        condition: str,
        attempts: int,
        error: dict[str, Any],
    ) -> None:
        """Send a record to the failure destination and the payload to the dead-letter queue."""
        request_id = str(uuid.uuid4())
        self._put_metric("AWS/Lambda", "AsyncEventsDropped", FunctionName=function.spec.name)
        if function.async_policy.on_failure_arn:
            record = {
                "version": "1.0",
                "timestamp": time.strftime("%Y-%m-%dT%H:%M:%S.000Z", time.gmtime()),
                "requestContext": {
                    "requestId": request_id,
                    "functionArn": f"{function.spec.arn}:$LATEST",
                    "condition": condition,
                    "approximateInvokeCount": attempts,
                },
                "requestPayload": json.loads(payload),
                "responseContext": {
                    "statusCode": 200,
                    "executedVersion": "$LATEST",
                    "functionError": "Unhandled",
                },
                "responsePayload": error,
            }
            self._send_to_queue(function.async_policy.on_failure_arn, json.dumps(record), {})
        if function.spec.dead_letter_arn:
            attributes = {
                "RequestID": request_id,
                "ErrorCode": "200",
                "ErrorMessage": str(error.get("errorMessage", condition))[:1024],
            }
            self._send_to_queue(function.spec.dead_letter_arn, payload.decode(), attributes)

    def kill(self) -> None:
        """Kill the execution environments of all functions."""
        for function in self.by_name.values():
            function.kill()

    def handle_request(self, request: Request) -> Reply:
        """Handle Invoke and GetFunctionConfiguration.

        As on AWS, Invoke returns HTTP 200 even if the function fails, and flags that in a header.

        Raises:
            WireError: The operation is not supported, the function does not exist, or the payload
                is not JSON.
        """
        if request.operation == "GetFunctionConfiguration":
            return _describe_configuration(self.get(request.resource).spec)
        if request.operation != "Invoke":
            raise WireError(
                "NotImplemented",
                f"lambda: {request.operation} is not supported by the emulator",
                501,
            )
        payload = request.body or b"{}"
        try:
            json.loads(payload)
        except ValueError as error:
            raise WireError("InvalidRequestContentException", str(error)) from error
        invocation_type = request.headers.get("x-amz-invocation-type", "RequestResponse")
        name = self.get(request.resource).spec.arn
        if invocation_type == "DryRun":
            return Reply(204, {}, b"")
        if invocation_type == "Event":
            self.invoke_async(name, payload)
            return Reply(202, {}, b"")
        invocation = self.invoke(name, payload)
        headers = {
            "Content-Type": "application/json",
            "X-Amz-Executed-Version": "$LATEST",
            "x-amzn-RequestId": invocation.request_id,
        }
        if request.headers.get("x-amz-log-type") == "Tail":
            tail = "\n".join(line.text for line in invocation.logs).encode()[-4096:]
            headers["X-Amz-Log-Result"] = base64.b64encode(tail).decode()
        if invocation.error is not None:
            headers["X-Amz-Function-Error"] = "Unhandled"
            return Reply(200, headers, json.dumps(invocation.error).encode())
        return Reply(200, headers, invocation.response or b"null")


def _describe_configuration(spec: FunctionSpec) -> Reply:
    body = {
        "FunctionName": spec.name,
        "FunctionArn": spec.arn,
        "Runtime": spec.runtime,
        "Handler": spec.handler,
        "Timeout": spec.timeout_seconds,
        "MemorySize": spec.memory_mb,
        "State": "Active",
        "LastUpdateStatus": "Successful",
        "Environment": {"Variables": dict(spec.environment)},
    }
    return Reply(200, {"Content-Type": "application/json"}, json.dumps(body).encode())
