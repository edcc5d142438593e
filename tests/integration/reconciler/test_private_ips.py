"""Each node keeps its private IP for an Elastic IP while other private IPs come and go."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from tests.support.cluster_driver import Cluster
from tests.support.local_reconciler import LocalReconciler
from tools.lab.emulator.world import PRIVATE_IP_INDEX_TAG

pytestmark = pytest.mark.usefixtures("each_store")

TAG = "eip-arbiter:private-ip:eip"


class Network:
    """A cluster without `private-ip` tags. Index 2 selects the IPs that end in .50."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.ec2 = cluster, cluster.aws.client("ec2", "lab")
        self.allocation_id = cluster.world.addresses["eip"].allocation_id
        for host in (40, 50, 60):
            self.change("assign", host, "n1", "n2")
        self.tag(self.allocation_id, PRIVATE_IP_INDEX_TAG, "2")
        cluster.local.deliver(cluster.claims("n1", lost=()))
        cluster.local.deliver(cluster.stands_by("n2"))
        cluster.local.deliver(cluster.runs("n1", for_ms=0))
        assert self.target == "10.0.0.50"
        self.reconciler = LocalReconciler(cluster.local, cluster)

    def change(self, action: str, host: int, *names: str) -> None:
        for node in (self.cluster.world.nodes[name] for name in names):
            getattr(self.ec2, f"{action}_private_ip_addresses")(
                NetworkInterfaceId=node.interface_id,
                PrivateIpAddresses=[f"{node.private_ip.rpartition('.')[0]}.{host}"],
            )

    def tag(self, resource_id: str, key: str, value: str) -> None:
        self.ec2.create_tags(Resources=[resource_id], Tags=[{"Key": key, "Value": value}])

    def reconcile(self) -> Any:
        """Run the reconciler often enough to repair drift, and return the status."""
        for _ in range(3):
            self.reconciler.run_once()
            public_ips = (self.cluster.public_ip,) if self.target else ()
            self.cluster.local.deliver(self.cluster.runs("n1", public_ips=public_ips))
            self.cluster.local.deliver(self.cluster.stands_by("n2"))
        return self.cluster.local.call_api({"action": "status", "cluster": self.cluster.id})

    def move_to_n2(self) -> None:
        self.cluster.local.deliver(self.cluster.stands_by("n1"))
        self.cluster.local.deliver(self.cluster.claims("n2", lost=()))

    @property
    def target(self) -> Any:
        (address,) = self.ec2.describe_addresses(AllocationIds=[self.allocation_id])["Addresses"]
        return address.get("PrivateIpAddress")


@pytest.fixture
def network(new_cluster: Any) -> Network:
    return Network(new_cluster())


@pytest.mark.slow
@pytest.mark.parametrize(
    ("action", "hosts"), [("assign", [30, 70]), ("unassign", [40]), ("unassign", [40, 60])]
)
def test_other_private_ips_change_neither_the_association_nor_the_next_move(
    network: Network, action: str, hosts: list[int]
) -> None:
    for host in hosts:
        network.change(action, host, "n1", "n2")
    assert (network.reconcile()["state"], network.target) == ("ok", "10.0.0.50")
    network.move_to_n2()
    assert network.target == "10.0.1.50"


def test_restarted_agent_keeps_its_private_ip(network: Network) -> None:
    cluster = network.cluster
    network.change("assign", 30, "n2")
    report = replace(cluster.stands_by("n2"), incarnation=2)
    cluster.local.arbiter.discovery.register(report)
    node = cluster.snapshot.nodes[cluster.instance("n2")]
    assert node.private_ips[1:3] == ("10.0.1.30", "10.0.1.50")


@pytest.mark.slow_after_first
@pytest.mark.parametrize(("name", "ip"), [("n1", "10.0.0.50"), ("n2", "10.0.1.50")])
def test_removed_private_ip_is_reported_until_it_is_restored(
    network: Network, name: str, ip: str
) -> None:
    network.change("unassign", 50, name)
    status = network.reconcile()
    expected = ("down", None) if name == "n1" else ("at_risk", "10.0.0.50")
    assert (status["state"], network.target) == expected
    details = " ".join(problem["details"] for problem in status["problems"])
    assert ip in details
    network.change("assign", 50, name)
    assert (network.reconcile()["state"], network.target) == ("ok", "10.0.0.50")


@pytest.mark.slow
def test_active_node_without_its_private_ip_is_not_ok_on_the_primary_ip(network: Network) -> None:
    network.change("unassign", 50, "n1")
    network.cluster.world.associate("n1")
    assert network.reconcile()["state"] == "at_risk"


@pytest.mark.slow
def test_tag_applies_to_the_standby_node_but_does_not_move_a_working_association(
    network: Network,
) -> None:
    network.tag(network.cluster.instance("n1"), TAG, "10.0.0.60")
    network.tag(network.cluster.instance("n2"), TAG, "10.0.1.60")
    assert [problem["kind"] for problem in network.reconcile()["problems"]] == ["configuration"]
    assert network.target == "10.0.0.50"
    network.move_to_n2()
    assert network.target == "10.0.1.60"


def test_invalid_tag_is_reported_and_ignored(network: Network) -> None:
    network.tag(network.cluster.instance("n2"), TAG, "10.0.1.60; reboot")
    assert [problem["kind"] for problem in network.reconcile()["problems"]] == ["configuration"]
    network.move_to_n2()
    assert network.target == "10.0.1.50"
