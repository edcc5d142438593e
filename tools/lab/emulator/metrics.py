"""Storage and aggregation of CloudWatch metrics.

Callers pass every timestamp, in seconds since the epoch, so that tests do not have to wait.
"""

from __future__ import annotations

import collections
import dataclasses
import statistics
import threading
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

STATISTICS: Mapping[str, Callable[[Sequence[float]], float]] = {
    "Average": statistics.fmean,
    "Maximum": max,
    "Minimum": min,
    "SampleCount": len,
    "Sum": sum,
}


@dataclasses.dataclass(frozen=True, slots=True)
class Metric:
    """The identity of a metric. Each set of dimensions is a separate metric."""

    namespace: str
    name: str
    dimensions: frozenset[tuple[str, str]]

    @classmethod
    def of(cls, namespace: str, name: str, **dimensions: str) -> Metric:
        """Create a metric with the keyword arguments as its dimensions."""
        return cls(namespace, name, frozenset(dimensions.items()))


@dataclasses.dataclass(frozen=True, slots=True)
class Point:
    """A data point with the timestamp `at`, which becomes visible at `arrives_at`."""

    at: float
    arrives_at: float
    value: float


class Metrics:
    """All metrics in the account.

    Attributes:
        delay_seconds: The time until a new data point becomes visible, by namespace. The default is
            0. On AWS, the delay ranges from seconds to minutes.
    """

    def __init__(self) -> None:
        self.delay_seconds: dict[str, float] = {}
        self._points: dict[Metric, list[Point]] = collections.defaultdict(list)
        self._lock = threading.Lock()

    def put(self, metric: Metric, value: float, at: float) -> None:
        """Store a data point with the timestamp `at`."""
        point = Point(at, at + self.delay_seconds.get(metric.namespace, 0.0), value)
        with self._lock:
            self._points[metric].append(point)

    def put_embedded(self, line: Mapping[str, Any]) -> None:
        """Store the metrics of a log line in embedded metric format, at the line's timestamp."""
        embedded = line.get("_aws", {})
        at = float(embedded.get("Timestamp", 0)) / 1000
        for directive in embedded.get("CloudWatchMetrics", ()):
            for names in directive["Dimensions"]:
                dimensions = {name: str(line[name]) for name in names}
                for definition in directive["Metrics"]:
                    name = definition["Name"]
                    values = line[name] if isinstance(line[name], list) else [line[name]]
                    for value in values:
                        self.put(Metric.of(directive["Namespace"], name, **dimensions), value, at)

    def values(
        self, metric: Metric, statistic: str, periods: Sequence[tuple[float, float]], now: float
    ) -> list[float | None]:
        """Return each period's statistic as visible at `now`, or None if it has no data."""
        with self._lock:
            visible = [point for point in self._points[metric] if point.arrives_at <= now]
        results: list[float | None] = []
        for start, end in periods:
            values = [point.value for point in visible if start <= point.at < end]
            results.append(float(STATISTICS[statistic](values)) if values else None)
        return results
