"""Entry point of the dashboard function, which renders a CloudWatch custom widget.

The widget shows a table of all clusters, or the details of one cluster.
"""

from __future__ import annotations

import os
from typing import Any

import boto3
from eip_arbiter.app import App, now_ms
from eip_arbiter.aws.fleet_store import DynamoDbFleetStore
from eip_arbiter.dashboard.pages import Dashboard
from eip_arbiter.health.checker import HealthChecker
from eip_arbiter.ports import LambdaContext

app = App(os.environ, boto3.client)
logger = app.telemetry.logger
dashboard = Dashboard(
    reader=DynamoDbFleetStore(app.dynamodb, app.settings.table_name),
    checker=HealthChecker(app.settings.policy, now_ms, app.settings.cli_options),
    telemetry=app.telemetry,
)


@logger.inject_lambda_context(clear_state=True)
def lambda_handler(event: Any, context: LambdaContext) -> str:
    """Return the widget's HTML. This function only reads."""
    return dashboard.render(event if isinstance(event, dict) else {}, context.invoked_function_arn)
