"""An overlay address on a real cluster: clients in three subnets reach it by their routes."""

from __future__ import annotations

import contextlib
import sys
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pytest

from tests.e2e.cluster.cli import run_cli_json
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
SPLIT_SECONDS = 20.0


@dataclass(frozen=True)
class Overlaid:
    """A cluster whose service has an overlay address, and a client for each route table."""

    place: Environment
    clients: Clients

    @property
    def cluster(self) -> RealCluster:
        return self.place.cluster

    @property
    def aws(self) -> AwsEmulator:
        return self.place.aws

    @property
    def world(self) -> World:
        return self.place.world

    @property
    def tables(self) -> tuple[str, ...]:
        return self.world.overlays["vip"].tables

    def answered(self) -> set[str]:
        """Who answers the clients: one name where all reach the same node."""
        return set(self.clients.fetch(OVERLAY_IP, PORT).values())

    def address(self) -> dict[str, Any]:
        """What the arbiter's `status` says of it."""
        (address,) = get_status(self.aws)["addresses"]
        found: dict[str, Any] = address
        return found

    def serves(self, node: str, seconds: float = 60.0) -> None:
        """Waits until all clients reach this node, and the arbiter has settled it there."""

        def so() -> bool:
            address = self.address()
            settled = (address["active_node"], address["phase"]) == (node, "settled")
            return settled and self.answered() == {node}

        self.cluster.wait_until(so, f"all clients reach {node}, and the arbiter says so", seconds)
        assert set(self.world.route_targets("vip").values()) == {node}

    def calls_that_moved(self, since: float) -> Counter[str]:
        """How often the route of each table was led elsewhere."""
        reroutes = self.aws.journal.reroutes(since=since)
        return Counter(e.table_id for e in reroutes if e.from_interface != e.to_interface)


def _page(cluster: RealCluster, name: str) -> None:
    argv = [sys.executable, str(page.__file__), name, "0.0.0.0", str(PORT)]  # noqa: S104 - in a node
    cluster.spawn(name, argv, log="overlay.log")


@pytest.fixture(scope="module")
def overlaid() -> Iterator[Overlaid]:
    with real_cluster(resources=(), overlays={"vip": OVERLAY_IP}) as place:
        cluster, nodes = place.cluster, place.world.nodes
        numbers = {nodes[name].interface_id: cluster.node(name).number for name in cluster.nodes}
        clients = Clients(place.world.overlays["vip"].tables, numbers, place.aws.journal)
        try:
            for name in cluster.nodes:
                _page(cluster, name)
            place.at_boot.append(_page)
            install(place)
            yield Overlaid(place, clients)
        finally:
            clients.close()


@pytest.fixture
def active(overlaid: Overlaid) -> Iterator[str]:
    """The node that serves, once all is well; all faults end with the test."""
    cluster, serving = overlaid.cluster, list[str]()
    cluster.wait_online()

    def calm() -> bool:
        serving[:] = cluster.started_on("vip-local")
        return len(serving) == 1 and EipArbiter().is_steady(overlaid.place)

    cluster.wait_until(calm, "one node serves, and all is well", 120)
    overlaid.serves(serving[0])
    yield serving[0]
    overlaid.aws.faults.clear()


@contextlib.contextmanager
def without_power(overlaid: Overlaid, node: str) -> Iterator[None]:
    overlaid.cluster.power_off(node)
    try:
        yield
    finally:
        overlaid.aws.faults.clear()
        overlaid.cluster.power_on(node)


def other_than(overlaid: Overlaid, node: str) -> str:
    return next(name for name in overlaid.cluster.nodes if name != node)


def test_a_planned_stop_takes_every_table_along(overlaid: Overlaid, active: str) -> None:
    standby, began = other_than(overlaid, active), overlaid.aws.journal.now()
    overlaid.cluster.stop(active)
    overlaid.serves(standby)
    assert overlaid.calls_that_moved(began) == dict.fromkeys(overlaid.tables, 1)
    overlaid.cluster.start(active)


def test_a_power_loss_does_as_well(overlaid: Overlaid, active: str) -> None:
    standby = other_than(overlaid, active)
    with without_power(overlaid, active):
        overlaid.serves(standby)


def is_stopped_after_failed_start(cluster: RealCluster, node: str) -> bool:
    """Return True if `vip` failed to start on the node, and Pacemaker has since stopped it."""
    view = cluster.view(node)
    if view is None or (vip := view.resource("vip")) is None:
        return False
    has_failed = any((f.operation, f.node) == ("vip_start_0", node) for f in view.failures)
    return has_failed and node not in vip.running_on


@pytest.mark.parametrize("seconds", [0.0, SPLIT_SECONDS])
def test_a_partition_and_its_heal_move_and_restart_nothing(
    overlaid: Overlaid, active: str, seconds: float
) -> None:
    """The partition heals `seconds` after Pacemaker has stopped the refused resource.

    If the partition heals before that stop, Pacemaker finds `vip` active on multiple nodes and
    failed, and stops the rest of the group on the active node. `docs/nodes.md` states this limit.
    """
    cluster, standby = overlaid.cluster, other_than(overlaid, active)
    time.sleep(LINK_SETTLE_SECONDS)
    log = cluster.node(active).disk / "var/log/pacemaker/pacemaker.log"
    operations, began = PacemakerLogs({active: log}), overlaid.aws.journal.now()
    operations.read_new_operations("vip-local")
    cluster.partition(active)
    try:
        # `split_brain` can be true before the standby node has received the refusal.
        cluster.wait_until(lambda: overlaid.address()["split_brain"], f"{standby} claims the IP")
        cluster.wait_until(
            lambda: is_stopped_after_failed_start(cluster, standby),
            f"Pacemaker stops vip on {standby} after the refused start",
        )
        time.sleep(seconds)
        assert overlaid.answered() == {active}
    finally:
        cluster.heal()
    cluster.wait_online()
    # Pacemaker schedules its actions after the nodes are online, so a restart could still follow.
    cluster.wait_until(
        lambda: EipArbiter().is_steady(overlaid.place), "the failure is cleared", 120
    )
    overlaid.serves(active)
    assert overlaid.aws.journal.reroutes(since=began) == []
    # What comes after the address in its group is what clients talk to.
    assert operations.read_new_operations("vip-local") == []


def test_a_table_that_is_refused_is_the_only_one_that_is_tried_again(
    overlaid: Overlaid, active: str
) -> None:
    standby, began = other_than(overlaid, active), overlaid.aws.journal.now()
    refused, *others = overlaid.tables
    fault = overlaid.aws.faults.set(
        "error", service="ec2", operation="ReplaceRoute", resource=refused, **DENIED
    )
    with without_power(overlaid, active):
        overlaid.cluster.wait_until(lambda: fault.hits >= 3, "it is tried again and again")
        assert overlaid.world.route_targets("vip") == {
            refused: active,
            **dict.fromkeys(others, standby),
        }
        assert overlaid.address()["phase"] == "moving", "while one table leads elsewhere"
        fault.clear()
        overlaid.serves(standby)
        assert overlaid.calls_that_moved(began) == dict.fromkeys(overlaid.tables, 1)


def test_an_api_that_refuses_all_moves_nothing_until_it_is_back(
    overlaid: Overlaid, active: str
) -> None:
    standby = other_than(overlaid, active)
    fault = overlaid.aws.faults.set("error", service="ec2", operation="ReplaceRoute", **DENIED)
    with without_power(overlaid, active):
        overlaid.cluster.wait_until(lambda: fault.hits > len(overlaid.tables), "it is tried again")
        assert set(overlaid.world.route_targets("vip").values()) == {active}
        assert overlaid.address()["phase"] == "moving"
        fault.clear()
        overlaid.serves(standby)


def test_a_route_that_a_person_changed_is_put_back_by_the_watch(
    overlaid: Overlaid, active: str
) -> None:
    astray, *_ = overlaid.tables
    overlaid.aws.client("ec2", "operator").replace_route(
        RouteTableId=astray,
        DestinationCidrBlock=overlaid.world.overlays["vip"].destination,
        NetworkInterfaceId=overlaid.world.nodes[other_than(overlaid, active)].interface_id,
    )
    overlaid.cluster.wait_until(
        lambda: overlaid.clients.fetch(OVERLAY_IP, PORT)[astray] == "", "its client reaches nobody"
    )
    term = overlaid.address()["term"]
    _age_the_last_move(overlaid.aws)

    def watched() -> bool:
        overlaid.aws.invoke("Reconciler", {})
        return set(overlaid.world.route_targets("vip").values()) == {active}

    overlaid.cluster.wait_until(watched, "the reconciler puts it back")
    overlaid.serves(active)
    assert overlaid.address()["term"] == term, "the node kept it throughout"


def _age_the_last_move(aws: AwsEmulator) -> None:
    """As if it had been two minutes ago: the reconciler does not judge what is younger than one."""
    aws.client("dynamodb", "lab").update_item(
        TableName=aws.outputs["TableName"],
        Key={"pk": {"S": f"cluster#{CLUSTER_ID}"}, "sk": {"S": "state"}},
        UpdateExpression="SET a.vip.ch = a.vip.ch - :ms",
        ExpressionAttributeValues={":ms": {"N": "120000"}},
    )


def test_a_switchover_takes_every_table_along(overlaid: Overlaid, active: str) -> None:
    standby = other_than(overlaid, active)
    order = ("--to", standby, "--yes", "--wait")
    status, ended = run_cli_json(overlaid.aws, "switchover", CLUSTER_ID, *order)
    assert (status, ended["outcome"]) == (0, "moved"), ended
    overlaid.serves(standby)


def test_a_forced_failover_takes_every_table_along_and_pacemaker_follows(
    overlaid: Overlaid, active: str
) -> None:
    standby = other_than(overlaid, active)
    order = ("--to", standby, "--force", "--yes", "--wait")
    status, ended = run_cli_json(overlaid.aws, "failover", CLUSTER_ID, *order)
    assert (status, ended["outcome"]) == (0, "moved"), ended
    overlaid.serves(standby)
    overlaid.cluster.wait_started("vip-local", standby)
