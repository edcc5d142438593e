"""Shell commands on the cluster's nodes, via Systems Manager."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from botocore.exceptions import ClientError

from tools.acceptance.errors import AcceptanceError, NodeUnreachableError
from tools.acceptance.timing import Timing

_UNFINISHED = {"Pending", "InProgress", "Delayed"}
_MAX_LABEL_LENGTH = 100


class Nodes:
    """Runs commands on instances that are registered with Systems Manager.

    A node that temporarily has no access to AWS receives its command later, so the default timeout
    is long. After a node has exceeded that timeout, it gets a short one until it responds again.
    """

    def __init__(self, ssm: Any, timing: Timing) -> None:
        self._ssm, self._timing = ssm, timing
        self._unreachable: set[str] = set()

    def wait_until_online(self, instances: Sequence[str]) -> None:
        """Wait until the SSM Agent of each instance has registered."""

        def are_online() -> bool:
            entries = self._ssm.describe_instance_information(
                Filters=[{"Key": "InstanceIds", "Values": list(instances)}]
            )["InstanceInformationList"]
            online = {entry["InstanceId"] for entry in entries if entry["PingStatus"] == "Online"}
            return online == set(instances)

        description = f"{' and '.join(instances)} to register with Systems Manager"
        self._timing.wait_for(are_online, description, self._timing.boot_timeout)

    def run(self, instance: str, *commands: str, timeout: float | None = None) -> str:
        """Run commands on one node and return their standard output.

        Raises:
            NodeUnreachableError: The commands did not finish in time.
            AcceptanceError: The commands failed. The message includes their error output.
        """
        limit = self._timing.command_timeout if timeout is None else timeout
        if instance in self._unreachable:
            limit = min(limit, self._timing.associate_window)
        command_id = self._ssm.send_command(
            InstanceIds=[instance],
            DocumentName="AWS-RunShellScript",
            Parameters={"commands": list(commands), "executionTimeout": [str(int(limit))]},
            TimeoutSeconds=max(30, int(limit)),
        )["Command"]["CommandId"]
        interval = self._timing.fast_poll_interval
        result = self._timing.poll(
            lambda: self._get_result(command_id, instance), limit + interval, interval
        )
        timed_out = result is None or result["Status"] == "TimedOut"
        # Exceeding a caller's short timeout does not prove that the node is unreachable.
        if timed_out and timeout is None:
            self._unreachable.add(instance)
        elif result is not None:
            self._unreachable.discard(instance)
        label = commands[-1]
        if len(label) > _MAX_LABEL_LENGTH:
            label = f"{label[:_MAX_LABEL_LENGTH]}..."
        if result is None:
            raise NodeUnreachableError(f"{instance} did not respond within {limit:.0f} s: {label}")
        if result["Status"] != "Success":
            stderr = result["StandardErrorContent"].strip()[-600:]
            error_type = NodeUnreachableError if timed_out else AcceptanceError
            raise error_type(f"{instance}: {result['StatusDetails']}: {label}: {stderr}")
        return str(result["StandardOutputContent"])

    def _get_result(self, command_id: str, instance: str) -> Any:
        try:
            result = self._ssm.get_command_invocation(CommandId=command_id, InstanceId=instance)
        except ClientError as error:
            # Systems Manager is eventually consistent, so a new command may not be visible yet.
            if error.response["Error"]["Code"] == "InvocationDoesNotExist":
                return None
            raise
        return None if result["Status"] in _UNFINISHED else result
