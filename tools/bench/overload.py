"""Claims while ten times as many reports come as the functions can take, and after that.

DynamoDB is slow and the function's concurrency small, so that few reports a second are too many.
The queue, the throttling, the functions and the agents are those of the lab. Other clusters' nodes
report as fast as the arbiter lets each of them.
"""

from __future__ import annotations

import itertools
import json
import math
import statistics
import tempfile
import threading
import time
from dataclasses import replace
from pathlib import Path
from typing import Any, cast

from eip_contract.envelope import build_event_source
from eip_contract.report import DETAIL_TYPE

from tests.support import builders
from tools.bench.ways import SETTLED_SECONDS, _timed
from tools.lab.deployment import Deployment, simulated_deployment
from tools.lab.emulator.world import Node, World
from tools.lab.simulated.cluster import SimulatedCluster

CONCURRENCY, SLOW_SECONDS, TIMES = 2, 0.25, 10
CLUSTERS, PAUSE_SECONDS = 4, 2.0


def overload(seconds: float) -> dict[str, Any]:
    """The longest and the median start of a service before, during and after so long a flood."""
    rate = TIMES * CONCURRENCY / SLOW_SECONDS
    print(f"measuring claims in {seconds:.0f} s of {rate:.0f} reports a second", flush=True)
    with (
        tempfile.TemporaryDirectory(prefix="eip-arbiter-overload-") as folder,
        simulated_deployment(Path(folder)) as site,
    ):
        cluster = cast("SimulatedCluster", site.cluster)
        cluster.wait_until(
            lambda: site.running_on() == [site.world.holder()], "all is well", SETTLED_SECONDS
        )
        (active,) = site.running_on()
        cluster.wait_until(lambda: cluster.node(active).role == "Started", "its start is over")
        cluster.node(active).next_monitor = math.inf
        crowd = Crowd(site, Path(folder))
        told: dict[str, Any] = {"reports_a_second": rate, "seconds": seconds}
        told["before"] = _starts(cluster, active, seconds / 6)
        function = site.aws.functions.get("Arbitration")
        function.spec = replace(function.spec, reserved_concurrency=CONCURRENCY)
        site.aws.faults.set("slow", service="dynamodb", seconds=SLOW_SECONDS)
        crowd.begin(rate)
        told["during"] = _starts(cluster, active, seconds)
        crowd.end()
        site.aws.faults.clear()
        told["after"] = _starts(cluster, active, seconds / 6)
        told["reports_a_second"] = round(crowd.sent / seconds)
        for when in ("before", "during", "after"):
            print(f"  {when:6} {told[when]}")
        return told


class Crowd:
    """Other clusters' nodes, all calm, which report much more often than they should."""

    def __init__(self, site: Deployment, folder: Path) -> None:
        self._aws, self.sent = site.aws, 0
        self._over = threading.Event()
        self._threads: list[threading.Thread] = []
        self._nodes = [
            (name, node, number)
            for name in (f"crowd{number}" for number in range(CLUSTERS))
            for number, node in enumerate(_nodes(site, folder / name, name), start=1)
        ]

    def begin(self, rate: float) -> None:
        """So many reports a second, of all together."""
        for cluster_id, node, number in self._nodes:
            each = rate / len(self._nodes)
            thread = threading.Thread(
                target=self._report, args=(cluster_id, node, number, each), daemon=True
            )
            self._threads.append(thread)
            thread.start()

    def end(self) -> None:
        """They are calm again."""
        self._over.set()
        for thread in self._threads:
            thread.join()

    def _report(self, cluster_id: str, node: Node, number: int, rate: float) -> None:
        client = self._aws.client("events", node.principal)
        source = build_event_source("aws", self._aws.region, self._aws.account_id, node.instance_id)
        began = time.monotonic()
        for seq in itertools.count():
            if self._over.wait(max(0.0, began + seq / rate - time.monotonic())):
                return
            report = replace(
                builders.node_report(number),
                seq=seq,
                cluster_id=cluster_id,
                instance_id=node.instance_id,
            )
            entry = {
                "EventBusName": self._aws.outputs["BusName"],
                "Source": source,
                "DetailType": DETAIL_TYPE,
                "Detail": json.dumps(report.to_detail()),
            }
            client.put_events(Entries=[entry])
            self.sent += 1


def _nodes(site: Deployment, folder: Path, cluster_id: str) -> list[Node]:
    """Two instances of another cluster; who signs a call is known by the node's name alone."""
    names = [f"{cluster_id}-n{number}" for number in (1, 2)]
    world = World(site.aws, folder, cluster_id=cluster_id, node_names=names)
    return list(world.nodes.values())


def _starts(cluster: SimulatedCluster, node: str, seconds: float) -> dict[str, Any]:
    ends_at, claims = time.monotonic() + seconds, list[float]()
    while time.monotonic() < ends_at:
        _timed(cluster, node, "stop")
        claims.append(_timed(cluster, node, "start") / 1000)
        time.sleep(PAUSE_SECONDS)
    return {
        "starts": len(claims),
        "median_s": round(statistics.median(claims), 2),
        "longest_s": round(max(claims), 2),
    }
