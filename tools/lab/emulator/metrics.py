"""CloudWatch's metrics: data points by period, each of which counts once it has arrived.

Times are seconds since the epoch and always given, so that a test sees an hour in a moment.
"""

from __future__ import annotations

import collections
import dataclasses
import statistics
import threading
from typing import TYPE_CHECKING, Any

from tools.lab.emulator.assumptions import corrects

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
    """A metric by all that names it; another set of dimensions is another metric."""

    namespace: str
    name: str
    dimensions: frozenset[tuple[str, str]]

    @classmethod
    def of(cls, namespace: str, name: str, **dimensions: str) -> Metric:
        """The metric of these dimensions."""
        return cls(namespace, name, frozenset(dimensions.items()))


@dataclasses.dataclass(frozen=True, slots=True)
class Point:
    """One value, of `at`, which CloudWatch knows from `arrives_at` on."""

    at: float
    arrives_at: float
    value: float


class Metrics:
    """Every metric of the account.

    `late_seconds` says, by namespace, how long a value takes from now on until it counts: none,
    unless a test says otherwise.
    """

    def __init__(self) -> None:
        self.late_seconds: dict[str, float] = {}
        self._points: dict[Metric, list[Point]] = collections.defaultdict(list)
        self._lock = threading.Lock()

    @corrects("data-points-come-late")
    def put(self, metric: Metric, value: float, at: float) -> None:
        """Keep a value of that time."""
        point = Point(at, at + self.late_seconds.get(metric.namespace, 0.0), value)
        with self._lock:
            self._points[metric].append(point)

    @corrects("printed-metrics")
    def put_embedded(self, line: Mapping[str, Any], at: float | None = None) -> None:
        """Keep the metrics that a printed line has embedded, as of its own time or of `at`."""
        embedded = line.get("_aws", {})
        if at is None:
            at = float(embedded.get("Timestamp", 0)) / 1000
        for directive in embedded.get("CloudWatchMetrics", ()):
            for names in directive["Dimensions"]:
                dimensions = {name: str(line[name]) for name in names}
                for described in directive["Metrics"]:
                    name = described["Name"]
                    values = line[name] if isinstance(line[name], list) else [line[name]]
                    for value in values:
                        self.put(Metric.of(directive["Namespace"], name, **dimensions), value, at)

    def values(
        self, metric: Metric, statistic: str, periods: Sequence[tuple[float, float]], now: float
    ) -> list[float | None]:
        """The statistic of each period as it is known by `now`, None where nothing came."""
        with self._lock:
            known = [point for point in self._points[metric] if point.arrives_at <= now]
        found: list[float | None] = []
        for begin, end in periods:
            values = [point.value for point in known if begin <= point.at < end]
            found.append(float(STATISTICS[statistic](values)) if values else None)
        return found
