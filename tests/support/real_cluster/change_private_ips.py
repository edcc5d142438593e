"""What `test_change_private_ips.py` shares with other tests."""

from __future__ import annotations

from ipaddress import ip_address

from tests.cluster.harness import IP_RESOURCE
from tests.cluster.harness.cluster import Cluster
from tests.cluster.harness.procedures import (
    Procedure,
    allocate_ip,
    expect_no_down,
    install_agents,
)
from tools.lab.cluster.real import RealCluster

SECONDARY_IPS = {"n1": "10.0.0.200", "n2": "10.0.1.200"}


def assign_secondary_ips(cluster: Cluster, page: Procedure) -> None:
    """Give each node another private IP, in EC2 and in the operating system."""

    def configure(machines: RealCluster, node: str) -> None:
        # Linux uses only a subnet's first address as the source, and not a secondary one.
        first = ip_address(SECONDARY_IPS[node]) - 1
        for each in (first, SECONDARY_IPS[node]):
            machines.shell(node, f"ip address replace {each}/28 dev lo")

    for name, ip in SECONDARY_IPS.items():
        page.values |= {"$INTERFACE": cluster.world.nodes[name].interface_id, "$SECONDARY_IP": ip}
        page.run("aws ec2 assign-private-ip-addresses")
        cluster.world.record_private_ip(name, ip)
        configure(cluster.machines, name)
    cluster.environment.at_boot.append(configure)


def add_second_ip(cluster: Cluster) -> Procedure:
    """Follow the first half of "Add or remove an IP", and return that section."""
    second, world = allocate_ip(cluster, "eip2"), cluster.world
    values = {"203.0.113.20": second.public_ip}
    page = Procedure(cluster, "changes.md", "Add or remove an IP", values)
    with cluster.expect_no_gap(), expect_no_down(cluster):
        assign_secondary_ips(cluster, Procedure(cluster, "network.md", "Several addresses"))
        page.run_on_node(cluster.active, "pcs resource create")
        output = page.run("eip-arbiter join")
        assert list_followed_resources(cluster) == [IP_RESOURCE, "eip2"]
        install_agents(cluster, output)
        page.run_on_node(cluster.active, "sudo eip-agent setup")
        world.addresses["eip2"] = second
        cluster.wait(lambda: world.holder("eip2") == cluster.active, "the second IP is in use")
        cluster.wait_until_ready()
    return page


def list_followed_resources(cluster: Cluster) -> list[str]:
    return [each["resource"] for each in cluster.read_status()["addresses"]]
