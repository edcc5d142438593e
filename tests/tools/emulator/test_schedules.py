"""Tests of scheduled EventBridge rules."""

from __future__ import annotations

import json
import time
from typing import TYPE_CHECKING, Any

import pytest

from tests.tools.emulator.helpers import eventually
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.schedules import parse_rate_minutes

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

MINUTE_SECONDS = 0.05


@pytest.fixture(scope="module")
def fast_aws(example: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[AwsEmulator]:
    """Run an emulator in which a scheduled minute lasts only `MINUTE_SECONDS`."""
    work_dir = tmp_path_factory.mktemp("emulator")
    parameters = {"Retries": "1", "ListenerTimeout": "1"}
    with AwsEmulator(
        example, work_dir=work_dir, parameters=parameters, minute_seconds=MINUTE_SECONDS
    ) as aws:
        yield aws


@pytest.mark.parametrize(
    ("expression", "minutes"),
    [
        ("rate(1 minute)", 1),
        ("rate(5 minutes)", 5),
        ("rate(2 hours)", 120),
        ("rate(1 day)", 1440),
        ("rate(0 minutes)", None),
        ("rate(1minute)", None),
        ("cron(* * * * ? *)", None),
    ],
)
def test_rate_expression_is_parsed_to_minutes(expression: str, minutes: int | None) -> None:
    assert parse_rate_minutes(expression) == minutes


def receive_events(aws: AwsEmulator, url: str) -> list[dict[str, Any]]:
    response = aws.client("sqs").receive_message(QueueUrl=url, MaxNumberOfMessages=10)
    return [json.loads(message["Body"]) for message in response.get("Messages", [])]


def test_schedule_fires_until_rule_is_disabled_or_deleted(
    fast_aws: AwsEmulator,
) -> None:
    events, sqs = fast_aws.client("events"), fast_aws.client("sqs")
    url = sqs.create_queue(QueueName="ticks")["QueueUrl"]
    arn = f"arn:aws:sqs:{fast_aws.region}:{fast_aws.account_id}:ticks"
    events.put_rule(Name="ticks", ScheduleExpression="rate(1 minute)")
    events.put_targets(Rule="ticks", Targets=[{"Id": "1", "Arn": arn}])
    (first, *_) = eventually(lambda: receive_events(fast_aws, url))
    assert (first["source"], first["detail-type"]) == ("aws.events", "Scheduled Event")
    assert first["resources"] == [events.describe_rule(Name="ticks")["Arn"]]
    eventually(lambda: receive_events(fast_aws, url))
    events.disable_rule(Name="ticks")
    time.sleep(2 * MINUTE_SECONDS)
    sqs.purge_queue(QueueUrl=url)
    time.sleep(3 * MINUTE_SECONDS)
    assert receive_events(fast_aws, url) == []
    events.enable_rule(Name="ticks")
    eventually(lambda: receive_events(fast_aws, url))
    events.remove_targets(Rule="ticks", Ids=["1"])
    events.delete_rule(Name="ticks")
    time.sleep(2 * MINUTE_SECONDS)
    receive_events(fast_aws, url)
    time.sleep(3 * MINUTE_SECONDS)
    assert receive_events(fast_aws, url) == []


def test_old_schedule_stops_when_rule_is_rescheduled(fast_aws: AwsEmulator) -> None:
    events, sqs = fast_aws.client("events"), fast_aws.client("sqs")
    url = sqs.create_queue(QueueName="later")["QueueUrl"]
    arn = f"arn:aws:sqs:{fast_aws.region}:{fast_aws.account_id}:later"
    events.put_rule(Name="later", ScheduleExpression="rate(1 minute)")
    events.put_rule(Name="later", ScheduleExpression="rate(1 day)")
    # The target comes last, so that no earlier event can still be on its way to the queue.
    events.put_targets(Rule="later", Targets=[{"Id": "1", "Arn": arn}])
    time.sleep(4 * MINUTE_SECONDS)
    assert receive_events(fast_aws, url) == []
