"""What `test_change_pacemaker.py` shares with other tests."""

from __future__ import annotations

from collections.abc import Iterable

from tests.cluster.harness.cluster import Cluster
from tests.cluster.harness.procedures import (
    Procedure,
)
from tests.cluster.harness.variants import VARIANTS
from tools.lab.cluster.config import build_corosync_conf

PAGE = "changes.md"


def reload_corosync(cluster: Cluster, nodes: Iterable[str]) -> None:
    """Change the list of nodes and `two_node` as `pcs cluster node` does, which needs pcsd."""
    numbers = {name: cluster.machines.node(name).number for name in nodes}
    configuration = build_corosync_conf(numbers, VARIANTS["three-web"].token_ms)
    cluster.machines.install("/etc/corosync/corosync.conf", configuration)
    cluster.run("corosync-cfgtool -R", cluster.active)


def remove_node(cluster: Cluster, node: str) -> None:
    cluster.stop_corosync(node)
    cluster.run("rm -f /var/lib/pacemaker/cib/*", node)
    reload_corosync(cluster, (each for each in cluster.nodes if each != node))
    cluster.run(f"crm_node --force --remove {node}", cluster.active)
    values = {"INSTANCE_ID": cluster.world.nodes[node].instance_id}
    page = Procedure(cluster, PAGE, "Add or replace a node", values)
    uninstall = page.run("eip-arbiter remove-node").partition("Run there: sudo ")[2]
    assert "Removed eip-agent" in cluster.run(uninstall.splitlines()[0], node)
    cluster.power_off(node)
    cluster.wait(lambda: cluster.read_status()["state"] == "ok", "the other nodes are ok")
