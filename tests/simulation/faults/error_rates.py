"""The current probability of each kind of AWS error.

Base rates apply until the recovery phase. A fault raises a rate for as long as it lasts.
"""

from __future__ import annotations

import random
from collections import Counter, defaultdict
from collections.abc import Callable
from dataclasses import dataclass, field

MAX_BASE_ERROR_RATES = {
    "event_loss": 0.10,
    "event_duplicate": 0.10,
    "event_late": 0.05,
    "event_reordered": 0.20,
    "invocation_crash": 0.02,
    "invocation_stall": 0.005,
    "dynamodb_error": 0.02,
    "dynamodb_lost_reply": 0.01,
    "dynamodb_retried": 0.02,
    "dynamodb_slow": 0.40,
    "ec2_error": 0.05,
    "ec2_lost_reply": 0.05,
    "ec2_late": 0.02,
    "ec2_slow": 0.10,
}
"""The highest base rates that a run can have. Other kinds of errors occur only during faults."""


@dataclass
class ErrorRates:
    """Decides which AWS calls fail, and counts the injected errors in `error_counts`."""

    rng: random.Random
    base_error_rates: dict[str, float] = field(default_factory=dict)
    error_counts: Counter[str] = field(default_factory=Counter)
    now: Callable[[], float] = lambda: 0.0
    last_error_at: float = 0.0
    last_fault_at: float = 0.0
    outage_at: float = 0.0
    """When a call last failed during a total outage of a service that every move needs."""
    _fault_rates: defaultdict[str, list[float]] = field(default_factory=lambda: defaultdict(list))
    _current_rates: dict[str, float] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self._current_rates = dict(self.base_error_rates)

    def begin(self, kind: str, probability: float) -> None:
        """Raise the rate of an error at the start of a fault."""
        self._fault_rates[kind].append(probability)
        self._refresh(kind)

    def end(self, kind: str, probability: float) -> None:
        """Undo the matching call to `begin`."""
        self._fault_rates[kind].remove(probability)
        self.last_fault_at = self.now()
        self._refresh(kind)

    def clear(self) -> None:
        """Stop injecting errors, including those from the base rates."""
        self.base_error_rates, self._current_rates = {}, {}
        self._fault_rates.clear()

    def _refresh(self, kind: str) -> None:
        self._current_rates[kind] = max(
            [self.base_error_rates.get(kind, 0.0), *self._fault_rates[kind]]
        )

    @property
    def has_active_fault(self) -> bool:
        """True while any fault is raising an error rate."""
        return any(self._fault_rates.values())

    def should_inject(self, kind: str) -> bool:
        """Decide at random whether the current call gets this error, and record it if so."""
        rate = self._current_rates.get(kind)
        if not rate or self.rng.random() >= rate:
            return False
        self.error_counts[kind] += 1
        self.last_error_at = self.now()
        if rate >= 1.0 and kind in ("ec2_error", "function_error", "dynamodb_error"):
            self.outage_at = self.now()
        return True
