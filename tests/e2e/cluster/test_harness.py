"""Tests that `RealCluster` forms a working cluster and that its faults have the intended effect."""

from __future__ import annotations

import socketserver
import threading
import time
from typing import TYPE_CHECKING

import pytest

from tests import ROOT
from tests.e2e.cluster.helpers import get_active_and_standby, read_cib, wait_until_running
from tools.lab.cluster import network, page
from tools.lab.cluster.real import RealCluster

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = pytest.mark.real_cluster

UNPRIVILEGED = 990
CREATE_RESOURCE = "resource create eip ocf:heartbeat:Dummy op monitor interval=10s"
CONNECT_SCRIPT = (
    "import socket,sys\n"
    "try: socket.create_connection(('10.78.0.254', 8080), 1).recv(1); print('open')\n"
    "except OSError as e: print(type(e).__name__)"
)


@pytest.fixture(scope="module")
def cluster() -> Iterator[RealCluster]:
    cluster = RealCluster(2, at_boot=page.serve)
    cluster.boot_all()
    cluster.pcs("n1", *CREATE_RESOURCE.split())
    wait_until_running(cluster, "eip", seconds=30)
    yield cluster
    cluster.tear_down()


@pytest.fixture(autouse=True)
def _repair_cluster(cluster: RealCluster) -> Iterator[None]:
    """Repair the cluster after each test, so that one failure does not cause others."""
    yield
    cluster.repair()
    cluster.clean_up("eip")
    wait_until_running(cluster, "eip", seconds=30)


def test_two_nodes_form_one_quorate_cluster(cluster: RealCluster) -> None:
    for node in cluster.nodes:
        view = cluster.view(node)
        assert view is not None
        assert view.online == ("n1", "n2")
        assert view.with_quorum


def test_resource_runs_on_both_nodes_in_a_partition_and_on_one_afterward(
    cluster: RealCluster,
) -> None:
    cluster.partition("n1")
    cluster.wait_started("eip", "n1", "n2")
    views = [cluster.view(node) for node in cluster.nodes]
    assert all(view is not None and view.with_quorum for view in views), "both have quorum"
    cluster.heal()
    cluster.wait_online()
    wait_until_running(cluster, "eip", seconds=30)


def test_partition_persists_across_a_reboot(cluster: RealCluster) -> None:
    cluster.partition("n2")
    cluster.power_off("n2")
    cluster.power_on("n2")

    def is_alone() -> bool:
        view = cluster.view("n2")
        return view is not None and view.dc == "n2" and view.online == ("n2",)

    cluster.wait_until(is_alone, "n2 sees only itself")
    cluster.heal()
    cluster.wait_online()


def test_corosync_crash_leaves_the_resource_running_while_the_peer_starts_it(
    cluster: RealCluster,
) -> None:
    active, standby = get_active_and_standby(cluster)
    state_file = cluster.node(active).path("/run/resource-agents/Dummy-eip.state")
    cluster.kill_corosync(active)
    cluster.wait_started("eip", standby)
    assert state_file.exists(), "the resource must still be running"
    cluster.restart_cluster_stack(active)
    cluster.wait_online()
    wait_until_running(cluster, "eip", seconds=30)


def test_agent_detects_whether_corosync_is_running(cluster: RealCluster) -> None:
    script = "from eip_agent.pacemaker.corosync import is_corosync_stopped as check; print(check())"

    def run_check() -> str:
        source = {"PYTHONPATH": f"{ROOT}/node_agent/src:{ROOT}/layers/contract/src"}
        return cluster.run("n2", ["python3", "-c", script], env=source).stdout.strip()

    assert run_check() == "False"
    cluster.kill_corosync("n2")
    assert run_check() == "True"
    cluster.repair()
    assert run_check() == "False"


def test_frozen_node_drops_out_and_rejoins_with_its_processes_intact(cluster: RealCluster) -> None:
    sleeper = cluster.spawn("n1", ["sleep", "600"], log="sleeper")
    cluster.freeze("n1")
    assert cluster.node("n1").pids("corosync"), "a frozen process must still exist"

    def is_alone() -> bool:
        view = cluster.view("n2")
        return view is not None and view.online == ("n2",)

    cluster.wait_until(is_alone, "n2 sees only itself")
    cluster.thaw("n1")
    cluster.wait_online()
    assert sleeper.is_running
    sleeper.stop()
    assert sleeper.exit_code is not None


def test_command_on_a_frozen_node_finishes_after_the_thaw(
    cluster: RealCluster,
) -> None:
    outputs: list[str] = []
    script = ["sh", "-c", "sleep 0.3; echo done"]
    command = threading.Thread(target=lambda: outputs.append(cluster.run("n1", script).stdout))
    command.start()
    time.sleep(0.1)
    cluster.freeze("n1")
    command.join(0.5)
    assert not outputs
    cluster.thaw("n1")
    command.join(5)
    assert outputs == ["done\n"]


def test_move_resource_leaves_no_constraint(cluster: RealCluster) -> None:
    _, standby = get_active_and_standby(cluster)
    cluster.move_resource("eip", standby)
    assert cluster.started_on("eip") == (standby,)
    assert "cli-" not in read_cib(cluster, "constraints")


class Greeter(socketserver.BaseRequestHandler):
    """A stand-in for AWS that sends one byte to each client."""

    def handle(self) -> None:
        self.request.sendall(b"!")


@pytest.fixture
def aws() -> Iterator[None]:
    with socketserver.ThreadingTCPServer((network.AWS_ADDRESS, 8080), Greeter) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        yield
        server.shutdown()
        thread.join()


@pytest.mark.usefixtures("aws")
def test_each_aws_block_mode_causes_the_expected_connection_error(cluster: RealCluster) -> None:
    def try_to_connect() -> str:
        return cluster.run("n1", ["python3", "-c", CONNECT_SCRIPT]).stdout.strip()

    address = cluster.address("n1")
    assert try_to_connect() == "open"
    cluster.block_aws("n1", "refuse")
    assert try_to_connect() == "ConnectionRefusedError"
    assert page.fetch(address) == "n1", "clients must still reach the node"
    cluster.block_aws("n1", "blackhole")
    assert try_to_connect() == "TimeoutError"
    assert page.fetch(address) == "n1", "clients must still reach the node"
    cluster.block_aws("n1", "unreachable")
    assert try_to_connect() != "open"
    assert page.fetch(address) is None
    cluster.restore_aws("n1")
    cluster.wait_until(lambda: try_to_connect() == "open", "AWS is reachable")


def test_install_writes_only_to_the_disks_of_the_nodes(cluster: RealCluster) -> None:
    path = "/usr/lib/ocf/resource.d/eip-arbiter/eip"
    cluster.install(path, '#!/bin/sh\necho "$GREETING"\n', mode=0o755)
    for node in cluster.nodes:
        assert cluster.run(node, [path], env={"GREETING": "x"}).stdout == "x\n"
    assert not cluster.node("n1").disk.joinpath("etc/eip-arbiter").exists()
    with pytest.raises(ValueError, match="own disk"):
        cluster.install("/opt/elsewhere", "")


def test_unprivileged_member_of_haclient_can_query_pacemaker(cluster: RealCluster) -> None:
    result = cluster.run("n1", ["sh", "-c", "id; crm_mon -1 --output-as=xml"], user=UNPRIVILEGED)
    assert f"uid={UNPRIVILEGED} gid=" in result.stdout
    assert "(haclient)" in result.stdout
    assert 'role="Started"' in result.stdout
