"""The wiring that the four Lambda functions share.

The arbitration function imports this module, so it must not import code that only the other
functions need. Each module in `functions/` adds the parts of its own function.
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
    """The settings, log and AWS clients of one Lambda execution environment.

    Args:
        environment: The function's environment variables.
        create_client: `boto3.client`.

    Raises:
        SettingsError: The environment is invalid. The message lists every problem.
    """

    def __init__(self, environment: Mapping[str, str], create_client: Callable[..., Any]) -> None:
        self.settings = read_settings(environment)
        # This comes before the first client, because it stops botocore from logging where it found
        # its credentials.
        self.telemetry = PowertoolsTelemetry(self.settings.stack_name)
        self.dynamodb: DynamoDBClient = create_client("dynamodb", config=DYNAMODB_CONFIG)
        self._create_client = create_client

    @cached_property
    def ec2(self) -> EC2Client:
        """The EC2 client for moves. The dashboard function never creates it."""
        client: EC2Client = self._create_client("ec2", config=EC2_CONFIG)
        return client

    def create_arbiter(self) -> Arbiter:
        """Create the arbiter and every client that a move needs."""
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
    """Build an arbiter that uses these clients. See `build_ec2` for `for_routes`."""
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
    """Return the arbiter's time, in milliseconds since the epoch."""
    return time.time_ns() // 1_000_000
