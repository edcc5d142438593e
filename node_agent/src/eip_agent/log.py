"""The daemon's log: line format, journald priorities, and tracking of repeated failures.

Each module creates its own `logger = Logger(__name__)`. A line consists of a fixed message, which
operators can search for, and `key=value` fields, which hold everything that varies.

Nothing is printed until `configure_logging` is called. Only the daemon calls it, so the command
line tools can use the daemon's components without printing their log lines.
"""

from __future__ import annotations

import contextlib
import json
import logging
import os
import re
import sys
import time
import traceback
from typing import Callable

NOTICE = 25
"""The level for syslog's "normal but significant" events, between `INFO` and `WARNING`."""

PACKAGE_LOGGER = logging.getLogger("eip_agent")
"""The parent of every module's logger."""
# Without any handler, `logging` would print warnings to the standard error of the tools.
PACKAGE_LOGGER.addHandler(logging.NullHandler())

# The syslog priority for each level, from sd-daemon(3).
_PRIORITIES = {
    logging.DEBUG: 7,
    logging.INFO: 6,
    NOTICE: 5,
    logging.WARNING: 4,
    logging.ERROR: 3,
    logging.CRITICAL: 2,
}
# Matches a space, a double quote, a backslash, or any character that is not printable ASCII.
_NEEDS_QUOTES = re.compile(r'[^!-~]|["\\]')
# The limit for one value, in characters. An escaped character takes up to 12 bytes, so a value
# stays below the 48 KiB at which journald splits a line (`LineMax` in journald.conf(5)).
_MAX_VALUE_LENGTH = 2000
# While an operation keeps failing, a different error code is logged only if this much time has
# passed since the last logged failure. An unchanged code is not logged again.
_CHANGED_ERROR_COOLDOWN_SECONDS = 300.0


class Logger:
    """A wrapper for a standard logger that takes fields as keyword arguments.

    Handlers find the fields in the `fields` attribute of the `logging.LogRecord`.
    """

    def __init__(self, name: str) -> None:
        self._logger = logging.getLogger(name)

    def log(self, level: int, message: str, /, **fields: object) -> None:
        """Log a message at `NOTICE` or at one of the levels of `logging`."""
        self._logger.log(level, message, extra={"fields": fields})

    def debug(self, message: str, /, **fields: object) -> None:
        """Log routine activity that is only useful for troubleshooting."""
        self.log(logging.DEBUG, message, **fields)

    def info(self, message: str, /, **fields: object) -> None:
        """Log a normal change of state."""
        self.log(logging.INFO, message, **fields)

    def warning(self, message: str, /, **fields: object) -> None:
        """Log a failure that the agent retries or works around."""
        self.log(logging.WARNING, message, **fields)

    def error(self, message: str, /, **fields: object) -> None:
        """Log an unexpected error that does not stop the agent."""
        self.log(logging.ERROR, message, **fields)

    def critical(self, message: str, /, **fields: object) -> None:
        """Log an error that stops the agent."""
        self.log(logging.CRITICAL, message, **fields)


logger = Logger(__name__)


def format_record(record: logging.LogRecord) -> str:
    """Return one line with the message and its `key=value` fields, separated by two spaces.

    Fields that are None or "" are omitted. Values may contain untrusted text, so long values are
    truncated. A value is also quoted as a JSON string if it contains a space or a special
    character.
    """
    parts = [record.getMessage()]
    for key, value in getattr(record, "fields", {}).items():
        text = "" if value is None else str(value)
        if len(text) > _MAX_VALUE_LENGTH:
            text = f"{text[:_MAX_VALUE_LENGTH]}..."
        if text:
            parts.append(f"{key}={json.dumps(text) if _NEEDS_QUOTES.search(text) else text}")
    return "  ".join(parts)


def get_journal_prefix(level: int) -> str:
    """Return the priority prefix for a level, such as "<4>", or "" if stdout is not the journal.

    See sd-daemon(3) for the prefix, and systemd.exec(5) for `JOURNAL_STREAM`.
    """
    with contextlib.suppress(OSError):
        stdout = os.fstat(1)
        if os.environ.get("JOURNAL_STREAM") == f"{stdout.st_dev}:{stdout.st_ino}":
            return f"<{_PRIORITIES[level]}>"
    return ""


class _StdoutHandler(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        # The agent must keep running if the journal is gone, or stdout is closed or missing.
        with contextlib.suppress(OSError, ValueError, AttributeError):
            sys.stdout.write(f"{get_journal_prefix(record.levelno)}{format_record(record)}\n")
            sys.stdout.flush()


def configure_logging(level: str) -> None:
    """Write the log to stdout. `level` is the `log_level` setting, such as "info"."""
    PACKAGE_LOGGER.setLevel(level.upper())
    PACKAGE_LOGGER.handlers = [_StdoutHandler()]


def log_crash(error: BaseException) -> None:
    """Log an unhandled exception, and then each line of its traceback, as critical."""
    logger.critical("Exiting after an internal error", reason=f"{type(error).__name__}: {error}")
    log_traceback(logging.CRITICAL, error)


def log_traceback(level: int, error: BaseException) -> None:
    """Log each line of an exception's traceback as a separate record."""
    text = "".join(traceback.format_exception(type(error), error, error.__traceback__))
    for line in text.splitlines():
        logger.log(level, "Traceback", line=line)


class CallStatus:
    """Tracks whether a repeated operation is failing, and logs when it fails and recovers.

    `eip-agent status` shows the same information. Times are seconds on `clock`.
    Each log line includes the name of the `operation`, such as "publish_report", and the `fields`.

    Attributes:
        code: The error code of the last call, or "" if it succeeded.
        error: The error message of the last call, or "" if it succeeded.
        failing_since: When the most recent series of failures began.
        succeeded_at: When a call last succeeded, or negative infinity if none has.
        running_since: When an optional task began its current call, or else infinity.
        on_failure: Called after the first failure of each series.
    """

    def __init__(
        self, operation: str, clock: Callable[[], float] = time.monotonic, **fields: object
    ) -> None:
        self._clock = clock
        self._fields = {"operation": operation, **fields}
        self.code, self.error = "", ""
        self.failing_since, self.succeeded_at = 0.0, float("-inf")
        self.running_since = float("inf")
        self.on_failure: Callable[[], None] = lambda: None
        # The error code and the time of the last failure that was logged.
        self._logged_code, self._logged_at = "", float("-inf")

    @property
    def failing_seconds(self) -> float | None:
        """How long the operation has been failing, or None if it is not failing."""
        return round(self._clock() - self.failing_since, 1) if self.error else None

    def record_failure(self, code: str, message: str) -> None:
        """Record a failed call, and log it unless the operation was already failing.

        During an outage, a failure is logged again only if its code differs from the last logged
        code. Such lines are at least five minutes apart, because codes can keep alternating.
        """
        now = self._clock()
        is_first = not self.code  # The code is empty unless the previous call failed.
        if is_first:
            self.failing_since = now
        is_cooldown_over = now - self._logged_at >= _CHANGED_ERROR_COOLDOWN_SECONDS
        if is_first or (code != self._logged_code and is_cooldown_over):
            logger.warning("Operation failed", **self._fields, reason=message)
            self._logged_code, self._logged_at = code, now
        self.code, self.error = code, message or "unknown error"
        if is_first:
            self.on_failure()

    def record_success(self) -> None:
        """Record a successful call, and log the recovery if the previous call failed."""
        if self.error:
            seconds = f"{self._clock() - self.failing_since:.1f}"
            logger.info("Operation recovered", **self._fields, after_seconds=seconds)
        self.code = ""
        self._logged_code, self.error, self.succeeded_at = "", "", self._clock()
