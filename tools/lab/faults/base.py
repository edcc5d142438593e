"""Where rounds are played, and what it is to put a fault there.

An injection is a context: entered, the fault is in force; what it yields says in what way the fault
is not what its name says, or nothing; left, the fault is over and the node has what it needs.
"""

from __future__ import annotations

import contextlib
import signal
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from tools.lab.cluster.real import RealCluster
from tools.lab.deployment import Deployment
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.world import World

Verifier = Callable[[], str]
Injector = Callable[["Lab", str], contextlib.AbstractContextManager[Verifier]]
_PROBE_SECONDS = 0.4
_PROBE = """import socket, sys
try:
    socket.create_connection((sys.argv[1], int(sys.argv[2])), {seconds})
except (ConnectionRefusedError, ConnectionResetError):
    print("refused")
except OSError:
    print("silence")
else:
    print("open")
"""


@dataclass(frozen=True)
class Lab:
    """Where rounds are played; `third_vote` is the `no-quorum-policy` of a cluster that has it."""

    site: Deployment
    cluster: RealCluster
    aws: AwsEmulator
    world: World
    third_vote: str = ""


def probe(lab: Lab, node: str, address: str, port: int) -> str:
    """What a connection from a node meets: `open`, `refused` (somebody is there) or `silence`.

    `no power` where another fault took the node's meanwhile.
    """
    script = _PROBE.format(seconds=_PROBE_SECONDS)
    command = ["python3", "-IS", "-c", script, address, str(port)]
    done = lab.cluster.run(node, command, check=False)
    return "no power" if done.returncode == -signal.SIGKILL else done.stdout.strip()


def still_there(lab: Lab, node: str, program: str) -> str:
    """That a program still runs on a node, empty if it does not."""
    pids = lab.cluster.node(node).pids(program)
    return f"{program} still runs: {pids}" if pids else ""


def awake(pids: list[int]) -> str:
    """That not all of these processes stand still, empty if they do."""
    states = {}
    for pid in pids:
        stat = Path(f"/proc/{pid}/stat").read_text()
        states[pid] = stat.rpartition(") ")[2][0]
    frozen = bool(states) and set(states.values()) == {"T"}
    return "" if frozen else f"not all stand still: {states}"
