"""Tests that `RealCluster` forms a working cluster and that its faults have the intended effect."""

from __future__ import annotations

import socketserver
import subprocess
import threading
import time
from typing import TYPE_CHECKING

import pytest

from tests import ROOT
from tools.lab.cluster import network
from tools.lab.cluster.real import RealCluster

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = [pytest.mark.real_cluster, pytest.mark.nightly]

UNPRIVILEGED = 990
CREATE_RESOURCE = "resource create eip ocf:heartbeat:Dummy op monitor interval=10s"
CONNECT_SCRIPT = (
    "import socket,sys\n"
    "try: socket.create_connection(('10.78.0.254', 8080), 1).recv(1); print('open')\n"
    "except OSError as e: print(type(e).__name__)"
)


def wait_for_single_instance(machines: RealCluster) -> None:
    machines.wait_until(lambda: len(machines.started_on("eip")) == 1, "eip runs on one node")


def repair(machines: RealCluster) -> None:
    """Clear all faults, restart stopped nodes, and wait until all nodes are online."""
    for name in machines.nodes:
        machines.restore_aws(name)
        if name not in machines.powered_nodes:
            machines.power_on(name)
        machines.thaw(name)
    machines.heal()
    for name in machines.nodes:
        # Linux truncates the process name pacemaker-controld to 15 characters.
        if not all(map(machines.node(name).pids, ("corosync", "pacemaker-contr"))):
            machines.restart_cluster_stack(name)
    machines.wait_online()


@pytest.fixture(scope="module")
def machines() -> Iterator[RealCluster]:
    machines = RealCluster(2)
    machines.boot_all()
    machines.pcs("n1", *CREATE_RESOURCE.split())
    wait_for_single_instance(machines)
    yield machines
    machines.tear_down()


@pytest.fixture(autouse=True)
def _repair_cluster(machines: RealCluster) -> Iterator[None]:
    """Repair the cluster after each test, so that one failure does not cause others."""
    yield
    repair(machines)
    machines.shell("n1", "crm_resource --cleanup --resource eip")
    wait_for_single_instance(machines)


def test_two_nodes_form_one_quorate_cluster(machines: RealCluster) -> None:
    for node in machines.nodes:
        view = machines.view(node)
        assert view is not None
        assert view.online == ("n1", "n2")
        assert view.with_quorum


def test_resource_runs_on_both_nodes_in_a_partition_and_on_one_afterward(
    machines: RealCluster,
) -> None:
    machines.partition("n1")
    machines.wait_started("eip", "n1", "n2")
    views = [machines.view(node) for node in machines.nodes]
    assert all(view is not None and view.with_quorum for view in views), "both have quorum"
    machines.heal()
    machines.wait_online()
    wait_for_single_instance(machines)


def test_partition_persists_across_a_reboot(machines: RealCluster) -> None:
    machines.partition("n2")
    machines.power_off("n2")
    machines.power_on("n2")

    def is_alone() -> bool:
        view = machines.view("n2")
        return view is not None and view.dc == "n2" and view.online == ("n2",)

    machines.wait_until(is_alone, "n2 sees only itself")
    machines.heal()
    machines.wait_online()


def test_corosync_crash_leaves_the_resource_running_while_the_peer_starts_it(
    machines: RealCluster,
) -> None:
    (active,) = machines.started_on("eip")
    (standby,) = set(machines.nodes) - {active}
    state_file = machines.node(active).path("/run/resource-agents/Dummy-eip.state")
    machines.kill_corosync(active)
    machines.wait_started("eip", standby)
    assert state_file.exists(), "the resource must still be running"
    machines.restart_cluster_stack(active)
    machines.wait_online()
    wait_for_single_instance(machines)


def test_agent_detects_whether_corosync_is_running(machines: RealCluster) -> None:
    script = "from eip_agent.pacemaker.corosync import is_stopped as check; print(check())"

    def run_check() -> str:
        source = {"PYTHONPATH": f"{ROOT}/node_agent/src:{ROOT}/layers/contract/python"}
        return machines.run("n2", ["python3", "-c", script], env=source).stdout.strip()

    assert run_check() == "False"
    machines.kill_corosync("n2")
    assert run_check() == "True"
    repair(machines)
    assert run_check() == "False"


def test_frozen_node_drops_out_and_rejoins_with_its_processes_intact(machines: RealCluster) -> None:
    sleeper = machines.spawn("n1", ["sleep", "600"], log="sleeper")
    machines.freeze("n1")
    assert machines.node("n1").pids("corosync"), "a frozen process must still exist"

    def is_alone() -> bool:
        view = machines.view("n2")
        return view is not None and view.online == ("n2",)

    machines.wait_until(is_alone, "n2 sees only itself")
    machines.thaw("n1")
    machines.wait_online()
    assert sleeper.is_running
    sleeper.stop()
    assert sleeper.exit_code is not None


def test_command_on_a_frozen_node_finishes_after_the_thaw(
    machines: RealCluster,
) -> None:
    outputs: list[str] = []
    script = ["sh", "-c", "sleep 0.3; echo done"]
    command = threading.Thread(target=lambda: outputs.append(machines.run("n1", script).stdout))
    command.start()
    time.sleep(0.1)
    machines.freeze("n1")
    command.join(0.5)
    assert not outputs
    machines.thaw("n1")
    command.join(5)
    assert outputs == ["done\n"]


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
def test_each_aws_block_mode_causes_the_expected_connection_error(machines: RealCluster) -> None:
    def try_to_connect() -> str:
        return machines.run("n1", ["python3", "-c", CONNECT_SCRIPT]).stdout.strip()

    assert try_to_connect() == "open"
    machines.block_aws("n1", "refuse")
    assert try_to_connect() == "ConnectionRefusedError"
    machines.block_aws("n1", "blackhole")
    assert try_to_connect() == "TimeoutError"
    machines.restore_aws("n1")
    machines.wait_until(lambda: try_to_connect() == "open", "AWS is reachable")


def test_node_powers_off_after_a_command_has_timed_out(machines: RealCluster) -> None:
    with pytest.raises(subprocess.TimeoutExpired):
        machines.run("n2", ["sleep", "600"], seconds=0.5)
    machines.power_off("n2")
    assert not machines.node("n2").is_powered_on
    machines.power_on("n2")


def test_install_writes_only_to_the_disks_of_the_nodes(machines: RealCluster) -> None:
    path = "/usr/lib/ocf/resource.d/lab/greeter"
    machines.install(path, '#!/bin/sh\necho "$GREETING"\n', mode=0o755)
    for node in machines.nodes:
        assert machines.run(node, [path], env={"GREETING": "x"}).stdout == "x\n"
    assert not machines.node("n1").disk.joinpath("etc/eip-arbiter").exists()
    with pytest.raises(ValueError, match="own disk"):
        machines.install("/opt/elsewhere", "")


def test_unprivileged_member_of_haclient_can_query_pacemaker(machines: RealCluster) -> None:
    result = machines.run("n1", ["sh", "-c", "id; crm_mon -1 --output-as=xml"], user=UNPRIVILEGED)
    assert f"uid={UNPRIVILEGED} gid=" in result.stdout
    assert "(haclient)" in result.stdout
    assert 'role="Started"' in result.stdout
