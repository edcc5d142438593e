"""Tests for cluster membership.

Instances become members when they see each other in Corosync. In these tests, n1 and n2 are
members, and n3 only has the cluster's tag.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
from eip_contract.report import ResourceReport, ResourceState

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter
from tests.support.local_reconciler import LocalReconciler

pytestmark = pytest.mark.usefixtures("each_store")


@pytest.fixture
def cluster(new_cluster: Callable[..., Cluster], local: LocalArbiter) -> Cluster:
    created = new_cluster(nodes=3)
    local.deliver(created.claims("n1", lost=()))
    local.deliver(created.stands_by("n2"))
    local.deliver(created.runs("n1", peers=(created.instance("n2"),)), after_seconds=30)
    return created


def n3_claims(cluster: Cluster, local: LocalArbiter, seconds: int, **overrides: Any) -> None:
    """Send one claim per second from n3, which acts as a clone of n2 that cannot reach n1."""
    for second in range(seconds):
        resources = {"eip": ResourceReport(ResourceState.STARTING, 1000 * second)}
        report = cluster.claims("n3", resources=resources, corosync_cluster="drill", **overrides)
        local.deliver(replace(report, node_name="n2"), after_seconds=1)


def terminate(cluster: Cluster, local: LocalArbiter, node: str) -> None:
    local.arbiter.on_instance_state(cluster.instance(node), "terminated", local.now_ms)


@pytest.mark.slow_after_first
@pytest.mark.parametrize("n1", ["is silent", "stops", "is terminated"])
def test_unverified_instance_is_refused_and_the_standby_node_gets_the_address(
    cluster: Cluster, local: LocalArbiter, n1: str
) -> None:
    if n1 == "stops":
        local.deliver(cluster.stands_by("n1"))
    if n1 == "is terminated":
        terminate(cluster, local, "n1")
    n3_claims(cluster, local, 14)
    assert cluster.address.decision.term == 1
    assert cluster.instance("n3") not in cluster.snapshot.verified_nodes
    for second in range(5):
        local.deliver(cluster.claims("n2", for_ms=1000 * second), after_seconds=1)
    assert cluster.world.holder() == "n2"


@pytest.mark.slow
def test_unverified_instance_causes_one_alert_and_stays_in_the_doctor_output(
    cluster: Cluster, local: LocalArbiter
) -> None:
    local_reconciler = LocalReconciler(local, cluster)
    for _ in range(3):
        local.wait(120)
        local_reconciler.send_heartbeats()
        n3_claims(cluster, local, 2)
        local_reconciler.run_once(1)
    (alert,) = [item.detail for item in local_reconciler.notifier.records]
    assert alert["key"] == f"{cluster.id}/configuration"
    assert alert["details"].startswith(
        f"{cluster.instance('n3')} has the cluster's tag, but is in the Corosync cluster drill"
    )
    assert (
        alert["message"] in local.call_api({"action": "doctor", "cluster": cluster.id})["message"]
    )


def test_unconfirmed_node_gets_the_address_only_after_the_holder_misses_its_deadline(
    cluster: Cluster, local: LocalArbiter
) -> None:
    local.deliver(cluster.runs("n1", next_report_within_ms=10_000))
    n3_claims(cluster, local, 10, peers=(cluster.instance("n1"),))
    assert cluster.world.holder() == "n1"
    n3_claims(cluster, local, 14, peers=(cluster.instance("n1"),))
    assert cluster.world.holder() == "n3"


def test_replacement_that_only_the_standby_node_has_seen_is_a_member(
    cluster: Cluster, local: LocalArbiter
) -> None:
    local.deliver(cluster.stands_by("n3", corosync_cluster="web"))
    local.deliver(cluster.stands_by("n2", peers=(cluster.instance("n3"),)))
    assert not cluster.snapshot.membership.unverified
    n3_claims(cluster, local, 5)
    assert cluster.world.holder() == "n3"


def test_new_node_gets_the_address_after_all_members_are_terminated(
    cluster: Cluster, local: LocalArbiter
) -> None:
    n3_claims(cluster, local, 4)
    terminate(cluster, local, "n1")
    terminate(cluster, local, "n2")
    n3_claims(cluster, local, 1)
    assert cluster.world.holder() == "n3"


def test_new_node_triggers_a_lookup_of_members_that_disappeared_without_an_event(
    cluster: Cluster, local: LocalArbiter, monkeypatch: pytest.MonkeyPatch
) -> None:
    inventory, n3 = local.arbiter.inventory, cluster.instance("n3")
    remaining = {n3: inventory.describe_node(n3)}
    monkeypatch.setattr(
        type(inventory), "describe_node", lambda _, instance: remaining.get(instance)
    )
    local.wait(60)
    n3_claims(cluster, local, 5)
    assert cluster.world.holder() == "n3"


def test_member_that_disappeared_without_an_event_is_not_admitted_again(
    cluster: Cluster, local: LocalArbiter, monkeypatch: pytest.MonkeyPatch
) -> None:
    inventory, n2 = local.arbiter.inventory, cluster.instance("n2")
    others = map(cluster.instance, ("n1", "n3"))
    instances = {id_: found for id_ in others if (found := inventory.describe_node(id_))}
    monkeypatch.setattr(type(inventory), "describe_node", lambda _, id_: instances.get(id_))
    local.wait(60)
    local.arbiter.discovery.sync_nodes(cluster.snapshot, instances)
    local.deliver(cluster.runs("n1", peers=(n2,)))  # An agent remembers its former peers.
    assert cluster.snapshot.membership.members == (cluster.instance("n1"),)


def test_unverified_instance_is_still_refused_after_members_lose_their_tags(
    cluster: Cluster, local: LocalArbiter
) -> None:
    instance_ids = [cluster.instance("n1"), cluster.instance("n2")]
    ec2 = cluster.aws.client("ec2", "lab")
    ec2.delete_tags(Resources=instance_ids, Tags=[{"Key": "eip-arbiter:cluster"}])
    local.arbiter.discovery.sync_nodes(cluster.snapshot, {})
    n3_claims(cluster, local, 14)
    assert cluster.world.holder() == "n1"


def test_unconfirmed_node_is_refused_while_a_standby_node_has_not_seen_it(
    cluster: Cluster, local: LocalArbiter
) -> None:
    local.deliver(cluster.stands_by("n2"))
    local.deliver(cluster.stands_by("n1"))
    n3_claims(cluster, local, 5, peers=(cluster.instance("n1"),))
    doctor = local.call_api({"action": "doctor", "cluster": cluster.id})
    assert "no member has confirmed that" in str(doctor["problems"])
    local.deliver(cluster.claims("n2", lost=()))
    assert (cluster.world.holder(), cluster.address.decision.term) == ("n2", 2)


def test_renamed_member_takes_over(cluster: Cluster, local: LocalArbiter) -> None:
    local.deliver(cluster.stands_by("n1"))
    local.deliver(replace(cluster.claims("n2", lost=()), node_name="web-2"))
    assert cluster.world.holder() == "n2"


def tag_for_another_cluster(cluster: Cluster, local: LocalArbiter, name: str = "other") -> None:
    instance_ids = [cluster.instance("n1"), cluster.instance("n2")]
    local.ec2.create_tags(
        Resources=instance_ids, Tags=[{"Key": "eip-arbiter:cluster", "Value": name}]
    )


def test_wrong_tag_does_not_take_the_address_from_a_member_that_reports(
    cluster: Cluster, local: LocalArbiter
) -> None:
    tag_for_another_cluster(cluster, local)
    LocalReconciler(local, cluster).run_once(1)
    n3_claims(cluster, local, 2, peers=(cluster.instance("n1"),))
    assert (cluster.holder, cluster.world.holder()) == ("n1", "n1")


def test_members_that_joined_another_cluster_do_not_block_a_new_node(
    cluster: Cluster, new_cluster: Callable[..., Cluster], local: LocalArbiter
) -> None:
    other = new_cluster()
    tag_for_another_cluster(cluster, local, other.id)
    LocalReconciler(local, cluster).run_once(120)
    assert cluster.snapshot.membership.members, (
        "A tag alone may be a mistake and must remove no member"
    )
    for node in ("n1", "n2"):
        local.deliver(replace(cluster.stands_by(node), cluster_id=other.id))
    assert not cluster.snapshot.membership.members
    n3_claims(cluster, local, 1)
    assert cluster.world.holder() == "n3"


def test_joining_node_without_known_peers_is_not_listed_as_unverified(
    cluster: Cluster, local: LocalArbiter
) -> None:
    local.deliver(cluster.stands_by("n3", corosync_cluster="web"))
    assert not cluster.snapshot.membership.unverified


def test_forced_failover_request_makes_the_clone_the_only_member(
    cluster: Cluster, local: LocalArbiter
) -> None:
    n3_claims(cluster, local, 1)
    local.request_failover(cluster, cluster.instance("n3"), force=True)
    n3_claims(cluster, local, 2)
    for _ in range(2):
        local.deliver(cluster.completes("n3"), after_seconds=2)
    for second in range(14):
        local.deliver(cluster.claims("n1", lost=("n3",), for_ms=1000 * second), after_seconds=1)
    assert cluster.world.holder() == "n3"
    assert cluster.snapshot.membership.members == (cluster.instance("n3"),)


def test_removed_node_does_not_block_a_new_node(cluster: Cluster, local: LocalArbiter) -> None:
    local.call_api({"action": "remove-node", "cluster": cluster.id, "node": "n2"})
    terminate(cluster, local, "n1")
    n3_claims(cluster, local, 1)
    assert cluster.world.holder() == "n3"


def test_node_without_pacemaker_is_listed_as_unverified(
    cluster: Cluster, local: LocalArbiter
) -> None:
    local.deliver(cluster.stands_by("n3"))
    problems = local.call_api({"action": "status", "cluster": cluster.id})["problems"]
    (details,) = [item["details"] for item in problems if item["kind"] == "configuration"]
    assert details.startswith(f"{cluster.instance('n3')} has the cluster's tag, but")


def admit_and_remove_n3(cluster: Cluster, local: LocalArbiter) -> str:
    n3 = cluster.instance("n3")
    local.deliver(cluster.stands_by("n3"))
    local.deliver(cluster.runs("n1", peers=(n3,)))
    assert n3 in cluster.snapshot.membership.members
    local.call_api({"action": "remove-node", "cluster": cluster.id, "node": "n3"})
    local.wait(6)  # The arbiter limits how often it looks up an instance in EC2.
    return n3


@pytest.mark.slow_after_first
@pytest.mark.parametrize("members", ["silent", "terminated"])
def test_removed_node_that_remembers_its_peers_does_not_get_the_address(
    cluster: Cluster, local: LocalArbiter, members: str
) -> None:
    n3 = admit_and_remove_n3(cluster, local)
    for node in ("n1", "n2") if members == "terminated" else ():
        terminate(cluster, local, node)
    local.wait(600)
    n3_claims(cluster, local, 14, peers=(cluster.instance("n1"), cluster.instance("n2")))
    assert cluster.address.decision.term == 1
    assert n3 not in cluster.snapshot.verified_nodes


def test_removed_node_is_admitted_only_when_a_member_currently_sees_it(
    cluster: Cluster, local: LocalArbiter
) -> None:
    n3 = admit_and_remove_n3(cluster, local)
    local.deliver(cluster.stands_by("n3", peers=(cluster.instance("n1"),)))
    # A replacement has the name n3.
    local.deliver(cluster.runs("n1", peers=(n3,), absent_peers=(n3,)))
    # n3 is in Corosync's membership, but not in Pacemaker's.
    report = cluster.runs("n1", peers=(n3,))
    local.deliver(replace(report, members=("n1", "n2")))
    assert n3 not in cluster.snapshot.verified_nodes
    assert f"{n3} was removed from" in local.query("doctor", cluster)["message"]
    local.deliver(cluster.runs("n1", peers=(n3,)))
    assert n3 in cluster.snapshot.membership.members
    assert not cluster.snapshot.membership.removed


def test_forced_failover_request_admits_a_removed_node(
    cluster: Cluster, local: LocalArbiter
) -> None:
    n3 = admit_and_remove_n3(cluster, local)
    n3_claims(cluster, local, 1)
    local.request_failover(cluster, n3, force=True)
    n3_claims(cluster, local, 2, peers=(cluster.instance("n1"),))
    assert cluster.world.holder() == "n3"
    assert n3 in cluster.snapshot.membership.members


def test_reporting_instance_that_was_joined_by_mistake_is_removed_by_name(
    cluster: Cluster, local: LocalArbiter
) -> None:
    local.deliver(cluster.stands_by("n3"))
    response = local.call_api({"action": "remove-node", "cluster": cluster.id, "node": "n3"})
    assert response["instance_id"] == cluster.instance("n3")
    assert cluster.instance("n3") not in cluster.snapshot.nodes
