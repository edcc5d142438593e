"""Tests that the reconciler applies changes in EC2 tags and instances without an agent restart."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.aws.ec2 import Ec2
from eip_arbiter.ports import Ec2Error
from eip_contract.address import Phase
from eip_contract.report import ReportRejected
from eip_contract.state import Node

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter
from tests.support.local_reconciler import LocalReconciler
from tests.support.moves import is_unchanged
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.world import CLUSTER_TAG, PRIVATE_IP_INDEX_TAG, RESOURCE_TAG


@pytest.fixture
def ec2(aws: AwsEmulator) -> Any:
    return aws.client("ec2", "inspector")


def tag(ec2: Any, resource: str, name: str, value: str) -> None:
    ec2.create_tags(Resources=[resource], Tags=[{"Key": name, "Value": value}])


def untag(ec2: Any, resource: str) -> None:
    ec2.delete_tags(Resources=[resource], Tags=[{"Key": CLUSTER_TAG}])


def node(local_reconciler: LocalReconciler, name: str) -> Node:
    return local_reconciler.cluster.snapshot.nodes[local_reconciler.cluster.instance(name)]


class TestNodeSync:
    @pytest.mark.slow
    def test_untagged_node_outside_corosync_is_removed_and_its_reports_are_rejected(
        self, ec2: Any, local_reconciler: LocalReconciler
    ) -> None:
        instance = local_reconciler.cluster.instance("n2")
        local_reconciler.local.deliver(local_reconciler.cluster.runs("n1", lost=("n2",)))
        untag(ec2, instance)
        local_reconciler.run_once(1)
        assert set(local_reconciler.cluster.snapshot.nodes) == {
            local_reconciler.cluster.instance("n1")
        }
        assert f"n2 ({instance}) lost its tag and was removed from" in str(
            local_reconciler.local.telemetry
        )
        with pytest.raises(ReportRejected, match="is not tagged"):
            local_reconciler.local.deliver(local_reconciler.cluster.claims("n2"))

    def test_node_tagged_for_another_cluster_is_removed(
        self, ec2: Any, local_reconciler: LocalReconciler
    ) -> None:
        instance = local_reconciler.cluster.instance("n2")
        tag(ec2, instance, CLUSTER_TAG, "another")
        local_reconciler.run_once(1)
        assert instance not in local_reconciler.cluster.snapshot.nodes
        assert f"n2 ({instance}) is tagged eip-arbiter:cluster=another" in str(
            local_reconciler.local.telemetry
        )

    def test_untagged_holder_keeps_address(
        self, ec2: Any, local_reconciler: LocalReconciler
    ) -> None:
        local_reconciler.local.deliver(local_reconciler.cluster.claims("n2"))
        assert local_reconciler.cluster.holder == "n1"
        untag(ec2, local_reconciler.cluster.instance("n1"))
        local_reconciler.run_once(1)
        assert (local_reconciler.cluster.holder, local_reconciler.cluster.world.holder()) == (
            "n1",
            "n1",
        )

    def test_node_missing_from_tag_query_is_described_by_id(
        self, local_reconciler: LocalReconciler, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        before = local_reconciler.cluster.snapshot.nodes
        monkeypatch.setattr(Ec2, "describe_tagged_nodes", lambda _self: {})
        local_reconciler.run_once(1)
        assert local_reconciler.cluster.snapshot.nodes == before
        assert local_reconciler.local.calls.made.count("DescribeInstances") == len(before)

    def test_terminated_holder_remains_holder_and_raises_down_alert(
        self, ec2: Any, local_reconciler: LocalReconciler
    ) -> None:
        ec2.terminate_instances(InstanceIds=[local_reconciler.cluster.instance("n1")])
        local_reconciler.run_once()
        assert local_reconciler.cluster.holder == "n1"
        assert [
            notification.detail["kind"] for notification in local_reconciler.notifier.records
        ] == ["down"]

    def test_node_known_to_be_terminated_is_not_described_by_id(
        self, ec2: Any, local_reconciler: LocalReconciler
    ) -> None:
        instance = local_reconciler.cluster.instance("n2")
        ec2.terminate_instances(InstanceIds=[instance])
        local = local_reconciler.local
        local.arbiter.on_instance_state(instance, "terminated", local.now_ms)
        local.clear_records()
        local_reconciler.run_once()
        assert local.calls.made.count("DescribeInstances") == 1, "only the query by tag is expected"

    def test_new_tags_and_private_ips_are_applied_and_logged_once(
        self, ec2: Any, local_reconciler: LocalReconciler
    ) -> None:
        instance, before = local_reconciler.cluster.instance("n2"), node(local_reconciler, "n2")
        tag(ec2, instance, "eip-arbiter:interface", "eni-gone")
        secondary_ip = before.private_ips[0].rpartition(".")[0] + ".77"
        ec2.assign_private_ip_addresses(
            NetworkInterfaceId=before.interface_id, PrivateIpAddresses=[secondary_ip]
        )
        local_reconciler.run_once(1)
        after = node(local_reconciler, "n2")
        assert "eni-gone" in after.tag_errors
        assert after.private_ips == (*before.private_ips, secondary_ip)
        assert (after.registered_incarnation, after.report) == (
            before.registered_incarnation,
            before.report,
        )
        first_log = str(local_reconciler.local.telemetry)
        local_reconciler.run_once(1)
        assert first_log.count("Node changed in EC2") == 1
        assert str(local_reconciler.local.telemetry).count("Node changed in EC2") == 1

    @pytest.mark.slow
    def test_nodes_own_elastic_ip_is_logged_and_tracked_until_disassociated(
        self, ec2: Any, local_reconciler: LocalReconciler
    ) -> None:
        interface, elastic_ip = (
            node(local_reconciler, "n2").interface_id,
            ec2.allocate_address(Domain="vpc"),
        )
        association = ec2.associate_address(
            AllocationId=elastic_ip["AllocationId"], NetworkInterfaceId=interface
        )
        local_reconciler.run_once(1)
        assert f"n2 would lose its own Elastic IP {elastic_ip['PublicIp']}" in str(
            local_reconciler.local.telemetry
        )
        ec2.disassociate_address(AssociationId=association["AssociationId"])
        local_reconciler.run_once(1)
        assert node(local_reconciler, "n2").own_elastic_ips == {}

    @pytest.mark.slow_after_first
    @pytest.mark.parametrize("mode", ["throttle", "error", "refuse"])
    def test_nodes_are_kept_and_move_is_resumed_when_describe_instances_fails(
        self, aws: AwsEmulator, ec2: Any, local_reconciler: LocalReconciler, mode: Any
    ) -> None:
        untag(ec2, local_reconciler.cluster.instance("n1"))
        local_reconciler.local.deliver(local_reconciler.cluster.report("n1"))
        local_reconciler.local.run_and_crash(
            3,
            lambda: local_reconciler.local.deliver(
                local_reconciler.cluster.keeps_claiming("n2", lost=())
            ),
        )
        aws.faults.set(mode, principal="local", operation="DescribeInstances")
        with pytest.raises(Ec2Error):
            local_reconciler.run_once(30)
        assert len(local_reconciler.cluster.snapshot.nodes) == 2
        assert (
            local_reconciler.cluster.address.decision.phase,
            local_reconciler.cluster.world.holder(),
        ) == (
            Phase.SETTLED,
            "n2",
        )

    def test_node_is_kept_when_describing_it_by_id_fails(
        self, aws: AwsEmulator, local_reconciler: LocalReconciler, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        monkeypatch.setattr(Ec2, "describe_tagged_nodes", lambda _self: {})
        aws.faults.set("error", principal="local", operation="DescribeInstances", status=400)
        local_reconciler.send_heartbeats()
        local_reconciler.run_once(1)
        assert len(local_reconciler.cluster.snapshot.nodes) == 2
        assert "InternalError" in str(local_reconciler.local.telemetry)
        assert local_reconciler.local.telemetry.get_labels("failed")


class TestAddressSync:
    def allocation_id(self, local_reconciler: LocalReconciler, resource: str = "eip") -> str:
        return local_reconciler.cluster.world.addresses[resource].allocation_id

    @pytest.mark.slow
    @pytest.mark.slow_after_first
    @pytest.mark.parametrize(
        ("key", "registered", "tagged"),
        [(RESOURCE_TAG, "eip", "vip"), (PRIVATE_IP_INDEX_TAG, "0", "1")],
    )
    def test_edited_tag_is_reported_until_restored_and_does_not_block_failover(
        self,
        aws: AwsEmulator,
        local_reconciler: LocalReconciler,
        local: LocalArbiter,
        *,
        key: str,
        registered: str,
        tagged: str,
    ) -> None:
        cluster, ec2 = local_reconciler.cluster, aws.client("ec2", "inspector")
        before, since = cluster.address, aws.journal.now()
        tag(ec2, self.allocation_id(local_reconciler), key, tagged)
        for _ in range(2):
            local_reconciler.local.wait(120)
            local_reconciler.send_heartbeats()
            local_reconciler.run_once(1)
        assert is_unchanged(cluster, before)
        assert cluster.moves(since) == []
        assert [
            notification.detail["kind"] for notification in local_reconciler.notifier.records
        ] == ["configuration"]
        name = key.removeprefix("eip-arbiter:")
        mismatch = (
            f"registered with {name}={registered} but tagged {name}={tagged}: "
            "restore the tag, or run 'leave' and then 'join' to apply it"
        )
        assert mismatch in local_reconciler.problems
        assert mismatch in str(local_reconciler.notifier.records[0].detail)
        (problem,) = local.query("doctor", cluster)["problems"]
        assert mismatch in str(problem)

        local_reconciler.local.deliver(local_reconciler.local.time_out_n1(cluster))
        assert (cluster.holder, cluster.world.holder()) == ("n2", "n2")

        tag(ec2, self.allocation_id(local_reconciler), key, registered)
        local_reconciler.run_once(1)
        assert "registered with" not in local_reconciler.problems

    def test_edited_tag_is_applied_after_leave_and_new_report(
        self, ec2: Any, local_reconciler: LocalReconciler
    ) -> None:
        cluster, local = local_reconciler.cluster, local_reconciler.local
        tag(ec2, self.allocation_id(local_reconciler), RESOURCE_TAG, "vip")
        local_reconciler.run_once(600)
        assert set(cluster.snapshot.addresses) == {"eip"}
        local.dispatch({"action": "leave", "cluster": cluster.id})
        local.deliver(cluster.stands_by("n2", incarnation=2))
        local_reconciler.run_once(1)
        assert set(cluster.snapshot.addresses) == {"vip"}
        assert "registered with" not in local_reconciler.problems

    def test_new_address_with_resource_name_of_untagged_address_is_reported(
        self, ec2: Any, local_reconciler: LocalReconciler
    ) -> None:
        untag(ec2, self.allocation_id(local_reconciler))
        new_address = ec2.allocate_address(Domain="vpc")
        tag(ec2, new_address["AllocationId"], CLUSTER_TAG, local_reconciler.cluster.id)
        local_reconciler.run_once(7_200)
        assert f"but tagged on {new_address['PublicIp']}" in local_reconciler.problems

    def test_address_is_removed_only_after_another_cluster_has_its_tag_and_its_traffic(
        self,
        aws: AwsEmulator,
        local_reconciler: LocalReconciler,
        local: LocalArbiter,
        new_cluster: Callable[..., Cluster],
    ) -> None:
        ec2, other = aws.client("ec2", "inspector"), new_cluster(resources=())
        allocation_id = self.allocation_id(local_reconciler)
        local_reconciler.reconciler = replace(local_reconciler.reconciler, ec2=Ec2(local.ec2))
        local_reconciler.run_once(1)
        tag(ec2, allocation_id, CLUSTER_TAG, other.id)
        local_reconciler.run_once(1)
        assert set(local_reconciler.cluster.snapshot.addresses) == {"eip"}
        assert f"is tagged for the cluster {other.id}" in local_reconciler.problems
        ec2.associate_address(
            AllocationId=allocation_id, InstanceId=other.instance("n1"), AllowReassociation=True
        )
        local_reconciler.run_once(1)
        assert local_reconciler.cluster.snapshot.addresses == {}
        assert "was removed: it is tagged for another cluster" in str(
            local_reconciler.local.telemetry
        )
        since = aws.journal.now()
        local_reconciler.local.deliver(
            local_reconciler.cluster.runs("n1", public_ips=()), after_seconds=30
        )
        local_reconciler.local.deliver(local_reconciler.cluster.claims("n2"))
        assert local_reconciler.cluster.moves(since) == []
        local_reconciler.run_once(1)
        expected = f"{local_reconciler.cluster.id} is at risk: the configuration is incomplete."
        assert local.query("doctor", local_reconciler.cluster)["message"].startswith(
            f"{expected} No usable floating IP is tagged"
        )
        local_reconciler.run_once(120)
        assert (
            local_reconciler.cluster.id
            in local_reconciler.reconciler.fleet_store.list_cluster_ids()
        ), "the cluster must stay listed while its nodes report"
        local_reconciler.run_once(3_600)
        details = [item.detail for item in local_reconciler.notifier.records]
        messages = [
            item["message"] for item in details if item["cluster_id"] == local_reconciler.cluster.id
        ]
        assert messages == [
            expected,
            f"Closed: the arbiter no longer manages {local_reconciler.cluster.id}.",
        ]
        local_reconciler.run_once()  # The cluster stays listed until a run finds no unsent email.
        assert (
            local_reconciler.cluster.id
            not in local_reconciler.reconciler.fleet_store.list_cluster_ids()
        )

    def test_address_with_duplicate_tags_is_reported_and_not_registered(
        self, aws: AwsEmulator, ec2: Any, local_reconciler: LocalReconciler
    ) -> None:
        before = local_reconciler.cluster.snapshot.addresses
        second = ec2.allocate_address(Domain="vpc")
        tag(ec2, second["AllocationId"], CLUSTER_TAG, local_reconciler.cluster.id)
        for _ in range(2):
            local_reconciler.local.wait(120)
            local_reconciler.send_heartbeats()
            local_reconciler.run_once(1)
        assert is_unchanged(local_reconciler.cluster, before["eip"])
        assert "have the same eip-arbiter:resource" in local_reconciler.problems
        assert [
            notification.detail["kind"] for notification in local_reconciler.notifier.records
        ] == ["configuration"]
        aws.client("ec2", "lab").release_address(AllocationId=second["AllocationId"])

    def test_newly_tagged_address_is_registered(
        self, ec2: Any, local_reconciler: LocalReconciler
    ) -> None:
        second = ec2.allocate_address(Domain="vpc")["AllocationId"]
        for name, value in ((RESOURCE_TAG, "vip"), (PRIVATE_IP_INDEX_TAG, "1")):
            tag(ec2, second, name, value)
        tag(ec2, second, CLUSTER_TAG, local_reconciler.cluster.id)
        local_reconciler.run_once(1)
        assert set(local_reconciler.cluster.snapshot.addresses) == {"eip", "vip"}


def test_describe_tagged_nodes_reads_all_pages(
    local_reconciler: LocalReconciler,
    new_cluster: Callable[..., Cluster],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("eip_arbiter.aws.ec2.INSTANCES_PER_PAGE", 5)
    others = [new_cluster() for _ in range(3)]
    local_reconciler.local.clear_records()
    nodes = Ec2(local_reconciler.local.ec2).describe_tagged_nodes()
    assert local_reconciler.local.calls.made.count("DescribeInstances") > 1
    for cluster in (local_reconciler.cluster, *others):
        for name in ("n1", "n2"):
            assert nodes[cluster.instance(name)][0] == cluster.id
