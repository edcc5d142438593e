"""The client's record of its requests, and the evaluation of that record."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass

Interval = tuple[float, float]
"""The start and the end of a period, in `time.monotonic()` seconds."""


@dataclass(frozen=True)
class Attempt:
    """One request of the client.

    Attributes:
        number: The request's unique number, which a database stores as a row.
        at: The `time.monotonic()` value when the request ended.
        node: The node that acknowledged the request, or None if the request failed.
        is_refused: True if the request failed because it reached a read-only database.
    """

    number: int
    at: float
    node: str | None
    is_refused: bool = False


@dataclass(frozen=True)
class Gap:
    """A series of failed requests.

    Attributes:
        start: The time of the last acknowledgment before the failures.
        last_failure_at: When the last failed request ended.
        end: The time of the next acknowledgment.
    """

    start: float
    last_failure_at: float
    end: float


def find_gaps(attempts: Sequence[Attempt], since: float, until: float) -> list[Gap]:
    """Return the gaps of a period, oldest first.

    A pause without a failed request is not a gap, because a busy machine can delay the client.

    Args:
        attempts: The requests of the period, oldest first.
        since: The start of the period, and of a gap that no acknowledgment precedes.
        until: The end of the period, and of a gap that is still open.
    """
    gaps, acknowledged_at = [], since
    failed_at: float | None = None
    for attempt in attempts:
        if attempt.node is None:
            failed_at = attempt.at
            continue
        if failed_at is not None:
            gaps.append(Gap(acknowledged_at, failed_at, attempt.at))
        acknowledged_at, failed_at = attempt.at, None
    return gaps if failed_at is None else [*gaps, Gap(acknowledged_at, failed_at, until)]


def measure_gaps(attempts: Sequence[Attempt], since: float, until: float) -> list[float]:
    """Return the seconds of each gap. See `find_gaps`."""
    return [gap.end - gap.start for gap in find_gaps(attempts, since, until)]


def find_lost_writes(attempts: Sequence[Attempt], stored: Collection[int]) -> list[int]:
    """Return the numbers that were acknowledged but are not stored.

    A failed request may or may not have been committed, so both outcomes are correct.
    """
    return [each.number for each in attempts if each.node and each.number not in stored]
