"""Runs the commands of the drill in docs/operations.md, on healthy and on broken clusters."""

from __future__ import annotations

import re

import pytest

from tests.cluster.harness.cluster import Cluster
from tests.cluster.harness.procedures import Procedure
from tests.cluster.harness.scenario import ONE_MOVE, scenario
from tests.docs.pages import read_blocks
from tests.support.real_cluster.emails import NGINX_CONFIG
from tests.support.real_cluster.tutorial import open_terminal
from tools.lab.cluster.protocol import ClusterError
from tools.lab.deployment import CLUSTER_ID


class Drill:
    """One direction of the drill, from the active node to the standby node."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster, self._terminal = cluster, open_terminal(cluster)
        names = {"n1": cluster.active, "n2": cluster.standby}
        instance_id = cluster.world.nodes[cluster.active].instance_id
        self._switch_over, self._check, self._fence, self._restart = (
            re.sub(r"\bn[12]\b", lambda name: names[name[0]], block.text).replace(
                "i-0123456789abcdef0", instance_id
            )
            for block in read_blocks("operations.md", "Run a drill")
        )

    def switch_over(self) -> None:
        self._terminal.run_on_workstation(self._switch_over)
        self._cluster.wait_until_served(self._cluster.standby)

    def check_devices(self) -> str:
        script = f"set +e\n{self._check}true"
        return self._terminal.run_on_node(self._cluster.standby, script)

    def fence(self) -> None:
        self._cluster.machines.run(
            self._cluster.standby, ["sh", "-c", self._fence.replace("sudo ", "")], seconds=240
        )

    def restart_old_node(self) -> None:
        self._terminal.run_on_workstation(self._restart)
        cluster = self._cluster
        node = cluster.machines.node(cluster.active)
        # Linux truncates the process name pacemaker-controld to 15 characters.
        cluster.wait(lambda: node.is_powered_on and node.pids("pacemaker-contr"), "the node boots")
        cluster.machines.wait_online(seconds=120)


@scenario("two-fence-devices", downtime_seconds=40, moves=2, restarts=2, fenced_nodes=2)
def test_drill_fences_each_node_and_its_takeovers_are_shown(cluster: Cluster) -> None:
    assert cluster.read_takeovers() == {"n1": None, "n2": None}
    for _ in cluster.nodes:
        drill, old, new = Drill(cluster), cluster.active, cluster.standby
        drill.switch_over()
        with cluster.expect_no_gap():
            output = drill.check_devices()
            assert f"{old}:{cluster.world.nodes[old].instance_id}" in output
            assert "Failures: 0" in output
            drill.fence()
            assert cluster.machines.powered_nodes == (new,)
            drill.restart_old_node()
            Procedure(cluster, "operations.md", "Run a drill").run("eip-arbiter status web --wait")
            cluster.wait_until_ready()
            cluster.run_reconciler()
        assert f"nginx runs on {new}" in cluster.run_cli("status", CLUSTER_ID).stdout
        assert cluster.read_takeovers()[new]
        assert re.search("takeover .* UTC", cluster.run("eip-agent doctor", new))
    assert re.search(r"takeover: \d+ \w+ ago", cluster.run_cli("doctor", CLUSTER_ID).stdout)


@scenario("fenced-web", downtime_seconds=60, moves=2, restarts=1)
def test_drill_finds_a_broken_configuration_and_records_no_takeover(cluster: Cluster) -> None:
    cluster.run(f"echo 'typo;' >> {NGINX_CONFIG}", cluster.standby)
    with pytest.raises(AssertionError, match="nginx"):
        Drill(cluster).switch_over()
    cluster.wait_until_served(cluster.active)
    cluster.run_reconciler()
    assert cluster.read_takeovers()[cluster.standby] is None


@scenario("fenced-web", downtime_seconds=20, **ONE_MOVE)
def test_drill_finds_a_missing_stop_permission(cluster: Cluster) -> None:
    # fence_aws ignores the denial, and would keep waiting for ten minutes.
    cluster.run("crm_resource --resource fence --set-parameter power_timeout -v 10")
    cluster.run("crm_resource --resource fence --set-parameter pcmk_off_timeout -v 30")
    cluster.aws.faults.set(
        "error", operation="StopInstances", code="UnauthorizedOperation", status=403
    )
    cluster.wait_until_ready()
    drill = Drill(cluster)
    drill.switch_over()
    assert "Failures: 0" in drill.check_devices()
    with pytest.raises(ClusterError):
        drill.fence()
    assert cluster.pacemaker.search_logs("Operation 'off' targeting")


@scenario("fenced-web", downtime_seconds=20, **ONE_MOVE)
def test_drill_with_swapped_instance_ids_fences_no_node(cluster: Cluster) -> None:
    nodes, drill = cluster.world.nodes, Drill(cluster)
    cluster.fencing.set_host_map(n1=nodes["n2"].instance_id, n2=nodes["n1"].instance_id)
    cluster.wait(lambda: "wrong instance ID" in cluster.read_status()["message"], "it is noticed")
    with pytest.raises(AssertionError, match="wrong instance ID"):
        drill.switch_over()
    assert cluster.world.holder() == cluster.active

    # An operator who ignores the first two steps still fences nothing.
    cluster.switch_over()
    assert "wrong instance ID for n1" in drill.check_devices()
    with pytest.raises(ClusterError):
        drill.fence()
    assert not cluster.pacemaker.search_logs("Operation 'off'")
