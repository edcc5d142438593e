"""What `test_migration.py` shares with other tests."""

from __future__ import annotations

import json
from collections.abc import Iterator
from xml.etree import ElementTree as ET

from tests.cluster.harness import IP_RESOURCE
from tests.cluster.harness.cluster import Cluster
from tools.lab.cluster.systemd_node import SystemdNode
from tools.lab.deployment import CLUSTER_ID


def join(cluster: Cluster) -> None:
    """Run `eip-arbiter join`, and paste the command that it prints on each node."""
    nodes = [f"--node={node.instance_id}" for node in cluster.world.nodes.values()]
    address = f"--address={cluster.client.network.address}", f"--resource={IP_RESOURCE}"
    process = cluster.run_cli("join", CLUSTER_ID, *address, *nodes, "--yes", "--json")
    assert process.returncode == 0
    for node in cluster.nodes:
        cluster.machines.shell(node, json.loads(process.stdout)["line"])
        # Without systemd, the installer skips these two steps.
        if not isinstance(cluster.machines.node(node), SystemdNode):
            cluster.run("systemctl enable eip-agent.service", node)
            cluster.start_agent(node)


def read_configuration(cluster: Cluster) -> list[str]:
    xml = cluster.run("cibadmin --query --scope configuration")
    return list(describe(ET.fromstring(xml)))  # noqa: S314 - from the lab's own CIB


def describe(element: ET.Element, indent: str = "") -> Iterator[str]:
    """Yield a line for each element that has an effect."""
    is_container = element.tag in ("meta_attributes", "instance_attributes") or not element.attrib
    is_empty = is_container and not len(element) and "id-ref" not in element.attrib
    # Pacemaker's tools set this property whenever they erase a resource's history.
    if not is_empty and element.get("name") != "last-lrm-refresh":
        yield f"{indent}{element.tag} {dict(sorted(element.items()))}"
        for child in element:
            yield from describe(child, f"{indent}  ")
