"""Shell commands on the cluster's nodes, as root via Systems Manager."""

from __future__ import annotations

import json
import shlex
from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple

from botocore.exceptions import ClientError

from tools.acceptance.errors import AcceptanceError
from tools.acceptance.timing import Timing

AGENT_LIBRARY = "/usr/lib/eip-agent/eip-agent.pyz"
_PROBE = Path(__file__).with_name("probe.py")


class CommandResult(NamedTuple):
    """The result of a command that has finished.

    Attributes:
        succeeded: True if the exit status was 0.
        output: The standard output, followed by the standard error.
    """

    succeeded: bool
    output: str


def build_probe_command(service: str, parameters: Mapping[str, str]) -> str:
    """Return a command that runs probe.py without leaving a file on the node."""
    arguments = shlex.join([service, json.dumps(parameters)])
    python = f"PYTHONPATH={AGENT_LIBRARY} python3 -BPS"
    return f"{python} - {arguments} <<'PROBE'\n{_PROBE.read_text()}PROBE"


class Nodes:
    """Runs commands on instances."""

    def __init__(self, ssm: Any, timing: Timing) -> None:
        self._ssm, self._timing = ssm, timing

    def is_online(self, instance: str) -> bool:
        """Return True if an instance's SSM Agent has registered."""
        filters = [{"Key": "InstanceIds", "Values": [instance]}]
        response = self._ssm.describe_instance_information(Filters=filters)
        return any(entry["PingStatus"] == "Online" for entry in response["InstanceInformationList"])

    def run(self, instance: str, command: str, timeout_seconds: float = 0) -> CommandResult:
        """Run a shell command. Raise `AcceptanceError` if it does not finish in time."""
        command_id = self._ssm.send_command(
            InstanceIds=[instance],
            DocumentName="AWS-RunShellScript",
            Parameters={"commands": [command]},
        )["Command"]["CommandId"]
        result = self._timing.poll(lambda: self._get_result(command_id, instance), timeout_seconds)
        if result is None:
            raise AcceptanceError(f"A Systems Manager command did not finish on {instance}")
        return result

    def call_aws(self, instance: str, service: str, parameters: Mapping[str, str]) -> str:
        """Make an AWS call from a node. See probe.py for the arguments and the result."""
        result = self.run(instance, build_probe_command(service, parameters))
        if not result.succeeded:
            raise AcceptanceError(f"The probe failed on {instance}: {result.output}")
        return result.output

    def _get_result(self, command_id: str, instance: str) -> CommandResult | None:
        try:
            response = self._ssm.get_command_invocation(CommandId=command_id, InstanceId=instance)
        except ClientError as error:
            # Systems Manager is eventually consistent, so a new command may not be visible yet.
            if error.response["Error"]["Code"] == "InvocationDoesNotExist":
                return None
            raise
        if response["Status"] not in {"Success", "Failed"}:
            return None
        output = response["StandardOutputContent"] + response["StandardErrorContent"]
        return CommandResult(response["Status"] == "Success", output.strip())
