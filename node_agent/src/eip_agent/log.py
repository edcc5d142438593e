"""Whether the calls of one kind succeed, for the log, the status and the metrics.

Whether the calls of one kind succeed, for the log, the status and the metrics.
"""

from __future__ import annotations

import contextlib
import json
import os
import sys
from syslog import LOG_INFO, LOG_WARNING
from typing import Callable

from eip_agent.system import REAL_SYSTEM, System

_SAY_AGAIN_SECONDS = 300.0


class CallStatus:
    """Whether calls of one kind succeed; says a sentence when that changes."""

    def __init__(self, what: str, say: Callable[..., None], system: System = REAL_SYSTEM) -> None:
        self._what, self._say, self._system = what, say, system
        self.code, self.error = "", ""
        """The code and the message of the last call's error. Both are empty after a success."""
        self.on_failure: Callable[[], None] = lambda: None
        """Called when the calls start to fail."""
        self._kind, self._said_at = "", float("-inf")
        self.since, self.succeeded_at = 0.0, float("-inf")
        """When the present trouble began, and when a call succeeded last."""

    @property
    def lasts_seconds(self) -> float | None:
        """For how long the calls have failed, None while they succeed."""
        return round(self._system.monotonic() - self.since, 1) if self.error else None

    def record_failure(self, kind: str, message: str) -> None:
        """Notes a failure; the first is said, and another kind of it now and then.

        The kinds of one outage may alternate for a day.
        """
        now = self._system.monotonic()
        is_first = not self.code
        if is_first:
            self.since = now
        if is_first or (kind != self._kind and now - self._said_at >= _SAY_AGAIN_SECONDS):
            self._say(f"{self._what} fails", priority=LOG_WARNING, reason=message)
            self._kind, self._said_at = kind, now
        self.code, self.error = kind, message or "unknown error"
        if is_first:
            self.on_failure()

    def record_success(self) -> None:
        """Notes a success."""
        if self.error:
            seconds = f"{self._system.monotonic() - self.since:.1f}"
            self._say(f"{self._what} succeeds again", after_seconds=seconds)
        self.code = ""
        self._kind, self.error, self.succeeded_at = "", "", self._system.monotonic()


def say(sentence: str, *, priority: int = LOG_INFO, **fields: object) -> None:
    """Writes one line for the journal: a sentence, then `key=value` for whatever has a value."""
    words = [prefix(priority) + sentence]
    for key, value in fields.items():
        if value not in ("", None):
            text = str(value)
            words.append(f"{key}={json.dumps(text) if ' ' in text else text}")
    with contextlib.suppress(OSError):  # The journal may end: who speaks has other things to do.
        sys.stdout.write("  ".join(words) + "\n")
        sys.stdout.flush()


def prefix(priority: int) -> str:
    """What the journal takes a line's priority from; nothing where something else reads it."""
    written_to = os.fstat(1)
    is_journal = os.environ.get("JOURNAL_STREAM") == f"{written_to.st_dev}:{written_to.st_ino}"
    return f"<{priority}>" if is_journal else ""
