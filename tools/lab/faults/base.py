"""Types and helpers that all fault injectors share."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass
from pathlib import Path

from tools.lab.cluster.real import RealCluster
from tools.lab.deployment import Deployment
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.world import World

PROBE_TIMEOUT_SECONDS = 0.4
"""How long a verifier waits for a connection or a command that the fault should block."""


@dataclass(frozen=True)
class Lab:
    """A real cluster and the AWS emulator that it uses.

    Attributes:
        deployment: Access to the agents and the service on the nodes.
        cluster: The nodes, which run Corosync and Pacemaker.
        aws: The AWS emulator, with the stack deployed.
        world: The emulated EC2 instances and floating IPs.
    """

    deployment: Deployment
    cluster: RealCluster
    aws: AwsEmulator
    world: World


Verifier = Callable[[], str]
"""Returns an empty string if the fault took effect, and an error message if it did not."""

Injector = Callable[[Lab, str], AbstractContextManager[Verifier]]
"""Injects a fault on the named node. Faults that affect all nodes ignore the name."""


def verify_frozen(pids: list[int]) -> str:
    """Return an error message unless there are processes and SIGSTOP has suspended all of them."""
    states = {pid: Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] for pid in pids}
    return "" if set(states.values()) == {"T"} else f"not all processes are frozen: {states}"
