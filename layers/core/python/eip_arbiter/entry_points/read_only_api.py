"""Entry point of the read-only API function, which serves readers and the CloudWatch dashboard.

The function's role can neither change the table nor call EC2.
"""

from __future__ import annotations

import os
from typing import Any

import boto3

from eip_arbiter.api.handler import ApiHandler
from eip_arbiter.api.requests import Dependencies
from eip_arbiter.app import App
from eip_arbiter.aws.clients import EVENTS_CONFIG
from eip_arbiter.aws.fleet_store import DynamoDbFleetStore
from eip_arbiter.aws.subscriptions import check_subscriptions
from eip_arbiter.dashboard.pages import Dashboard
from eip_arbiter.ports import LambdaContext

app = App(os.environ, boto3.client)
logger = app.telemetry.logger
dependencies = Dependencies(
    arbiter=app.create_arbiter(),
    fleet=DynamoDbFleetStore(app.dynamodb, app.settings.table_name),
    ec2=None,
    cli_options=app.settings.cli_options,
    check_subscriptions=lambda: check_subscriptions(
        boto3.client("sns", config=EVENTS_CONFIG), app.settings
    ),
)
handler = ApiHandler(dependencies)
dashboard = Dashboard(dependencies.fleet, dependencies.checker, app.telemetry)


@logger.inject_lambda_context(clear_state=True)
def lambda_handler(event: Any, context: LambdaContext) -> dict[str, Any] | str:
    """Return the widget's HTML to CloudWatch, or the JSON response of an action that only reads."""
    if isinstance(event, dict) and ("widgetContext" in event or "describe" in event):
        return dashboard.render(event, context.invoked_function_arn)
    return handler(event, context, is_read_only=True)
