"""The operator's manual invoke: one verb in, one answer out. `events/invoke/` has the payloads."""

from __future__ import annotations

import os

import boto3
from eip_arbiter.api.handler import ApiHandler
from eip_arbiter.api.queries import Inspection
from eip_arbiter.app import build_arbiter
from eip_arbiter.aws.clients import DYNAMODB_CONFIG, EC2_CONFIG, EVENTS_CONFIG
from eip_arbiter.aws.ec2 import build_ec2
from eip_arbiter.aws.fleet_store import DynamoDbFleetStore
from eip_arbiter.aws.telemetry import PowertoolsTelemetry
from eip_arbiter.config import read_settings

telemetry = PowertoolsTelemetry(os.environ.get("STACK_NAME", ""))
dynamodb = boto3.client("dynamodb", config=DYNAMODB_CONFIG)
ec2 = boto3.client("ec2", config=EC2_CONFIG)
arbiter = build_arbiter(
    os.environ,
    dynamodb=dynamodb,
    ec2=ec2,
    events=boto3.client("events", config=EVENTS_CONFIG),
    telemetry=telemetry,
)
settings = read_settings(os.environ)
inspection = Inspection(
    arbiter=arbiter,
    reader=DynamoDbFleetStore(dynamodb, settings.table_name),
    ec2=build_ec2(settings, ec2, config=EC2_CONFIG),
    cli_options=settings.cli_options,
)
lambda_handler = ApiHandler(inspection, telemetry.refused)
