"""A fake of Systems Manager's Run Command. No instance is managed unless a test says so."""

from __future__ import annotations

import json
import threading
import uuid
from typing import TYPE_CHECKING, Any

from tools.lab.emulator.assumptions import corrects
from tools.lab.emulator.wire import Reply, Request, WireError

if TYPE_CHECKING:
    from collections.abc import Callable
    from subprocess import CompletedProcess


class FakeSystemsManager:
    """`shells`: by instance, what runs a script there as root; None for a lost connection."""

    def __init__(self) -> None:
        self.shells: dict[str, Callable[[str], CompletedProcess[str]] | None] = {}
        self._invocations: dict[str, dict[str, str]] = {}
        self._asked_for: set[str] = set()

    @corrects("commands-on-instances")
    def api(self, request: Request) -> Reply:
        """One call.

        Raises:
            WireError: as the service's, or for an operation that it lacks.
        """
        asked, answer = json.loads(request.body), dict[str, Any]()
        if request.operation == "DescribeInstanceInformation":
            answer["InstanceInformationList"] = [
                {"InstanceId": each, "PingStatus": "Online" if shell else "ConnectionLost"}
                for each, shell in self.shells.items()
                if all(each in by["Values"] for by in asked.get("Filters", ()))
            ]
        elif request.operation == "SendCommand":
            answer["Command"] = {"CommandId": self._send(asked)}
        elif request.operation != "GetCommandInvocation":
            raise WireError("NotImplemented", f"ssm:{request.operation} is not supported", 501)
        elif asked["CommandId"] in self._asked_for:
            answer |= self._invocations[asked["CommandId"]]
        else:
            self._asked_for.add(asked["CommandId"])
            raise WireError("InvocationDoesNotExist", "As at AWS, it is not known at once.")
        return Reply(200, {}, json.dumps(answer).encode())

    def _send(self, asked: dict[str, Any]) -> str:
        (instance,), command = asked["InstanceIds"], str(uuid.uuid4())
        if not (shell := self.shells.get(instance)):
            raise WireError("InvalidInstanceId", "Instances not in a valid state for account")
        if asked["DocumentName"] != "AWS-RunShellScript":
            raise WireError("InvalidDocument", "The fake has one document.")
        self._invocations[command] = {"Status": "InProgress", "StatusDetails": "InProgress"}

        def run() -> None:
            done = shell("\n".join(asked["Parameters"]["commands"]))
            status = "Failed" if done.returncode else "Success"
            self._invocations[command] = {
                "Status": status,
                "StatusDetails": status,
                "StandardOutputContent": done.stdout[:24_000],
                "StandardErrorContent": done.stderr[:8_000],
            }

        threading.Thread(target=run, daemon=True).start()
        return command
