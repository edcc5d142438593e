"""The structured events of one run, and their digest.

The text timeline is for people. The event log describes the same run in values that stay the same
when a message is reworded or code is renamed: times, nodes, IDs, counters and exit codes.
"""

from __future__ import annotations

import hashlib
import re

DIGEST_LENGTH = 16
"""Hexadecimal digits. The digest detects accidental changes, so 64 bits are enough."""

Field = str | int | None

_TOKEN = re.compile(r"\S*")


class EventLog:
    """Computes the digest of a run's events, and keeps the events only if asked to.

    Attributes:
        lines: One line for each event, or empty if the events are not kept.
    """

    def __init__(self, *, keep_lines: bool) -> None:
        self.lines: list[str] = []
        self._keep_lines = keep_lines
        self._hash = hashlib.sha256()

    def record(self, now_seconds: float, kind: str, **fields: Field) -> None:
        """Add an event.

        Times are rounded to milliseconds, because the last bits of a float can differ between
        platforms.

        Raises:
            TypeError: A field is not a single word, an integer or None. Message text, and the
                string form of an object or an enum, must not reach the digest.
        """
        line = f"{now_seconds:.3f} {kind}"
        for name, value in fields.items():
            is_word = type(value) is str and _TOKEN.fullmatch(value)
            if not (is_word or value is None or type(value) in (int, bool)):
                raise TypeError(f"Field {name} of event {kind} is not a word or an integer")
            line += f" {name}={'-' if value is None else value}"
        self._hash.update(f"{line}\n".encode())
        if self._keep_lines:
            self.lines.append(line)

    @property
    def digest(self) -> str:
        """The digest of all events so far."""
        return self._hash.hexdigest()[:DIGEST_LENGTH]
