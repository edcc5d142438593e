"""From a claim to its answer, by each of the two ways, beside the resource agent alone.

The service is restarted on its holder again and again. Each start has to hear of a grant in a state
that has taken in its own claim, so its length is that of the whole way: agent, EventBridge or the
function's URL, the function, the table, and back.
"""

from __future__ import annotations

import math
import statistics
import tempfile
import time
from pathlib import Path
from typing import Any, cast

from tools.lab.deployment import Deployment, simulated_deployment
from tools.lab.simulated.cluster import SimulatedCluster

WARM, SETTLED_SECONDS = 5, 120.0
DEAD: dict[str, tuple[tuple[str, str], ...]] = {
    "both ways": (),
    "the function's URL alone": (("events", "*"),),
    "EventBridge alone": (("lambda", "InvokeFunctionUrl"),),
}
"""What is dead where a way is alone: service and operation."""


def ways(starts: int) -> list[dict[str, Any]]:
    """By each way, p50 and p99 of so many starts, and of the resource agent's monitor between."""
    print(f"measuring {starts} claims by each way", flush=True)
    with (
        tempfile.TemporaryDirectory(prefix="eip-arbiter-ways-") as folder,
        simulated_deployment(Path(folder)) as site,
    ):
        cluster = cast("SimulatedCluster", site.cluster)
        cluster.wait_until(
            lambda: site.running_on() == [site.world.holder()], "all is well", SETTLED_SECONDS
        )
        (active,) = site.running_on()
        cluster.wait_until(lambda: cluster.node(active).role == "Started", "its start is over")
        # The model's own monitor would find the service stopped.
        cluster.node(active).next_monitor = math.inf
        return [_by(site, cluster, active, way, starts) for way in DEAD]


def _by(
    site: Deployment, cluster: SimulatedCluster, node: str, way: str, starts: int
) -> dict[str, Any]:
    for service, operation in DEAD[way]:
        site.aws.faults.set("error", service=service, operation=operation)
    claims, bare = list[float](), list[float]()
    for _ in range(WARM + starts):
        _timed(cluster, node, "stop")
        claims.append(_timed(cluster, node, "start"))
        bare.append(_timed(cluster, node, "monitor"))
    site.aws.faults.clear()
    told = {
        "way": way,
        "p50_ms": round(statistics.median(claims[WARM:]), 1),
        "p99_ms": round(statistics.quantiles(claims[WARM:], n=100)[98], 1),
        "bare_ms": round(statistics.median(bare[WARM:]), 1),
        "starts": starts,
    }
    print(f"  {way:26} p50 {told['p50_ms']:7.1f} ms  p99 {told['p99_ms']:7.1f} ms", flush=True)
    return told


def _timed(cluster: SimulatedCluster, node: str, action: str) -> float:
    """Milliseconds that an action of the resource agent took."""
    began = time.perf_counter()
    if code := cluster.run_resource_agent(node, action):
        raise SystemExit(f"the resource agent's {action} on {node} ended with {code}")
    return (time.perf_counter() - began) * 1000
