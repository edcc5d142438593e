"""Reads a Lambda function's settings from the environment variables that `template.yaml` sets.

The timeouts for AWS calls are also defined here, because both the clients and the deadlines, such
as the deadline for moving a floating IP, are based on them.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass

from eip_arbiter.decision.policy import Policy

EC2_CONNECT_SECONDS = 1
"""The timeout for connecting to EC2. It is short, so that most of the time is left for the call."""

EC2_READ_SECONDS = 5
"""The timeout for EC2's response.

It is generous for two reasons. AWS does not publish how long AssociateAddress can take. Also,
floating IPs are often moved while an Availability Zone is impaired, when EC2 might respond slowly.
"""

EC2_RETRY_WINDOW_SECONDS = 1
"""How soon after the first attempt a retry must start. A failed EC2 call is retried at most once.

The retry is safe, because repeating a call that EC2 has already run does no harm. botocore's own
retries are disabled, because they wait for up to 6 s if the response has an `x-amz-retry-after`
header. Lambda would then end the function before it could report that the move failed.
"""

EC2_RETRY_DELAY_SECONDS = 0.25
"""The pause before that retry. It counts toward `EC2_RETRY_WINDOW_SECONDS`."""

EC2_CALL_MS = 1000 * (EC2_CONNECT_SECONDS + EC2_READ_SECONDS + EC2_RETRY_WINDOW_SECONDS)
"""The longest time that one EC2 call can take, including its retry."""

QUICK_TIMEOUT_SECONDS = 1
"""The timeout for connecting to DynamoDB, EventBridge or SNS, and also for their response."""

QUICK_ATTEMPTS = 2
"""How often botocore attempts a call to DynamoDB, EventBridge or SNS."""

QUICK_CALL_MS = 1000 * QUICK_ATTEMPTS * 2 * QUICK_TIMEOUT_SECONDS
"""The time limit of a call to DynamoDB, EventBridge or SNS, without the pause between attempts."""

_REQUIRED_VARIABLES = {
    "STACK_NAME": (".+", "a name"),
    "TABLE_NAME": (".+", "a name"),
    "BUS_NAME": (".+", "a name"),
    "TOPIC_ARN": ("arn:[^:]+:sns:.+", "the ARN of a topic"),
    "NOTIFY_EMAIL": (".*", "an email address or empty"),
    "RUNBOOK_URL": (".*", "a URL or empty"),
    "ROUTES": ("true|false", "true or false"),
    "ROUTES_ROLE": (".*", "a role or empty"),
}
"""For each environment variable, the pattern of a valid value and a description for errors."""


class SettingsError(RuntimeError):
    """The function cannot start because of invalid settings. The message lists every problem."""


@dataclass(frozen=True, slots=True)
class Settings:
    """The settings that a Lambda function is deployed with.

    Attributes:
        table_name: The DynamoDB table with the state and the history of all clusters.
        bus_name: The EventBridge bus on which notifications are published.
        policy: The timeouts and grace periods that decisions use.
        moves_routes: Whether the stack supports overlay IPs, which are private IPs that are moved
            by changing routes in VPC route tables.
        routes_role: The ARN of the IAM role to assume for the route tables of that role's account,
            or "". All other tables are read and changed with the function's own role.
        stack_name: The name of the CloudFormation stack.
        topic_arn: The ARN of the SNS topic for alerts.
        runbook_url: The URL of the runbook that alerts link to, or "" if there is no runbook.
        notify_email: The address that the stack subscribes to its alerts, or "".
    """

    table_name: str
    bus_name: str
    policy: Policy
    moves_routes: bool = False
    routes_role: str = ""
    stack_name: str = ""
    topic_arn: str = "arn:aws:sns:::"
    runbook_url: str = ""
    notify_email: str = ""

    @property
    def region(self) -> str:
        """Return the stack's AWS Region, which is the fourth field of the topic's ARN."""
        return self.topic_arn.split(":")[3]

    @property
    def account_id(self) -> str:
        """Return the stack's AWS account, which is the fifth field of the topic's ARN."""
        return self.topic_arn.split(":")[4]

    @property
    def cli_options(self) -> str:
        """Return the `eip-arbiter` options that select this stack, for commands in messages."""
        return f"--stack {self.stack_name} --region {self.region}"


def read_settings(environment: Mapping[str, str]) -> Settings:
    """Validate a function's environment variables, and return them as settings.

    Raises:
        SettingsError: A variable is missing or invalid. The message lists all such variables.
    """
    problems = [
        f"{name} is {environment.get(name)!r}, not {expected}"
        for name, (pattern, expected) in _REQUIRED_VARIABLES.items()
        if name not in environment or not re.fullmatch(pattern, environment[name])
    ]
    if problems:
        raise SettingsError("invalid settings: " + "; ".join(problems))
    return Settings(
        table_name=environment["TABLE_NAME"],
        bus_name=environment["BUS_NAME"],
        policy=Policy(ec2_call_ms=EC2_CALL_MS),
        moves_routes=environment["ROUTES"] == "true",
        routes_role=environment["ROUTES_ROLE"],
        stack_name=environment["STACK_NAME"],
        topic_arn=environment["TOPIC_ARN"],
        runbook_url=environment["RUNBOOK_URL"],
        notify_email=environment["NOTIFY_EMAIL"],
    )
