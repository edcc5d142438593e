"""How bad the region is right now: probabilities of what can go wrong, by name.

A run has a climate for all its time, and faults make weather for some of it.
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
"""The worst climate of a run; what is not named here comes with faults only."""


@dataclass
class ErrorRates:
    """The probabilities in force; `error_counts` counts what they brought about."""

    rng: random.Random
    base_error_rates: dict[str, float] = field(default_factory=dict)
    error_counts: Counter[str] = field(default_factory=Counter)
    now: Callable[[], float] = lambda: 0.0
    last_error_at: float = 0.0
    last_fault_at: float = 0.0
    outage_at: float = 0.0
    """When a call last met a service that takes no call at all, and that each move needs."""
    _fronts: defaultdict[str, list[float]] = field(default_factory=lambda: defaultdict(list))
    _level: dict[str, float] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self._level = dict(self.base_error_rates)

    def begin(self, kind: str, probability: float) -> None:
        """A fault raises a probability."""
        self._fronts[kind].append(probability)
        self._refresh(kind)

    def end(self, kind: str, probability: float) -> None:
        """The fault is over."""
        self._fronts[kind].remove(probability)
        self.last_fault_at = self.now()
        self._refresh(kind)

    def clear(self) -> None:
        """From now on nothing goes wrong."""
        self.base_error_rates, self._level = {}, {}
        self._fronts.clear()

    def _refresh(self, kind: str) -> None:
        self._level[kind] = max([self.base_error_rates.get(kind, 0.0), *self._fronts[kind]])

    @property
    def has_active_fault(self) -> bool:
        """Whether a fault's weather is on."""
        return any(self._fronts.values())

    def should_inject(self, kind: str) -> bool:
        """Whether it happens this time."""
        level = self._level.get(kind)
        if not level or self.rng.random() >= level:
            return False
        self.error_counts[kind] += 1
        self.last_error_at = self.now()
        if level >= 1.0 and kind in ("ec2_error", "function_error", "dynamodb_error"):
            self.outage_at = self.now()
        return True
