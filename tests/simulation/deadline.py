"""A deadline for a condition that lasts, with the allowances that extend it."""

from __future__ import annotations

from dataclasses import dataclass, field

from tools.lab.limits import Allowance, AllowanceLedger


@dataclass
class Deadline:
    """The time within which a condition must end. All times are in seconds.

    Attributes:
        began_at: When the condition was first seen.
        limit_seconds: How long it may last without any allowance.
        seen_at: When the condition was last seen.
        extensions: Allowances that add their limit. An allowance may appear several times.
        restarts: For each allowance that restarts the clock, when it last did so.
        suspensions: Intervals that do not count, each with its allowance.
    """

    began_at: float
    limit_seconds: float
    seen_at: float = 0.0
    extensions: tuple[Allowance, ...] = ()
    restarts: dict[Allowance, float] = field(default_factory=dict)
    suspensions: list[tuple[Allowance, float, float]] = field(default_factory=list)

    def suspend(self, allowance: Allowance, since: float, until: float) -> None:
        """Exclude an interval from the elapsed time."""
        if self.suspensions and self.suspensions[-1][::2] == (allowance, since):
            since = self.suspensions.pop()[1]
        self.suspensions.append((allowance, since, until))

    def elapsed_seconds(self, ledger: AllowanceLedger) -> float:
        """Return how much of the condition's duration counts against the limit."""
        start = max([self.began_at, *(at for a, at in self.restarts.items() if ledger.allows(a))])
        suspended = sum(
            until - max(since, start)
            for allowance, since, until in self.suspensions
            if ledger.allows(allowance, until > start)
        )
        return self.seen_at - start - suspended

    def is_missed(self, ledger: AllowanceLedger) -> bool:
        """Return True if the condition has lasted longer than the limit and its extensions."""
        allowed = self.limit_seconds + sum(map(ledger.extra_seconds, self.extensions))
        return self.elapsed_seconds(ledger) > allowed

    def close(self, ledger: AllowanceLedger) -> None:
        """Count the allowances that the condition needed, now that it has ended."""
        ledger.evaluate(lambda: ["missed"] if self.is_missed(ledger) else [])
