"""Calls EC2 with the permissions that a restored resource agent has after leaving.

Each call has `LEAVE_USER_AGENT` in its User-Agent, so the fallback's policy does not apply to it.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from typing import Any, NamedTuple, Protocol

from eip_contract.ec2 import LEAVE_USER_AGENT

from eip_agent.aws import ec2
from eip_agent.aws.client import ServiceClient
from eip_agent.aws.http import AwsError
from eip_agent.aws.imds import ImdsClient
from eip_agent.aws.session import open_session
from eip_agent.config import Settings
from eip_agent.pacemaker import runner

ENVIRONMENT = {"AWS_EXECUTION_ENV": LEAVE_USER_AGENT}
"""The AWS CLI and the SDKs append this variable to their User-Agent."""

_TIMEOUT_SECONDS = 60.0
_EXIT_STATUSES = (0, 254, 255)
"""The AWS CLI exits with 0 on success. If AWS returns an error, v2 uses 254 and v1 uses 255."""
_ERROR_CODE = re.compile(r"An error occurred \(([\w.]+)\)")
_ADDRESS_KEYS = ("PublicIp", "AllocationId", "AssociationId", "InstanceId", "PrivateIpAddress")


class Instance(NamedTuple):
    """This node, as instance metadata describes it.

    Attributes:
        instance_id: The instance ID.
        primary_ip: The primary private IP of the primary network interface, or "" without IPv4.
        interface_id: The ID of the primary network interface.
        interface_ids: The ID of each private IP's network interface.
    """

    instance_id: str
    primary_ip: str
    interface_id: str
    interface_ids: Mapping[str, str]


class Caller(Protocol):
    """A way to call EC2."""

    def call(self, action: str, parameters: Mapping[str, str]) -> Any:
        """Make a call with the Query API's names, and return the response in the AWS CLI's form.

        Raises:
            AwsError: The call has failed. `code` is EC2's error code, if EC2 has responded.
            ClusterError: The AWS CLI could not run.
        """


def read_instance(settings: Settings) -> Instance:
    """Return this node's IDs and private IPs, or raise `AwsError`."""
    metadata = ImdsClient(settings.metadata_endpoint)
    interfaces = metadata.interfaces()
    primary, ips = next(iter(interfaces.items()))
    interface_ids = {ip: name for name, each in interfaces.items() for ip in each}
    return Instance(metadata.identity().instance_id, next(iter(ips), ""), primary, interface_ids)


class CliCaller:
    """The `Caller` with the AWS CLI and the profile in a stock agent's parameters."""

    def __init__(self, values: Mapping[str, str]) -> None:
        # Like the agents, split `awscli` into words.
        self._command = [*(values.get("awscli") or "/usr/bin/aws").split(), "--output", "json"]
        if values.get("region"):
            self._command += ["--region", values["region"]]
        has_profile = values.get("auth_type") != "role"
        self._profile = ["--profile", values.get("profile") or "default"] if has_profile else []
        self._environment = dict(ENVIRONMENT)

    def assume_role(self, arn: str) -> None:
        """Make the next calls with a role, as `aws-vpc-move-ip` does with `routing_table_role`."""
        options = "--role-arn", arn, "--role-session-name", "AWSCLI-RouteTableUpdate"
        credentials = self._run("sts", "assume-role", *options)["Credentials"]
        self._profile = []
        self._environment.update(
            AWS_ACCESS_KEY_ID=credentials["AccessKeyId"],
            AWS_SECRET_ACCESS_KEY=credentials["SecretAccessKey"],
            AWS_SESSION_TOKEN=credentials["SessionToken"],
        )

    def call(self, action: str, parameters: Mapping[str, str]) -> Any:
        """Make a call, and return the response."""
        arguments = []
        for name, value in parameters.items():
            option = f"--{_hyphenate(name.replace('.1', 's'))}"
            arguments += [option] if value == "true" else [option, value]
        return self._run("ec2", _hyphenate(action), *arguments)

    def _run(self, *arguments: str) -> Any:
        output = runner.run(
            *self._command,
            *self._profile,
            *arguments,
            timeout_seconds=_TIMEOUT_SECONDS,
            successes=_EXIT_STATUSES,
            environment=self._environment,
        )
        try:
            return json.loads(output)
        except ValueError as error:
            # Python's warnings can come before the error, and an encoded message after it.
            match = _ERROR_CODE.search(output)
            line = output[match.start() :] if match else output.strip().rpartition("\n")[2]
            message = f"aws: {line.strip()[:200]}"
            raise AwsError("refused", message, match[1] if match else "") from error


class RoleCaller:
    """The `Caller` with the instance's role, for an agent whose way to call EC2 is unknown.

    Of a response, only the fields of Elastic IPs are returned, without their tags.
    """

    def __init__(self, settings: Settings) -> None:
        settings, _, credentials, clock = open_session(settings, only_role=True)
        self._client = ServiceClient(
            "ec2",
            "",
            settings,
            credentials,
            clock,
            read_seconds=_TIMEOUT_SECONDS,
            user_agent=LEAVE_USER_AGENT,
        )

    def call(self, action: str, parameters: Mapping[str, str]) -> Any:
        """Make a call, and return the response."""
        items = ec2.call(self._client, action, parameters).iterfind("{*}addressesSet/{*}item")
        tags = {key: f"{{*}}{key[0].lower()}{key[1:]}" for key in _ADDRESS_KEYS}
        return {"Addresses": [{key: each.findtext(tags[key]) for key in tags} for each in items]}


def _hyphenate(name: str) -> str:
    return re.sub(r"(?<!^)(?=[A-Z])", "-", name).lower()
