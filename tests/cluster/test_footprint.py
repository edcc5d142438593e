"""The memory and CPU use of an idle agent, which `make bench` publishes.

The figures come from /proc, as those of `ps` do. The limits exclude the agent's subprocesses.
"""

from __future__ import annotations

from collections.abc import Callable

from tests.cluster.harness.cluster import Cluster
from tests.cluster.harness.scenario import scenario
from tests.support.real_cluster.footprint import (
    IDLE_MINUTES,
    MAX_RESIDENT_MB,
    WARM_UP_SECONDS,
    Meter,
)

MAX_OWN_CPU_PERCENT = 1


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
