"""Entry point of the reconciler function, which checks all clusters once a minute.

The function does the work that no node report triggers, such as comparing the stored state with
EC2, and it sends alerts about problems.
"""

from __future__ import annotations

import os
import time
from typing import Any

import boto3

from eip_arbiter.app import App
from eip_arbiter.aws.clients import EC2_RECONCILER_CONFIG, EVENTS_CONFIG
from eip_arbiter.aws.ec2 import build_ec2
from eip_arbiter.aws.fleet_store import DynamoDbFleetStore
from eip_arbiter.aws.mailer import SnsMailer
from eip_arbiter.ports import LambdaContext
from eip_arbiter.reconciler.loop import Reconciler

app = App(os.environ, boto3.client)
logger = app.telemetry.logger
ec2 = boto3.client("ec2", config=EC2_RECONCILER_CONFIG)
reconciler = Reconciler(
    arbiter=app.create_arbiter(),
    ec2=build_ec2(app.settings, ec2, config=EC2_RECONCILER_CONFIG),
    fleet_store=DynamoDbFleetStore(app.dynamodb, app.settings.table_name),
    gauges=app.telemetry.gauges,
    cli_options=app.settings.cli_options,
    sleep=time.sleep,
    mailer=SnsMailer(boto3.client("sns", config=EVENTS_CONFIG), app.settings, app.telemetry),
)


@logger.inject_lambda_context(clear_state=True)
def lambda_handler(event: Any, context: LambdaContext) -> dict[str, int]:
    """Check every cluster once, and return summary counts."""
    return reconciler(event, context)
