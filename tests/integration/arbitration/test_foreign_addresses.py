"""Tests that neither tags nor reports to another stack can take an address that is in use."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest
from eip_arbiter.api.requests import RefusedError
from eip_contract.report import ReportRejected
from eip_contract.tags import TAG_CLUSTER, TAG_STACK

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter
from tests.support.local_reconciler import LocalReconciler
from tests.support.stack_fixtures import NewCluster, enable_overlay_ips, needs_dynamodb

pytestmark = pytest.mark.usefixtures("each_store")


def tag(local: LocalArbiter, resource: str, key: str, value: str) -> None:
    local.ec2.create_tags(Resources=[resource], Tags=[{"Key": key, "Value": value}])


def allocation_id(cluster: Cluster) -> str:
    return cluster.world.addresses["eip"].allocation_id


def report_start(cluster: Cluster, state: str = "starting", seconds: int = 0) -> str | None:
    """Wait `seconds`, report a state of the resource on n2, and return the holder's name."""
    claim = cluster.claims("n2", lost=(), state=state, for_ms=1000 * seconds)
    cluster.local.deliver(claim, seconds + 0.1)
    return cluster.holder


class TestAddressDiscoveredOnNode:
    """The arbiter finds an address that is already on a node, as after the table was lost."""

    @pytest.fixture(autouse=True)
    def _n2_claims_address_of_n1(self, cluster: Cluster) -> None:
        cluster.world.associate("n1")
        report_start(cluster)

    def test_address_stays_if_that_node_runs_the_resource(
        self, cluster: Cluster, local: LocalArbiter
    ) -> None:
        report_start(cluster, seconds=11)
        local.deliver(cluster.runs("n1", for_ms=0))
        assert (cluster.holder, len(cluster.moves())) == ("n1", 1)
        assert not cluster.address.observed.discovered_at_ms

    @pytest.mark.slow
    @needs_dynamodb
    def test_address_moves_immediately_if_that_node_is_a_standby_node(
        self, cluster: Cluster, local: LocalArbiter
    ) -> None:
        local.deliver(cluster.stands_by("n1"))
        assert cluster.world.holder() == "n2"

    @pytest.mark.slow
    @needs_dynamodb
    def test_address_moves_after_12_seconds_if_that_node_does_not_report(
        self, cluster: Cluster, local: LocalArbiter
    ) -> None:
        LocalReconciler(local, cluster).run_once(after_seconds=6)
        report_start(cluster, seconds=6)
        assert cluster.world.holder() == "n2"


@pytest.mark.slow
@needs_dynamodb
def test_new_address_that_two_nodes_claim_stays_on_the_node_that_has_it(
    cluster: Cluster, local: LocalArbiter
) -> None:
    cluster.world.associate("n2")
    local.deliver(cluster.stands_by("n1"))
    # Store the first claim without a decision, so that the ranking sees both claims together.
    local.run_and_crash(after=1, what=lambda: local.deliver(cluster.claims("n1", lost=("n2",))))
    local.deliver(cluster.claims("n2"))
    assert (cluster.holder, len(cluster.moves())) == ("n2", 1)


class TestAttackerWithTagPermissions:
    """An attacker can only set tags. The cluster is n2 alone, and n1 is an unrelated server."""

    @pytest.fixture
    def blocked_cluster(self, cluster: Cluster, local: LocalArbiter) -> Cluster:
        """Return a cluster in which the claim of n2 was refused because n1 has the address."""
        cluster.world.associate("n1")
        tag(local, cluster.instance("n1"), TAG_CLUSTER, "theirs")
        assert [report_start(cluster), report_start(cluster, seconds=12)] == [None, None]
        return cluster

    @pytest.fixture
    def _own_profiles(self, local: LocalArbiter) -> Iterator[None]:
        def describe(parsed: Any, **_kwargs: Any) -> None:
            for instance in (
                i for reservation in parsed["Reservations"] for i in reservation["Instances"]
            ):
                instance["IamInstanceProfile"] = {"Arn": instance["InstanceId"]}

        local.ec2.meta.events.register("after-call.ec2.DescribeInstances", describe)
        yield
        local.ec2.meta.events.unregister("after-call.ec2.DescribeInstances", describe)

    def test_claim_is_still_refused_after_an_hour(
        self, blocked_cluster: Cluster, local: LocalArbiter
    ) -> None:
        assert report_start(blocked_cluster, "failed", 3_600) is None
        assert report_start(blocked_cluster, seconds=12) is None
        assert blocked_cluster.world.holder() == "n1"
        assert "outside this cluster" in local.query("doctor", blocked_cluster)["message"]

    @pytest.mark.slow
    def test_alert_is_sent_if_the_resource_runs_without_its_address(
        self, blocked_cluster: Cluster, local: LocalArbiter
    ) -> None:
        reconciler = LocalReconciler(local, blocked_cluster)
        for _ in range(3):
            local.deliver(blocked_cluster.runs("n2"), after_seconds=60)
            reconciler.run_once(after_seconds=0)
        assert blocked_cluster.world.holder() == "n1"
        assert any("outside this cluster" in str(alert) for alert in reconciler.notifier.records)

    @pytest.mark.usefixtures("_own_profiles")
    def test_claim_is_refused_even_if_the_server_is_tagged_too(self, cluster: Cluster) -> None:
        cluster.world.associate("n1")
        assert [report_start(cluster), report_start(cluster, seconds=60)] == [None, None]
        assert cluster.world.holder() == "n1"

    @pytest.mark.slow
    def test_swapping_address_tags_does_not_take_an_address_that_is_in_use(
        self, local_reconciler: LocalReconciler, new_cluster: NewCluster
    ) -> None:
        mine, theirs, local = local_reconciler.cluster, new_cluster(), local_reconciler.local
        theirs.world.associate("n1")
        local.ec2.delete_tags(Resources=[allocation_id(mine)], Tags=[{"Key": TAG_CLUSTER}])
        tag(local, allocation_id(theirs), TAG_CLUSTER, mine.id)
        for _ in range(2):
            local_reconciler.run_once()
            local.deliver(mine.runs("n1"), after_seconds=20)
        assert (mine.address.id, len(theirs.moves())) == (allocation_id(mine), 1)

    def test_claim_is_granted_after_the_address_is_disassociated(
        self, blocked_cluster: Cluster, local: LocalArbiter
    ) -> None:
        local.ec2.disassociate_address(
            AssociationId=blocked_cluster.address.observed.association_id
        )
        LocalReconciler(local, blocked_cluster).run_once()
        report_start(blocked_cluster)
        assert blocked_cluster.world.holder() == "n2"

    def test_claim_is_granted_after_a_forced_failover_request(
        self, blocked_cluster: Cluster, local: LocalArbiter
    ) -> None:
        report_start(blocked_cluster, "failed")
        with pytest.raises(RefusedError, match="outside this cluster; use `force`"):
            local.request_failover(blocked_cluster)
        local.request_failover(blocked_cluster, force=True)
        report_start(blocked_cluster)
        assert (blocked_cluster.world.holder(), blocked_cluster.address.observed.is_foreign) == (
            "n2",
            False,
        )


class TestTwoStacks:
    """For Elastic IPs, IAM also blocks the previous stack. See test_least_privilege.py."""

    @pytest.mark.slow
    def test_address_of_another_stack_is_never_registered(
        self, cluster: Cluster, local: LocalArbiter
    ) -> None:
        cluster.world.associate("n1")
        tag(local, allocation_id(cluster), TAG_STACK, "team-b")
        for _ in range(10):
            with pytest.raises(ReportRejected, match="team-b"):
                report_start(cluster, seconds=60)
        assert len(cluster.moves()) == 1

    def test_doctor_suggests_the_stack_tag_until_it_is_set(
        self, cluster: Cluster, local: LocalArbiter
    ) -> None:
        local.settle_on_n1(cluster)
        stack = cluster.aws.context.name
        command = f"no {TAG_STACK} tag. Run: eip-arbiter join {cluster.id}"
        before = local.query("doctor", cluster)
        tag(local, allocation_id(cluster), TAG_STACK, stack)
        after = local.query("doctor", cluster)
        assert (command in str(before), command in str(after)) == (True, False)
        assert before["outcome"] == after["outcome"] == "ok"

    def test_typo_in_the_stack_tag_is_reported_as_a_problem(
        self, local_reconciler: LocalReconciler
    ) -> None:
        tag(local_reconciler.local, allocation_id(local_reconciler.cluster), TAG_STACK, "typo")
        local_reconciler.run_once()
        assert "typo" in local_reconciler.problems

    @pytest.mark.slow
    def test_previous_stack_does_not_change_routes(
        self, new_cluster: NewCluster, routing: LocalArbiter
    ) -> None:
        cluster = new_cluster(resources=(), overlays={"eip": "10.99.0.10"})
        routing.deliver(cluster.stands_by("n2"))
        routing.deliver(cluster.claims("n1", lost=()))
        for table in cluster.world.route_targets("eip"):
            tag(routing, table, "eip-arbiter:route:10.99.0.10/32", f"{cluster.id} stack=new")
        routing.deliver(cluster.stands_by("n1"))
        report_start(cluster)
        assert set(cluster.world.route_targets("eip").values()) == {"n1"}
        enable_overlay_ips(cluster.aws, routing, STACK_NAME="new")
        report_start(cluster, seconds=11)
        assert set(cluster.world.route_targets("eip").values()) == {"n2"}
