"""Members are instances that have met: n1 and n2 have, and n3 only has the tag."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
from eip_contract.reply import UNVERIFIED
from eip_contract.report import ResourceState
from support.cluster_driver import Cluster
from support.local_arbiter import Local
from support.local_reconciler import Watched


@pytest.fixture
def cluster(new_cluster: Callable[..., Cluster], local: Local) -> Cluster:
    made = new_cluster(nodes=3)
    local.hear(made.claims("n1", lost=()))
    local.hear(made.stands_by("n2"))
    local.hear(made.runs("n1", peers=(made.instance("n2"),)), after_seconds=30)
    return made


def n3_claims(cluster: Cluster, local: Local, seconds: int, **more: Any) -> None:
    """As a copy of n2 would: it has lost n1, and starts the resource."""
    for second in range(seconds):
        starts = {"eip": ResourceState("starting", 1000 * second, claim=0)}
        report = cluster.claims("n3", resources=starts, corosync_cluster="drill", **more)
        local.hear(replace(report, node_name="n2"), after_seconds=1)


def terminate(cluster: Cluster, local: Local, node: str) -> None:
    local.arbiter.on_instance_state(cluster.instance(node), "terminated", local.now_ms)


@pytest.mark.parametrize("n1", ["is silent", "stops", "is terminated"])
def test_a_stranger_is_refused_and_the_standby_served(
    cluster: Cluster, local: Local, n1: str
) -> None:
    if n1 == "stops":
        local.hear(cluster.stands_by("n1"))
    if n1 == "is terminated":
        terminate(cluster, local, "n1")
    n3_claims(cluster, local, 14)
    assert cluster.address.term == 1
    assert cluster.address.replies[cluster.instance("n3")].reason == UNVERIFIED
    for second in range(5):
        local.hear(cluster.claims("n2", for_ms=1000 * second), after_seconds=1)
    assert cluster.world.holder() == "n2"


def test_people_hear_of_a_stranger_once_and_see_it_while_it_stays(
    cluster: Cluster, local: Local
) -> None:
    watched = Watched(local, cluster)
    for _ in range(3):
        local.wait(120)
        watched.calm()
        n3_claims(cluster, local, 2)
        watched.look(1)
    (told,) = [each.detail for each in watched.heard.said]
    assert told["key"] == f"{cluster.id}/{cluster.instance('n3')}/unverified"
    assert told["details"].startswith("It is in the Corosync cluster drill")
    assert told["message"] in local.operate({"action": "doctor", "cluster": cluster.id})["message"]


def test_its_own_word_gets_a_node_the_address_only_once_the_holder_has_broken_its_promise(
    cluster: Cluster, local: Local
) -> None:
    local.hear(cluster.runs("n1", next_report_within_ms=10_000))
    n3_claims(cluster, local, 10, peers=(cluster.instance("n1"),))
    assert cluster.world.holder() == "n1"
    n3_claims(cluster, local, 14, peers=(cluster.instance("n1"),))
    assert cluster.world.holder() == "n3"


def test_a_replacement_that_met_only_the_standby_is_a_member(
    cluster: Cluster, local: Local
) -> None:
    local.hear(cluster.stands_by("n3", corosync_cluster="web"))
    local.hear(cluster.stands_by("n2", peers=(cluster.instance("n3"),)))
    assert not cluster.snapshot.membership.unverified
    n3_claims(cluster, local, 5)
    assert cluster.world.holder() == "n3"


def test_the_cluster_begins_again_when_all_members_are_terminated(
    cluster: Cluster, local: Local
) -> None:
    n3_claims(cluster, local, 4)
    terminate(cluster, local, "n1")
    terminate(cluster, local, "n2")
    n3_claims(cluster, local, 1)
    assert cluster.world.holder() == "n3"


def test_a_new_node_has_ec2_asked_about_members_that_went_without_an_event(
    cluster: Cluster, local: Local, monkeypatch: pytest.MonkeyPatch
) -> None:
    inventory, n3 = local.arbiter.inventory, cluster.instance("n3")
    left = {n3: inventory.describe_node(n3)}
    monkeypatch.setattr(type(inventory), "describe_node", lambda _, instance: left.get(instance))
    local.wait(60)
    n3_claims(cluster, local, 5)
    assert cluster.world.holder() == "n3"


def test_members_that_lose_their_tags_do_not_open_the_cluster(
    cluster: Cluster, local: Local
) -> None:
    both = [cluster.instance("n1"), cluster.instance("n2")]
    ec2 = cluster.aws.client("ec2", "lab")
    ec2.delete_tags(Resources=both, Tags=[{"Key": "eip-arbiter:cluster"}])
    local.arbiter.discovery.sync_nodes(cluster.snapshot, {})
    n3_claims(cluster, local, 14)
    assert cluster.world.holder() == "n1"


def test_its_own_word_gets_a_node_nothing_while_a_standby_knows_nothing_of_it(
    cluster: Cluster, local: Local
) -> None:
    local.hear(cluster.stands_by("n2"))
    local.hear(cluster.stands_by("n1"))
    n3_claims(cluster, local, 5, peers=(cluster.instance("n1"),))
    planned = local.operate({"action": "plan", "cluster": cluster.id, "node": "n1"})
    assert "no member has confirmed that" in str(planned["addresses"][0]["reasons"])
    local.hear(cluster.claims("n2", lost=()))
    assert (cluster.world.holder(), cluster.address.term) == ("n2", 2)


def test_a_member_that_is_renamed_takes_over(cluster: Cluster, local: Local) -> None:
    local.hear(cluster.stands_by("n1"))
    local.hear(replace(cluster.claims("n2", lost=()), node_name="web-2"))
    assert cluster.world.holder() == "n2"


def tag_for_another_cluster(cluster: Cluster, local: Local, name: str = "other") -> None:
    both = [cluster.instance("n1"), cluster.instance("n2")]
    local.ec2.create_tags(Resources=both, Tags=[{"Key": "eip-arbiter:cluster", "Value": name}])


def test_a_wrong_tag_takes_no_address_from_a_member_that_reports(
    cluster: Cluster, local: Local
) -> None:
    tag_for_another_cluster(cluster, local)
    Watched(local, cluster).look(1)
    n3_claims(cluster, local, 2, peers=(cluster.instance("n1"),))
    assert (cluster.holder, cluster.world.holder()) == ("n1", "n1")


def test_members_that_have_gone_to_another_cluster_keep_no_new_node_out(
    cluster: Cluster, new_cluster: Callable[..., Cluster], local: Local
) -> None:
    other = new_cluster()
    tag_for_another_cluster(cluster, local, other.id)
    Watched(local, cluster).look(120)
    assert cluster.snapshot.membership.members, "the tag alone may be a mistake"
    for node in ("n1", "n2"):
        local.hear(replace(cluster.stands_by(node), cluster_id=other.id))
    assert not cluster.snapshot.membership.members
    n3_claims(cluster, local, 1)
    assert cluster.world.holder() == "n3"


def test_a_node_that_has_yet_to_learn_whom_it_has_joined_is_not_told_as_a_stranger(
    cluster: Cluster, local: Local
) -> None:
    local.hear(cluster.stands_by("n3", corosync_cluster="web"))
    assert not cluster.snapshot.membership.unverified


def test_an_order_makes_the_copy_the_original(cluster: Cluster, local: Local) -> None:
    n3_claims(cluster, local, 1)
    local.order(cluster, cluster.instance("n3"), force=True)
    n3_claims(cluster, local, 2)
    for _ in range(2):
        local.hear(cluster.runs("n3"), after_seconds=2)
    for second in range(14):
        local.hear(cluster.claims("n1", lost=("n3",), for_ms=1000 * second), after_seconds=1)
    assert cluster.world.holder() == "n3"
    assert cluster.snapshot.membership.members == (cluster.instance("n3"),)


def test_a_forgotten_node_keeps_no_new_one_out(cluster: Cluster, local: Local) -> None:
    local.operate({"action": "remove-node", "cluster": cluster.id, "node": "n2"})
    terminate(cluster, local, "n1")
    n3_claims(cluster, local, 1)
    assert cluster.world.holder() == "n3"


def test_a_node_without_pacemaker_is_listed_though_nobody_has_met_it(
    cluster: Cluster, local: Local
) -> None:
    local.hear(cluster.stands_by("n3"))
    problems = local.operate({"action": "status", "cluster": cluster.id})["problems"]
    assert [each["subject"] for each in problems if each["kind"] == "unverified"] == [
        cluster.instance("n3")
    ]
