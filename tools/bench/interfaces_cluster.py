"""A cluster of a given size in the AWS emulator, whose fake nodes report on demand."""

from __future__ import annotations

import json
import time
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from eip_arbiter_cli import __version__
from eip_contract.history import Milestone
from eip_contract.report import MAX_REPORT_INTERVAL_MS, RequestProgress, RequestState

from tests.support.cluster_driver import Cluster
from tests.support.invocations import Invocations
from tests.support.local_arbiter import HealthyClusterItems, LocalArbiter
from tests.support.stack_fixtures import enable_overlay_ips
from tools.lab.deployment import CLUSTER_ID, OVERLAY_IP
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.runtime import Invocation
from tools.lab.emulator.world import World

_NODES_PER_ROLE = 8
"""The fallback's policy for 16 nodes and both kinds of IP does not fit into one role."""
_REPORT_INTERVAL_SECONDS = 20
_STEPS = {"stopped": (Milestone.STOPPED,), "started": (Milestone.STARTED, Milestone.SERVING)}
"""The steps of a move that a node reports, by the resource's state. `switchover` waits for them."""


@dataclass(frozen=True)
class Size:
    """The size of an installation. The defaults are the usual size.

    Attributes:
        nodes: The nodes of the measured cluster.
        ips: Its floating IPs. One is an overlay IP, and each follows a service of its own.
        resources: Its Pacemaker resources.
        route_tables: The route tables of its overlay IP.
        history_entries: The entries in its history.
        clusters: The clusters of the stack. The others have two nodes and one Elastic IP.
    """

    nodes: int = 2
    ips: int = 2
    resources: int = 30
    route_tables: int = 3
    history_entries: int = 100
    clusters: int = 10


def _make_unmanaged(world: World) -> None:
    """Prepare for `join`. The first nodes get their role last, so it remains the world's role."""
    nodes = list(world.nodes.items())
    for start in reversed(range(0, len(nodes), _NODES_PER_ROLE)):
        world.nodes = dict(nodes[start : start + _NODES_PER_ROLE])
        world.make_unmanaged(f"role-{start}")
    world.nodes = dict(nodes)


class FakeNodes:
    """The nodes of the measured cluster, which immediately do what the API asks of them.

    Attributes:
        world: The cluster's EC2 resources, which have no tags yet.
        active: The node that runs the service, by followed resource.
        completes_requests: False if a failover request stays pending.
    """

    def __init__(self, aws: AwsEmulator, folder: Path, size: Size) -> None:
        self._aws, self._local, invocations = aws, LocalArbiter(aws), Invocations(aws)
        enable_overlay_ips(aws, self._local)
        # The emulator knows a node's role by the node's name, so the measured cluster comes last.
        self._others: list[Cluster] = []
        for name in (f"other-{number}" for number in range(1, size.clusters)):
            world = World(aws, folder / name, cluster_id=name)
            if self._others:  # The others get copies of the first one's state.
                world.stop_tracking()
            self._others.append(Cluster(aws, world, invocations, self._local))
        self.world = World(
            aws,
            folder / CLUSTER_ID,
            cluster_id=CLUSTER_ID,
            node_names=[f"n{number}" for number in range(1, size.nodes + 1)],
            resources=["eip", *(f"eip{number}" for number in range(2, size.ips))],
            overlays={"vip": OVERLAY_IP},
            tables=size.route_tables,
        )
        self.world.add_internet_route()
        for resource in self.world.addresses:
            self.world.associate("n1", resource)
        _make_unmanaged(self.world)
        self._cluster = Cluster(aws, self.world, invocations, self._local)
        self.active = dict.fromkeys(self.world.resources, "n1")
        self.completes_requests = True
        self._incarnation, self._reported_at, self._moved = 1, 0.0, set[str]()
        aws.subscribe_to_invocations(self._react)

    def start(self) -> None:
        """Register all clusters as healthy. `join` must have tagged the measured cluster."""
        first, *others = self._others
        local, now_ms = self._local, int(1000 * time.time())
        local.now_ms = (
            now_ms - 1000
        )  # Each report advances this clock, and none may be in the future.
        local.settle_on_n1(first)
        fields = {"next_report_within_ms": MAX_REPORT_INTERVAL_MS}
        local.deliver(first.runs("n1", peers=(first.instance("n2"),), **fields))
        local.deliver(first.stands_by("n2", peers=(first.instance("n1"),), **fields))
        items = HealthyClusterItems.from_cluster(first, now_ms)
        for cluster in others:
            items.copy_to(cluster, now_ms)
        self._send("n1", pending_claims=tuple(self.active))
        self.report()
        self.report()  # A node confirms only the peers that have registered before its report.

    def fill_history(self, count: int) -> None:
        """Add older copies of a grant until the history has `count` entries."""
        entries = self._local.fleet.read_history(CLUSTER_ID, count)
        grant = next(entry for entry in entries if entry.kind == "grant")
        for age in range(1, count - len(entries) + 1):
            older = replace(grant, at_ms=grant.at_ms - 60_000 * age)
            self._local.arbiter.store.append_history(older)

    def report(self, except_for: str = "", **changes: Any) -> None:
        """Send a report from each node."""
        for node in self.world.nodes:
            if node != except_for:
                self._send(node, **changes)
        self._reported_at = time.monotonic()

    def keep_reporting(self, except_for: str = "") -> None:
        """Send reports if the last ones could expire during the next command."""
        if time.monotonic() - self._reported_at > _REPORT_INTERVAL_SECONDS:
            self.report(except_for)

    def refresh_all_clusters(self) -> None:
        """Renew a report of each cluster, because the periodic check waits for a silent one."""
        for cluster in (*self._others, self._cluster):
            self._local.now_ms = int(1000 * time.time())
            self._local.wait_while_reporting(cluster, cluster.instance("n1"), 0)

    def replace_real_agent(self) -> None:
        """Make the next reports newer than those of a real agent that has run on a node."""
        self._incarnation = int(time.time()) + 1
        self.report()

    def _send(self, node: str, **changes: Any) -> None:
        world, cluster, resources = self.world, self._cluster, {}
        for name, active in self.active.items():
            state = "started" if active == node else "stopped"
            example = cluster.report(node, state=state, for_ms=60_000, active_on=(active,))
            steps = _STEPS[state] if name in self._moved else ()
            resources[name] = replace(example.resources["eip"], seen_ms_ago=dict.fromkeys(steps, 0))
        held = (each for name, each in world.addresses.items() if world.holder(name) == node)
        report = cluster.report(
            node,
            incarnation=self._incarnation,
            agent_version=__version__,
            next_report_within_ms=MAX_REPORT_INTERVAL_MS,
            peers=tuple(cluster.instance(other) for other in world.nodes if other != node),
            public_ips=tuple(address.public_ip for address in held),
            has_fallback=True,
            **changes,
        )
        self._local.now_ms = int(1000 * time.time())
        self._local.deliver(replace(report, resources=resources), 0)

    def _react(self, invocation: Invocation) -> None:
        """Act on an invocation of the API, before its caller gets the response."""
        if invocation.function != "Api" or invocation.error:
            return
        request, outcome = json.loads(invocation.payload), invocation.result["outcome"]
        if outcome == "accepted" and self.completes_requests:
            resource, target = request["resource"], request["target"]
            previous, self.active[resource] = self.active[resource], target
            self._moved.add(resource)
            self._send(previous)
            self._send(target, pending_claims=(resource,))
            self._send(target, request=RequestProgress(request["request_id"], RequestState.DONE))
            self.report()
        elif (request["action"], outcome) == ("remove-ip", "removed"):
            del self.active["vip"]
            self.report()
