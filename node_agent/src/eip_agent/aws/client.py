"""Signed calls to an AWS service or to a Lambda function URL.

The function URL belongs to the arbiter, the service on AWS that moves a floating IP between nodes.

This module implements Signature Version 4 for `POST /` without a query string, and the tests
compare the result with botocore's. The docstring of `aws.http` gives the measured reasons why the
agent does not use botocore itself.

A call may fall back to a second endpoint. Any further retries and backoff are up to the caller.
"""

from __future__ import annotations

import copy
import functools
import hashlib
import hmac
import json
import os
import socket
import time
from collections.abc import Mapping
from dataclasses import dataclass
from email.utils import parsedate_to_datetime
from http import HTTPStatus
from typing import Any, Protocol
from urllib.parse import urlencode

from eip_contract.validation import parse_json_object

from eip_agent.aws.http import (
    MAX_RESPONSE_BYTES,
    UNREACHABLE_KINDS,
    AwsError,
    Endpoint,
    EndpointSelector,
    HttpConnection,
)
from eip_agent.config import Settings

# The sum of these timeouts must be well below the report interval, so that a call that hangs does
# not delay the next regular report.
CONNECT_TIMEOUT_SECONDS = 0.5
READ_TIMEOUT_SECONDS = 1.5

FUNCTION_TIMEOUT_SECONDS = 9
"""The Lambda timeout of the arbiter's function, which responds only after EC2 has moved the IP."""
_THROTTLING_ERRORS = (
    "ThrottlingException",
    "LimitExceededException",
    "RequestLimitExceeded",
    "ProvisionedThroughputExceededException",
)
"""The errors with which EventBridge and DynamoDB throttle a request, with HTTP status 400."""


class AwsClock:
    """The time on AWS, derived from the `Date` headers of responses.

    The node's clock may be wrong, and AWS rejects a signature whose timestamp is too far off. Until
    the first response, the node's clock is used.
    """

    def __init__(self) -> None:
        # AWS's time minus the monotonic clock, or None before the first response. The monotonic
        # clock is used so that setting the node's clock has no effect.
        self._offset_seconds: float | None = None

    def synchronize(self, date: str) -> None:
        """Set the clock from an HTTP `Date` header. Ignore a missing or invalid date."""
        try:
            aws_time = parsedate_to_datetime(date).timestamp()
        except (TypeError, ValueError, IndexError, OverflowError, OSError):
            return
        self._offset_seconds = aws_time - time.monotonic()

    def now_ms(self) -> int:
        """Return the milliseconds since the epoch, accurate to about one second."""
        if self._offset_seconds is None:
            return int(time.time() * 1000)
        return int((self._offset_seconds + time.monotonic()) * 1000)


@dataclass(frozen=True)
class Credentials:
    """AWS credentials for signing requests.

    Attributes:
        access_key: The access key ID.
        secret_key: The secret access key.
        token: The session token of temporary credentials, or None.
    """

    access_key: str
    secret_key: str
    token: str | None = None


class CredentialProvider(Protocol):
    """A source of AWS credentials."""

    def current(self) -> Credentials:
        """Return the current credentials, or raise `AwsError` if there are none."""


class ServiceClient:
    """A client for one AWS service or one Lambda function URL. Use it from one thread."""

    def __init__(
        self,
        service: str,
        json_version: str,
        settings: Settings,
        credentials: CredentialProvider,
        clock: AwsClock,
        *,
        read_seconds: float = READ_TIMEOUT_SECONDS,
        max_response_bytes: int = MAX_RESPONSE_BYTES,
        user_agent: str = "",
    ) -> None:
        """Create a client. It connects on the first call.

        Args:
            service: The AWS service name, such as "events". Pass "lambda" for a function URL.
            json_version: AWS's JSON protocol version, "1.0" or "1.1", or "" for none.
            settings: The region and the endpoints.
            credentials: The source of credentials, which is consulted for each call.
            clock: The clock for signatures. Each response synchronizes it.
            read_seconds: The timeout for a complete response.
            max_response_bytes: The size limit of a response.
            user_agent: The header User-Agent, or "" for none.
        """
        self._service, self._json_version, self._region = service, json_version, settings.region
        self._credentials, self._clock = credentials, clock
        self._endpoints = EndpointSelector(service, settings)
        self._connections: dict[Endpoint, HttpConnection] = {}
        self._read_seconds, self._max_response_bytes = read_seconds, max_response_bytes
        # A proxy can change this header, so it is not signed.
        self._unsigned = {"user-agent": user_agent} if user_agent else {}
        if service == "lambda":
            # This client calls a function URL, which responds only after the function has run.
            self._read_seconds += FUNCTION_TIMEOUT_SECONDS

    def call(self, target: str, request: Mapping[str, Any]) -> dict[str, Any]:
        """Call an operation, and return the decoded JSON response.

        A service may have two endpoints: a dual-stack endpoint, which the agent reaches over IPv6,
        and an IPv4 endpoint. If the preferred endpoint is unreachable, the call tries the other.
        The call also falls back to IPv4 if EventBridge's dual-stack endpoint returns an error,
        because that endpoint may not support the operation. Throttling is an exception: it does not
        indicate a lack of support, so the call raises that error without a fallback.

        Args:
            target: The operation, such as "AWSEvents.PutEvents". Ignored for a function URL.
            request: The parameters of the operation.

        Raises:
            AwsError: There are no credentials, no response arrived, or AWS returned an error.
        """
        body = json.dumps(request).encode()
        credentials = self._credentials.current()
        preferred, *fallbacks = self._endpoints.order()
        try:
            return self._call_endpoint(preferred, credentials, target, body)
        except AwsError as error:
            # Remember an error response from EventBridge's dual-stack endpoint for use below.
            dualstack_error = error if self._may_be_unsupported(preferred, error) else None
            should_fall_back = dualstack_error is not None or error.kind in UNREACHABLE_KINDS
            if not fallbacks or not should_fall_back:
                raise
        try:
            response = self._call_endpoint(fallbacks[0], credentials, target, body)
        except AwsError as error:
            # Both endpoints failed. Raise the dual-stack endpoint's error response if there was
            # one, because it explains the failure best.
            raise (dualstack_error or error) from error.__cause__
        # The fallback worked. If the dual-stack endpoint returned HTTP 4xx ("refused"), prefer IPv4
        # for the next calls. After HTTP 5xx, keep preferring IPv6, because IPv6 connections survive
        # when an Elastic IP moves.
        if dualstack_error and dualstack_error.kind == "refused":
            self._endpoints.record_failure(preferred)
        return response

    def post_form(self, parameters: Mapping[str, str]) -> tuple[int, bytes]:
        """Send a request in AWS's query protocol, and return the HTTP status and the body.

        If the preferred endpoint is unreachable, the call tries the other.

        Raises:
            AwsError: There are no credentials, or no response arrived.
        """
        headers = {"content-type": "application/x-www-form-urlencoded"}
        body, credentials = urlencode(parameters).encode(), self._credentials.current()
        preferred, *fallbacks = self._endpoints.order()
        try:
            return self._post(preferred, credentials, headers, body)
        except AwsError as error:
            if not fallbacks or error.kind not in UNREACHABLE_KINDS:
                raise
        return self._post(fallbacks[0], credentials, headers, body)

    def fork(self) -> ServiceClient:
        """Return a client for another thread. It shares what is known about the endpoints."""
        client = copy.copy(self)
        client._connections = {}  # noqa: SLF001 - the same class
        return client

    def close(self) -> None:
        """Close all connections. A later call connects again."""
        for connection in self._connections.values():
            connection.close()

    def close_ipv4_connections(self) -> None:
        """Close IPv4 connections after the node's public address has changed. Thread-safe."""
        for connection in list(self._connections.values()):
            connection.close_ipv4_connections()

    def _may_be_unsupported(self, endpoint: Endpoint, error: AwsError) -> bool:
        """Return True if `error` may mean that `endpoint` does not support the operation.

        Only EventBridge's dual-stack endpoint is in doubt. AWS lists it for event buses, but the
        same page states that PutEvents fails if an SDK uses dual-stack endpoints:
        https://docs.aws.amazon.com/eventbridge/latest/userguide/dual-stack.html

        That statement appears to concern only global endpoints, which the agent does not use. The
        agent tries the dual-stack endpoint because IPv6 connections survive an Elastic IP's move.
        """
        # The agent sets AF_INET6 only for the dual-stack endpoint, so the family identifies it.
        is_dualstack = endpoint.family == socket.AF_INET6
        # "refused" is an HTTP 4xx response, and "http" is an HTTP 5xx or unreadable response.
        return self._service == "events" and is_dualstack and error.kind in ("refused", "http")

    def _call_endpoint(
        self, endpoint: Endpoint, credentials: Credentials, target: str, body: bytes
    ) -> dict[str, Any]:
        """Send the request to one endpoint, and return the decoded JSON response."""
        headers = {"content-type": "application/json"}
        if self._json_version:  # Empty for a function URL, which takes plain JSON.
            headers["content-type"] = f"application/x-amz-json-{self._json_version}"
            headers["x-amz-target"] = target
        status, response_body = self._post(endpoint, credentials, headers, body)
        try:
            response = parse_json_object(response_body)
        except ValueError as error:
            if status == HTTPStatus.OK:
                message = f"the response cannot be read: {error}"
                raise AwsError("http", message) from error
            response = {}  # The HTTP status alone is enough to report the error.
        if status != HTTPStatus.OK:
            raise _build_error(status, response)
        return response

    def _post(
        self, endpoint: Endpoint, credentials: Credentials, headers: Mapping[str, str], body: bytes
    ) -> tuple[int, bytes]:
        """Sign and send a request to one endpoint, and return the HTTP status and the body.

        If the endpoint does not respond, the next calls try the other endpoint first.
        """
        connection = self._get_connection(endpoint)
        scope, now = (self._region, self._service), self._clock.now_ms() / 1000
        signed = sign_request(credentials, scope, {**headers, "host": connection.host}, body, now)
        try:
            response = connection.request("POST", "/", body, {**signed, **self._unsigned})
        except AwsError:
            self._endpoints.record_failure(endpoint)
            raise
        # Error responses also set the clock, because a wrong clock may have caused the error.
        self._clock.synchronize(connection.server_date)
        return response

    def _get_connection(self, endpoint: Endpoint) -> HttpConnection:
        """Return the connection to `endpoint`, which is created on first use."""
        if endpoint not in self._connections:
            timeouts = CONNECT_TIMEOUT_SECONDS, self._read_seconds
            self._connections[endpoint] = HttpConnection(
                endpoint.url,
                *timeouts,
                endpoint.family,
                endpoint.proxy,
                ca_bundle=endpoint.ca_bundle,
                max_response_bytes=self._max_response_bytes,
            )
        return self._connections[endpoint]


def sign_request(
    credentials: Credentials,
    scope: tuple[str, str],
    headers: Mapping[str, str],
    body: bytes,
    now: float,
) -> dict[str, str]:
    """Return the headers of a `POST /` request with Signature Version 4 added.

    See https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_sigv-create-signed-request.html

    Args:
        credentials: The credentials to sign with.
        scope: The region and the service name.
        headers: The headers to sign, including `host`. Their names must be lowercase.
        body: The request body.
        now: The signing time, in seconds since the epoch.
    """
    timestamp = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(now))
    signed = {**headers, "x-amz-date": timestamp}
    if credentials.token:
        signed["x-amz-security-token"] = credentials.token
    names = sorted(signed)
    header_names = ";".join(names)
    header_lines = "".join(f"{name}:{signed[name]}\n" for name in names)
    body_hash = hashlib.sha256(body).hexdigest()
    canonical_request = f"POST\n/\n\n{header_lines}\n{header_names}\n{body_hash}"

    region, service = scope
    date = timestamp[:8]  # YYYYMMDD
    credential_scope = f"{date}/{region}/{service}/aws4_request"
    request_hash = hashlib.sha256(canonical_request.encode()).hexdigest()
    string_to_sign = f"AWS4-HMAC-SHA256\n{timestamp}\n{credential_scope}\n{request_hash}"

    key = _derive_signing_key(credentials.secret_key, credential_scope)
    signature = hmac.digest(key, string_to_sign.encode(), "sha256").hex()
    signed["authorization"] = (
        f"AWS4-HMAC-SHA256 Credential={credentials.access_key}/{credential_scope}, "
        f"SignedHeaders={header_names}, Signature={signature}"
    )
    return signed


@functools.lru_cache(maxsize=4)
def _derive_signing_key(secret_key: str, credential_scope: str) -> bytes:
    """Return the signing key for one day, region and service. The agent calls four services."""
    key = f"AWS4{secret_key}".encode()
    for part in credential_scope.split("/"):
        key = hmac.digest(key, part.encode(), "sha256")
    return key


def _build_error(status: int, response: Mapping[str, Any]) -> AwsError:
    """Convert an error response to an `AwsError`. `response` is empty if it was not JSON."""
    # The type may have a namespace, as in "com.amazon.coral.service#ThrottlingException".
    error_type = str(response.get("__type", "")).rpartition("#")[2]
    message = str(response.get("message") or response.get("Message") or "")
    if status == HTTPStatus.TOO_MANY_REQUESTS or error_type in _THROTTLING_ERRORS:
        kind = "throttled"
    else:
        # "http" means that the server failed, and "refused" that it rejected the request.
        kind = "http" if status >= HTTPStatus.INTERNAL_SERVER_ERROR else "refused"
    label = error_type or f"HTTP {status}"
    return AwsError(kind, f"{label} {message}".strip(), error_type)


def read_environment_credentials() -> Credentials | None:
    """Return the credentials in the standard `AWS_*` environment variables, or None if unset."""
    key, secret = os.environ.get("AWS_ACCESS_KEY_ID"), os.environ.get("AWS_SECRET_ACCESS_KEY")
    if not key or not secret:
        return None
    return Credentials(key, secret, os.environ.get("AWS_SESSION_TOKEN"))
