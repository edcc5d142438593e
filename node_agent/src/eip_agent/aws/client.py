"""Signed JSON calls to one AWS service.

One AWS service, or a function's URL, spoken to in JSON and signed by hand.

Signature Version 4 for a POST without a query, as AWS's guide describes it; the tests compare it
with botocore's signer. Where one way to the service is dead, or the dual-stack name refuses, the
other way is tried; no other retry and no waiting lives here.
"""

from __future__ import annotations

import hashlib
import hmac
import json
import os
import socket
import time
from collections.abc import Mapping
from dataclasses import dataclass
from email.utils import parsedate_to_datetime
from typing import Any, Protocol

from eip_contract.validation import parse_json_object

from eip_agent.aws.errors import ErrorCode, classify_aws_error, classify_function_error
from eip_agent.aws.http import (
    UNREACHABLE_KINDS,
    AwsError,
    Endpoint,
    EndpointSelector,
    HttpConnection,
)
from eip_agent.config import Settings
from eip_agent.system import REAL_SYSTEM, System

FUNCTION_TIMEOUT_SECONDS = 9
"""The function behind the URL answers once EC2 has moved the address; Lambda ends it after this."""
_OK, _SERVER_ERROR = 200, 500


class AwsClock:
    """AWS's time, by the dates of its answers; this machine's own until there is one.

    Orders end by AWS's time, and a signature is taken from a machine that is minutes off.
    """

    def __init__(self, system: System = REAL_SYSTEM) -> None:
        self._system = system
        self._epoch_at_0: float | None = None

    @property
    def is_synchronized(self) -> bool:
        """Whether an answer has told the time so far."""
        return self._epoch_at_0 is not None

    def synchronize(self, date: str) -> None:
        """Takes an answer's `Date` in; one that cannot be read changes nothing."""
        try:
            self._epoch_at_0 = parsedate_to_datetime(date).timestamp() - self._system.monotonic()
        except (TypeError, ValueError, IndexError, OverflowError, OSError):
            return

    def now_ms(self) -> int:
        """Milliseconds since the epoch, to a second."""
        if self._epoch_at_0 is None:
            return int(self._system.time() * 1000)
        return int((self._epoch_at_0 + self._system.monotonic()) * 1000)


@dataclass(frozen=True)
class Credentials:
    """Keys to sign with; `expires_at` in seconds since the epoch, None for keys that stay."""

    access_key: str
    secret_key: str
    token: str | None = None
    expires_at: int | None = None


class CredentialProvider(Protocol):
    """Where the credentials come from."""

    def current(self) -> Credentials:
        """Credentials to sign with now."""


class ServiceClient:
    """One AWS service in one region, spoken to in AWS's JSON protocol; for one thread.

    `version` is the protocol's; "" for a function's URL, which takes any JSON.
    """

    def __init__(
        self,
        service: str,
        version: str,
        settings: Settings,
        keyring: CredentialProvider,
        clock: AwsClock,
    ) -> None:
        self._ways = EndpointSelector(service, settings)
        self._channels: dict[Endpoint, HttpConnection] = {}
        read_seconds = settings.read_seconds + (0 if version else FUNCTION_TIMEOUT_SECONDS)
        self._seconds = settings.connect_seconds, read_seconds
        self._service, self._version, self._region = service, version, settings.region
        self._keyring, self._clock = keyring, clock

    def call(self, target: str, request: Mapping[str, Any]) -> dict[str, Any]:
        """The decoded answer; a function's URL has no operation to name as `target`.

        Raises:
            ExchangeError: no answer, or AWS refused; `kind` says which.
        """
        body = json.dumps(request).encode()
        keys = self._keyring.current()
        first, *others = self._ways.order()
        try:
            return self._call_by(first, keys, target, body)
        except AwsError as error:
            # AWS's guide says in one place that PutEvents fails by the dual-stack name.
            is_doubted = first.family == socket.AF_INET6 and self._service == "events"
            by_name = is_doubted and error.kind in ("refused", "http")
            if not others or not (by_name or error.kind in UNREACHABLE_KINDS):
                raise
            refusal = error if by_name else None
        try:
            answer = self._call_by(others[0], keys, target, body)
        except AwsError as error:
            raise (refusal or error) from error.__cause__
        # One error of a server is no reason to give up the way that outlives a move.
        if refusal and refusal.kind == "refused":
            self._ways.failed(first)
        return answer

    def _call_by(
        self, way: Endpoint, keys: Credentials, target: str, body: bytes
    ) -> dict[str, Any]:
        channel = self._channel(way)
        try:
            status, answer = self._ask(channel, keys, target, body)
        except AwsError:
            self._ways.failed(way)
            raise
        # A refusal tells the time as well: a request that is signed minutes off is refused.
        self._clock.synchronize(channel.server_date)
        try:
            decoded = parse_json_object(answer)
        except ValueError as error:
            if status == _OK:
                message = f"the answer cannot be read: {error}"
                raise AwsError("http", message, ErrorCode.UNEXPECTED_RESPONSE) from error
            decoded = {}
        if status == _OK:
            return decoded
        raise _refusal(self._service, status, decoded)

    def close_ipv4_connections(self) -> None:
        """Has no kept connection over IPv4 used again; from any thread."""
        for channel in list(self._channels.values()):
            channel.close_ipv4_connections()

    def _channel(self, way: Endpoint) -> HttpConnection:
        if way not in self._channels:
            self._channels[way] = HttpConnection(way.url, *self._seconds, way.family, way.proxy)
        return self._channels[way]

    def _ask(
        self, channel: HttpConnection, keys: Credentials, target: str, body: bytes
    ) -> tuple[int, bytes]:
        headers = {"content-type": "application/json", "host": channel.host}
        if self._version:
            headers["content-type"] = f"application/x-amz-json-{self._version}"
            headers["x-amz-target"] = target
        scope = (self._region, self._service)
        headers = sign_request(keys, scope, headers, body, self._clock.now_ms() / 1000)
        return channel.request("POST", "/", body, headers)


def sign_request(
    credentials: Credentials,
    scope: tuple[str, str],
    headers: Mapping[str, str],
    body: bytes,
    now: float,
) -> dict[str, str]:
    """Adds Signature Version 4 to a `POST /`; `scope` is region and service, `now` epoch seconds.

    All given headers are signed and must be in lower case, `host` among them.
    """
    stamp = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(now))
    signed = {**headers, "x-amz-date": stamp}
    if credentials.token:
        signed["x-amz-security-token"] = credentials.token
    names = sorted(signed)
    lines = [f"{name}:{signed[name]}" for name in names]
    payload = hashlib.sha256(body).hexdigest()
    canonical = "\n".join(["POST", "/", "", *lines, "", ";".join(names), payload])
    credential_scope = f"{stamp[:8]}/{scope[0]}/{scope[1]}/aws4_request"
    digest = hashlib.sha256(canonical.encode()).hexdigest()
    to_sign = f"AWS4-HMAC-SHA256\n{stamp}\n{credential_scope}\n{digest}"
    key = f"AWS4{credentials.secret_key}".encode()
    for part in credential_scope.split("/"):
        key = hmac.new(key, part.encode(), hashlib.sha256).digest()
    signature = hmac.new(key, to_sign.encode(), hashlib.sha256).hexdigest()
    signed["authorization"] = (
        f"AWS4-HMAC-SHA256 Credential={credentials.access_key}/{credential_scope}, "
        f"SignedHeaders={';'.join(names)}, Signature={signature}"
    )
    return signed


def _refusal(service: str, status: int, answer: Mapping[str, Any]) -> AwsError:
    error_type = str(answer.get("__type", "")).rpartition("#")[2]
    message = str(answer.get("message") or answer.get("Message") or "")
    classify = classify_function_error if service == "lambda" else classify_aws_error
    code = classify(status, error_type, message)
    if code is ErrorCode.THROTTLED:
        kind = "throttled"
    else:
        kind = "http" if status >= _SERVER_ERROR else "refused"
    return AwsError(kind, f"{error_type or f'HTTP {status}'} {message}".strip(), code)


def read_environment_credentials() -> Credentials | None:
    """Return the credentials in the standard `AWS_*` environment variables, or None if unset."""
    key, secret = os.environ.get("AWS_ACCESS_KEY_ID"), os.environ.get("AWS_SECRET_ACCESS_KEY")
    if not key or not secret:
        return None
    return Credentials(key, secret, os.environ.get("AWS_SESSION_TOKEN"))
