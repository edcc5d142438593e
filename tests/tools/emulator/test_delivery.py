"""Tests of event delivery from PutEvents to targets."""

from __future__ import annotations

import dataclasses
import json
import time
import uuid
from typing import TYPE_CHECKING, Any

import pytest
from botocore.exceptions import ClientError

from tests.tools.emulator.helpers import eventually
from tools.lab.emulator.metrics import Metric

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tools.lab.emulator.cloud import AwsEmulator
    from tools.lab.emulator.runtime import Invocation


def put_event(aws: AwsEmulator, source: str, detail: Any, **overrides: Any) -> dict[str, Any]:
    entry = {
        "Source": source,
        "DetailType": "Node Report",
        "Detail": detail if isinstance(detail, str) else json.dumps(detail),
        "EventBusName": aws.outputs["BusName"],
        **overrides,
    }
    response: dict[str, Any] = aws.client("events", "n1").put_events(Entries=[entry])
    return response


def query_items(aws: AwsEmulator, source: str) -> list[dict[str, Any]]:
    result: list[dict[str, Any]] = aws.client("dynamodb").query(
        TableName=aws.outputs["TableName"],
        KeyConditionExpression="pk = :pk",
        ExpressionAttributeValues={":pk": {"S": source}},
    )["Items"]
    return result


def sum_metric(aws: AwsEmulator, namespace: str, name: str, **dimensions: str) -> float:
    end = time.time() + 3600
    (total,) = aws.metrics.values(Metric.of(namespace, name, **dimensions), "Sum", [(0, end)], end)
    return total or 0


def count_dropped_events(aws: AwsEmulator) -> float:
    name = aws.functions.get("Listener").spec.name
    return sum_metric(aws, "AWS/Lambda", "AsyncEventsDropped", FunctionName=name)


@pytest.fixture
def source() -> str:
    return f"example.node/{uuid.uuid4()}"


@pytest.fixture
def invocations(aws: AwsEmulator, source: str) -> list[Invocation]:
    """Collect the completed invocations for events from this test's source."""
    result: list[Invocation] = []

    def record(invocation: Invocation) -> None:
        if json.loads(invocation.payload).get("source", "").startswith(source):
            result.append(invocation)

    aws.subscribe_to_invocations(record)
    return result


@pytest.fixture
def set_policy(aws: AwsEmulator) -> Iterator[Any]:
    """Change Listener's asynchronous policy for one test."""
    function = aws.functions.get("Listener")
    before = function.async_policy

    def change(**values: Any) -> None:
        function.async_policy = dataclasses.replace(before, **values)

    yield change
    function.async_policy = before


def test_matching_event_reaches_function(aws: AwsEmulator, source: str) -> None:
    response = put_event(aws, source, {"n": 1})
    assert response["FailedEntryCount"] == 0
    [item] = eventually(lambda: query_items(aws, source))
    assert item["sk"]["S"] == response["Entries"][0]["EventId"]
    assert json.loads(item["detail"]["S"]) == {"n": 1}


def test_event_that_matches_no_rule_is_not_delivered(
    aws: AwsEmulator, source: str, invocations: list[Invocation]
) -> None:
    put_event(aws, f"other.{source}", {"n": 1})
    put_event(aws, source, {"n": 1}, DetailType="Other")
    put_event(aws, source, {"n": 1}, EventBusName="default")
    put_event(aws, source, {"n": 2})
    [item] = eventually(lambda: query_items(aws, source))
    assert json.loads(item["detail"]["S"]) == {"n": 2}
    assert len(eventually(lambda: invocations)) == 1


@pytest.mark.parametrize(
    ("change", "code"),
    [
        ({"Detail": "not json"}, "MalformedDetail"),
        ({"Detail": "[1]"}, "MalformedDetail"),
        ({"DetailType": ""}, "InvalidArgument"),
        ({"Source": "aws.ec2"}, "NotAuthorizedForSource"),
    ],
)
def test_invalid_entry_fails_with_error_code(
    aws: AwsEmulator, source: str, change: dict[str, str], code: str
) -> None:
    since = aws.journal.now()
    response = put_event(aws, source, {}, **change)
    assert response["FailedEntryCount"] == 1
    assert response["Entries"][0]["ErrorCode"] == code
    assert aws.journal.calls(since=since, outcome="partial:1")


def test_event_for_unknown_bus_is_dropped_without_error(aws: AwsEmulator, source: str) -> None:
    accepted: list[str] = []
    aws.events.subscribe(lambda _bus, event: accepted.append(event["id"]))
    response = put_event(aws, source, {}, EventBusName="missing")
    assert response["FailedEntryCount"] == 0
    assert response["Entries"][0]["EventId"] not in accepted


def test_request_over_256_kilobytes_is_rejected(aws: AwsEmulator, source: str) -> None:
    with pytest.raises(ClientError, match="ValidationException"):
        put_event(aws, source, {"text": "x" * 256 * 1024})


def test_failed_invocation_is_retried_and_then_dropped(
    aws: AwsEmulator, source: str, invocations: list[Invocation]
) -> None:
    before = count_dropped_events(aws)
    put_event(aws, source, {"do": "raise"})
    eventually(lambda: count_dropped_events(aws) > before)
    assert [i.error and i.error["errorType"] for i in invocations] == ["ValueError", "ValueError"]


def test_expired_event_is_not_retried(
    aws: AwsEmulator, source: str, invocations: list[Invocation], set_policy: Any
) -> None:
    set_policy(max_event_age_seconds=0.01, max_retry_attempts=2)
    before = count_dropped_events(aws)
    put_event(aws, source, {"do": "raise"})
    eventually(lambda: count_dropped_events(aws) > before)
    assert len(invocations) == 1


def test_delivery_fails_if_rule_lacks_permission(
    aws: AwsEmulator, source: str, invocations: list[Invocation], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(aws.functions.get("Listener"), "policy", [])
    bus, rule = aws.stack.resources["ListenerReports"].ref.split("|")
    put_event(aws, source, {"n": 1})
    eventually(
        lambda: sum_metric(aws, "AWS/Events", "FailedInvocations", EventBusName=bus, RuleName=rule)
    )
    assert not invocations


def test_disabled_rule_delivers_nothing(
    aws: AwsEmulator, source: str, invocations: list[Invocation]
) -> None:
    events, bus = aws.client("events"), aws.outputs["BusName"]
    [rule] = events.list_rules(EventBusName=bus)["Rules"]
    events.disable_rule(Name=rule["Name"], EventBusName=bus)
    put_event(aws, source, {"n": 1})
    events.enable_rule(Name=rule["Name"], EventBusName=bus)
    put_event(aws, source, {"n": 2})
    [item] = eventually(lambda: query_items(aws, source))
    assert json.loads(item["detail"]["S"]) == {"n": 2}
    assert len(eventually(lambda: invocations)) == 1


def test_tampering_affects_only_matching_events(
    aws: AwsEmulator, source: str, invocations: list[Invocation]
) -> None:
    def is_from_test(event: dict[str, Any]) -> bool:
        return bool(event["source"] == source)

    lost = aws.events.tamper(drop=1.0, match=is_from_test)
    put_event(aws, source, {"n": 1})
    lost.clear()
    duplicated = aws.events.tamper(duplicate=1.0, delay_seconds=(0.2, 0.3), match=is_from_test)
    put_event(aws, source, {"n": 2})
    assert not invocations
    put_event(aws, f"{source}/other", {"n": 3})
    eventually(lambda: len(invocations) == 3)
    duplicated.clear()
    assert lost.hits["drop"] == 1
    assert duplicated.hits == {"drop": 0, "duplicate": 1, "delay": 2}
    [item] = query_items(aws, source)
    assert json.loads(item["detail"]["S"]) == {"n": 2}


def test_unsupported_pattern_schedule_or_target_is_rejected(aws: AwsEmulator) -> None:
    events = aws.client("events")
    with pytest.raises(ClientError, match="InvalidEventPatternException"):
        events.put_rule(Name="r", EventPattern='{"source": [{"cidr": "10.0.0.0/8"}]}')
    with pytest.raises(ClientError, match=r"the schedule cron\(0 \* \* \* \? \*\) is not supp"):
        events.put_rule(Name="r", ScheduleExpression="cron(0 * * * ? *)")
    with pytest.raises(ClientError, match="a target in kinesis is not supported"):
        events.put_targets(
            Rule="r", Targets=[{"Id": "1", "Arn": "arn:aws:kinesis:eu-central-1:1:stream/s"}]
        )


TRANSFORMER = {
    "InputPathsMap": {"a": "$.detail.a", "b": "$.detail.b.c", "none": "$.detail.b.none"},
    "InputTemplate": '"a <a>, c <b>, none <none>."',
}


@pytest.fixture
def subscriber_url(aws: AwsEmulator, source: str) -> Iterator[str]:
    """Route this test's events to a topic, and yield the URL of a queue subscribed to it."""
    events, sns, sqs = (aws.client(service) for service in ("events", "sns", "sqs"))
    name = f"subscriber-{uuid.uuid4()}"
    topic = sns.create_topic(Name=name)["TopicArn"]
    url: str = sqs.create_queue(QueueName=name)["QueueUrl"]
    arn = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["QueueArn"])["Attributes"]
    sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=arn["QueueArn"])
    events.put_rule(Name=name, EventPattern=json.dumps({"source": [source]}))
    events.put_targets(
        Rule=name, Targets=[{"Id": "1", "Arn": topic, "InputTransformer": TRANSFORMER}]
    )
    yield url
    events.remove_targets(Rule=name, Ids=["1"])


def test_topic_receives_transformed_input(
    aws: AwsEmulator, source: str, subscriber_url: str
) -> None:
    put_event(aws, source, {"a": "text x", "b": {"c": [1]}}, EventBusName="default")
    sqs = aws.client("sqs")
    (message,) = eventually(lambda: sqs.receive_message(QueueUrl=subscriber_url).get("Messages"))
    assert json.loads(message["Body"])["Message"] == '"a text x, c [1], none ."'


@pytest.mark.parametrize("text", ['text "x"', "a\\d", "two\nlines"])
def test_transformer_does_not_escape_values_so_delivery_fails(
    aws: AwsEmulator, source: str, subscriber_url: str, text: str
) -> None:
    put_event(aws, source, {"a": text, "b": {"c": 1}}, EventBusName="default")
    rule = subscriber_url.rpartition("/")[2]  # The rule has the queue's name.
    eventually(lambda: sum_metric(aws, "AWS/Events", "FailedInvocations", RuleName=rule))
    assert not aws.client("sqs").receive_message(QueueUrl=subscriber_url).get("Messages")


def test_event_pattern_api_reports_whether_event_matches(aws: AwsEmulator) -> None:
    event = {
        "id": "1", "account": "1", "source": "a", "time": "2026-01-01T00:00:00Z",
        "region": "eu-central-1", "resources": [], "detail-type": "d",
    }  # fmt: skip
    for pattern, expected in (('{"source": ["a"]}', True), ('{"source": ["b"]}', False)):
        response = aws.client("events").test_event_pattern(
            EventPattern=pattern, Event=json.dumps(event)
        )
        assert response["Result"] is expected
