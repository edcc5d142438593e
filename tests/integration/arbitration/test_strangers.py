"""Tests that a tag alone does not let an instance with another IAM role take the address.

n1 and n2 have one instance profile. n3 has the cluster's tag, and another profile unless a test
says otherwise. With `awseip`, such an instance has no permission to associate the address.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

import pytest
from eip_contract.report import ResourceReport, ResourceState

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter

pytestmark = pytest.mark.usefixtures("each_store")


@pytest.fixture
def profiles() -> dict[str, str]:
    return {"n1": "web", "n2": "web", "n3": "other"}


@pytest.fixture
def cluster(
    new_cluster: Callable[..., Cluster], local: LocalArbiter, profiles: dict[str, str]
) -> Iterator[Cluster]:
    created = new_cluster(nodes=3)

    def set_profiles(parsed: dict[str, Any], **_: Any) -> None:
        by_id = {created.instance(name): profile for name, profile in profiles.items()}
        for reservation in parsed.get("Reservations", ()):
            for instance in reservation["Instances"]:
                if profile := by_id.get(instance["InstanceId"]):
                    instance["IamInstanceProfile"] = {"Arn": profile}

    local.ec2.meta.events.register("after-call.ec2.DescribeInstances", set_profiles)
    yield created
    local.ec2.meta.events.unregister("after-call.ec2.DescribeInstances", set_profiles)


def start(cluster: Cluster) -> None:
    cluster.local.deliver(cluster.claims("n1", lost=()))
    cluster.local.deliver(cluster.stands_by("n2"))
    cluster.local.deliver(cluster.runs("n1", peers=(cluster.instance("n2"),)), after_seconds=30)


def claim_from_n3(cluster: Cluster, seconds: int = 40) -> str | None:
    """Let only n3 report that it has seen n1 and runs the service. Return who has the address."""
    for second in range(seconds):
        resources = {"eip": ResourceReport(ResourceState.STARTING, 1000 * second)}
        report = cluster.claims("n3", resources=resources, peers=(cluster.instance("n1"),))
        cluster.local.deliver(report, after_seconds=1)
    return cluster.world.holder()


def test_stranger_does_not_get_the_address_while_the_members_are_silent(cluster: Cluster) -> None:
    start(cluster)
    assert claim_from_n3(cluster) == "n1"
    assert cluster.instance("n3") not in cluster.snapshot.membership.members


def test_stranger_does_not_get_the_address_after_the_table_was_lost(cluster: Cluster) -> None:
    cluster.world.associate("n1")
    assert claim_from_n3(cluster) == "n1"


def test_stranger_does_not_get_the_address_before_the_cluster_has_members(cluster: Cluster) -> None:
    cluster.local.deliver(cluster.claims("n1", lost=(), peers=()))
    cluster.local.deliver(cluster.runs("n1", peers=()), after_seconds=30)
    assert claim_from_n3(cluster) == "n1"


def test_unconfirmed_node_with_the_members_profile_takes_over(
    cluster: Cluster, profiles: dict[str, str]
) -> None:
    profiles["n3"] = "web"
    start(cluster)
    assert claim_from_n3(cluster) == "n3"


def test_node_with_another_profile_takes_over_once_a_member_has_seen_it(cluster: Cluster) -> None:
    start(cluster)
    cluster.local.deliver(cluster.stands_by("n3"))
    cluster.local.deliver(cluster.runs("n1", peers=(cluster.instance("n3"),)))
    assert claim_from_n3(cluster) == "n3"


def test_forced_failover_reaches_a_node_with_another_profile(cluster: Cluster) -> None:
    start(cluster)
    claim_from_n3(cluster, 1)
    cluster.local.request_failover(cluster, cluster.instance("n3"), force=True)
    assert claim_from_n3(cluster, 3) == "n3"


def test_first_peer_with_another_profile_becomes_a_member_and_takes_over(cluster: Cluster) -> None:
    cluster.local.deliver(cluster.claims("n1", lost=(), peers=()))
    cluster.local.deliver(cluster.runs("n1", peers=(cluster.instance("n3"),)), after_seconds=30)
    assert claim_from_n3(cluster) == "n3"


def test_cluster_that_was_rebuilt_with_another_profile_gets_the_address(cluster: Cluster) -> None:
    start(cluster)
    for name in ("n1", "n2"):
        now_ms = cluster.local.now_ms
        cluster.local.arbiter.on_instance_state(cluster.instance(name), "terminated", now_ms)
    assert claim_from_n3(cluster, 3) == "n3"


def test_stranger_does_not_get_the_address_before_the_first_grant(cluster: Cluster) -> None:
    cluster.world.associate("n1")
    cluster.local.deliver(cluster.stands_by("n1", peers=()))
    assert claim_from_n3(cluster) == "n1"
