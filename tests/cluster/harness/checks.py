"""The limits of a case, and the pure checks that compare its measurements with them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass


@dataclass(frozen=True)
class Limits:
    """The worst result that a case accepts. By default, the client must notice nothing.

    Attributes:
        downtime_seconds: The total length of the client's gaps. Use about twice the usual figure
            plus 10 s, so that a busy machine passes. 0 allows no failed request.
        lost_writes: The acknowledged writes that the final primary does not have.
        moves: How often a floating IP moves to another node.
        restarts: How often Pacemaker starts the service or promotes the database. A move counts.
        fenced_nodes: How many nodes are fenced.
        down_alerts: The exact number of DOWN alerts. None leaves that to `alert_checks`.
    """

    downtime_seconds: float = 0
    lost_writes: int = 0
    moves: int = 0
    restarts: int = 0
    fenced_nodes: int = 0
    down_alerts: int | None = None


@dataclass(frozen=True)
class Measurements:
    """The result of a case. `Limits` describes the fields, and None means "does not apply"."""

    downtime_seconds: float
    lost_writes: int | None
    moves: int
    restarts: int
    fenced_nodes: int | None
    down_alerts: int | None


@dataclass(frozen=True)
class Violation:
    """A failed check.

    Attributes:
        check: The name of the check. The check of a limit has the name of that limit.
        text: What was wrong.
        at: When the check failed, in `time.monotonic()` seconds, if it refers to one moment.
    """

    check: str
    text: str
    at: float = 0.0


UPPER_LIMITS = ("downtime_seconds", "lost_writes", "moves", "restarts", "fenced_nodes")


def find_limit_violations(measurements: Measurements, limits: Limits) -> Iterator[Violation]:
    """Yield a violation for each measurement that is outside its limit."""
    for name in UPPER_LIMITS:
        value, limit = getattr(measurements, name), getattr(limits, name)
        if value is not None and value > limit:
            yield Violation(name, f"measured {value:g}, but the limit is {limit:g}")
    if limits.down_alerts not in (None, measurements.down_alerts):
        text = f"{measurements.down_alerts} opened, but {limits.down_alerts} should have"
        yield Violation("down_alerts", text)


def list_evaluated_limits(measurements: Measurements, limits: Limits) -> set[str]:
    """Return the limits that had something to check. A limit of no downtime is named `no_gap`."""
    names = {name for name in UPPER_LIMITS if getattr(measurements, name) is not None}
    if not measurements.downtime_seconds:
        names.remove("downtime_seconds")
    return names if limits.downtime_seconds else names | {"no_gap"}


MERGE_SECONDS = 10.0
"""How long after the end of a partition a move or a failed request can be due to the merge."""


def is_move_during_merge(
    moves: Sequence[tuple[float, str]], failures: Sequence[float], node: str, healed_at: float
) -> bool:
    """Return True if the IP moved once, to a rejoining node, and only just after the partition.

    Args:
        moves: The time and the target node of each move since the scenario began.
        failures: The times of the client's failed requests since then.
        node: The node that was isolated.
        healed_at: When the partition ended. All times are `time.monotonic()` seconds.
    """
    times = [*(at for at, _ in moves), *failures]
    is_in_merge = all(healed_at <= at <= healed_at + MERGE_SECONDS for at in times)
    return [target for _, target in moves] == [node] and is_in_merge
