"""Delivery of notifications and alarms, observed via a queue that subscribes to the SNS topic."""

from __future__ import annotations

import json

from botocore.exceptions import ClientError

from tools.acceptance.checks import Result, pass_if
from tools.acceptance.run import CLUSTER, Run

ALARM_REASON = "Triggered by the acceptance test"
RECONCILER_INTERVAL_SECONDS = 60


def check_alarm(run: Run) -> list[Result]:
    """Put an alarm into the ALARM state and wait for its message. CloudWatch resets the state."""
    # ArbiterAlarm is unsuitable, because it runs no actions during its warm-up.
    name = run.stacks.get_resources(run.names.arbiter_stack)["NotificationsAlarm"]
    run.client("cloudwatch").set_alarm_state(
        AlarmName=name, StateValue="ALARM", StateReason=ALARM_REASON
    )
    # Match the reason instead of the name, because the alarm could also fire by itself.
    return [_wait_for_message(run, "alarm", ALARM_REASON, run.timing.propagation_timeout)]


def check_notification(run: Run) -> list[Result]:
    """Wait for the email about the manual failover, which the reconciler's next run sends."""
    timeout = RECONCILER_INTERVAL_SECONDS + run.timing.propagation_timeout
    return [_wait_for_message(run, "notification", f"\neip-arbiter history {CLUSTER} ", timeout)]


def ensure_queue(run: Run) -> str:
    """Create and subscribe the run's queue if it does not exist, and return its URL."""
    sqs = run.client("sqs")
    try:
        return str(sqs.get_queue_url(QueueName=run.names.queue)["QueueUrl"])
    except ClientError as error:
        if "NonExistentQueue" not in error.response["Error"]["Code"]:
            raise
    topic = run.stacks.get_outputs(run.names.arbiter_stack)["AlertTopicArn"]
    url = str(sqs.create_queue(QueueName=run.names.queue)["QueueUrl"])
    response = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["QueueArn"])
    arn = response["Attributes"]["QueueArn"]
    statement = {
        "Effect": "Allow",
        "Principal": {"Service": "sns.amazonaws.com"},
        "Action": "sqs:SendMessage",
        "Resource": arn,
        "Condition": {"ArnEquals": {"aws:SourceArn": topic}},
    }
    policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    sqs.set_queue_attributes(QueueUrl=url, Attributes={"Policy": policy})
    run.client("sns").subscribe(
        TopicArn=topic, Protocol="sqs", Endpoint=arn, Attributes={"RawMessageDelivery": "true"}
    )
    return url


def _wait_for_message(run: Run, check_id: str, text: str, timeout: float) -> Result:
    """Wait `timeout` seconds for a message that contains `text`, and discard all other messages."""
    sqs, url, timing = run.client("sqs"), ensure_queue(run), run.timing

    def has_arrived() -> bool:
        messages = sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=10).get("Messages", [])
        for message in messages:
            sqs.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
        return any(text in message["Body"] for message in messages)

    arrived = timing.poll(has_arrived, timeout, timing.fast_poll_interval)
    return Result(check_id, "delivered" if arrived else "not delivered", pass_if(arrived))
