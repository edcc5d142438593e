"""Notes when the lab itself stood still: then the embedded AWS answers nobody, whose fault ever."""

from __future__ import annotations

import threading
import time

_TICK_SECONDS = 0.1
_NOTED_SECONDS = 0.5
"""A machine with more processes than cores is often late by less, and no call fails of it."""


class Stalls:
    """Watches this process's clock from a thread of its own."""

    def __init__(self) -> None:
        self._noted: list[tuple[float, float]] = []
        threading.Thread(target=self._watch, name="stalls", daemon=True).start()

    def since(self, at: float) -> tuple[tuple[float, float], ...]:
        """When it stood still, from and to, in monotonic seconds."""
        return tuple(stall for stall in self._noted if stall[1] >= at)

    def _watch(self) -> None:
        seen = time.monotonic()
        while True:
            time.sleep(_TICK_SECONDS)
            last, seen = seen, time.monotonic()
            if seen - last >= _TICK_SECONDS + _NOTED_SECONDS:
                self._noted.append((last, seen))
