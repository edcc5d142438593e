"""The log that `--debug` writes to stderr, which must never contain secrets.

Only the CLI's own logger is enabled. The debug logs of botocore and urllib3 stay disabled,
because they contain session tokens, signatures and presigned URLs.
"""

from __future__ import annotations

import logging
import re
from typing import Any

logger = logging.getLogger("eip_arbiter_cli")
_SECRET_PATTERN = re.compile(
    r"https?://\S*x-amz-\S*|x-amz-(security-token|credential|signature)[:=]\S*"
    r"|(?<=://)[^\s/:]*:\S*(?=@)",
    re.IGNORECASE,
)
"""Matches a presigned URL, an AWS request's credentials, or the user and password in a URL."""


def redact(text: str) -> str:
    """Return the text with presigned URLs and credentials replaced by "[redacted]".

    Error messages must be redacted too, because AWS can quote the request that failed. For example,
    the error SignatureDoesNotMatch quotes the session token.
    """
    return _SECRET_PATTERN.sub("[redacted]", text)


class _RedactingFormatter(logging.Formatter):
    """A log formatter that removes secrets from messages and tracebacks."""

    def format(self, record: logging.LogRecord) -> str:
        """Return the formatted record without secrets."""
        return redact(super().format(record))


def enable_logging() -> None:
    """Write the CLI's debug log to stderr. A second call does not duplicate the log lines."""
    handler = logging.StreamHandler()
    handler.setFormatter(_RedactingFormatter("%(asctime)s %(levelname)s %(message)s"))
    logger.handlers = [handler]
    logger.setLevel(logging.DEBUG)


def log_aws_request(event_name: str, **_: Any) -> None:
    """Log the start of an AWS call. This is a handler for botocore's `before-call` event.

    The event name has the form "before-call.SERVICE.OPERATION". The call's parameters are not
    logged, because the command that `join` sends to Systems Manager contains a presigned URL.
    """
    logger.debug("AWS request operation=%s", event_name.partition(".")[2])


def log_aws_response(event_name: str, parsed: dict[str, Any], **_: Any) -> None:
    """Log the result of an AWS call. This is a handler for botocore's `after-call` event.

    `parsed` is the response. Its data is not logged, because a response can contain credentials.
    """
    metadata = parsed.get("ResponseMetadata", {})
    fields = event_name.partition(".")[2], metadata.get("HTTPStatusCode"), metadata.get("RequestId")
    logger.debug("AWS response operation=%s status=%s request_id=%s", *fields)
