"""Tests of alarm evaluation, using explicit timestamps instead of the clock."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pytest

from tools.lab.emulator.alarms import (
    MINUTE,
    Alarms,
    Change,
    EvaluationRule,
    State,
    UnsupportedAlarmError,
    evaluate_state,
)
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.metrics import Metric, Metrics

START = 1_800_000_000.0 // MINUTE * MINUTE
LEVEL = Metric.of("Own", "Level", Stack="s")
PROPERTIES: Mapping[str, Any] = {
    "Namespace": "Own",
    "MetricName": "Level",
    "Dimensions": [{"Name": "Stack", "Value": "s"}],
    "Statistic": "Maximum",
    "Period": 60,
    "EvaluationPeriods": 3,
    "ComparisonOperator": "GreaterThanThreshold",
    "Threshold": 0,
    "AlarmActions": ["topic-arn"],
    "OKActions": ["topic-arn"],
}
KEPT = State.INSUFFICIENT_DATA
"""The initial state in the table below, so it marks the cases in which the state is kept."""
MISSING_DATA_MODES = ("missing", "ignore", "breaching", "notBreaching")
ALARM, OK = State.ALARM, State.OK


@pytest.mark.parametrize(
    ("datapoints_to_alarm", "points", "states"),
    [
        (3, "0-X-X", (OK, OK, OK, OK)),
        (3, "----0", (OK, OK, OK, OK)),
        (3, "-----", (State.INSUFFICIENT_DATA, KEPT, ALARM, OK)),
        (3, "0XX-X", (ALARM, ALARM, ALARM, ALARM)),
        (3, "--X--", (ALARM, KEPT, ALARM, OK)),
        (2, "0-X-X", (ALARM, ALARM, ALARM, ALARM)),
        (2, "00X0X", (ALARM, ALARM, ALARM, ALARM)),
        (2, "0-X--", (OK, OK, ALARM, OK)),
        (2, "----0", (OK, OK, ALARM, OK)),
        (2, "---X-", (ALARM, KEPT, ALARM, OK)),
        # Real points older than the evaluation periods are ignored.
        (2, "XX000", (OK, OK, OK, OK)),
        # A single breaching point is too recent to raise the alarm.
        (3, "----X", (KEPT, KEPT, ALARM, OK)),
    ],
)
def test_state_depends_on_data_points_and_missing_data_mode(
    datapoints_to_alarm: int, points: str, states: tuple[State, ...]
) -> None:
    breaching = [{"X": True, "0": False, "-": None}[point] for point in points]
    results = [
        evaluate_state(breaching, EvaluationRule(3, datapoints_to_alarm, missing), KEPT)
        for missing in MISSING_DATA_MODES
    ]
    assert results == list(states)


class AlarmHarness:
    """An alarm on a custom metric, with a record of its notifications and state changes."""

    def __init__(self, **overrides: Any) -> None:
        self.metrics = Metrics()
        self.notifications: list[tuple[str, str]] = []
        self.changes: list[Change] = []
        self.alarms = Alarms(
            self.metrics,
            lambda arn, subject, _text: self.notifications.append((arn, subject)),
            self.changes.append,
        )
        self.alarms.add("level", {**PROPERTIES, **overrides})

    def play(self, levels: str) -> str:
        """Publish one value per minute (`-` for none). Return the first letter of each state."""
        states = ""
        for number, level in enumerate(levels):
            at = START + number * MINUTE
            if level != "-":
                self.metrics.put(LEVEL, float(level), at + 5)
            self.alarms.evaluate(at + MINUTE + 1)
            states += self.alarms.by_name["level"].state.value[0]
        return states


def test_alarm_follows_metric_and_notifies_once_per_change() -> None:
    harness = AlarmHarness(DatapointsToAlarm=2, TreatMissingData="ignore")
    assert harness.play("00011111100000") == "OOOOAAAAAAOOOO"
    assert harness.notifications == [
        ("topic-arn", 'OK: "level"'),
        ("topic-arn", 'ALARM: "level"'),
        ("topic-arn", 'OK: "level"'),
    ]
    assert [change.state for change in harness.changes] == [OK, ALARM, OK]


def test_alarm_clears_when_breach_leaves_evaluation_range() -> None:
    """The evaluation range is two periods longer than EvaluationPeriods."""
    harness = AlarmHarness(DatapointsToAlarm=1, TreatMissingData="notBreaching")
    assert harness.play("1-------") == "AAAAAOOO"


def test_delayed_point_counts_in_its_own_period_after_it_arrives() -> None:
    harness = AlarmHarness(EvaluationPeriods=1, TreatMissingData="notBreaching")
    harness.metrics.delay_seconds["Own"] = 2 * MINUTE
    assert harness.play("1----") == "OOAOO"
    too_late = AlarmHarness(EvaluationPeriods=1, TreatMissingData="notBreaching")
    too_late.metrics.delay_seconds["Own"] = 10 * MINUTE
    assert too_late.play("1------------") == "O" * 13, "the point missed the evaluation range"


@pytest.mark.parametrize(
    ("missing", "states"),
    [
        ("ignore", "OAAAAO"),
        ("breaching", "OAAAAO"),
        ("notBreaching", "OAAAOO"),
        ("missing", "OAAAIO"),
    ],
)
def test_gap_in_data_is_handled_according_to_missing_data_mode(missing: str, states: str) -> None:
    harness = AlarmHarness(EvaluationPeriods=1, TreatMissingData=missing)
    assert harness.play("01---0") == states


def test_embedded_metric_uses_timestamp_of_log_line() -> None:
    harness = AlarmHarness(EvaluationPeriods=1)
    line = {
        "_aws": {
            "Timestamp": int((START + 1) * 1000),
            "CloudWatchMetrics": [
                {"Namespace": "Own", "Dimensions": [["Stack"]], "Metrics": [{"Name": "Level"}]}
            ],
        },
        "Stack": "s",
        "Level": [1.0],
    }
    harness.metrics.put_embedded(line)
    harness.metrics.put_embedded({"message": "no metric"})
    harness.alarms.evaluate(START + MINUTE)
    assert harness.alarms.by_name["level"].state is ALARM


def test_sum_of_metrics_is_missing_only_if_all_inputs_are_missing() -> None:
    metrics = [
        {
            "Id": f"m{index}",
            "ReturnData": False,
            "MetricStat": {
                "Period": 60,
                "Stat": "Sum",
                "Metric": {"Namespace": "Own", "MetricName": name},
            },
        }
        for index, name in enumerate(("a", "b"))
    ]
    properties = {
        key: value for key, value in PROPERTIES.items() if key not in ("Period", "Statistic")
    }
    total = {"Id": "all", "Expression": "m0 + m1"}
    harness = AlarmHarness()
    harness.alarms.add("sum", {**properties, "EvaluationPeriods": 1, "Metrics": [total, *metrics]})
    harness.alarms.evaluate(START + MINUTE)
    assert harness.alarms.by_name["sum"].state is State.INSUFFICIENT_DATA
    harness.metrics.put(Metric.of("Own", "b"), 1, START + MINUTE)
    harness.alarms.evaluate(START + 2 * MINUTE)
    assert harness.alarms.by_name["sum"].state is ALARM
    difference = [{**total, "Expression": "m0 - m1"}, *metrics]
    harness.alarms.add("difference", {**properties, "EvaluationPeriods": 1, "Metrics": difference})
    harness.alarms.evaluate(START + 2 * MINUTE)
    assert harness.alarms.by_name["difference"].state is OK
    with pytest.raises(UnsupportedAlarmError, match="only the sum"):
        harness.alarms.add("x", {**properties, "Metrics": [{**total, "Expression": "a/b"}]})
    with pytest.raises(UnsupportedAlarmError, match="statistic"):
        harness.alarms.add("x", {**PROPERTIES, "Statistic": "p99"})


def test_aws_metrics_are_recorded_and_api_returns_alarm_state(aws: AwsEmulator) -> None:
    failed = aws.stack.resources["Failed"]
    arn = failed.attributes["Arn"]
    aws._send_to_queue(arn, "{}")  # noqa: SLF001 - as EventBridge does
    sent = Metric.of("AWS/SQS", "NumberOfMessagesSent", QueueName=failed.attributes["QueueName"])
    worker = aws.functions.get("Worker").spec.name
    aws.invoke("Worker", {})

    def describe_states() -> list[str]:
        results = aws.client("cloudwatch").describe_alarms()["MetricAlarms"]
        return [alarm["StateValue"] for alarm in results]

    assert describe_states() == ["INSUFFICIENT_DATA"], "the alarm has not been evaluated yet"
    visible = Metric.of(
        "AWS/SQS", "ApproximateNumberOfMessagesVisible", QueueName=failed.attributes["QueueName"]
    )
    aws.metrics.put(visible, 1, START)
    aws.alarms.evaluate(START + MINUTE)
    assert describe_states() == ["ALARM"]
    periods = [(0.0, 2 * START)]
    assert aws.metrics.values(sent, "Sum", periods, 2 * START) == [1.0]
    errors = Metric.of("AWS/Lambda", "Errors", FunctionName=worker)
    assert aws.metrics.values(errors, "SampleCount", periods, 2 * START) == [1.0]
