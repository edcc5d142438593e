"""The verbs that only look."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from eip_arbiter.arbitrate.arbitration import Arbiter
from eip_arbiter.aws.clients import EC2_LOOK_CONFIG
from eip_arbiter.aws.dynamodb_fleet import DynamoDbFleet
from eip_arbiter.aws.ec2 import ec2_of
from eip_arbiter.operate.inspecting import Inspection
from eip_arbiter.settings import read_settings

if TYPE_CHECKING:
    from mypy_boto3_dynamodb import DynamoDBClient
    from mypy_boto3_ec2 import EC2Client


def assemble_inspection(
    environment: Mapping[str, str], arbiter: Arbiter, *, dynamodb: DynamoDBClient, ec2: EC2Client
) -> Inspection:
    """The verbs that only look, beside the arbiter that `assemble` made of the same environment.

    `ec2` has the short time-outs of `aws.clients.EC2_LOOK_CONFIG`.
    """
    settings = read_settings(environment)
    table = DynamoDbFleet(dynamodb, settings.table_name)
    return Inspection(
        arbiter=arbiter,
        history=table,
        memory=table,
        fleet=table,
        looks=ec2_of(settings, ec2, config=EC2_LOOK_CONFIG),
        region=ec2.meta.region_name,
    )
