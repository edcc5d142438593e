"""The arbiter itself, from a function's settings and its AWS clients."""

from __future__ import annotations

import time
from collections.abc import Mapping
from typing import TYPE_CHECKING

from eip_arbiter.arbitrate.arbitration import Arbiter
from eip_arbiter.aws.announcer import AwsNotifier
from eip_arbiter.aws.dynamodb_store import DynamoDbStore
from eip_arbiter.aws.ec2 import build_ec2
from eip_arbiter.ports import Telemetry
from eip_arbiter.settings import read_settings

if TYPE_CHECKING:
    from mypy_boto3_dynamodb import DynamoDBClient
    from mypy_boto3_ec2 import EC2Client
    from mypy_boto3_events import EventBridgeClient

    from eip_arbiter.aws.route_clients import Ec2ClientFactory


def build_arbiter(
    environment: Mapping[str, str],
    *,
    dynamodb: DynamoDBClient,
    ec2: EC2Client,
    telemetry: Telemetry,
    events: EventBridgeClient,
    for_routes: Ec2ClientFactory | None = None,
) -> Arbiter:
    """The arbiter that a function's environment describes.

    `for_routes` as in `ec2_of`.

    Raises:
        SettingsError: with every problem of the environment in one message.
    """
    settings = read_settings(environment)
    of_stack = build_ec2(settings, ec2, for_routes)
    return Arbiter(
        store=DynamoDbStore(dynamodb, settings.table_name),
        floating_ips=of_stack,
        inventory=of_stack,
        telemetry=telemetry,
        policy=settings.policy,
        clock=now_ms,
        notifier=AwsNotifier(events, settings, telemetry),
    )


def now_ms() -> int:
    """The arbiter's clock: milliseconds since the epoch."""
    return time.time_ns() // 1_000_000
