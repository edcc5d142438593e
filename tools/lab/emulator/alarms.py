"""Evaluation of CloudWatch alarms and delivery of their notifications.

https://docs.aws.amazon.com/AmazonCloudWatch/latest/monitoring/alarms-and-missing-data.html
"""

from __future__ import annotations

import dataclasses
import json
import operator
import re
import time
from datetime import UTC, datetime
from enum import Enum
from typing import TYPE_CHECKING, Any

from tools.lab.emulator.metrics import STATISTICS, Metric, Metrics

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

MINUTE = 60.0
EXTRA_PERIODS = 2
"""CloudWatch retrieves more periods than it evaluates. AWS does not document how many, but its
examples retrieve five periods for an alarm that evaluates three."""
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
    """The alarm uses a feature that the emulator cannot evaluate."""


@dataclasses.dataclass(frozen=True, slots=True)
class EvaluationRule:
    """An alarm's EvaluationPeriods, DatapointsToAlarm and TreatMissingData settings."""

    periods: int
    datapoints_to_alarm: int
    missing: str = "missing"


def evaluate_state(breaching: Sequence[bool | None], rule: EvaluationRule, before: State) -> State:
    """Return the new state of an alarm.

    Missing data points are filled in only if there are fewer real points than evaluation periods.

    Args:
        breaching: For each period, oldest first, whether it breaches the threshold. None means that
            the data point is missing.
        rule: The alarm's evaluation settings.
        before: The alarm's current state.
    """
    real = [point for point in breaching if point is not None]
    missing_count = max(rule.periods - len(real), 0)
    count = sum(real[-rule.periods :]) + (missing_count if rule.missing == "breaching" else 0)
    if count >= rule.datapoints_to_alarm:
        return State.ALARM
    if missing_count == 0 or rule.missing in ("breaching", "notBreaching") or not all(real):
        return State.OK
    if rule.missing == "ignore":
        return before
    if not real:
        return State.INSUFFICIENT_DATA
    # There are too few real points, but all of them breach. CloudWatch still raises the alarm if
    # the first of them is old enough.
    age = len(breaching) - list(breaching).index(True)
    return State.ALARM if age >= rule.datapoints_to_alarm else before


@dataclasses.dataclass(frozen=True, slots=True)
class Change:
    """A state change of an alarm. `reason` shows the data points that caused it."""

    at: float
    alarm: str
    before: State
    state: State
    reason: str


@dataclasses.dataclass(frozen=True, slots=True)
class _Input:
    """A metric that an alarm adds to its value, or subtracts if `sign` is -1."""

    metric: Metric
    statistic: str
    period_seconds: float
    sign: int = 1


class Alarm:
    """An alarm's CloudFormation properties and current state."""

    def __init__(self, name: str, properties: Mapping[str, Any]) -> None:
        self.name, self.properties = name, properties
        self.state = State.INSUFFICIENT_DATA
        self.was_evaluated = False
        periods = int(properties["EvaluationPeriods"])
        datapoints_to_alarm = int(properties.get("DatapointsToAlarm", periods))
        self.rule = EvaluationRule(
            periods, datapoints_to_alarm, properties.get("TreatMissingData", "missing")
        )
        self._breaches = _COMPARISONS.get(properties["ComparisonOperator"])
        self._threshold = float(properties.get("Threshold", 0))
        self._inputs = _parse_inputs(properties)
        if self._breaches is None or {each.statistic for each in self._inputs} - STATISTICS.keys():
            raise UnsupportedAlarmError(f"{name}: the comparison or statistic is not supported")
        (self._period,) = {each.period_seconds for each in self._inputs}
        warm_up = properties.get("WarmUpConfiguration", {})
        if warm_up.keys() - {"WarmUpPeriodDurationInMinutes"}:
            raise UnsupportedAlarmError(f"{name}: only the duration of a warm-up is supported")
        minutes = int(warm_up.get("WarmUpPeriodDurationInMinutes", 0))
        self._warm_up_until = time.time() + minutes * MINUTE if minutes else 0.0

    def is_warming_up(self, points: Sequence[bool | None], now: float) -> bool:
        """Return True if the alarm is new and still waits for data to fill its evaluation window.

        The source is the description of `WarmUpConfiguration` in the CloudWatch API model.
        """
        has_enough_data = sum(point is not None for point in points) >= self.rule.periods
        return not (self.was_evaluated or has_enough_data) and now < self._warm_up_until

    def find_breaches(self, metrics: Metrics, now: float) -> list[bool | None]:
        """Return whether each period in the evaluation range breaches, oldest first.

        The range ends on a whole minute. As in metric math, a missing value counts as 0.
        The result for a period is None only if all metrics are missing.
        """
        end, count = now // MINUTE * MINUTE, self.rule.periods + EXTRA_PERIODS
        periods = [
            (end - (age + 1) * self._period, end - age * self._period)
            for age in reversed(range(count))
        ]
        series = [
            metrics.values(each.metric, each.statistic, periods, now) for each in self._inputs
        ]
        breaching: list[bool | None] = []
        for values in zip(*series, strict=True):
            terms = zip(self._inputs, values, strict=True)
            known = [each.sign * value for each, value in terms if value is not None]
            assert self._breaches  # noqa: S101 - validated in __init__
            breaching.append(self._breaches(sum(known), self._threshold) if known else None)
        return breaching


def _parse_inputs(properties: Mapping[str, Any]) -> list[_Input]:
    """Return the inputs of an alarm.

    Raises:
        UnsupportedAlarmError: The alarm uses metric math other than adding or subtracting each of
            its metrics once, in their order.
    """
    if "Metrics" not in properties:
        period = float(properties["Period"])
        return [_Input(_parse_metric(properties), properties.get("Statistic", ""), period)]
    queries = properties["Metrics"]
    returned = [query for query in queries if query.get("ReturnData", True)]
    stats = {query["Id"]: query["MetricStat"] for query in queries if "MetricStat" in query}
    expression = returned[0].get("Expression", "") if len(returned) == 1 else ""
    if re.split(" [+-] ", expression) != list(stats):
        raise UnsupportedAlarmError(
            f"metric math supports only the sum or difference of all metrics: {', '.join(stats)}"
        )
    subtracted_ids = re.findall(r" - (\w+)", expression)
    return [
        _Input(
            _parse_metric(stat["Metric"]),
            stat["Stat"],
            float(stat["Period"]),
            sign=-1 if query_id in subtracted_ids else 1,
        )
        for query_id, stat in stats.items()
    ]


def _parse_metric(properties: Mapping[str, Any]) -> Metric:
    dimensions = {d["Name"]: str(d["Value"]) for d in properties.get("Dimensions", ())}
    return Metric.of(properties["Namespace"], properties["MetricName"], **dimensions)


class Alarms:
    """All alarms in the account.

    Args:
        metrics: The data that the alarms evaluate.
        notify: Publishes a notification, given the topic ARN, subject and message.
        on_change: Called for each state change, before notifications are sent.
    """

    def __init__(
        self,
        metrics: Metrics,
        notify: Callable[[str, str, str], None],
        on_change: Callable[[Change], None],
    ) -> None:
        self.by_name: dict[str, Alarm] = {}
        self.changes: list[Change] = []
        self._metrics, self._notify, self._on_change = metrics, notify, on_change

    def add(self, name: str, properties: Mapping[str, Any]) -> None:
        """Create an alarm.

        Raises:
            UnsupportedAlarmError: The emulator cannot evaluate the alarm.
        """
        self.by_name[name] = Alarm(name, properties)

    def evaluate(self, now: float) -> list[Change]:
        """Evaluate every alarm once, as CloudWatch does each minute, and return the changes."""
        changed = []
        for alarm in self.by_name.values():
            points = alarm.find_breaches(self._metrics, now)
            if alarm.is_warming_up(points, now):
                continue
            alarm.was_evaluated = True
            state = evaluate_state(points, alarm.rule, alarm.state)
            if state is not alarm.state:
                pattern = "".join("-" if p is None else "X" if p else "0" for p in points)
                change = Change(now, alarm.name, alarm.state, state, f"{pattern}, oldest first")
                alarm.state = state
                changed.append(change)
                self.changes.append(change)
                self._on_change(change)
                self._run_actions(alarm, change)
        return changed

    def _run_actions(self, alarm: Alarm, change: Change) -> None:
        """Notify the topics that are configured for the alarm's new state."""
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
