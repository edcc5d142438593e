"""The memory and CPU use of an idle agent, which `make bench` publishes.

The figures come from /proc, as those of `ps` do. The limits exclude the agent's subprocesses.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable
from pathlib import Path

from tests.cluster.harness.cluster import Cluster
from tests.cluster.harness.scenario import scenario

# The agents do extra work for a while after the cluster has changed.
WARM_UP_SECONDS = 80
# This is a multiple of the agent's intervals, so that infrequent tasks have their true share.
IDLE_MINUTES = 4
MAX_RESIDENT_MB = 32
MAX_OWN_CPU_PERCENT = 1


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


@scenario("reference", needs_idle_machine=True)
def test_idle_agents_stay_within_their_limits(
    cluster: Cluster, record_property: Callable[[str, object], None]
) -> None:
    cluster.observe(WARM_UP_SECONDS)
    meters = {"active": Meter(cluster, cluster.active), "standby": Meter(cluster, cluster.standby)}
    for _ in range(IDLE_MINUTES):  # A single wait of this length would time out.
        cluster.observe(60)
    footprint = {role: meter.measure() for role, meter in meters.items()}
    record_property("footprint", footprint)
    print(footprint)  # noqa: T201 - `pytest -rP` shows the figures.
    assert all(footprint["active"].values()), "A figure of zero means that a wrong process was read"
    for figures in footprint.values():
        assert figures["resident_mb"] < MAX_RESIDENT_MB
        assert figures["own_cpu_percent"] < MAX_OWN_CPU_PERCENT
