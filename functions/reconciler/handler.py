"""Each minute: carries on what no report carries on, and tells people of problems."""

from __future__ import annotations

import os

import boto3
from eip_arbiter.app import build_arbiter
from eip_arbiter.aws.clients import (
    DYNAMODB_CONFIG,
    EC2_CONFIG,
    EC2_RECONCILER_CONFIG,
    EVENTS_CONFIG,
)
from eip_arbiter.aws.ec2 import build_ec2
from eip_arbiter.aws.fleet_store import DynamoDbFleetStore
from eip_arbiter.aws.telemetry import PowertoolsTelemetry
from eip_arbiter.config import read_settings
from eip_arbiter.reconciler.loop import Reconciler, ReconcilerHandler

# Before the clients are made: it keeps botocore from telling where it found its credentials.
telemetry = PowertoolsTelemetry(os.environ.get("STACK_NAME", ""))
dynamodb = boto3.client("dynamodb", config=DYNAMODB_CONFIG)
arbiter = build_arbiter(
    os.environ,
    dynamodb=dynamodb,
    ec2=boto3.client("ec2", config=EC2_CONFIG),
    events=boto3.client("events", config=EVENTS_CONFIG),
    telemetry=telemetry,
)
settings, looks = read_settings(os.environ), boto3.client("ec2", config=EC2_RECONCILER_CONFIG)
watch = Reconciler(
    arbiter=arbiter,
    ec2=build_ec2(settings, looks, config=EC2_RECONCILER_CONFIG),
    fleet_store=DynamoDbFleetStore(dynamodb, settings.table_name),
    gauges=telemetry.gauges,
    cli_options=settings.cli_options,
)
lambda_handler = ReconcilerHandler(watch)
