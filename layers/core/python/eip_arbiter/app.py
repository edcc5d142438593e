"""Creates the settings, the logger and the AWS clients that the Lambda functions share.

This module also builds the `Arbiter`, the control loop that decides which node gets a floating IP
and then moves the IP in EC2.

The arbitration function imports this module, and a slow cold start of that function can delay a
failover. This module must therefore not import code that only the other functions need. Each
module in `eip_arbiter.entry_points` adds the parts for its own function.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from functools import cached_property
from typing import TYPE_CHECKING, Any

from eip_arbiter.arbitration.arbiter import Arbiter
from eip_arbiter.aws.clients import DYNAMODB_CONFIG, EC2_CONFIG, EVENTS_CONFIG
from eip_arbiter.aws.dynamodb import DynamoDbStore
from eip_arbiter.aws.ec2 import build_ec2
from eip_arbiter.aws.notifier import AwsNotifier
from eip_arbiter.aws.telemetry import PowertoolsTelemetry
from eip_arbiter.config import Settings, read_settings
from eip_arbiter.ports import Telemetry

if TYPE_CHECKING:
    from mypy_boto3_dynamodb import DynamoDBClient
    from mypy_boto3_ec2 import EC2Client
    from mypy_boto3_events import EventBridgeClient

    from eip_arbiter.aws.routes import Ec2ClientFactory


class App:
    """The settings, the logger and the AWS clients of one Lambda execution environment.

    Args:
        environment: The function's environment variables.
        create_client: `boto3.client`, or a replacement with the same signature.

    Attributes:
        settings: The validated settings.
        telemetry: Writes logs and metrics.
        dynamodb: The client for the state table.

    Raises:
        SettingsError: The environment is invalid. The message lists every problem.
    """

    def __init__(self, environment: Mapping[str, str], create_client: Callable[..., Any]) -> None:
        self.settings = read_settings(environment)
        # Set up logging before creating the first client. Otherwise, botocore would add an unwanted
        # line to the log that says where it found its credentials.
        self.telemetry = PowertoolsTelemetry(self.settings.stack_name)
        self.dynamodb: DynamoDBClient = create_client("dynamodb", config=DYNAMODB_CONFIG)
        self._create_client = create_client

    @cached_property
    def ec2(self) -> EC2Client:
        """Return the EC2 client that moves floating IPs."""
        client: EC2Client = self._create_client("ec2", config=EC2_CONFIG)
        return client

    def create_arbiter(self) -> Arbiter:
        """Create the arbiter and the AWS clients that it needs to move a floating IP."""
        events = self._create_client("events", config=EVENTS_CONFIG)
        return build_arbiter(
            self.settings,
            dynamodb=self.dynamodb,
            ec2=self.ec2,
            telemetry=self.telemetry,
            events=events,
        )


def build_arbiter(
    settings: Settings,
    *,
    dynamodb: DynamoDBClient,
    ec2: EC2Client,
    telemetry: Telemetry,
    events: EventBridgeClient,
    for_routes: Ec2ClientFactory | None = None,
) -> Arbiter:
    """Build an arbiter from existing AWS clients.

    Args:
        settings: The function's settings.
        dynamodb: The client for the state table.
        ec2: The client that looks up instances and moves Elastic IPs.
        telemetry: Writes logs and metrics.
        events: The client that publishes notifications to EventBridge.
        for_routes: See `build_ec2`.
    """
    ec2_adapter = build_ec2(settings, ec2, for_routes)
    return Arbiter(
        store=DynamoDbStore(dynamodb, settings.table_name),
        providers=ec2_adapter.providers,
        inventory=ec2_adapter,
        telemetry=telemetry,
        policy=settings.policy,
        clock=now_ms,
        notifier=AwsNotifier(events, settings, telemetry),
    )


def now_ms() -> int:
    """Return the current time in milliseconds since the epoch."""
    return time.time_ns() // 1_000_000
