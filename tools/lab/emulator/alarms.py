"""CloudWatch's alarms: when each one changes its state, and who is told.

https://docs.aws.amazon.com/AmazonCloudWatch/latest/monitoring/alarms-and-missing-data.html
"""

from __future__ import annotations

import dataclasses
import json
import operator
from datetime import UTC, datetime
from enum import Enum
from typing import TYPE_CHECKING, Any

from tools.lab.emulator.assumptions import corrects
from tools.lab.emulator.metrics import STATISTICS, Metric, Metrics

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

MINUTE = 60.0
FURTHER_PERIODS = 2
"""CloudWatch looks at more periods than it judges, by how many it does not say; its own examples
have five for an alarm on three."""
_COMPARISONS: Mapping[str, Callable[[float, float], bool]] = {
    "GreaterThanOrEqualToThreshold": operator.ge,
    "GreaterThanThreshold": operator.gt,
    "LessThanOrEqualToThreshold": operator.le,
    "LessThanThreshold": operator.lt,
}
_ACTIONS = {
    "ALARM": "AlarmActions",
    "OK": "OKActions",
    "INSUFFICIENT_DATA": "InsufficientDataActions",
}


class State(Enum):
    """The state of an alarm."""

    OK = "OK"
    ALARM = "ALARM"
    INSUFFICIENT_DATA = "INSUFFICIENT_DATA"


class UnsupportedAlarmError(ValueError):
    """An alarm that cannot be evaluated here; the message says what of it."""


@dataclasses.dataclass(frozen=True, slots=True)
class Judging:
    """How an alarm judges: `most` of `periods` must breach; `missing` is TreatMissingData."""

    periods: int
    most: int
    missing: str = "missing"


@corrects("alarms-are-evaluated")
def judged(breaching: Sequence[bool | None], rule: Judging, before: State) -> State:
    """The state after these points, the oldest first: whether each breaches, None if it is missing.

    What is missing is filled in only where there are fewer real points than are judged.
    """
    real = [point for point in breaching if point is not None]
    lacking = max(rule.periods - len(real), 0)
    count = sum(real[-rule.periods :]) + (lacking if rule.missing == "breaching" else 0)
    if count >= rule.most:
        return State.ALARM
    if lacking == 0 or rule.missing in ("breaching", "notBreaching") or not all(real):
        return State.OK
    if rule.missing == "ignore":
        return before
    if not real:
        return State.INSUFFICIENT_DATA
    # All that came breaches. If it is old enough, that is an alarm though too few came.
    age = len(breaching) - list(breaching).index(True)
    return State.ALARM if age >= rule.most else before


@dataclasses.dataclass(frozen=True, slots=True)
class Change:
    """An alarm changed its state; `reason` says by which data points."""

    at: float
    alarm: str
    before: State
    state: State
    reason: str


class Alarm:
    """One alarm, as CloudFormation describes it, and its state."""

    def __init__(self, name: str, properties: Mapping[str, Any]) -> None:
        self.name, self.properties = name, properties
        self.state = State.INSUFFICIENT_DATA
        periods = int(properties["EvaluationPeriods"])
        most = int(properties.get("DatapointsToAlarm", periods))
        self.rule = Judging(periods, most, properties.get("TreatMissingData", "missing"))
        self._breaches = _COMPARISONS.get(properties["ComparisonOperator"])
        self._threshold = float(properties.get("Threshold", 0))
        self._of = _metrics_of(properties)
        if self._breaches is None or {stat for _, stat, _ in self._of} - STATISTICS.keys():
            raise UnsupportedAlarmError(f"{name}: its comparison or statistic is not supported")
        (self._period,) = {period for _, _, period in self._of}

    @corrects("missing-adds-nothing")
    def points(self, metrics: Metrics, now: float) -> list[bool | None]:
        """Whether each period in the range breaches, the oldest first; whole minutes only."""
        end, count = now // MINUTE * MINUTE, self.rule.periods + FURTHER_PERIODS
        periods = [
            (end - (back + 1) * self._period, end - back * self._period)
            for back in reversed(range(count))
        ]
        each = [metrics.values(metric, stat, periods, now) for metric, stat, _ in self._of]
        found: list[bool | None] = []
        for values in zip(*each, strict=True):
            known = [value for value in values if value is not None]
            assert self._breaches  # noqa: S101 - looked at when it was made
            found.append(self._breaches(sum(known), self._threshold) if known else None)
        return found


def _metrics_of(properties: Mapping[str, Any]) -> list[tuple[Metric, str, float]]:
    """The metrics of an alarm with their statistics and periods: one, or those of a sum.

    Raises:
        UnsupportedAlarmError: it is neither.
    """
    if "Metrics" not in properties:
        period = float(properties["Period"])
        return [(_metric(properties), properties.get("Statistic", ""), period)]
    queries = properties["Metrics"]
    returned = [query for query in queries if query.get("ReturnData", True)]
    stats = [query["MetricStat"] for query in queries if "MetricStat" in query]
    sum_of_all = " + ".join(query["Id"] for query in queries if "MetricStat" in query)
    if len(returned) != 1 or returned[0].get("Expression") != sum_of_all:
        raise UnsupportedAlarmError(
            f"of metric math only the sum of all is supported: {sum_of_all}"
        )
    return [(_metric(stat["Metric"]), stat["Stat"], float(stat["Period"])) for stat in stats]


def _metric(described: Mapping[str, Any]) -> Metric:
    dimensions = {d["Name"]: str(d["Value"]) for d in described.get("Dimensions", ())}
    return Metric.of(described["Namespace"], described["MetricName"], **dimensions)


class Alarms:
    """Every alarm of the account.

    Args:
        metrics: What they watch.
        notify: Publishes a subject and a text on the topic with an ARN.
        note: Is told of each change before anybody else is.
    """

    def __init__(
        self,
        metrics: Metrics,
        notify: Callable[[str, str, str], None],
        note: Callable[[Change], None],
    ) -> None:
        self.by_name: dict[str, Alarm] = {}
        self.changes: list[Change] = []
        self._metrics, self._notify, self._note = metrics, notify, note

    def add(self, name: str, properties: Mapping[str, Any]) -> None:
        """Make an alarm.

        Raises:
            UnsupportedAlarmError: It cannot be evaluated here.
        """
        self.by_name[name] = Alarm(name, properties)

    def evaluate(self, now: float) -> list[Change]:
        """Look at every alarm once, as CloudWatch does each minute; returns what changed."""
        changed = []
        for alarm in self.by_name.values():
            points = alarm.points(self._metrics, now)
            state = judged(points, alarm.rule, alarm.state)
            if state is not alarm.state:
                shown = "".join("-" if p is None else "X" if p else "0" for p in points)
                change = Change(now, alarm.name, alarm.state, state, f"{shown}, the oldest first")
                alarm.state = state
                changed.append(change)
                self.changes.append(change)
                self._note(change)
                self._tell(alarm, change)
        return changed

    @corrects("alarms-tell-of-changes")
    def _tell(self, alarm: Alarm, change: Change) -> None:
        """Only a change is told, and each state has actions of its own."""
        if not alarm.properties.get("ActionsEnabled", True):
            return
        at = datetime.fromtimestamp(change.at, UTC).isoformat(timespec="milliseconds")
        text = json.dumps(
            {
                "AlarmName": alarm.name,
                "AlarmDescription": alarm.properties.get("AlarmDescription"),
                "NewStateValue": change.state.value,
                "NewStateReason": change.reason,
                "OldStateValue": change.before.value,
                "StateChangeTime": at,
            }
        )
        for arn in alarm.properties.get(_ACTIONS[change.state.value], ()):
            self._notify(arn, f'{change.state.value}: "{alarm.name}"', text)
