"""A simulated node: its processes, and the files that connect its agent to the model."""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import signal
import subprocess
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path

LAUNCHER = Path(__file__).resolve().with_name("launcher.py")


@dataclass(frozen=True)
class NodeStatus:
    """The cluster as one node sees it. The default is a node on which Corosync is stopped.

    Attributes:
        state: `offline`, `pending` or `online`.
        members: The node ID of each node in the partition, by name.
        lost: The nodes that dropped out without a clean shutdown.
        unreachable: The nodes whose links are down.
        resource_states: `starting`, `started` or `stopping` for each member that runs the service.
        instance_ids: The EC2 instance IDs that the members have published.
        moves: The target of each ban, by the ID of its failover request.
        preferred_node: The node that keeps the service after a merge, or "".
    """

    state: str = "offline"
    members: Mapping[str, int] = field(default_factory=dict)
    lost: Sequence[str] = ()
    unreachable: Sequence[str] = ()
    resource_states: Mapping[str, str] = field(default_factory=dict)
    instance_ids: Sequence[str] = ()
    moves: Mapping[str, str] = field(default_factory=dict)
    preferred_node: str = ""


class SimulatedNode:
    """A machine. See `launcher` for the agent's side of the files.

    Attributes:
        folder: Contains the node's configuration and logs.
        config: The agent's configuration file.
        run_dir: The agent's `run_dir`, which does not survive a power loss.
        state_dir: The agent's `state_dir`, which does.
        is_powered_on: Whether the node is powered on.
        status: The status that the agent reads.
    """

    def __init__(self, folder: Path) -> None:
        self.folder, self.config, self.run_dir = folder, folder / "eip-agent.conf", folder / "run"
        self.state_dir = folder / "state"
        self.is_powered_on = False
        self.status = NodeStatus()
        self._processes: list[subprocess.Popen[bytes]] = []
        self._changes, self._changes_read = folder / "changes.jsonl", 0
        self.state_dir.mkdir(parents=True, exist_ok=True)
        self._changes.touch()
        self.write_status(self.status)

    def write_status(self, status: NodeStatus) -> None:
        """Atomically replace the status. The agent sees it at its next poll."""
        self.status = status
        temporary = self.folder / "cluster.new"
        temporary.write_text(json.dumps(asdict(status)))
        temporary.replace(self.folder / "cluster.json")

    def send_alert(self) -> None:
        """Make the agent poll, as Pacemaker's alert agent does."""
        with contextlib.suppress(OSError):  # The agent may not be running.
            pipe = os.open(self.run_dir / "alerts", os.O_WRONLY | os.O_NONBLOCK)
            with os.fdopen(pipe, "wb") as file:
                file.write(b"\n")

    def read_new_changes(self) -> list[dict[str, str]]:
        """Return the changes that the agent has made since the last call."""
        lines = self._changes.read_text().split("\n")[self._changes_read : -1]
        self._changes_read += len(lines)
        return [json.loads(line) for line in lines]

    def spawn(
        self, argv: Sequence[str], *, log: str, env: Mapping[str, str]
    ) -> subprocess.Popen[bytes]:
        """Start a daemon that is killed when the node powers off or the calling thread exits."""
        wrapper = ["setpriv", "--pdeathsig", "KILL", "--"] if shutil.which("setpriv") else []
        with (self.folder / log).open("ab") as output:
            process = subprocess.Popen(
                [*wrapper, *argv],
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
                env=dict(env),
                start_new_session=True,
            )
        self._processes.append(process)
        return process

    def power_off(self) -> None:
        """Kill all processes and delete `run_dir`. Other files are preserved."""
        for process in self._processes:
            if process.poll() is None:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        self._processes.clear()
        self.is_powered_on = False
        shutil.rmtree(self.run_dir, ignore_errors=True)
        self.write_status(NodeStatus())
