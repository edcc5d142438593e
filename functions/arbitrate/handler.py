"""Node reports and EC2 state changes in, at most one move of each address out.

Heartbeats keep this function's environment warm for the failover, so arbitration and the move are
one function, and every client that a move needs is made when the environment starts.
"""

from __future__ import annotations

import os
from typing import Any

import boto3
from eip_arbiter.arbitrate.arbitration import Arbiter
from eip_arbiter.arbitrate.intake import Intake
from eip_arbiter.assembly import assemble, now_ms
from eip_arbiter.aws import url_answer
from eip_arbiter.aws.clients import DYNAMODB_CONFIG, EC2_CONFIG, EVENTS_CONFIG
from eip_arbiter.aws.telemetry import PowertoolsTelemetry
from eip_contract.envelope import (
    is_url_request,
    parse_envelope,
    parse_instance_state,
    parse_url_request,
)
from eip_contract.report import ReportRejected

BY_URL = "the function's URL"

telemetry = PowertoolsTelemetry(os.environ.get("STACK_NAME", ""))
arbiter = assemble(
    os.environ,
    dynamodb=boto3.client("dynamodb", config=DYNAMODB_CONFIG),
    ec2=boto3.client("ec2", config=EC2_CONFIG),
    events=boto3.client("events", config=EVENTS_CONFIG),
    telemetry=telemetry,
)
intake = Intake(clock=now_ms, tell=telemetry.rejected)


def lambda_handler(event: Any, context: Any) -> dict[str, Any] | None:
    """Takes in one EventBridge event, or one request to the function's URL, which is answered.

    A rejected one ends normally, since a retry would not make it better. An AWS error is raised. A
    report then goes to the dead-letter queue, or its sender learns it: the node's next one says
    everything again. EC2 does not repeat itself: its words come to the function `ArbitrateUrgent`,
    which has this code and which Lambda invokes again after one minute and after two more.
    """
    within = arbiter.within(context.get_remaining_time_in_millis())
    if is_url_request(event):
        return _answered(within, event, context.invoked_function_arn.split(":")[4])
    source = event.get("source") if isinstance(event, dict) else None
    try:
        if source == "aws.ec2":
            within.on_instance_state(*parse_instance_state(event))
        else:
            envelope = parse_envelope(event)
            if not intake.drops(envelope.report):
                within.on_report(envelope.report, envelope.said_at_ms)
    except ReportRejected as rejected:
        said_by = ascii(source)[:120]
        if intake.is_told(said_by):
            telemetry.rejected(rejected.reason, str(rejected), event_source=said_by)
    return None


def _answered(within: Arbiter, event: dict[str, Any], account: str) -> dict[str, Any]:
    """Takes in a report that came by the URL; its node is told the state, or what is wrong."""
    try:
        envelope = parse_url_request(event, account)
        if intake.drops(envelope.report):
            return url_answer.of_refusal(ReportRejected("too_many", "the node reports too often"))
        return url_answer.of_state(within.on_report(envelope.report, envelope.said_at_ms))
    except ReportRejected as rejected:
        if intake.is_told(BY_URL):
            telemetry.rejected(rejected.reason, str(rejected), event_source=BY_URL)
        if rejected.reason == "doubled":
            # It came by EventBridge before: its node wants to know what came of it all the same.
            known = within.store.read(envelope.report.cluster_id)
            if known is not None:
                return url_answer.of_state(known)
        return url_answer.of_refusal(rejected)
