"""Tests of how Elastic IP moves affect auto-assigned addresses and connectivity to AWS."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from tools.lab.emulator.connectivity import LAYOUTS, AutoAssignedIps, Layout

PUBLIC = LAYOUTS["ipv4-only-ec2"]


class FakeScheduler:
    """A scheduler whose tasks run only when the test advances it."""

    def __init__(self) -> None:
        self.due: list[tuple[float, Callable[[], None]]] = []

    def run(self, seconds: float, task: Callable[[], None]) -> None:
        self.due.append((seconds, task))

    def advance(self, seconds: float) -> None:
        for after, task in [due for due in self.due if due[0] <= seconds]:
            self.due.remove((after, task))
            task()


class Network:
    """The auto-assigned addresses of two nodes, with a record of the callbacks."""

    def __init__(self, layout: Layout) -> None:
        self.scheduler, self.reassignments = FakeScheduler(), 0
        scheduler: Any = self.scheduler
        self.reaches_ec2: dict[str, bool] = {}
        self.auto_ips = AutoAssignedIps(
            layout, scheduler, self._count_reassignment, self.reaches_ec2.__setitem__
        )
        self.auto_ips.assign_initial(["n1", "n2"])

    def _count_reassignment(self) -> None:
        self.reassignments += 1


def test_node_is_offline_from_association_until_traffic_flows() -> None:
    network = Network(PUBLIC)
    network.auto_ips.on_eip_associated("n1")
    assert network.auto_ips.get("n1") is None
    assert not network.reaches_ec2["n1"]
    network.scheduler.advance(6.0)
    assert network.reaches_ec2["n1"]


def test_node_that_loses_elastic_ip_is_offline_until_it_gets_new_address() -> None:
    network = Network(PUBLIC)
    before = network.auto_ips.get("n1")
    network.auto_ips.on_eip_associated("n1")
    network.auto_ips.on_eip_removed("n1")
    network.scheduler.advance(6.0)
    assert not network.reaches_ec2["n1"], "the removed Elastic IP must not restore access"
    network.scheduler.advance(180.0)
    assert network.reaches_ec2["n1"]
    assert network.auto_ips.get("n1") not in (None, before)
    assert network.reassignments == 1, "the metadata is refreshed with the new address"


def test_node_that_regains_elastic_ip_gets_no_auto_assigned_address() -> None:
    network = Network(PUBLIC)
    network.auto_ips.on_eip_removed("n1")
    network.auto_ips.on_eip_associated("n1")
    network.scheduler.advance(180.0)
    assert network.auto_ips.get("n1") is None
    assert network.reaches_ec2["n1"]


@pytest.mark.parametrize("name", ["dual-stack", "private"])
def test_node_with_independent_path_stays_online(name: str) -> None:
    network = Network(LAYOUTS[name])
    network.auto_ips.on_eip_associated("n1")
    network.auto_ips.on_eip_removed("n1")
    assert network.reaches_ec2 == {"n1": True, "n2": True}


def test_ec2_without_dual_stack_endpoint_is_reachable_only_with_a_public_ipv4_address() -> None:
    network = Network(LAYOUTS["ipv4-only-ec2"])
    network.auto_ips.on_eip_associated("n1")
    assert network.reaches_ec2 == {"n1": False, "n2": True}
    network.scheduler.advance(6.0)
    assert network.reaches_ec2["n1"]
    network.auto_ips.on_eip_removed("n1")
    network.scheduler.advance(179.0)
    assert not network.reaches_ec2["n1"]
    network.scheduler.advance(180.0)
    assert network.reaches_ec2["n1"]
