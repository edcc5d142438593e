"""Detects when an overloaded machine stalls the lab's process, and with it the AWS emulator."""

from __future__ import annotations

import threading
import time

_TICK_SECONDS = 0.1
_MIN_STALL_SECONDS = 0.5
"""Shorter delays are common on a busy machine and do not make AWS calls fail."""


class StallDetector:
    """Runs a background thread that records when it wakes up late."""

    def __init__(self) -> None:
        self._stalls: list[tuple[float, float]] = []
        threading.Thread(target=self._watch, name="stall-detector", daemon=True).start()

    def list_stalls(self, since: float) -> tuple[tuple[float, float], ...]:
        """Return the monotonic start and end time of each stall that ended after `since`."""
        return tuple((start, end) for start, end in self._stalls if end >= since)

    def _watch(self) -> None:
        now = time.monotonic()
        while True:
            time.sleep(_TICK_SECONDS)
            previous, now = now, time.monotonic()
            if now - previous >= _TICK_SECONDS + _MIN_STALL_SECONDS:
                self._stalls.append((previous, now))
