"""Tests that invalid tags are reported and never misinterpreted, and that EC2 data is refreshed."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest
from eip_arbiter.aws.ec2 import ElasticIpProvider
from eip_arbiter.aws.tags import validate_address_tags, validate_instance_tags
from eip_contract.address import ElasticIp
from eip_contract.report import ReportRejected
from eip_contract.state import Node
from eip_contract.state_item import STATE_SORT_KEY, cluster_partition_key, parse_state_item
from eip_contract.tags import TAG_CLUSTER

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter
from tests.support.local_reconciler import LocalReconciler
from tests.support.moves import is_unchanged
from tools.lab.emulator.cloud import AwsEmulator


@pytest.mark.parametrize("value", ["one", "1.0", "-1", "+1", " 1", "0x1", "1e3", "²", "9" * 7])
def test_non_integer_tag_is_reported_with_its_value(value: str) -> None:
    error = validate_address_tags({"eip-arbiter:private-ip-index": value})
    assert error.endswith("not an integer from 0 to 999999")
    assert ascii(value) in error


def test_carrier_ip_does_not_break_the_discovery_of_all_clusters() -> None:
    tags = [{"Key": TAG_CLUSTER, "Value": "web"}]
    carrier_address = {"AllocationId": "eipalloc-1", "CarrierIp": "198.51.100.7", "Tags": tags}
    client: Any = SimpleNamespace(describe_addresses=lambda **_: {"Addresses": [carrier_address]})
    (address,) = ElasticIpProvider(client).describe_tagged()["web"].addresses
    assert address.ip == "198.51.100.7"


@pytest.mark.parametrize("value", ["", "0", "1", "014"])
def test_integer_and_empty_tag_values_are_valid(value: str) -> None:
    assert validate_address_tags({"eip-arbiter:private-ip-index": value}) == ""


def test_invalid_interface_boolean_and_resource_tags_are_reported() -> None:
    interfaces = ("eni-a", "eni-b")
    assert validate_instance_tags({"eip-arbiter:interface": "eni-b"}, interfaces, "eni-b") == ""
    interface_error = validate_instance_tags(
        {"eip-arbiter:interface": "eni-gone"}, interfaces, "eni-a"
    )
    assert interface_error == (
        "tag eip-arbiter:interface is 'eni-gone', which is not attached to the instance"
        " (using eni-a)"
    )
    assert "not a valid resource name" in validate_address_tags({"eip-arbiter:resource": "a b"})


@pytest.fixture
def ec2(aws: AwsEmulator) -> Any:
    return aws.client("ec2", "inspector")


@pytest.fixture
def local_reconciler(local: LocalArbiter, cluster: Cluster) -> LocalReconciler:
    local.settle_on_n1(cluster)
    return LocalReconciler(local, cluster)


def tag(ec2: Any, resource: str, name: str, value: str) -> None:
    ec2.create_tags(Resources=[resource], Tags=[{"Key": f"eip-arbiter:{name}", "Value": value}])


def allocation_id(cluster: Cluster) -> str:
    return cluster.world.addresses["eip"].allocation_id


def node(cluster: Cluster, name: str) -> Node:
    return cluster.snapshot.nodes[cluster.instance(name)]


def doctor_problems(local: LocalArbiter, cluster: Cluster) -> str:
    """Return the doctor's message, or an empty string if the doctor finds no problem."""
    response = local.query("doctor", cluster)
    return "" if response["outcome"] == "ok" else str(response["message"])


class TestAddressTags:
    @pytest.mark.slow
    @pytest.mark.parametrize("value", ["one", "1.0", "-1"])
    def test_invalid_index_tag_is_reported_and_leaves_the_address_unchanged(
        self, ec2: Any, local_reconciler: LocalReconciler, cluster: Cluster, value: str
    ) -> None:
        before = cluster.address
        tag(ec2, allocation_id(cluster), "private-ip-index", value)
        for _ in range(2):
            local_reconciler.local.wait(120)
            local_reconciler.send_heartbeats()
            local_reconciler.run_once(1)
        assert is_unchanged(cluster, before)
        assert f"tag eip-arbiter:private-ip-index is '{value}'" in local_reconciler.problems
        assert [event.detail["kind"] for event in local_reconciler.notifier.records] == [
            "configuration"
        ], "Expected an alert"
        assert "not an integer from 0 to 999999" in doctor_problems(local_reconciler.local, cluster)
        tag(ec2, allocation_id(cluster), "private-ip-index", "0")
        local_reconciler.send_heartbeats()
        local_reconciler.run_once(1)
        assert local_reconciler.problems == ""

    def test_first_report_is_rejected_with_the_reason_if_the_index_tag_is_invalid(
        self, ec2: Any, cluster: Cluster, local: LocalArbiter
    ) -> None:
        tag(ec2, allocation_id(cluster), "private-ip-index", "one")
        with pytest.raises(
            ReportRejected, match="private-ip-index is 'one', which is not an integer"
        ):
            local.deliver(cluster.claims("n1", lost=()))

    @pytest.mark.slow
    def test_additional_address_with_an_invalid_tag_is_not_registered(
        self, ec2: Any, local_reconciler: LocalReconciler, cluster: Cluster
    ) -> None:
        other = ec2.allocate_address(Domain="vpc")["AllocationId"]
        tag(ec2, other, "cluster", cluster.id)
        tag(ec2, other, "resource", "vip")
        tag(ec2, other, "private-ip-index", "second")
        local_reconciler.send_heartbeats()
        local_reconciler.run_once()
        assert set(cluster.snapshot.addresses) == {"eip"}
        assert "private-ip-index is 'second'" in local_reconciler.problems
        assert TAG_CLUSTER not in local_reconciler.problems

    @pytest.mark.slow
    def test_address_keeps_its_private_ip_if_agents_restart_after_the_index_tag_changes(
        self, ec2: Any, local_reconciler: LocalReconciler, cluster: Cluster
    ) -> None:
        for name in ("n1", "n2"):
            interface = cluster.world.nodes[name].interface_id
            ec2.assign_private_ip_addresses(
                NetworkInterfaceId=interface, SecondaryPrivateIpAddressCount=1
            )
        tag(ec2, allocation_id(cluster), "private-ip-index", "1")
        for incarnation in (2, 3):
            local_reconciler.local.deliver(
                cluster.runs("n1", incarnation=incarnation), after_seconds=10
            )
            local_reconciler.local.deliver(cluster.stands_by("n2", incarnation=incarnation))
        assert cluster.address.floating_ip == ElasticIp(allocation_id(cluster), 0)
        (description,) = ec2.describe_addresses(AllocationIds=[allocation_id(cluster)])["Addresses"]
        assert description["PrivateIpAddress"] == node(cluster, "n1").private_ips[0]


class TestNodeTags:
    @pytest.mark.slow
    def test_invalid_interface_tag_is_reported_in_the_log_the_state_and_the_doctor(
        self, aws: AwsEmulator, ec2: Any, local_reconciler: LocalReconciler, cluster: Cluster
    ) -> None:
        before = node(cluster, "n2")
        tag(ec2, before.instance_id, "interface", "eni-gone")
        local_reconciler.send_heartbeats()
        local_reconciler.run_once(1)
        expected = (
            f"'eni-gone', which is not attached to the instance (using {before.interface_id})"
        )
        assert expected in str(local_reconciler.local.telemetry)
        assert expected in node(cluster, "n2").tag_errors
        prefix = "n2 has a tag error: tag eip-arbiter:interface is"
        assert f"{prefix} {expected}" in doctor_problems(local_reconciler.local, cluster)
        item = aws.client("dynamodb", "inspector").get_item(
            TableName=cluster.table_name,
            Key={"pk": {"S": cluster_partition_key(cluster.id)}, "sk": {"S": STATE_SORT_KEY}},
        )["Item"]
        assert (
            expected in parse_state_item(cluster.id, item).nodes[before.instance_id].tag_errors
        ), "The agent must be able to read the error"
        ec2.delete_tags(Resources=[before.instance_id], Tags=[{"Key": "eip-arbiter:interface"}])
        local_reconciler.run_once(1)
        assert node(cluster, "n2").tag_errors == ""

    def test_claimant_without_the_private_ip_is_looked_up_again(
        self, ec2: Any, local: LocalArbiter, cluster: Cluster
    ) -> None:
        """The secondary private IP moves to a node just before the resource starts there."""
        n1, n2 = cluster.world.nodes["n1"], cluster.world.nodes["n2"]
        secondary_ip = n1.private_ips[0].rpartition(".")[0] + ".77"

        def assign(interface: str) -> None:
            ec2.assign_private_ip_addresses(
                NetworkInterfaceId=interface,
                PrivateIpAddresses=[secondary_ip],
                AllowReassignment=True,
            )

        assign(n1.interface_id)
        tag(ec2, allocation_id(cluster), "private-ip-index", "1")
        local.deliver(cluster.claims("n1", lost=()))
        local.deliver(cluster.stands_by("n2"))
        local.deliver(cluster.runs("n1", incarnation=2), after_seconds=10)
        assert cluster.holder == "n1"
        assert cluster.address.floating_ip == ElasticIp(allocation_id(cluster), 1)
        # The wait resets the Describe backoff that began when n2 registered.
        local.deliver(cluster.stands_by("n1", incarnation=2), after_seconds=600)
        ec2.unassign_private_ip_addresses(
            NetworkInterfaceId=n1.interface_id, PrivateIpAddresses=[secondary_ip]
        )
        local.deliver(cluster.claims("n2", lost=()), after_seconds=1)
        assert cluster.holder != "n2", "n2 does not have the private IP yet"
        ec2.assign_private_ip_addresses(
            NetworkInterfaceId=n2.interface_id, PrivateIpAddresses=[secondary_ip]
        )
        for _ in range(30):
            local.deliver(cluster.claims("n2", lost=()), after_seconds=0.25)
        assert (cluster.holder, cluster.world.holder()) == ("n2", "n2")
