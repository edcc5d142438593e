"""The dashboard's custom widget: every cluster in a table, and a page with buttons for each."""

from __future__ import annotations

import os
from typing import Any

import boto3
from eip_arbiter.app import now_ms
from eip_arbiter.aws.clients import DYNAMODB_CONFIG, EC2_DASHBOARD_CONFIG
from eip_arbiter.aws.ec2 import ZoneCache
from eip_arbiter.aws.fleet_store import DynamoDbFleetStore
from eip_arbiter.config import read_settings
from eip_arbiter.dashboard.pages import Dashboard
from eip_arbiter.health.problems import HealthChecker

settings = read_settings(os.environ)
board = Dashboard(
    reader=DynamoDbFleetStore(
        boto3.client("dynamodb", config=DYNAMODB_CONFIG), settings.table_name
    ),
    zones=ZoneCache(boto3.client("ec2", config=EC2_DASHBOARD_CONFIG)),
    checker=HealthChecker(settings.policy, now_ms, settings.cli_options),
    api_arn=os.environ["API_FUNCTION_ARN"],
)


def lambda_handler(event: Any, context: Any) -> str:
    """Answers CloudWatch with HTML; it changes nothing. The buttons call the API function."""
    return board.render(event if isinstance(event, dict) else {}, context.invoked_function_arn)
