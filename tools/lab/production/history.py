"""The client's record of its requests, and the evaluation of that record."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass


@dataclass(frozen=True)
class Attempt:
    """One request of the client.

    Attributes:
        number: The request's unique number, which a database stores as a row.
        at: The `time.monotonic()` value when the request ended.
        node: The node that acknowledged the request, or None if the request failed.
    """

    number: int
    at: float
    node: str | None


def measure_gaps(attempts: Sequence[Attempt], since: float, until: float) -> list[float]:
    """Return the seconds between the acknowledgments before and after each series of failures.

    A pause without a failed request is not a gap, because a busy machine can delay the client.

    Args:
        attempts: The requests of the period, oldest first.
        since: The start of the period, and of a gap that no acknowledgment precedes.
        until: The end of the period, and of a gap that is still open.
    """
    gaps, acknowledged_at, is_down = [], since, False
    for attempt in attempts:
        if attempt.node is None:
            is_down = True
            continue
        if is_down:
            gaps.append(attempt.at - acknowledged_at)
        acknowledged_at, is_down = attempt.at, False
    return [*gaps, until - acknowledged_at] if is_down else gaps


def find_lost_writes(attempts: Sequence[Attempt], stored: Collection[int]) -> list[int]:
    """Return the numbers that were acknowledged but are not stored.

    A failed request may or may not have been committed, so both outcomes are correct.
    """
    return [each.number for each in attempts if each.node and each.number not in stored]
