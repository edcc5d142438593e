"""The dashboard's custom widget: every cluster in a table, and a page with buttons for each."""

from __future__ import annotations

import os
from typing import Any

import boto3
from eip_arbiter.assembly import now_ms
from eip_arbiter.aws.clients import DYNAMODB_CONFIG, EC2_LOOK_CONFIG
from eip_arbiter.aws.dynamodb_fleet import DynamoDbFleet
from eip_arbiter.aws.ec2_zones import Ec2Zones
from eip_arbiter.fleet.clusters import Judge
from eip_arbiter.settings import read_settings
from eip_arbiter.widget.board import Board

settings = read_settings(os.environ)
board = Board(
    reader=DynamoDbFleet(boto3.client("dynamodb", config=DYNAMODB_CONFIG), settings.table_name),
    zones=Ec2Zones(boto3.client("ec2", config=EC2_LOOK_CONFIG)),
    judge=Judge(settings.policy, now_ms, settings.options),
    operate_arn=os.environ["OPERATE_ARN"],
)


def lambda_handler(event: Any, context: Any) -> str:
    """Answers CloudWatch with HTML; it changes nothing. The buttons call the operate function."""
    return board.show(event if isinstance(event, dict) else {}, context.invoked_function_arn)
