"""The time-outs and retries of the AWS clients: every call has an end."""

from __future__ import annotations

import time
from collections.abc import Callable
from http import HTTPStatus
from typing import Any

from botocore.config import Config
from botocore.exceptions import (
    BotoCoreError,
    ClientError,
    ConnectTimeoutError,
    EndpointConnectionError,
)
from botocore.parsers import ResponseParserError

from eip_arbiter.config import (
    EC2_CONNECT_SECONDS,
    EC2_READ_SECONDS,
    EC2_RETRY_DELAY_SECONDS,
    EC2_RETRY_WINDOW_SECONDS,
)
from eip_arbiter.ports import ALREADY_ASSOCIATED, Ec2Error, FailureKind


def _bounded(connect_seconds: float, read_seconds: float, *, tries: int) -> Config:
    return Config(
        connect_timeout=connect_seconds,
        read_timeout=read_seconds,
        retries={"mode": "standard", "total_max_attempts": tries},
    )


EC2_CONFIG = _bounded(EC2_CONNECT_SECONDS, EC2_READ_SECONDS, tries=1)
"""For moves and their dry runs; `Ec2Addresses` makes a call again where the time allows it."""
EC2_ROUTE_READ_CONFIG = _bounded(connect_seconds=0.5, read_seconds=0.5, tries=1)
"""For the looks around a change of routes: without an answer the change is made all the same.
So short that the move takes no longer than an Elastic IP's, whose call may be made again."""
EC2_DASHBOARD_CONFIG = _bounded(EC2_CONNECT_SECONDS, read_seconds=2, tries=1)
"""For the dashboard, which is better without the nodes' zones than late."""
EC2_RECONCILER_CONFIG = _bounded(EC2_CONNECT_SECONDS, EC2_READ_SECONDS, tries=2)
"""For what the watch asks: no deadline waits for it, so it may wait as long as EC2 says."""
DYNAMODB_CONFIG = _bounded(1, 1, tries=2)
EVENTS_CONFIG = DYNAMODB_CONFIG

# How each call to EC2 is made: bounded, made again where that is safe, and failed in one way.

THROTTLING_CODES = (
    "RequestLimitExceeded",
    "Throttling",
    "ThrottlingException",
    "RequestThrottled",
    "EC2ThrottledException",
)


def classify_error(error: ClientError | BotoCoreError | ResponseParserError) -> Ec2Error:
    """Convert a client's exception. This is the only place that classifies EC2's errors.

    From HTTP status 500 on, EC2 may have run the call, whatever the code says. See
    https://docs.aws.amazon.com/AWSEC2/latest/APIReference/errors-overview.html
    """
    if not isinstance(error, ClientError):
        never_connected = isinstance(error, ConnectTimeoutError | EndpointConnectionError)
        kind = FailureKind.NOT_SENT if never_connected else FailureKind.UNKNOWN
        return Ec2Error(type(error).__name__, str(error), kind)
    status = error.response["ResponseMetadata"]["HTTPStatusCode"]
    # A proxy or load balancer can respond without an error code.
    code = error.response.get("Error", {}).get("Code") or str(status)
    if code in THROTTLING_CODES or status == HTTPStatus.TOO_MANY_REQUESTS:
        kind = FailureKind.THROTTLED
    elif status >= HTTPStatus.INTERNAL_SERVER_ERROR or status == HTTPStatus.REQUEST_TIMEOUT:
        kind = FailureKind.UNKNOWN
    else:
        kind = FailureKind.REJECTED if code == ALREADY_ASSOCIATED else FailureKind.DENIED
    return Ec2Error(code, str(error), kind)


def call_with_retry(call: Callable[..., Any], **parameters: Any) -> Any:
    """One EC2 call, made again where it was throttled or cut off, within `EC2_CALL_MS` in all.

    Raises:
        MoveFailedError: EC2 refused, or did not answer in time.
    """
    again_until = time.monotonic() + EC2_RETRY_WINDOW_SECONDS - EC2_RETRY_DELAY_SECONDS
    try:
        return call_once(call, **parameters)
    except Ec2Error as error:
        first = error
        if first.is_permanent or time.monotonic() > again_until:
            raise
    time.sleep(EC2_RETRY_DELAY_SECONDS)
    try:
        return call_once(call, **parameters)
    except Ec2Error as second:
        # The first one may still be under way where it was cut off, whatever EC2 says to this one.
        if not first.is_definite:
            second.kind = FailureKind.UNKNOWN
        raise


def call_once(call: Callable[..., Any], **parameters: Any) -> Any:
    """One EC2 call.

    Raises:
        MoveFailedError: EC2 refused, or did not answer in time.
    """
    try:
        return call(**parameters)
    except (ClientError, BotoCoreError, ResponseParserError) as error:
        raise classify_error(error) from error


def call_dry_run(call: Callable[..., Any], **parameters: Any) -> str | None:
    """Make a dry run, and return the code with which EC2 would refuse the call, or None.

    Only the code is returned, because EC2's message differs from call to call.

    Raises:
        MoveFailedError: The dry run was throttled or got no definite response, so it shows nothing
            about the real call.
    """
    try:
        call_once(call, **parameters, DryRun=True)
    except Ec2Error as error:
        if not error.is_permanent:
            raise
        return None if error.code == "DryRunOperation" else error.code
    raise AssertionError("a dry run always ends in an error")


def call_paginated(call: Callable[..., Any], what: str, **parameters: Any) -> list[Any]:
    """What all pages of an answer list under this key; each is asked for `once`."""
    found = []
    while True:
        answer = call_once(call, **parameters)
        found += answer[what]
        if not answer.get("NextToken"):
            return found
        parameters["NextToken"] = answer["NextToken"]
