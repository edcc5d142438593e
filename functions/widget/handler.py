"""The dashboard's custom widget: every cluster in a table, and a page with buttons for each."""

from __future__ import annotations

import os
from typing import Any

import boto3
from eip_arbiter.assembly import now_ms
from eip_arbiter.aws.clients import DYNAMODB_CONFIG, EC2_DASHBOARD_CONFIG
from eip_arbiter.aws.dynamodb_fleet import DynamoDbFleetStore
from eip_arbiter.aws.ec2_zones import ZoneCache
from eip_arbiter.fleet.clusters import HealthChecker
from eip_arbiter.settings import read_settings
from eip_arbiter.widget.board import Dashboard

settings = read_settings(os.environ)
board = Dashboard(
    reader=DynamoDbFleetStore(
        boto3.client("dynamodb", config=DYNAMODB_CONFIG), settings.table_name
    ),
    zones=ZoneCache(boto3.client("ec2", config=EC2_DASHBOARD_CONFIG)),
    checker=HealthChecker(settings.policy, now_ms, settings.cli_options),
    api_arn=os.environ["OPERATE_ARN"],
)


def lambda_handler(event: Any, context: Any) -> str:
    """Answers CloudWatch with HTML; it changes nothing. The buttons call the operate function."""
    return board.render(event if isinstance(event, dict) else {}, context.invoked_function_arn)
