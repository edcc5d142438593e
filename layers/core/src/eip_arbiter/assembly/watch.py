"""The per-minute check."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, cast

from eip_arbiter.assembly.arbiter import assemble
from eip_arbiter.aws.clients import EC2_WATCH_CONFIG
from eip_arbiter.aws.dynamodb_watch import DynamoDbMemory
from eip_arbiter.aws.ec2 import ec2_of
from eip_arbiter.aws.read_ahead import ReadAhead
from eip_arbiter.aws.telemetry import PowertoolsTelemetry
from eip_arbiter.settings import read_settings
from eip_arbiter.watch.watching import Watch

if TYPE_CHECKING:
    from mypy_boto3_dynamodb import DynamoDBClient
    from mypy_boto3_ec2 import EC2Client
    from mypy_boto3_events import EventBridgeClient


def assemble_watch(
    environment: Mapping[str, str],
    *,
    dynamodb: DynamoDBClient,
    ec2: EC2Client,
    looks: EC2Client,
    events: EventBridgeClient,
    telemetry: PowertoolsTelemetry,
) -> Watch:
    """The watch that a function's environment describes; `looks` changes nothing at EC2.

    Raises:
        SettingsError: with every problem of the environment in one message.
    """
    settings = read_settings(environment)
    table_name = settings.table_name
    ahead = ReadAhead(dynamodb, table_name)
    reader = cast("DynamoDBClient", ahead)
    return Watch(
        arbiter=assemble(environment, dynamodb=reader, ec2=ec2, events=events, telemetry=telemetry),
        preflight=ec2_of(settings, looks, config=EC2_WATCH_CONFIG),
        memory=DynamoDbMemory(reader, table_name),
        gauges=telemetry.gauges,
        read_ahead=ahead.fetch,
    )
