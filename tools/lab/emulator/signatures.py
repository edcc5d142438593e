"""Rejects a request whose signature is too old, or is dated too far in the future.

AWS documents a limit of five minutes "in most cases". The longer limits and the error codes are
those that users of each service have reported. The signature itself is not verified.

https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_sigv.html
"""

from __future__ import annotations

import time
from datetime import datetime

from tools.lab.emulator.wire import Request, WireError

_DEFAULT_LIMIT_MINUTES = 5
_LIMIT_MINUTES_BY_SERVICE = {"dynamodb": 15, "s3": 15}


def verify_signature_age(request: Request, now: float) -> None:
    """Compare a request's `X-Amz-Date` header with `now`, in seconds since the epoch.

    Raises:
        WireError: The header is missing or invalid, or its time is too far from `now`.
    """
    if "authorization" not in request.headers:
        return  # A presigned URL has its own expiration time, which `FakeS3` checks.
    timestamp = request.headers.get("x-amz-date", "")
    try:
        signed_at = datetime.strptime(timestamp, "%Y%m%dT%H%M%S%z").timestamp()
    except ValueError:
        raise WireError("IncompleteSignature", f"Invalid X-Amz-Date: {timestamp!r}") from None
    minutes = _LIMIT_MINUTES_BY_SERVICE.get(request.service, _DEFAULT_LIMIT_MINUTES)
    earliest, latest = now - 60 * minutes, now + 60 * minutes
    if signed_at < earliest:
        limit = f"{_format_time(earliest)} ({_format_time(now)} - {minutes} min.)"
        raise _build_error(request, f"Signature expired: {timestamp} is now earlier than {limit}")
    if signed_at > latest:
        limit = f"{_format_time(latest)} ({_format_time(now)} + {minutes} min.)"
        raise _build_error(
            request, f"Signature not yet current: {timestamp} is still later than {limit}"
        )


def _build_error(request: Request, message: str) -> WireError:
    """Return the error of the request's service. EC2 and S3 use their own messages."""
    if request.service == "ec2":
        message = "AWS was not able to validate the provided access credentials"
        return WireError("AuthFailure", message, 401)
    if request.service == "s3":
        message = "The difference between the request time and the current time is too large."
        return WireError("RequestTimeTooSkewed", message, 403)
    if request.protocol == "query":
        return WireError("SignatureDoesNotMatch", message, 403)
    status = 403 if request.service == "lambda" else 400  # Lambda includes the function URL.
    return WireError("InvalidSignatureException", message, status)


def _format_time(seconds: float) -> str:
    return time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(seconds))
