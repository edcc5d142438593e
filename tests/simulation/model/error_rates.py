"""The current probability of each kind of AWS error, and the current delay of each service."""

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
    "url_timeout",
    "metadata_error",
    "function_error",
    "invocation_crash",
    "invocation_stall",
    "dynamodb_error",
    "dynamodb_lost_reply",
    "dynamodb_retried",
    "dynamodb_slow",
    "dynamodb_read_timeout",
    "dynamodb_write_timeout",
    "ec2_error",
    "ec2_lost_reply",
    "ec2_late",
    "ec2_slow",
    "ec2_read_timeout",
]
Service = Literal["dynamodb", "lambda", "ec2"]


class ErrorRates:
    """Decides which AWS calls fail. If faults overlap, the highest rate applies.

    Attributes:
        delays: For each fault that slows down a service, the seconds that it adds to every call.
    """

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self._rates: defaultdict[ErrorKind, list[float]] = defaultdict(list)
        self.delays: defaultdict[Service, list[float]] = defaultdict(list)

    def get_delay_seconds(self, service: Service) -> float:
        """Return how much longer than usual a call to a service takes."""
        return max(self.delays[service], default=0.0)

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
