"""Timeouts and retry settings for the AWS clients, and helpers for calling EC2.

Every client has short timeouts, so that the duration of each call has a known limit. The `call_*`
helpers convert botocore's exceptions to `Ec2Error`. The error's `kind` indicates whether the call
might have taken effect.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from http import HTTPStatus
from typing import Any

from botocore.config import Config
from botocore.exceptions import (
    BotoCoreError,
    ClientError,
    ConnectionClosedError,
    ConnectTimeoutError,
    EndpointConnectionError,
    SSLError,
)
from botocore.parsers import ResponseParserError
from eip_contract.address import FailureKind

from eip_arbiter.config import (
    EC2_CONNECT_SECONDS,
    EC2_READ_SECONDS,
    EC2_RETRY_DELAY_SECONDS,
    EC2_RETRY_WINDOW_SECONDS,
    QUICK_ATTEMPTS,
    QUICK_TIMEOUT_SECONDS,
)
from eip_arbiter.ports import ALREADY_ASSOCIATED, Ec2Error

THROTTLING_CODES = (
    "RequestLimitExceeded",
    "Throttling",
    "ThrottlingException",
    "RequestThrottled",
    "EC2ThrottledException",
)
"""The error codes with which EC2 rejects a call because of its rate limit."""


def _build_config(connect_seconds: float, read_seconds: float, *, attempts: int) -> Config:
    """Return a client configuration with these timeouts. `attempts` includes the first attempt."""
    return Config(
        connect_timeout=connect_seconds,
        read_timeout=read_seconds,
        retries={"mode": "standard", "total_max_attempts": attempts},
    )


EC2_CONFIG = _build_config(EC2_CONNECT_SECONDS, EC2_READ_SECONDS, attempts=1)
"""The configuration for moves and their dry runs. A move has a deadline, which botocore's automatic
retries could exceed, so they are off. `call_with_retry` retries instead, if time permits."""
EC2_ROUTE_READ_CONFIG = _build_config(connect_seconds=0.5, read_seconds=0.5, attempts=1)
"""The configuration for reading route tables just before a route change. The routes are
changed even if a read fails. The timeouts are short so that moving an overlay IP takes no longer
than moving an Elastic IP with one retry."""
EC2_RECONCILER_CONFIG = _build_config(EC2_CONNECT_SECONDS, EC2_READ_SECONDS, attempts=2)
"""The configuration for the reconciler. botocore is allowed to back off and retry, because no move
waits for these calls."""
DYNAMODB_CONFIG = _build_config(
    QUICK_TIMEOUT_SECONDS, QUICK_TIMEOUT_SECONDS, attempts=QUICK_ATTEMPTS
)
"""The configuration for DynamoDB, which normally responds within milliseconds."""
EVENTS_CONFIG = DYNAMODB_CONFIG
"""The configuration for publishing notifications."""


def classify_error(error: ClientError | BotoCoreError | ResponseParserError) -> Ec2Error:
    """Convert a botocore exception to an `Ec2Error` with the matching `FailureKind`.

    This is the only function that classifies EC2's errors. If the HTTP status is 500 or higher, EC2
    might have run the call, so the outcome is unknown. See
    https://docs.aws.amazon.com/AWSEC2/latest/APIReference/errors-overview.html
    """
    if not isinstance(error, ClientError):
        never_connected = isinstance(error, ConnectTimeoutError | EndpointConnectionError)
        kind = FailureKind.NOT_SENT if never_connected else FailureKind.UNKNOWN
        return Ec2Error(type(error).__name__, str(error), kind)
    status = error.response["ResponseMetadata"]["HTTPStatusCode"]
    # A proxy or load balancer can respond without an error code. The HTTP status is then the code.
    code = error.response.get("Error", {}).get("Code") or str(status)
    if code in THROTTLING_CODES or status == HTTPStatus.TOO_MANY_REQUESTS:
        kind = FailureKind.THROTTLED
    elif status >= HTTPStatus.INTERNAL_SERVER_ERROR or status == HTTPStatus.REQUEST_TIMEOUT:
        kind = FailureKind.UNKNOWN
    else:
        # DENIED means that the call failed for this node but might succeed for another node.
        # REJECTED means that the call would fail for any node, as it does if the IP is already
        # associated.
        kind = FailureKind.REJECTED if code == ALREADY_ASSOCIATED else FailureKind.DENIED
    # botocore assumes a shared VPC's role during an EC2 call, and many messages show only the code.
    prefix = "AssumeRole." if error.operation_name == "AssumeRole" else ""
    return Ec2Error(prefix + code, str(error), kind)


def call_with_retry(method: Callable[..., Any], **parameters: Any) -> Any:
    """Call an EC2 client method, and retry once after a transient error such as throttling.

    The retry is made only if it can start within `EC2_RETRY_WINDOW_SECONDS` of the first attempt,
    so that both attempts together take no longer than `config.EC2_CALL_MS`.

    Raises:
        Ec2Error: EC2 returned an error or did not respond in time.
    """
    # The first attempt must fail by this time, so that the delay also fits into the retry window.
    retry_deadline = time.monotonic() + EC2_RETRY_WINDOW_SECONDS - EC2_RETRY_DELAY_SECONDS
    try:
        return call_once(method, **parameters)
    except Ec2Error as error:
        first_error = error
        if first_error.is_permanent or time.monotonic() > retry_deadline:
            raise
    time.sleep(EC2_RETRY_DELAY_SECONDS)
    try:
        return call_once(method, **parameters)
    except Ec2Error as second_error:
        # If the first attempt got no definite response, that attempt might still take effect. The
        # overall outcome is then unknown, regardless of why the second attempt failed.
        if not first_error.is_definite:
            second_error.kind = FailureKind.UNKNOWN
        raise


def call_once(method: Callable[..., Any], **parameters: Any) -> Any:
    """Call an EC2 client method, and return its response.

    Raises:
        Ec2Error: EC2 returned an error or did not respond in time.
    """
    try:
        return method(**parameters)
    except (ClientError, BotoCoreError, ResponseParserError) as error:
        raise classify_error(error) from error


def call_with_reconnect(
    method: Callable[..., Any], has_time: Callable[[], bool] = lambda: True, **parameters: Any
) -> Any:
    """Call an idempotent EC2 client method, and repeat it once if the connection was closed.

    Lambda closes idle connections, and the next call on such a connection fails immediately. See
    https://docs.aws.amazon.com/lambda/latest/dg/best-practices.html

    Raises:
        Ec2Error: EC2 returned an error or did not respond in time.
    """
    try:
        return call_once(method, **parameters)
    except Ec2Error as error:
        if not (isinstance(error.__cause__, ConnectionClosedError | SSLError) and has_time()):
            raise
    return call_once(method, **parameters)


def call_dry_run(method: Callable[..., Any], **parameters: Any) -> str | None:
    """Make a dry run, and return the error code of a refusal, or None if the call is permitted.

    A dry run tests only permissions, so the real call can still fail. EC2's error message is not
    returned, because it differs from call to call even if the cause is the same.

    Raises:
        Ec2Error: The dry run was throttled or got no definite response, so it shows nothing about
            the permissions.
    """
    try:
        call_with_reconnect(method, **parameters, DryRun=True)
    except Ec2Error as error:
        if not error.is_permanent:
            raise
        # EC2 reports a successful dry run as the error "DryRunOperation".
        return None if error.code == "DryRunOperation" else error.code
    raise AssertionError("EC2 must respond to a dry run with an error code")


def call_paginated(method: Callable[..., Any], result_key: str, **parameters: Any) -> list[Any]:
    """Call a paginated EC2 client method, and return the items under `result_key` from all pages.

    Raises:
        Ec2Error: The request for a page failed.
    """
    items = []
    while True:
        response = call_with_reconnect(method, **parameters)
        items += response[result_key]
        if not response.get("NextToken"):
            return items
        parameters["NextToken"] = response["NextToken"]
