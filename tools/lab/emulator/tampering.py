"""Seeded random loss, duplication and delay of EventBridge deliveries."""

from __future__ import annotations

import dataclasses
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import random
    from collections.abc import Callable

    Event = dict[str, Any]


@dataclasses.dataclass(eq=False)
class Tampering:
    """A delivery fault that stays active until `clear()`.

    Attributes:
        drop: The probability that an event is lost.
        duplicate: The probability that an event is delivered twice.
        delay_seconds: The range of the random delay of each delivery. Delays also reorder events.
        match: Selects the affected events.
        rng: The source of randomness.
        active: False once the fault has been cleared.
        hits: How often each effect has been applied.
    """

    drop: float
    duplicate: float
    delay_seconds: tuple[float, float]
    match: Callable[[Event], bool]
    rng: random.Random
    active: bool = True
    hits: dict[str, int] = dataclasses.field(
        default_factory=lambda: {"drop": 0, "duplicate": 0, "delay": 0}
    )

    def clear(self) -> None:
        """Restore normal delivery."""
        self.active = False

    def delays(self, event: Event) -> list[float]:
        """Return one delay for each copy to deliver."""
        if not self.active or not self.match(event):
            return [0.0]
        if self.rng.random() < self.drop:
            self.hits["drop"] += 1
            return []
        copies = 1
        if self.rng.random() < self.duplicate:
            self.hits["duplicate"] += 1
            copies = 2
        delays = [self.rng.uniform(*self.delay_seconds) for _ in range(copies)]
        self.hits["delay"] += sum(d > 0 for d in delays)
        return delays
