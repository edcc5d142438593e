"""What `test_footprint.py` shares with other tests."""

from __future__ import annotations

import os
import time
from pathlib import Path

from tests.cluster.harness.cluster import Cluster

# The agents do extra work for a while after the cluster has changed.
WARM_UP_SECONDS = 80
# This is a multiple of the agent's intervals, so that infrequent tasks have their true share.
IDLE_MINUTES = 4
MAX_RESIDENT_MB = 32


def read_cpu_seconds(pid: int) -> tuple[float, float]:
    """Return the CPU seconds of a process, and those of its finished subprocesses."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    user, system, child_user, child_system = map(int, fields[11:15])
    ticks_per_second = os.sysconf("SC_CLK_TCK")
    return (user + system) / ticks_per_second, (child_user + child_system) / ticks_per_second


class Meter:
    """Measures a node's resource use since the meter was created. 100 percent is one core."""

    def __init__(self, cluster: Cluster, node: str) -> None:
        # A daemon is older than any short-lived process with the same name.
        self._agent_pid = min(cluster.machines.node(node).pids("eip-agent"))
        self._started_at, self._initial_seconds = time.monotonic(), self._read_counters()

    def _read_counters(self) -> dict[str, float]:
        own, commands = read_cpu_seconds(self._agent_pid)
        return {"own_cpu_percent": own, "cpu_percent": own + commands}

    def measure(self) -> dict[str, float]:
        elapsed_seconds = time.monotonic() - self._started_at
        figures = {
            name: round(100 * (seconds - self._initial_seconds[name]) / elapsed_seconds, 3)
            for name, seconds in self._read_counters().items()
        }
        pages = int(Path(f"/proc/{self._agent_pid}/statm").read_text().split()[1])
        return figures | {"resident_mb": round(pages * os.sysconf("SC_PAGE_SIZE") / 1e6, 1)}
