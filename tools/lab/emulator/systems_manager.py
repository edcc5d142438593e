"""A fake of Systems Manager Run Command."""

from __future__ import annotations

import json
import threading
import uuid
from typing import TYPE_CHECKING, Any

from tools.lab.emulator.wire import Reply, Request, WireError

if TYPE_CHECKING:
    from collections.abc import Callable
    from subprocess import CompletedProcess


class FakeSystemsManager:
    """Runs commands on the instances that a test has registered.

    Attributes:
        shells: Maps each managed instance ID to a function that runs a script there as root, or to
            None if the instance has lost its connection.
    """

    def __init__(self) -> None:
        self.shells: dict[str, Callable[[str], CompletedProcess[str]] | None] = {}
        self._invocations: dict[str, dict[str, str]] = {}
        self._queried: set[str] = set()

    def handle_request(self, request: Request) -> Reply:
        """Handle a Systems Manager request.

        As on AWS, a new command is not visible immediately: the first status query fails.

        Raises:
            WireError: The service would reject the request, or the operation is not supported.
        """
        params, response = json.loads(request.body), dict[str, Any]()
        if request.operation == "DescribeInstanceInformation":
            response["InstanceInformationList"] = [
                {"InstanceId": instance_id, "PingStatus": "Online" if shell else "ConnectionLost"}
                for instance_id, shell in self.shells.items()
                if all(
                    instance_id in condition["Values"] for condition in params.get("Filters", ())
                )
            ]
        elif request.operation == "SendCommand":
            response["Command"] = {"CommandId": self._send_command(params)}
        elif request.operation != "GetCommandInvocation":
            raise WireError("NotImplemented", f"ssm:{request.operation} is not supported", 501)
        elif params["CommandId"] in self._queried:
            response |= self._invocations[params["CommandId"]]
        else:
            self._queried.add(params["CommandId"])
            raise WireError("InvocationDoesNotExist", "The command is not visible yet.")
        return Reply(200, {}, json.dumps(response).encode())

    def _send_command(self, params: dict[str, Any]) -> str:
        (instance,), command = params["InstanceIds"], str(uuid.uuid4())
        if not (shell := self.shells.get(instance)):
            raise WireError("InvalidInstanceId", "Instances not in a valid state for account")
        if params["DocumentName"] != "AWS-RunShellScript":
            raise WireError("InvalidDocument", "Only AWS-RunShellScript is supported.")
        self._invocations[command] = {"Status": "InProgress", "StatusDetails": "InProgress"}

        def run() -> None:
            process = shell("\n".join(params["Parameters"]["commands"]))
            status = "Failed" if process.returncode else "Success"
            self._invocations[command] = {
                "Status": status,
                "StatusDetails": status,
                "StandardOutputContent": process.stdout[:24_000],
                "StandardErrorContent": process.stderr[:8_000],
            }

        threading.Thread(target=run, daemon=True).start()
        return command
