"""With Systems Manager, each `join` ends when the agents and the arbiter have its change."""

from __future__ import annotations

import subprocess
import time
from functools import partial

from tests.cluster.harness import IP_RESOURCE
from tests.cluster.harness.cluster import Cluster
from tests.cluster.harness.procedures import expect_no_down
from tests.cluster.harness.scenario import scenario
from tools.lab.deployment import CLUSTER_ID


def join(cluster: Cluster, *options: str) -> dict[str, str]:
    """Run `join`, and return the cluster's state and that of its fallback at that moment."""
    started_at = time.monotonic()
    assert cluster.run_cli("join", CLUSTER_ID, *options, "--yes").returncode == 0
    status = cluster.read_status()
    cluster.log(f"RESULT join {options[-1]} took {time.monotonic() - started_at:.1f} s")
    assert CLUSTER_ID in cluster.run_cli("list").stdout
    return {"cluster": status["state"], "fallback": status["fallback"]["state"]}


@scenario("hardened", migrates_from="awseip")
def test_status_agrees_as_soon_as_join_has_ended(cluster: Cluster) -> None:
    def run_on_node(node: str, script: str) -> subprocess.CompletedProcess[str]:
        return cluster.machines.node(node).run(["sh", "-c", script], check=False, seconds=240)

    for name, node in cluster.world.nodes.items():
        cluster.aws.ssm.shells[node.instance_id] = partial(run_on_node, name)
    nodes = [f"--node={node.instance_id}" for node in cluster.world.nodes.values()]
    address = f"--address={cluster.client.network.address}", f"--resource={IP_RESOURCE}"
    with cluster.expect_no_gap(), expect_no_down(cluster):
        assert join(cluster, *nodes, *address) == {"cluster": "not_set_up", "fallback": "ready"}
        cluster.run("eip-agent setup --yes", cluster.active)
        cluster.has_arbiter = True
        assert cluster.run_cli("status", CLUSTER_ID, "--wait", "120").returncode == 0
        assert join(cluster, "--no-fallback") == {"cluster": "ok", "fallback": "none"}
        assert join(cluster, "--fallback") == {"cluster": "ok", "fallback": "ready"}
