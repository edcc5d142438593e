"""Entry point of the API function, which runs operators' commands such as `status` and `failover`.

The `eip-arbiter` CLI invokes this function. `events/invoke/` has sample payloads.
"""

from __future__ import annotations

import os
from typing import Any

import boto3

from eip_arbiter.api.handler import ApiHandler
from eip_arbiter.api.requests import Dependencies
from eip_arbiter.app import App
from eip_arbiter.aws.clients import EVENTS_CONFIG
from eip_arbiter.aws.ec2 import build_ec2
from eip_arbiter.aws.fleet_store import DynamoDbFleetStore
from eip_arbiter.aws.subscriptions import check_subscriptions
from eip_arbiter.ports import LambdaContext

app = App(os.environ, boto3.client)
logger = app.telemetry.logger
dependencies = Dependencies(
    arbiter=app.create_arbiter(),
    fleet=DynamoDbFleetStore(app.dynamodb, app.settings.table_name),
    ec2=build_ec2(app.settings, app.ec2),
    cli_options=app.settings.cli_options,
    check_subscriptions=lambda: check_subscriptions(
        boto3.client("sns", config=EVENTS_CONFIG), app.settings
    ),
)
handler = ApiHandler(dependencies)


@logger.inject_lambda_context(clear_state=True)
def lambda_handler(event: Any, context: LambdaContext) -> dict[str, Any]:
    """Run the action that the payload names, and return the JSON response."""
    return handler(event, context)
