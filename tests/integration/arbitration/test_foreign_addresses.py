"""Tags alone, or a report to another stack, do not take an address that serves elsewhere."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.api.requests import RefusedError
from eip_arbiter.aws.tags import TAG_CLUSTER, TAG_STACK
from eip_contract.reply import IN_USE_ELSEWHERE, UNBLOCKED
from eip_contract.report import ReportRejected, ResourceState
from integration.conftest import NewCluster, moving_routes
from support.cluster_driver import Cluster
from support.local_arbiter import Local
from support.local_reconciler import Watched


def tag(local: Local, resource: str, key: str, value: str) -> None:
    local.ec2.create_tags(Resources=[resource], Tags=[{"Key": key, "Value": value}])


def allocation(cluster: Cluster) -> str:
    return cluster.world.addresses["eip"].allocation_id


def asks(cluster: Cluster, state: str = "starting", seconds: int = 0) -> str | None:
    """After so long, n2 reports a start that waits or has failed; gives the answer's reason."""
    resources = {"eip": ResourceState(state, 1000 * seconds, claim=1)}
    cluster.local.hear(replace(cluster.claims("n2", lost=()), resources=resources), seconds + 0.1)
    answer = cluster.address.replies.get(cluster.instance("n2"))
    return answer.reason if answer else None


class TestAnAddressThatIsFoundOnANode:
    """As after a lost table."""

    @pytest.fixture(autouse=True)
    def _another_claims(self, cluster: Cluster) -> None:
        cluster.world.associate("n1")
        asks(cluster)

    def test_stays_there_if_that_node_runs_it(self, cluster: Cluster, local: Local) -> None:
        asks(cluster, seconds=11)
        local.hear(cluster.runs("n1", for_ms=0))
        assert (cluster.holder, len(cluster.moves())) == ("n1", 1)
        assert not cluster.address.discovered_at_ms

    def test_moves_at_once_if_that_node_stands_by(self, cluster: Cluster, local: Local) -> None:
        local.hear(cluster.stands_by("n1"))
        assert cluster.world.holder() == "n2"

    def test_moves_after_12_s_if_that_node_is_dead(self, cluster: Cluster, local: Local) -> None:
        Watched(local, cluster).look(after_seconds=6)
        asks(cluster, seconds=6)
        assert cluster.world.holder() == "n2"


def test_a_new_address_that_two_claim_stays_on_the_one_that_has_it(
    cluster: Cluster, local: Local
) -> None:
    cluster.world.associate("n2")
    local.hear(cluster.stands_by("n1"))
    local.operate({"action": "pause", "cluster": cluster.id, "minutes": 1})
    local.hear(cluster.claims("n1", lost=("n2",)))
    local.hear(cluster.claims("n2"))
    local.operate({"action": "resume", "cluster": cluster.id})
    assert (cluster.holder, len(cluster.moves())) == ("n2", 1)


class TestWhoMayOnlyTag:
    """Here n1 is somebody else's server, and the cluster is n2 alone."""

    @pytest.fixture
    def refused(self, cluster: Cluster, local: Local) -> Cluster:
        cluster.world.associate("n1")
        tag(local, cluster.instance("n1"), TAG_CLUSTER, "theirs")
        assert [asks(cluster), asks(cluster, seconds=12)] == [None, IN_USE_ELSEWHERE]
        return cluster

    @pytest.fixture
    def _own_profiles(self, local: Local) -> Iterator[None]:
        def describe(parsed: Any, **_more: Any) -> None:
            for instance in (i for each in parsed["Reservations"] for i in each["Instances"]):
                instance["IamInstanceProfile"] = {"Arn": instance["InstanceId"]}

        local.ec2.meta.events.register("after-call.ec2.DescribeInstances", describe)
        yield
        local.ec2.meta.events.unregister("after-call.ec2.DescribeInstances", describe)

    def test_is_refused_for_good(self, refused: Cluster, local: Local) -> None:
        assert asks(refused, "failed", 3_600) == IN_USE_ELSEWHERE
        assert asks(refused, seconds=12) == IN_USE_ELSEWHERE
        assert refused.world.holder() == "n1"
        assert "outside this cluster" in local.query("doctor", refused)["message"]

    @pytest.mark.usefixtures("_own_profiles")
    def test_gains_nothing_by_tagging_the_server_too(self, cluster: Cluster) -> None:
        cluster.world.associate("n1")
        assert [asks(cluster), asks(cluster, seconds=60)] == [None, IN_USE_ELSEWHERE]
        assert cluster.world.holder() == "n1"

    def test_gains_nothing_by_an_exchange(self, watched: Watched, new_cluster: NewCluster) -> None:
        mine, theirs, local = watched.cluster, new_cluster(), watched.local
        theirs.world.associate("n1")
        local.ec2.delete_tags(Resources=[allocation(mine)], Tags=[{"Key": TAG_CLUSTER}])
        tag(local, allocation(theirs), TAG_CLUSTER, mine.id)
        for _ in range(2):
            watched.look()
            local.hear(mine.runs("n1"), after_seconds=20)
        assert (mine.address.allocation_id, len(theirs.moves())) == (allocation(mine), 1)

    def test_gets_it_once_it_is_free(self, refused: Cluster, local: Local) -> None:
        local.ec2.disassociate_address(AssociationId=refused.address.association_id)
        Watched(local, refused).look()
        assert asks(refused, "failed") == UNBLOCKED
        asks(refused)
        assert refused.world.holder() == "n2"

    def test_gets_it_by_an_order_with_force(self, refused: Cluster, local: Local) -> None:
        asks(refused, "failed")
        with pytest.raises(RefusedError, match="outside this cluster; `force`"):
            local.order(refused)
        local.order(refused, force=True)
        assert asks(refused, "failed") == UNBLOCKED
        asks(refused)
        assert (refused.world.holder(), refused.address.is_foreign) == ("n2", False)


class TestTwoStacks:
    """IAM keeps an old stack from an Elastic IP: see test_least_privilege.py."""

    def test_the_other_one_never_takes_it_in(self, cluster: Cluster, local: Local) -> None:
        cluster.world.associate("n1")
        tag(local, allocation(cluster), TAG_STACK, "team-b")
        for _ in range(10):
            with pytest.raises(ReportRejected, match="team-b"):
                asks(cluster, seconds=60)
        assert len(cluster.moves()) == 1

    def test_doctor_names_the_tag(self, cluster: Cluster, local: Local) -> None:
        local.settle_on_n1(cluster)
        stack = cluster.aws.site.name
        command = f"--resources {allocation(cluster)} --tags Key={TAG_STACK},Value={stack}"
        before = local.query("doctor", cluster)
        tag(local, allocation(cluster), TAG_STACK, stack)
        after = local.query("doctor", cluster)
        assert (command in str(before), command in str(after)) == (True, False)
        assert before["outcome"] == after["outcome"] == "ok"

    def test_a_typo_in_the_tag_is_a_problem(self, watched: Watched) -> None:
        tag(watched.local, allocation(watched.cluster), TAG_STACK, "typo")
        watched.look()
        assert "typo" in watched.problems

    def test_an_old_one_changes_no_route(self, new_cluster: NewCluster, routing: Local) -> None:
        cluster = new_cluster(resources=(), overlays={"eip": "10.99.0.10"})
        routing.hear(cluster.stands_by("n2"))
        routing.hear(cluster.claims("n1", lost=()))
        for table in cluster.world.leads_to("eip"):
            tag(routing, table, "eip-arbiter:route:10.99.0.10/32", f"{cluster.id} stack=new")
        routing.hear(cluster.stands_by("n1"))
        asks(cluster)
        assert set(cluster.world.leads_to("eip").values()) == {"n1"}
        moving_routes(cluster.aws, routing, STACK_NAME="new")
        asks(cluster, seconds=11)
        assert set(cluster.world.leads_to("eip").values()) == {"n2"}
