"""How each call to EC2 is made: bounded, made again where that is safe, and failed in one way."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any

from botocore.exceptions import BotoCoreError, ClientError

from eip_arbiter.ports import THROTTLED, MoveFailedError
from eip_arbiter.settings import EC2_AGAIN_SECONDS, EC2_PAUSE_SECONDS

SERVER_ERROR = 500
"""From this HTTP status on EC2 may have done it, whatever the code: a front end has none to give.
https://docs.aws.amazon.com/AWSEC2/latest/APIReference/errors-overview.html"""


def ask(call: Callable[..., Any], **parameters: Any) -> Any:
    """One EC2 call, made again where it was throttled or cut off, within `EC2_CALL_MS` in all.

    Raises:
        MoveFailedError: EC2 refused, or did not answer in time.
    """
    again_until = time.monotonic() + EC2_AGAIN_SECONDS - EC2_PAUSE_SECONDS
    try:
        return once(call, **parameters)
    except MoveFailedError as error:
        first = error
        if (first.refused and first.code not in THROTTLED) or time.monotonic() > again_until:
            raise
    time.sleep(EC2_PAUSE_SECONDS)
    try:
        return once(call, **parameters)
    except MoveFailedError as second:
        # The first one may still be under way where it was cut off, whatever EC2 says to this one.
        second.refused = second.refused and first.refused
        raise


def once(call: Callable[..., Any], **parameters: Any) -> Any:
    """One EC2 call.

    Raises:
        MoveFailedError: EC2 refused, or did not answer in time.
    """
    try:
        return call(**parameters)
    except (ClientError, BotoCoreError) as error:
        raise failed(error) from error


def refused(call: Callable[..., Any], **parameters: Any) -> str | None:
    """The code with which EC2 would refuse a call, or None: a dry run always ends in an error.

    The code alone: EC2's text differs each time, and what lasts must look the same.

    Raises:
        MoveFailedError: EC2 did not answer.
    """
    try:
        call(**parameters, DryRun=True)
    except ClientError as error:
        code = failed(error).code
        return None if code == "DryRunOperation" else code
    except BotoCoreError as error:
        raise failed(error) from error
    raise AssertionError("a dry run was carried out")


def failed(error: ClientError | BotoCoreError) -> MoveFailedError:
    """What a client's error means for a move."""
    if isinstance(error, ClientError):
        code = error.response["Error"]["Code"]
        status = error.response["ResponseMetadata"]["HTTPStatusCode"]
        refused = code in THROTTLED or status < SERVER_ERROR
        return MoveFailedError(code, str(error), refused=refused)
    return MoveFailedError(type(error).__name__, str(error))


def listed(call: Callable[..., Any], what: str, **parameters: Any) -> list[Any]:
    """What all pages of an answer list under this key; each is asked for `once`."""
    found = []
    while True:
        answer = once(call, **parameters)
        found += answer[what]
        if not answer.get("NextToken"):
            return found
        parameters["NextToken"] = answer["NextToken"]
