"""A stand-in of the Systems Manager: it carries the commands out on simulated nodes.

A node without power, or without a way to AWS, gets its command when it is back. A node that loses
its power by its own command really loses it in the simulation; no other command may touch /proc.
"""

from __future__ import annotations

import contextlib
import itertools
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from tests.tools.acceptance.answered import RefusedError
from tools.acceptance.on_node.commands import POWER_LOSS, SOON_SECONDS
from tools.lab.deployment import AGENT_PATH
from tools.lab.emulator.scheduler import Scheduler
from tools.lab.simulated.cluster import SimulatedCluster

BOOT_SECONDS = 4.0
_SETSID = """#!/bin/sh
# In place of setsid: what runs on after its command ends with the node's power.
echo $$ >> "$EIP_ACCEPTANCE_DIR/running"
exec "$@"
"""
_CLOUD_INIT = """#!/bin/sh
# A fake: no simulated node runs the user data.
cat "$EIP_ACCEPTANCE_DIR/cloud-init-status"
"""
_AGENT = f"""#!/bin/sh
# The real doctor, without its checks of what a simulated node lacks: cluster, unit, interfaces.
env -i PATH="$PATH" PYTHONPATH="$EIP_AGENT_LIBRARY" \\
    {sys.executable} -m eip_agent "$@" --config "$EIP_AGENT_CONF" |
{sys.executable} -c '
import json, sys
said = json.load(sys.stdin)
said["findings"] = [f for f in said["findings"] if not f["check"].startswith(tuple(sys.argv[1:]))]
print(json.dumps(said))' Corosync Pacemaker Resource Failover Socket Overlay
"""


class SimulatedCommands:
    """Implements what the run uses of the API `ssm`.

    Args:
        cluster: The nodes.
        names: Instance id -> node.
        is_cut: Whether a node has no way to AWS now.
        later: Where a node boots: its processes end with the thread that starts them.
    """

    def __init__(
        self,
        cluster: SimulatedCluster,
        names: Mapping[str, str],
        is_cut: Callable[[str], bool],
        later: Scheduler,
    ) -> None:
        self._cluster, self._names, self._is_cut = cluster, dict(names), is_cut
        self._later = later
        self._numbers = itertools.count(1)
        self._invocations: dict[str, dict[str, Any]] = {}
        self.carried_out: list[tuple[str, str]] = []
        for node in names.values():
            self._disk(node).mkdir(exist_ok=True)
            for name, text in {
                "setsid": _SETSID,
                "cloud-init": _CLOUD_INIT,
                "eip-agent": _AGENT,
            }.items():
                stand_in = self._cluster.node(node).folder / "bin" / name
                stand_in.write_text(text)
                stand_in.chmod(0o755)
            self.booted(node, "done", "the cluster runs")

    def booted(self, node: str, status: str, last_line: str) -> None:
        """What cloud-init says of a node's first boot."""
        (self._disk(node) / "cloud-init-status").write_text(f"status: {status}\n")
        (self._disk(node) / "cloud-init-output.log").write_text(f"{last_line}\n")

    def answer(self, operation: str, asked: dict[str, Any]) -> dict[str, Any]:
        """One call."""
        match operation:
            case "DescribeInstanceInformation":
                up = [i for i, n in self._names.items() if self._cluster.node(n).powered]
                shown = [{"InstanceId": i, "PingStatus": "Online"} for i in up]
                return {"InstanceInformationList": shown}
            case "SendCommand":
                return {"Command": {"CommandId": self._send(asked)}}
            case "GetCommandInvocation":
                return self._invocation(asked["CommandId"])
        # A stand-in never pretends: a call that it does not know fails by its name.
        raise NotImplementedError(operation)

    def close(self) -> None:
        """Ends what still runs on the nodes."""
        for node in self._names.values():
            self._end_all(node)

    def _send(self, asked: dict[str, Any]) -> str:
        assert asked["DocumentName"] == "AWS-RunShellScript"
        (instance,) = asked["InstanceIds"]
        command = f"{next(self._numbers):036}"
        # As at AWS, an invocation is not known at once.
        self._invocations[command] = {"asked": 0, "Status": "Pending", "StatusDetails": "Pending"}
        text = "\n".join(asked["Parameters"]["commands"])
        seconds = float(asked["TimeoutSeconds"])
        threading.Thread(
            target=self._carry_out,
            args=(self._names[instance], text, seconds, self._invocations[command]),
            daemon=True,
        ).start()
        return command

    def _invocation(self, command: str) -> dict[str, Any]:
        found = self._invocations[command]
        found["asked"] += 1
        if found["asked"] == 1:
            raise RefusedError("InvocationDoesNotExist", "")
        return {key: value for key, value in found.items() if key != "asked"}

    def _carry_out(self, node: str, text: str, seconds: float, told: dict[str, Any]) -> None:
        deadline = time.monotonic() + seconds
        while not self._cluster.node(node).powered or self._is_cut(node):
            if time.monotonic() > deadline:
                told.update(Status="TimedOut", StatusDetails="DeliveryTimedOut")
                told.update(StandardOutputContent="", StandardErrorContent="")
                return
            time.sleep(0.05)
        self.carried_out.append((node, text))
        if text == POWER_LOSS:
            told.update(StandardOutputContent=f"{time.time():.9f}\n", StandardErrorContent="")
            told.update(Status="Success", StatusDetails="Success")
            time.sleep(SOON_SECONDS)
            self._lose_power(node)
            return
        of_machine = "/proc", "ip address"
        assert not any(part in text for part in of_machine), "a simulated node's runs on this one"
        done = subprocess.run(
            ["sh", "-c", text],
            env=self._environment(node),
            capture_output=True,
            text=True,
            check=False,
            timeout=seconds,
        )
        told.update(StandardOutputContent=done.stdout, StandardErrorContent=done.stderr)
        ended = "Failed" if done.returncode else "Success"
        told.update(Status=ended, StatusDetails=ended)

    def _environment(self, node: str) -> dict[str, str]:
        folder = self._cluster.node(node).folder
        return {
            "PATH": f"{folder / 'bin'}:{os.environ['PATH']}",
            "EIP_ACCEPTANCE_DIR": str(self._disk(node)),
            "EIP_AGENT_CONF": str(folder / "eip-agent.conf"),
            "EIP_AGENT_LIBRARY": AGENT_PATH,
        }

    def _disk(self, node: str) -> Path:
        return self._cluster.node(node).folder / "disk"

    def _lose_power(self, node: str) -> None:
        self._end_all(node)
        self._cluster.power_off(node)
        self._later.run(BOOT_SECONDS, lambda: self._cluster.power_on(node))

    def _end_all(self, node: str) -> None:
        running = self._disk(node) / "running"
        for pid in running.read_text().split() if running.exists() else []:
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(pid), signal.SIGKILL)
        running.unlink(missing_ok=True)
