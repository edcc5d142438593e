"""The template's alarms: what they watch, what they tell people, and what they cost."""

from __future__ import annotations

import json
import re
from typing import Any

import pytest
from eip_arbiter.aws.telemetry import ALARM_METRICS, PowertoolsTelemetry
from integration.template.translated import ROOT, SECTIONS, properties

from acceptance.plan import MADE

LEVELS = {"Unchecked"}
"""Of the metrics that the reconciler writes each minute, those with an alarm."""


def written(capsys: pytest.CaptureFixture[str], metric: str) -> list[dict[str, Any]]:
    """The embedded metrics that the shipped telemetry writes at once."""
    telemetry = PowertoolsTelemetry("the-stack")
    if metric in LEVELS:
        telemetry.gauges({metric: 1})
    elif metric == "RejectedReports":
        telemetry.rejected("stale", "said")
    else:
        telemetry.count(metric, "web")
    lines = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    return [line for line in lines if "_aws" in line]


def alarms(resources: dict[str, Any]) -> list[dict[str, Any]]:
    found = [r["Properties"] for r in resources.values() if r["Type"] == "AWS::CloudWatch::Alarm"]
    assert found
    return found


AWS_METRICS = {
    ("AWS/Lambda", "Errors"),
    ("AWS/Lambda", "Throttles"),
    ("AWS/Lambda", "AsyncEventsDropped"),
    ("AWS/Lambda", "DestinationDeliveryFailures"),
    ("AWS/Events", "FailedInvocations"),
    ("AWS/SQS", "NumberOfMessagesSent"),
}
"""Those that alarms watch and that AWS writes by itself."""


def watched(alarm: dict[str, Any]) -> list[dict[str, Any]]:
    """The metrics of an alarm, each with namespace, name and dimensions."""
    parts = [m["MetricStat"]["Metric"] for m in alarm.get("Metrics", []) if "MetricStat" in m]
    return parts or [alarm]


def is_of_aws(alarm: dict[str, Any]) -> bool:
    return {(str(m["Namespace"]), m["MetricName"]) for m in watched(alarm)} <= AWS_METRICS


def own_alarms(resources: dict[str, Any]) -> list[dict[str, Any]]:
    """The alarms on metrics that the functions write."""
    return [a for a in alarms(resources) if not is_of_aws(a)]


def test_every_alarm_watches_a_metric_that_is_written(
    resources: dict[str, Any], capsys: pytest.CaptureFixture[str]
) -> None:
    found = own_alarms(resources)
    assert {alarm["MetricName"] for alarm in found} == ALARM_METRICS | LEVELS | {"RejectedReports"}
    for alarm in found:
        namespace = alarm["Namespace"]["Fn::Sub"].replace("${AWS::StackName}", "the-stack")
        names = [dimension["Name"] for dimension in alarm["Dimensions"]]
        matching = [
            metric
            for metric in written(capsys, alarm["MetricName"])
            for directive in metric["_aws"]["CloudWatchMetrics"]
            if directive["Namespace"] == namespace
            and directive["Dimensions"] == [names]
            and metric[names[0]] == "the-stack"
        ]
        assert alarm["Dimensions"] == [{"Name": "Stack", "Value": {"Ref": "AWS::StackName"}}]
        assert len(matching) == 1
        # No data is calm for a metric that is written on events only. Of a level it means that the
        # check does not run.
        missing = "breaching" if alarm["MetricName"] in LEVELS else "notBreaching"
        assert alarm["TreatMissingData"] == missing


def test_every_alarm_tells_people_what_to_type_and_where_to_read_on(
    resources: dict[str, Any],
) -> None:
    for alarm in alarms(resources):
        assert alarm["AlarmActions"] == alarm["OKActions"] == [{"Ref": "AlertTopic"}]
        text, _ = alarm["AlarmDescription"]["Fn::Sub"]
        said, typed, clusters, runbook = re.split(r" (?:Run|Clusters|Runbook): ", text)
        assert len(said.split()) >= 20
        assert typed.startswith(("aws ", "eip-arbiter "))
        assert clusters.endswith("#dashboards:name=${CloudWatchDashboard}")
        assert runbook.removeprefix("${Runbook}") in SECTIONS
        assert alarm["ComparisonOperator"] == "GreaterThanThreshold"
        assert alarm["Threshold"] == 0


def test_an_alarm_on_awss_own_metric_is_about_a_resource_of_the_stack(
    resources: dict[str, Any],
) -> None:
    others = [a for a in alarms(resources) if is_of_aws(a)]
    assert len(others) == 4
    kind = {
        "AWS/Lambda": "AWS::Lambda::Function",
        "AWS/SQS": "AWS::SQS::Queue",
        "AWS/Events": "AWS::Events::Rule",
    }
    for metric in (metric for alarm in others for metric in watched(alarm)):
        *bus, (_, value) = [(d["Name"], d["Value"]) for d in metric["Dimensions"]]
        rule = "Fn::Select" in value
        # The name of a rule on a bus of its own is the end of its ARN.
        target = re.findall(r"'(?:Ref|Fn::GetAtt)': \[?'(\w+)", str(value))[0]
        assert resources[target]["Type"] == kind[metric["Namespace"]]
        on_bus = "EventBusName" in resources[target]["Properties"]
        assert bus == ([("EventBusName", {"Ref": "Bus"})] if on_bus else [])
        assert rule == on_bus


def test_what_nobody_would_else_see_has_an_alarm(resources: dict[str, Any]) -> None:
    seen = {
        (metric["MetricName"], str(metric["Dimensions"]))
        for alarm in alarms(resources)
        for metric in watched(alarm)
    }
    names = [name for name, _ in seen]
    rules = [r for r in resources.values() if r["Type"] == "AWS::Events::Rule"]
    # The schedule's is ReconcilerAlarm, which takes no data for trouble.
    assert names.count("FailedInvocations") == len(rules) - 1
    assert names.count("AsyncEventsDropped") == 2, "of each function that events come to"
    assert {"Throttles", "RejectedReports"} <= set(names)


def functions_with_a_destination(resources: dict[str, Any]) -> set[str]:
    return {
        resource["Properties"]["FunctionName"]["Ref"]
        for resource in resources.values()
        if resource["Type"] == "AWS::Lambda::EventInvokeConfig"
        and resource["Properties"]["DestinationConfig"]
    }


@pytest.mark.parametrize("metric", ["AsyncEventsDropped", "DestinationDeliveryFailures"])
def test_each_function_with_a_destination_is_watched_for_what_does_not_come_there(
    resources: dict[str, Any], metric: str
) -> None:
    found = {
        part["Dimensions"][0]["Value"]["Ref"]
        for alarm in alarms(resources)
        for part in watched(alarm)
        if part["MetricName"] == metric
    }
    assert found == functions_with_a_destination(resources) != set()


def test_the_alarm_on_dropped_events_names_first_what_drops_most(
    resources: dict[str, Any],
) -> None:
    """Lambda counts an event whose last attempt failed: without retries, each error is one."""
    assert properties(resources, "ArbitrationEventInvokeConfig")["MaximumRetryAttempts"] == 0
    text, _ = properties(resources, "EventsDroppedAlarm")["AlarmDescription"]["Fn::Sub"]
    first, second, *_ = text.split(". ")
    assert "fail" in first
    assert "ArbitrationErrorsAlarm" in second
    told = (ROOT / "docs/runbook.md").read_text()
    (row,) = [line for line in told.splitlines() if line.startswith("| `EventsDroppedAlarm`")]
    assert "fail" in row.split(" | ")[1].split(",")[0]
    section = told.partition("## An event was dropped\n")[2].partition("\n## ")[0]
    assert section.index("failed") < section.index("too old")
    assert section.index("the-arbitration-function-fails") < section.index("role")


def test_what_is_said_of_the_price_counts_each_metric_of_an_alarm(
    resources: dict[str, Any],
) -> None:
    """An alarm on a sum is paid for each metric in it."""
    number = sum(len(watched(alarm)) for alarm in alarms(resources))
    assert f"| {number} at 0.10 | {number * 0.1:.2f} |" in (ROOT / "docs/cost.md").read_text()
    made = next(made for made in MADE if "alarms" in made.what)
    assert made.count == len(alarms(resources))
    assert made.what == f"alarms, {number} metrics of them"


def test_an_alarm_sees_a_data_point_that_comes_late(resources: dict[str, Any]) -> None:
    for alarm in alarms(resources):
        needed = alarm.get("DatapointsToAlarm", alarm["EvaluationPeriods"])
        assert alarm["EvaluationPeriods"] >= needed + 2 or needed > 1
    # CloudWatch counts up to 15 minutes late for a queue that was asleep.
    letters = properties(resources, "DeadLettersAlarm")
    assert letters["EvaluationPeriods"] * letters["Period"] >= 2 * 15 * 60
    assert letters["DatapointsToAlarm"] == 1
