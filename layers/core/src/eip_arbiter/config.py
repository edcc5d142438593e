"""A function's settings: read once from the environment, checked together, frozen.

Also the time-outs of EC2's client, since a move counts on them.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass

from eip_arbiter.decision.models import Policy

EC2_CONNECT_SECONDS, EC2_READ_SECONDS, EC2_RETRY_WINDOW_SECONDS, EC2_RETRY_DELAY_SECONDS = (
    1,
    5,
    1,
    0.25,
)
"""AWS publishes no time for AssociateAddress, and moves happen while a zone is ill: an answer may
take 5 s. botocore's own retries are off: where EC2's answer has `x-amz-retry-after` they wait up to
6 s, and then the function would be killed before it says that the address was not moved. A call is
made again once, after a pause, and only if it failed so soon that both fit into
`EC2_AGAIN_SECONDS`; the same call from the same grant does no harm if EC2 did it already."""
EC2_CALL_MS = 1000 * (EC2_CONNECT_SECONDS + EC2_READ_SECONDS + EC2_RETRY_WINDOW_SECONDS)
"""The longest that one EC2 call of a move can take, made again or not."""

_NAME, _NUMBER = (".+", "a name"), ("0*[1-9][0-9]*", "a whole number above 0")
_FORMS = {
    "STACK_NAME": _NAME,
    "TABLE_NAME": _NAME,
    "BUS_NAME": _NAME,
    "TOPIC_ARN": ("arn:[^:]+:sns:.+", "the ARN of a topic"),
    "RUNBOOK_URL": (".*", "a URL or empty"),
    "DRIFT_SECONDS": _NUMBER,
    "ROUTES": ("true|false", "true or false"),
    "ROUTES_ROLE": (".*", "a role or empty"),
}


class SettingsError(RuntimeError):
    """The function cannot start; the message lists every problem."""


@dataclass(frozen=True, slots=True)
class Settings:
    """What a function is deployed with."""

    table_name: str
    bus_name: str
    policy: Policy
    moves_routes: bool = False
    routes_role: str = ""
    stack_name: str = ""
    topic_arn: str = "arn:aws:sns:::"
    runbook_url: str = ""

    @property
    def region(self) -> str:
        """The stack's."""
        return self.topic_arn.split(":")[3]

    @property
    def cli_options(self) -> str:
        """What a pasted command needs to find this stack."""
        return f"--stack {self.stack_name} --region {self.region}"


def read_settings(environment: Mapping[str, str]) -> Settings:
    """Reads and checks the environment of a function.

    Raises:
        SettingsError: with all problems in one message.
    """
    problems = [
        f"{name} is {environment.get(name)!r}, not {what}"
        for name, (form, what) in _FORMS.items()
        if name not in environment or not re.fullmatch(form, environment[name])
    ]
    if problems:
        raise SettingsError("the settings do not hold: " + "; ".join(problems))
    policy = Policy(
        ec2_call_ms=EC2_CALL_MS, drift_grace_ms=1000 * int(environment["DRIFT_SECONDS"])
    )
    more = environment["ROUTES"] == "true", environment["ROUTES_ROLE"], environment["STACK_NAME"]
    people = environment["TOPIC_ARN"], environment["RUNBOOK_URL"]
    return Settings(environment["TABLE_NAME"], environment["BUS_NAME"], policy, *more, *people)
