"""The operator's manual invoke: one verb in, one answer out. `events/invoke/` has the payloads."""

from __future__ import annotations

import os
from typing import Any

import boto3
from eip_arbiter.assembly import assemble
from eip_arbiter.aws.clients import DYNAMODB_CONFIG, EC2_CONFIG, EVENTS_CONFIG
from eip_arbiter.aws.dynamodb_fleet import DynamoDbFleet
from eip_arbiter.aws.ec2 import ec2_of
from eip_arbiter.aws.telemetry import PowertoolsTelemetry
from eip_arbiter.operate.inspecting import Inspection
from eip_arbiter.operate.operations import operate
from eip_arbiter.operate.outcomes import Outcomes
from eip_arbiter.operate.requests import RefusedError
from eip_arbiter.settings import read_settings

telemetry = PowertoolsTelemetry(os.environ.get("STACK_NAME", ""))
dynamodb = boto3.client("dynamodb", config=DYNAMODB_CONFIG)
ec2 = boto3.client("ec2", config=EC2_CONFIG)
arbiter = assemble(
    os.environ,
    dynamodb=dynamodb,
    ec2=ec2,
    events=boto3.client("events", config=EVENTS_CONFIG),
    telemetry=telemetry,
)
settings = read_settings(os.environ)
inspection = Inspection(
    arbiter=arbiter,
    reader=DynamoDbFleet(dynamodb, settings.table_name),
    looks=ec2_of(settings, ec2, config=EC2_CONFIG),
    region=ec2.meta.region_name,
    options=settings.options,
)


def lambda_handler(event: Any, context: Any) -> dict[str, Any]:
    """Answers one request; a refused one says why and changes nothing."""
    within = arbiter.within(context.get_remaining_time_in_millis())
    wait = Outcomes(within, inspection.reader).wait
    try:
        return operate(within, event, context.aws_request_id, inspection.verbs(), wait)
    except RefusedError as refused:
        telemetry.refused(str(refused))
        return {"outcome": "refused", "sentence": str(refused)}
