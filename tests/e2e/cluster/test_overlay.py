"""Tests an overlay IP on a real cluster, with clients behind three route tables."""

from __future__ import annotations

import contextlib
import sys
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pytest

from tests.e2e.cluster.helpers import get_peer, is_stopped_after_failed_start, run_cli_json
from tools.lab.cluster import page
from tools.lab.cluster.clients import Clients
from tools.lab.cluster.real import RealCluster
from tools.lab.deployment import CLUSTER_ID, OVERLAY_IP, get_status
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.world import World
from tools.lab.environment import LINK_SETTLE_SECONDS, Environment, install, real_cluster
from tools.lab.random_faults.pacemaker_log import PacemakerLogs
from tools.lab.solutions import EipArbiter

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(300)]

PORT = 8080
DENIED: dict[str, Any] = {"code": "UnauthorizedOperation", "status": 403}
PARTITION_SECONDS = 20.0


@dataclass(frozen=True)
class OverlayCluster:
    """A cluster whose service has an overlay IP, and one client for each route table."""

    env: Environment
    clients: Clients

    @property
    def cluster(self) -> RealCluster:
        return self.env.cluster

    @property
    def aws(self) -> AwsEmulator:
        return self.env.aws

    @property
    def world(self) -> World:
        return self.env.world

    @property
    def tables(self) -> tuple[str, ...]:
        return self.world.overlays["vip"].tables

    def find_responders(self) -> set[str]:
        """Return the nodes that respond to the clients. A failed request appears as ""."""
        return set(self.clients.fetch(OVERLAY_IP, PORT).values())

    def get_ip_status(self) -> dict[str, Any]:
        """Return the overlay IP's entry in the arbiter's status."""
        (address,) = get_status(self.aws)["addresses"]
        entry: dict[str, Any] = address
        return entry

    def wait_until_serving(self, node: str, seconds: float = 60.0) -> None:
        """Wait until all clients reach this node and the arbiter has completed the move."""

        def is_move_complete() -> bool:
            address = self.get_ip_status()
            settled = (address["active_node"], address["phase"]) == (node, "settled")
            return settled and self.find_responders() == {node}

        self.cluster.wait_until(
            is_move_complete, f"all clients reach {node} and the move is complete", seconds
        )
        assert set(self.world.route_targets("vip").values()) == {node}

    def count_route_changes(self, since: float) -> Counter[str]:
        """Return the number of times that the route's target changed in each table."""
        reroutes = self.aws.journal.reroutes(since=since)
        return Counter(e.table_id for e in reroutes if e.from_interface != e.to_interface)


def _start_web_server(cluster: RealCluster, name: str) -> None:
    argv = [sys.executable, str(page.__file__), name, "0.0.0.0", str(PORT)]  # noqa: S104 - in a node
    cluster.spawn(name, argv, log="overlay.log")


@pytest.fixture(scope="module")
def overlay() -> Iterator[OverlayCluster]:
    with real_cluster(resources=(), overlays={"vip": OVERLAY_IP}) as env:
        cluster, nodes = env.cluster, env.world.nodes
        numbers = {nodes[name].interface_id: cluster.node(name).number for name in cluster.nodes}
        clients = Clients(env.world.overlays["vip"].tables, numbers, env.aws.journal)
        try:
            for name in cluster.nodes:
                _start_web_server(cluster, name)
            env.at_boot.append(_start_web_server)
            install(env)
            yield OverlayCluster(env, clients)
        finally:
            clients.close()


@pytest.fixture
def active(overlay: OverlayCluster) -> Iterator[str]:
    """Yield the active node once the cluster is steady. Clear all AWS faults after the test."""
    cluster, serving = overlay.cluster, list[str]()
    cluster.wait_online()

    def is_steady() -> bool:
        serving[:] = cluster.started_on("vip-local")
        return len(serving) == 1 and EipArbiter().is_steady(overlay.env)

    cluster.wait_until(is_steady, "the cluster is steady", 120)
    overlay.wait_until_serving(serving[0])
    yield serving[0]
    overlay.aws.faults.clear()


@contextlib.contextmanager
def powered_off(overlay: OverlayCluster, node: str) -> Iterator[None]:
    overlay.cluster.power_off(node)
    try:
        yield
    finally:
        overlay.aws.faults.clear()
        overlay.cluster.power_on(node)


def test_planned_stop_moves_each_route_once(overlay: OverlayCluster, active: str) -> None:
    standby, started_at = get_peer(active), overlay.aws.journal.now()
    overlay.cluster.stop(active)
    overlay.wait_until_serving(standby)
    assert overlay.count_route_changes(started_at) == dict.fromkeys(overlay.tables, 1)
    overlay.cluster.start(active)


def test_power_loss_moves_all_routes(overlay: OverlayCluster, active: str) -> None:
    standby = get_peer(active)
    with powered_off(overlay, active):
        overlay.wait_until_serving(standby)


@pytest.mark.parametrize("seconds", [0.0, PARTITION_SECONDS])
def test_partition_and_recovery_cause_no_move_or_restart(
    overlay: OverlayCluster, active: str, seconds: float
) -> None:
    """The partition heals `seconds` after Pacemaker has stopped the refused resource.

    If the partition heals before that stop, Pacemaker finds `vip` active on multiple nodes and
    failed, and stops the rest of the group on the active node. `docs/nodes.md` states this limit.
    """
    cluster, standby = overlay.cluster, get_peer(active)
    time.sleep(LINK_SETTLE_SECONDS)
    log = cluster.node(active).disk / "var/log/pacemaker/pacemaker.log"
    operations, started_at = PacemakerLogs({active: log}), overlay.aws.journal.now()
    operations.read_new_operations("vip-local")
    cluster.partition(active)
    try:
        # `split_brain` can be true before the standby node has received the refusal.
        cluster.wait_until(
            lambda: overlay.get_ip_status()["split_brain"], f"{standby} claims the IP"
        )
        cluster.wait_until(
            lambda: is_stopped_after_failed_start(cluster, "vip", standby),
            f"Pacemaker stops vip on {standby} after the refused start",
        )
        time.sleep(seconds)
        assert overlay.find_responders() == {active}
    finally:
        cluster.heal()
    cluster.wait_online()
    # Pacemaker schedules its actions after the nodes are online, so a restart could still follow.
    cluster.wait_until(lambda: EipArbiter().is_steady(overlay.env), "the failure is cleared", 120)
    overlay.wait_until_serving(active)
    assert overlay.aws.journal.reroutes(since=started_at) == []
    # The later members of the group serve the clients, so they must not have restarted.
    assert operations.read_new_operations("vip-local") == []


def test_only_the_route_that_ec2_denied_is_retried(overlay: OverlayCluster, active: str) -> None:
    standby, started_at = get_peer(active), overlay.aws.journal.now()
    refused, *others = overlay.tables
    fault = overlay.aws.faults.set(
        "error", service="ec2", operation="ReplaceRoute", resource=refused, **DENIED
    )
    with powered_off(overlay, active):
        overlay.cluster.wait_until(lambda: fault.hits >= 3, "the arbiter retries twice")
        assert overlay.world.route_targets("vip") == {
            refused: active,
            **dict.fromkeys(others, standby),
        }
        assert overlay.get_ip_status()["phase"] == "moving", "one route has not moved yet"
        fault.clear()
        overlay.wait_until_serving(standby)
        assert overlay.count_route_changes(started_at) == dict.fromkeys(overlay.tables, 1)


def test_routes_move_once_ec2_stops_denying_all_changes(
    overlay: OverlayCluster, active: str
) -> None:
    standby = get_peer(active)
    fault = overlay.aws.faults.set("error", service="ec2", operation="ReplaceRoute", **DENIED)
    with powered_off(overlay, active):
        overlay.cluster.wait_until(lambda: fault.hits > len(overlay.tables), "the arbiter retries")
        assert set(overlay.world.route_targets("vip").values()) == {active}
        assert overlay.get_ip_status()["phase"] == "moving"
        fault.clear()
        overlay.wait_until_serving(standby)


def test_reconciler_restores_a_manually_changed_route(overlay: OverlayCluster, active: str) -> None:
    changed_table, *_ = overlay.tables
    overlay.aws.client("ec2", "operator").replace_route(
        RouteTableId=changed_table,
        DestinationCidrBlock=overlay.world.overlays["vip"].destination,
        NetworkInterfaceId=overlay.world.nodes[get_peer(active)].interface_id,
    )
    overlay.cluster.wait_until(
        lambda: overlay.clients.fetch(OVERLAY_IP, PORT)[changed_table] == "",
        "the client loses service",
    )
    term = overlay.get_ip_status()["term"]
    _backdate_last_move(overlay.aws)

    def reconcile_and_check() -> bool:
        overlay.aws.invoke("Reconciler", {})
        return set(overlay.world.route_targets("vip").values()) == {active}

    overlay.cluster.wait_until(reconcile_and_check, "the reconciler restores the route")
    overlay.wait_until_serving(active)
    assert overlay.get_ip_status()["term"] == term, "the repair must not be a new grant"


def _backdate_last_move(aws: AwsEmulator) -> None:
    """Backdate the last move by two minutes. The reconciler ignores moves from the last minute."""
    aws.client("dynamodb", "lab").update_item(
        TableName=aws.outputs["TableName"],
        Key={"pk": {"S": f"cluster#{CLUSTER_ID}"}, "sk": {"S": "state"}},
        UpdateExpression="SET a.vip.ch = a.vip.ch - :ms",
        ExpressionAttributeValues={":ms": {"N": "120000"}},
    )


def test_switchover_moves_all_routes(overlay: OverlayCluster, active: str) -> None:
    standby = get_peer(active)
    # The routes move before the active node reports its start, which a switchover requires.
    dry_run = {"action": "switchover", "cluster": CLUSTER_ID, "target": standby, "dry_run": True}
    overlay.cluster.wait_until(
        lambda: overlay.aws.invoke("Api", dry_run).result["outcome"] == "would-move",
        "both nodes are ready for a switchover",
        120,
    )
    options = ("--to", standby, "--yes", "--wait")
    exit_code, result = run_cli_json(overlay.aws, "switchover", CLUSTER_ID, *options)
    assert (exit_code, result["outcome"]) == (0, "moved"), result
    overlay.wait_until_serving(standby)


def test_forced_failover_moves_all_routes_and_pacemaker_follows(
    overlay: OverlayCluster, active: str
) -> None:
    standby = get_peer(active)
    options = ("--to", standby, "--force", "--yes", "--wait")
    exit_code, result = run_cli_json(overlay.aws, "failover", CLUSTER_ID, *options)
    assert (exit_code, result["outcome"]) == (0, "moved"), result
    overlay.wait_until_serving(standby)
    overlay.cluster.wait_started("vip-local", standby)
