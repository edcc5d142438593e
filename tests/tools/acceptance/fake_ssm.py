"""A fake of Systems Manager that runs commands on simulated nodes."""

from __future__ import annotations

import contextlib
import os
import shlex
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Mapping
from pathlib import Path

from tests.tools.acceptance.stubs import Json, ServiceError
from tools.acceptance.on_node.commands import DELAY_SECONDS, POWER_LOSS, clear_bans, move_resource
from tools.acceptance.run import RESOURCE
from tools.lab.deployment import AGENT_PATH
from tools.lab.emulator.scheduler import Scheduler
from tools.lab.simulated.cluster import SimulatedCluster

_BOOT_SECONDS = 4.0
_CHECKS_WITHOUT_PACEMAKER = (
    "Settings", "Agent", "Instance metadata", "Arbiter", "Floating IP", "Route to AWS",
)  # fmt: skip
_PROGRAMS = {
    # The simulated cluster has no failures. `FakeSsm` applies the commands that concern bans.
    "crm_mon": "echo '<pacemaker-result/>'",
    "crm_resource": "true",
    # Record each background process, so that it can be killed when the node loses power.
    "setsid": 'echo $$ >> "$EIP_ACCEPTANCE_DIR/pids"; exec "$@"',
    # Simulated nodes do not run user data. `set_boot_output` provides the status instead.
    "cloud-init": "true",
    # Run the real doctor, but drop its findings about components that a simulated node lacks.
    "eip-agent": f"""
env -i PATH="$PATH" PYTHONPATH="$EIP_AGENT_LIBRARY" \\
    {shlex.quote(sys.executable)} -m eip_agent "$@" --config "$EIP_AGENT_CONF" |
{shlex.quote(sys.executable)} -c '
import json, sys
kept = [f for f in json.load(sys.stdin)["findings"] if f["check"] in sys.argv]
print(json.dumps(dict(findings=kept)))' {shlex.join(_CHECKS_WITHOUT_PACEMAKER)}""",
}


class FakeSsm:
    """Delivers a command as soon as its node has power and is not in `disconnected`.

    Args:
        cluster: The simulated nodes.
        nodes: The node names by instance ID.
        scheduler: Boots a node again. A node's processes exit with the thread that started them,
            so a command's thread cannot do this.
    """

    def __init__(
        self, cluster: SimulatedCluster, nodes: Mapping[str, str], scheduler: Scheduler
    ) -> None:
        self._cluster, self._nodes, self._scheduler = cluster, nodes, scheduler
        self._invocations: dict[str, Json] = {}
        self._polled: set[str] = set()
        self.disconnected: set[str] = set()
        self.scripts: dict[str, list[str]] = {node: [] for node in nodes.values()}
        for node in nodes.values():
            self._get_disk(node).mkdir(exist_ok=True)
            (cluster.node(node).folder / "bin").mkdir(exist_ok=True)
            for name, script in _PROGRAMS.items():
                program = cluster.node(node).folder / "bin" / name
                program.write_text(f"#!/bin/sh\n{script}\n")
                program.chmod(0o755)
            self.set_boot_output(node, "status: done")

    def set_boot_output(self, node: str, output: str) -> None:
        (self._get_disk(node) / "cloud-init-output.log").write_text(output)

    def handle(self, operation: str, request: Json) -> Json:
        if operation == "DescribeInstanceInformation":
            online = [
                i for i, node in self._nodes.items() if self._cluster.node(node).is_powered_on
            ]
            entries = [{"InstanceId": instance, "PingStatus": "Online"} for instance in online]
            return {"InstanceInformationList": entries}
        if operation == "SendCommand":
            assert request["DocumentName"] == "AWS-RunShellScript"
            command_id = f"{len(self._invocations):036}"
            self._invocations[command_id] = {"Status": "Pending"}
            threading.Thread(target=self._execute, args=(command_id, request), daemon=True).start()
            return {"Command": {"CommandId": command_id}}
        assert operation == "GetCommandInvocation"
        if request["CommandId"] not in self._polled:  # As on AWS, it is not visible immediately.
            self._polled.add(request["CommandId"])
            raise ServiceError("InvocationDoesNotExist")
        return self._invocations[request["CommandId"]]

    def stop_nodes(self) -> None:
        for node in self._nodes.values():
            self._kill_background_processes(node)
        self._cluster.tear_down()

    def _execute(self, command_id: str, request: Json) -> None:
        def finish(status: str, stdout: str = "", stderr: str = "") -> None:
            output = {"StandardOutputContent": stdout, "StandardErrorContent": stderr}
            self._invocations[command_id] = {"Status": status, "StatusDetails": status, **output}

        (instance,) = request["InstanceIds"]
        node, script = self._nodes[instance], "\n".join(request["Parameters"]["commands"])
        deadline = time.monotonic() + request["TimeoutSeconds"]
        while not self._cluster.node(node).is_powered_on or node in self.disconnected:
            if time.monotonic() > deadline:
                finish("TimedOut")
                return
            time.sleep(0.05)
        self.scripts[node].append(script)
        if script == POWER_LOSS:
            finish("Success", f"{time.time():.9f}\n")
            time.sleep(DELAY_SECONDS)
            self._kill_background_processes(node)
            self._cluster.power_off(node)
            self._scheduler.run(_BOOT_SECONDS, lambda: self._cluster.power_on(node))
            return
        if any(script == move_resource(RESOURCE, peer) for peer in self.scripts.keys() - {node}):
            finish("Success", f"{time.time():.9f}\n")
            self._scheduler.run(DELAY_SECONDS, lambda: self._cluster.banned_nodes.add(node))
            return
        if clear_bans(RESOURCE) in script:
            self._cluster.banned_nodes.clear()
        assert not any(text in script for text in ("/proc", "ip address")), "would change this host"
        folder = self._cluster.node(node).folder
        environment = {
            "PATH": f"{folder / 'bin'}:{os.environ['PATH']}",
            "EIP_ACCEPTANCE_DIR": str(self._get_disk(node)),
            "EIP_AGENT_CONF": str(folder / "eip-agent.conf"),
            "EIP_AGENT_LIBRARY": AGENT_PATH,
        }
        process = subprocess.run(
            ["sh", "-c", script], env=environment, capture_output=True, text=True, check=False,
            timeout=request["TimeoutSeconds"],
        )  # fmt: skip
        finish("Failed" if process.returncode else "Success", process.stdout, process.stderr)

    def _get_disk(self, node: str) -> Path:
        return self._cluster.node(node).folder / "disk"

    def _kill_background_processes(self, node: str) -> None:
        pids = self._get_disk(node) / "pids"
        for pid in pids.read_text().split() if pids.exists() else []:
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(pid), signal.SIGKILL)
        pids.unlink(missing_ok=True)
