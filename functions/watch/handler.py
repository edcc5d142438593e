"""Each minute: carries on what no report carries on, and tells people of problems."""

from __future__ import annotations

import os

import boto3
from eip_arbiter.assembly import assemble
from eip_arbiter.aws.clients import DYNAMODB_CONFIG, EC2_CONFIG, EC2_WATCH_CONFIG, EVENTS_CONFIG
from eip_arbiter.aws.dynamodb_fleet import DynamoDbFleet
from eip_arbiter.aws.ec2 import ec2_of
from eip_arbiter.aws.telemetry import PowertoolsTelemetry
from eip_arbiter.handlers.reconciler import ReconcilerHandler
from eip_arbiter.settings import read_settings
from eip_arbiter.watch.watching import Watch

# Before the clients are made: it keeps botocore from telling where it found its credentials.
telemetry = PowertoolsTelemetry(os.environ.get("STACK_NAME", ""))
dynamodb = boto3.client("dynamodb", config=DYNAMODB_CONFIG)
arbiter = assemble(
    os.environ,
    dynamodb=dynamodb,
    ec2=boto3.client("ec2", config=EC2_CONFIG),
    events=boto3.client("events", config=EVENTS_CONFIG),
    telemetry=telemetry,
)
settings, looks = read_settings(os.environ), boto3.client("ec2", config=EC2_WATCH_CONFIG)
watch = Watch(
    arbiter=arbiter,
    preflight=ec2_of(settings, looks, config=EC2_WATCH_CONFIG),
    memory=DynamoDbFleet(dynamodb, settings.table_name),
    gauges=telemetry.gauges,
    options=settings.options,
)
lambda_handler = ReconcilerHandler(watch)
