"""Alarms change their state as CloudWatch's do; a test says what time it is."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pytest

from tools.lab.emulator.alarms import (
    MINUTE,
    Alarms,
    Change,
    Judging,
    State,
    UnsupportedAlarmError,
    judged,
)
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.metrics import Metric, Metrics

BEGIN = 1_800_000_000.0 // MINUTE * MINUTE
LEVEL = Metric.of("Own", "Level", Stack="s")
ALARM: Mapping[str, Any] = {
    "Namespace": "Own",
    "MetricName": "Level",
    "Dimensions": [{"Name": "Stack", "Value": "s"}],
    "Statistic": "Maximum",
    "Period": 60,
    "EvaluationPeriods": 3,
    "ComparisonOperator": "GreaterThanThreshold",
    "Threshold": 0,
    "AlarmActions": ["to-people"],
    "OKActions": ["to-people"],
}
STAYS = State.INSUFFICIENT_DATA
"""What every alarm of the table was before, so where it is left as it was."""
FILLED = ("missing", "ignore", "breaching", "notBreaching")
RED, OK = State.ALARM, State.OK


@pytest.mark.parametrize(
    ("most", "points", "states"),
    [
        (3, "0-X-X", (OK, OK, OK, OK)),
        (3, "----0", (OK, OK, OK, OK)),
        (3, "-----", (State.INSUFFICIENT_DATA, STAYS, RED, OK)),
        (3, "0XX-X", (RED, RED, RED, RED)),
        (3, "--X--", (RED, STAYS, RED, OK)),
        (2, "0-X-X", (RED, RED, RED, RED)),
        (2, "00X0X", (RED, RED, RED, RED)),
        (2, "0-X--", (OK, OK, RED, OK)),
        (2, "----0", (OK, OK, RED, OK)),
        (2, "---X-", (RED, STAYS, RED, OK)),
        # More real points than are judged: the older ones do not count.
        (2, "XX000", (OK, OK, OK, OK)),
        # One that came just now is too young to be an alarm by itself.
        (3, "----X", (STAYS, STAYS, RED, OK)),
    ],
)
def test_three_periods_are_judged_of_five_and_what_is_missing_is_filled_in(
    most: int, points: str, states: tuple[State, ...]
) -> None:
    breaching = [{"X": True, "0": False, "-": None}[point] for point in points]
    found = [judged(breaching, Judging(3, most, missing), STAYS) for missing in FILLED]
    assert found == list(states)


class Account:
    """One alarm on a metric of its own, and what it told."""

    def __init__(self, **changed: Any) -> None:
        self.metrics = Metrics()
        self.told: list[tuple[str, str]] = []
        self.noted: list[Change] = []
        self.alarms = Alarms(
            self.metrics,
            lambda arn, subject, _text: self.told.append((arn, subject)),
            self.noted.append,
        )
        self.alarms.add("level", {**ALARM, **changed})

    def lives(self, levels: str) -> str:
        """The alarm's state at the end of each minute: a digit is a value, `-` is none."""
        states = ""
        for number, level in enumerate(levels):
            at = BEGIN + number * MINUTE
            if level != "-":
                self.metrics.put(LEVEL, float(level), at + 5)
            self.alarms.evaluate(at + MINUTE + 1)
            states += self.alarms.by_name["level"].state.value[0]
        return states


def test_an_alarm_on_a_level_lasts_as_long_as_it_and_each_change_is_told_once() -> None:
    account = Account(DatapointsToAlarm=2, TreatMissingData="ignore")
    assert account.lives("00011111100000") == "OOOOAAAAAAOOOO"
    assert account.told == [
        ("to-people", 'OK: "level"'),
        ("to-people", 'ALARM: "level"'),
        ("to-people", 'OK: "level"'),
    ]
    assert [change.state for change in account.noted] == [OK, RED, OK]


def test_an_alarm_on_an_event_is_over_when_the_event_has_left_the_range() -> None:
    """And not after the periods that are judged: the range is longer."""
    account = Account(DatapointsToAlarm=1, TreatMissingData="notBreaching")
    assert account.lives("1-------") == "AAAAAOOO"


def test_a_late_point_counts_when_it_is_there_and_in_its_own_period() -> None:
    account = Account(EvaluationPeriods=1, TreatMissingData="notBreaching")
    account.metrics.late_seconds["Own"] = 2 * MINUTE
    assert account.lives("1----") == "OOAOO"
    later = Account(EvaluationPeriods=1, TreatMissingData="notBreaching")
    later.metrics.late_seconds["Own"] = 10 * MINUTE
    assert later.lives("1------------") == "O" * 13, "too late for the range"


@pytest.mark.parametrize(
    ("missing", "states"),
    [
        ("ignore", "OAAAAO"),
        ("breaching", "OAAAAO"),
        ("notBreaching", "OAAAOO"),
        ("missing", "OAAAIO"),
    ],
)
def test_what_an_alarm_makes_of_no_data_at_all_is_its_own_choice(missing: str, states: str) -> None:
    account = Account(EvaluationPeriods=1, TreatMissingData=missing)
    assert account.lives("01---0") == states


def test_a_metric_is_taken_from_a_printed_line_with_its_own_time() -> None:
    account = Account(EvaluationPeriods=1)
    line = {
        "_aws": {
            "Timestamp": int((BEGIN + 1) * 1000),
            "CloudWatchMetrics": [
                {"Namespace": "Own", "Dimensions": [["Stack"]], "Metrics": [{"Name": "Level"}]}
            ],
        },
        "Stack": "s",
        "Level": [1.0],
    }
    account.metrics.put_embedded(line)
    account.metrics.put_embedded({"message": "no metric"})
    account.alarms.evaluate(BEGIN + MINUTE)
    assert account.alarms.by_name["level"].state is RED


def test_a_sum_of_metrics_breaches_where_one_of_them_does_and_is_missing_where_all_are() -> None:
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
    properties = {key: value for key, value in ALARM.items() if key not in ("Period", "Statistic")}
    total = {"Id": "all", "Expression": "m0 + m1"}
    account = Account()
    account.alarms.add("sum", {**properties, "EvaluationPeriods": 1, "Metrics": [total, *metrics]})
    account.alarms.evaluate(BEGIN + MINUTE)
    assert account.alarms.by_name["sum"].state is State.INSUFFICIENT_DATA
    account.metrics.put(Metric.of("Own", "b"), 1, BEGIN + MINUTE)
    account.alarms.evaluate(BEGIN + 2 * MINUTE)
    assert account.alarms.by_name["sum"].state is RED
    with pytest.raises(UnsupportedAlarmError, match="only the sum"):
        account.alarms.add("x", {**properties, "Metrics": [{**total, "Expression": "a/b"}]})
    with pytest.raises(UnsupportedAlarmError, match="statistic"):
        account.alarms.add("x", {**ALARM, "Statistic": "p99"})


def test_aws_counts_by_itself_and_the_api_tells_the_state(aws: AwsEmulator) -> None:
    """The example's alarm is on its queue, to which the failed event of a function goes."""
    failed = aws.stack.resources["Failed"]
    arn = failed.attributes["Arn"]
    aws._send_to_queue(arn, "{}", {})  # noqa: SLF001 - as EventBridge and Lambda do
    sent = Metric.of("AWS/SQS", "NumberOfMessagesSent", QueueName=failed.attributes["QueueName"])
    worker = aws.functions.get("Worker").spec.name
    aws.invoke("Worker", {})

    def described() -> list[str]:
        found = aws.client("cloudwatch").describe_alarms()["MetricAlarms"]
        return [alarm["StateValue"] for alarm in found]

    assert described() == ["INSUFFICIENT_DATA"], "before it was ever evaluated"
    visible = Metric.of(
        "AWS/SQS", "ApproximateNumberOfMessagesVisible", QueueName=failed.attributes["QueueName"]
    )
    aws.metrics.put(visible, 1, BEGIN)
    aws.alarms.evaluate(BEGIN + MINUTE)
    assert described() == ["ALARM"]
    periods = [(0.0, 2 * BEGIN)]
    assert aws.metrics.values(sent, "Sum", periods, 2 * BEGIN) == [1.0]
    errors = Metric.of("AWS/Lambda", "Errors", FunctionName=worker)
    assert aws.metrics.values(errors, "SampleCount", periods, 2 * BEGIN) == [1.0]
