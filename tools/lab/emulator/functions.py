"""Lambda around its environments: pools, concurrency, asynchronous invocation and the API."""

from __future__ import annotations

import base64
import json
import time
import uuid
from typing import TYPE_CHECKING, Any

from tools.lab.emulator.assumptions import corrects
from tools.lab.emulator.pool import Function, ThrottledError
from tools.lab.emulator.wire import Reply, Request, WireError

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from tools.lab.emulator.runtime import FunctionSpec, Invocation
    from tools.lab.emulator.scheduler import Scheduler

    SendToQueue = Callable[[str, str, Mapping[str, str]], None]
    Measure = Callable[..., None]
    """Counts one of AWS's own metrics: namespace, name, perhaps a value, and the dimensions."""

THROTTLE_SECONDS = (1.0, 2.0, 4.0, 8.0, 16.0)
"""Lambda backs off "from 1 second to a maximum of 5 minutes" for a throttled asynchronous event."""


_LOOK_SECONDS = 0.5


class Functions:
    """Every function, and what Lambda does around them.

    Args:
        later: Runs asynchronous invocations.
        send_to_queue: Sends a body with attributes to the queue with an ARN.
        retry_seconds: The waits before the retries of an asynchronous event that failed.
        measure: Counts a metric that Lambda writes.
    """

    def __init__(
        self,
        later: Scheduler,
        send_to_queue: SendToQueue,
        retry_seconds: Sequence[float],
        measure: Measure,
    ) -> None:
        self.by_name: dict[str, Function] = {}
        self.url_function_arn: str | None = None
        """The function that has a URL."""
        self.invocations: list[Invocation] = []
        self.async_queue_stalled = False
        """Asynchronous events wait, as on 20 October 2025; what waits for its answer goes on."""
        self._later = later
        self._send_to_queue = send_to_queue
        self._retry_seconds = retry_seconds
        self._measure = measure
        self._subscribers: list[Callable[[Invocation], None]] = []

    def subscribe(self, callback: Callable[[Invocation], None]) -> None:
        """Call `callback` with every invocation that ends, on the invocation's thread."""
        self._subscribers.append(callback)

    def get(self, name: str) -> Function:
        """Find a function by logical id, name or ARN.

        Raises:
            WireError: There is none.
        """
        for function in self.by_name.values():
            if name in {function.spec.logical_id, function.spec.name, function.spec.arn}:
                return function
        raise WireError("ResourceNotFoundException", f"Function not found: {name}", 404)

    def refusal(self, arn: str, principal: str, source_arn: str) -> str | None:
        """Tell why an AWS service may not invoke a function: no such function, or no permission."""
        function = next((f for f in self.by_name.values() if f.spec.arn == arn), None)
        if function is None:
            return "RESOURCE_NOT_FOUND"
        allowed = {(principal, source_arn), (principal, "")} & set(function.permissions)
        return None if allowed else "NO_PERMISSIONS"

    def invoke(self, name: str, payload: bytes) -> Invocation:
        """Invoke and wait.

        Raises:
            WireError: No such function, or it is throttled.
        """
        function = self.get(name)
        try:
            invocation = function.invoke(payload)
        except ThrottledError as error:
            self._measure("AWS/Lambda", "Throttles", FunctionName=function.spec.name)
            raise WireError("TooManyRequestsException", "Rate Exceeded.", 429) from error
        self._measure("AWS/Lambda", "Invocations", FunctionName=function.spec.name)
        failed = int(invocation.error is not None)
        self._measure("AWS/Lambda", "Errors", failed, FunctionName=function.spec.name)
        self.invocations.append(invocation)
        for subscriber in list(self._subscribers):
            subscriber(invocation)
        return invocation

    @corrects("asynchronous-retries")
    def invoke_async(self, name: str, payload: bytes) -> None:
        """Queue an event for a function; retries and the destination for failures follow."""
        function, since = self.get(name), time.monotonic()
        self._later.run(0.0, lambda: self._attempt(function, payload, since, 0, 0))

    def _attempt(
        self, function: Function, payload: bytes, since: float, failures: int, throttles: int
    ) -> None:
        if self.async_queue_stalled:
            later = lambda: self._attempt(function, payload, since, failures, throttles)  # noqa: E731
            self._later.run(_LOOK_SECONDS, later)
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
            self._give_up(function, payload, "RetriesExhausted", failures, error)
        elif time.monotonic() + wait - since > policy.max_event_age_seconds:
            self._give_up(function, payload, "EventAgeExceeded", failures, error)
        else:
            self._later.run(
                wait, lambda: self._attempt(function, payload, since, failures, throttles)
            )

    @corrects("destination-on-failure")
    def _give_up(
        self,
        function: Function,
        payload: bytes,
        condition: str,
        attempts: int,
        error: dict[str, Any],
    ) -> None:
        """Send what failed to the destination (the whole record) and the dead-letter queue."""
        request_id = str(uuid.uuid4())
        self._measure("AWS/Lambda", "AsyncEventsDropped", FunctionName=function.spec.name)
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
        """End every environment."""
        for function in self.by_name.values():
            function.kill()

    @corrects("answers-of-invoke")
    def api(self, request: Request) -> Reply:
        """Answer Lambda's API: Invoke and GetFunctionConfiguration.

        Raises:
            WireError: Another operation, no such function, or a payload that is no JSON.
        """
        if request.operation == "GetFunctionConfiguration":
            return _configuration(self.get(request.resource).spec)
        if request.operation != "Invoke":
            raise WireError(
                "NotImplemented",
                f"lambda: {request.operation} is not supported by the embedded AWS",
                501,
            )
        payload = request.body or b"{}"
        try:
            json.loads(payload)
        except ValueError as error:
            raise WireError("InvalidRequestContentException", str(error)) from error
        kind = request.headers.get("x-amz-invocation-type", "RequestResponse")
        name = self.get(request.resource).spec.arn
        if kind == "DryRun":
            return Reply(204, {}, b"")
        if kind == "Event":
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


def _configuration(spec: FunctionSpec) -> Reply:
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
