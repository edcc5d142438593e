"""The current probability of each kind of AWS error."""

from __future__ import annotations

import random
from collections import defaultdict
from typing import Literal

ErrorKind = Literal[
    "event_loss",
    "event_duplicate",
    "event_late",
    "event_reordered",
    "publish_error",
    "url_error",
    "metadata_error",
    "function_error",
    "invocation_crash",
    "invocation_stall",
    "dynamodb_error",
    "dynamodb_lost_reply",
    "dynamodb_retried",
    "dynamodb_slow",
    "ec2_error",
    "ec2_lost_reply",
    "ec2_late",
    "ec2_slow",
]


class ErrorRates:
    """Decides which AWS calls fail. If faults overlap, the highest rate applies."""

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self._rates: defaultdict[ErrorKind, list[float]] = defaultdict(list)

    def begin(self, kind: ErrorKind, probability: float) -> None:
        """Raise the rate of an error."""
        self._rates[kind].append(probability)

    def end(self, kind: ErrorKind, probability: float) -> None:
        """Undo the matching call to `begin`."""
        self._rates[kind].remove(probability)

    def is_raised(self, kind: ErrorKind) -> bool:
        """Return True if a fault causes this error."""
        return bool(self._rates[kind])

    def should_inject(self, kind: ErrorKind) -> bool:
        """Decide at random whether the current call gets this error."""
        rates = self._rates[kind]
        return bool(rates) and self._rng.random() < max(rates)
