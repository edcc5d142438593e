"""What comes to people: notices and alarms, seen by a queue that subscribes to the topic."""

from __future__ import annotations

import json
import time
from collections.abc import Callable

from botocore.exceptions import ClientError

from tools.acceptance import judge
from tools.acceptance.rows import Row
from tools.acceptance.run import CLUSTER, Run

SET_OFF = "set off by the acceptance run"


def alarm(run: Run) -> list[Row]:
    """An alarm that is told to go off, and to be calm again."""
    cloudwatch = run.account.client("cloudwatch")
    name = run.stacks.resources(run.names.control)["ReconcilerAlarm"]
    cloudwatch.set_alarm_state(AlarmName=name, StateValue="ALARM", StateReason=SET_OFF)
    # Not by its name: a new alarm sends its first state by itself.
    body = _arrived(run, SET_OFF)
    measured = "it came" if body else "nothing came"
    return [Row("alarm", measured, judge.good(bool(body)))]


def own_notice(run: Run) -> list[Row]:
    """The mail about the move that was just ordered; the bus has taken its event before."""
    body = _arrived(run, f"\neip-arbiter history {CLUSTER} ")
    return [Row("own_notice", "it came" if body else "nothing came", judge.good(bool(body)))]


def put_event(run: Run, source: str, kind: str, detail: dict[str, str]) -> str:
    """Puts an event on the bus; gives "accepted", or the code of the refusal."""
    bus = run.stacks.outputs(run.names.control)["BusName"]
    entry = {"Source": source, "DetailType": kind, "Detail": json.dumps(detail)}
    try:
        answer = run.account.client("events").put_events(Entries=[{**entry, "EventBusName": bus}])
    except ClientError as error:
        return error.response["Error"]["Code"]
    return str(answer["Entries"][0].get("ErrorCode", "accepted"))


def queue_url(run: Run) -> str:
    """The run's own queue, which is made and subscribed where it is not there yet."""
    sqs = run.account.client("sqs")
    try:
        return str(sqs.get_queue_url(QueueName=run.names.queue)["QueueUrl"])
    except ClientError as error:
        if "NonExistentQueue" not in error.response["Error"]["Code"]:
            raise
    topic = run.stacks.outputs(run.names.control)["AlertTopicArn"]
    url = str(sqs.create_queue(QueueName=run.names.queue)["QueueUrl"])
    found = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["QueueArn"])
    arn = found["Attributes"]["QueueArn"]
    may_send = {
        "Effect": "Allow",
        "Principal": {"Service": "sns.amazonaws.com"},
        "Action": "sqs:SendMessage",
        "Resource": arn,
        "Condition": {"ArnEquals": {"aws:SourceArn": topic}},
    }
    policy = json.dumps({"Version": "2012-10-17", "Statement": [may_send]})
    sqs.set_queue_attributes(QueueUrl=url, Attributes={"Policy": policy})
    run.account.client("sns").subscribe(
        TopicArn=topic, Protocol="sqs", Endpoint=arn, Attributes={"RawMessageDelivery": "true"}
    )
    return url


def _arrived(run: Run, part: str, seconds: float | None = None) -> str | None:
    """The first message that has this in it; others are thrown away."""
    sqs, url = run.account.client("sqs"), queue_url(run)

    def look() -> str | None:
        found = sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=10).get("Messages", [])
        for message in found:
            sqs.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
        return next((str(m["Body"]) for m in found if part in m["Body"]), None)

    return _within(look, run.pace.message if seconds is None else seconds, run.pace.look)


def _within(look: Callable[[], str | None], seconds: float, every: float) -> str | None:
    """What was looked for, None where it did not come: that is an answer here, no error."""
    deadline = time.monotonic() + seconds
    while (found := look()) is None and time.monotonic() < deadline:
        time.sleep(every)
    return found
