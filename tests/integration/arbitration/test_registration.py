"""The arbiter reads a node's details from EC2 at registration and at each agent start."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.api.requests import RefusedError
from eip_arbiter.arbitration.discovery import list_removable_nodes
from eip_arbiter.aws.ec2 import Ec2
from eip_arbiter.ports import Committed
from eip_contract.address import FailoverRequest, Phase
from eip_contract.report import ReportRejected
from eip_contract.state import ClusterState, InstanceStateEvent
from eip_contract.state_item import STATE_SORT_KEY, cluster_partition_key, parse_state_item

from tests.support import builders
from tests.support.cluster_driver import Cluster
from tests.support.fake_ec2 import FakeEc2Client
from tests.support.local_arbiter import LocalArbiter
from tests.support.stack_fixtures import needs_dynamodb
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.world import CLUSTER_TAG

pytestmark = pytest.mark.usefixtures("each_store")


def tag(aws: AwsEmulator, resource: str, name: str, value: str) -> None:
    aws.client("ec2", "inspector").create_tags(
        Resources=[resource], Tags=[{"Key": name, "Value": value}]
    )


@needs_dynamodb
@pytest.mark.slow
def test_agent_restart_refreshes_the_node_from_ec2(
    aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    instance = cluster.instance("n2")
    tag(aws, instance, "eip-arbiter:interface", "eni-gone")
    local.deliver(cluster.stands_by("n2"))
    assert not cluster.snapshot.nodes[instance].tag_errors
    local.deliver(cluster.stands_by("n2", incarnation=2))
    node = cluster.snapshot.nodes[instance]
    assert "eni-gone" in node.tag_errors
    assert node.registered_incarnation == 2
    assert node.report is not None
    local.clear_records()
    local.wait_while_reporting(cluster, instance, 600)
    local.deliver(cluster.stands_by("n2", incarnation=2))
    assert local.calls.made == ["UpdateItem"], "EC2 is queried only once for each agent start"


def test_agent_restart_adds_a_newly_tagged_address(
    aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    ec2 = aws.client("ec2", "inspector")
    allocation = ec2.allocate_address(Domain="vpc")["AllocationId"]
    tag(aws, allocation, CLUSTER_TAG, cluster.id)
    tag(aws, allocation, "eip-arbiter:resource", "vip")
    tag(aws, allocation, "eip-arbiter:private-ip-index", "1")
    local.deliver(cluster.stands_by("n2", incarnation=2))
    assert set(cluster.snapshot.addresses) == {"eip", "vip"}
    assert cluster.holder == "n1"


class TestNodeWithItsOwnElasticIp:
    """EC2 disassociates a node's own Elastic IP when a floating IP takes the same private IP."""

    @staticmethod
    def associate_own_ip(aws: AwsEmulator, cluster: Cluster, private_ip: str | None = None) -> str:
        """Associate an unmanaged Elastic IP with n2, by default with its primary private IP."""
        ec2, interface = aws.client("ec2", "inspector"), cluster.world.nodes["n2"].interface_id
        own = ec2.allocate_address(Domain="vpc")
        options = {"PrivateIpAddress": private_ip} if private_ip else {}
        ec2.associate_address(
            AllocationId=own["AllocationId"], NetworkInterfaceId=interface, **options
        )
        return str(own["PublicIp"])

    @needs_dynamodb
    def test_is_reported_when_the_agent_starts(
        self, aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
    ) -> None:
        local.settle_on_n1(cluster)
        own = self.associate_own_ip(aws, cluster)
        local.deliver(cluster.stands_by("n2", incarnation=2))
        assert f"details=n2 would lose its own Elastic IP {own}" in str(local.telemetry)
        status = local.call_api({"action": "status", "cluster": cluster.id})
        assert [node["displaced_elastic_ips"] for node in status["nodes"]] == [[], [own]]
        item = aws.client("dynamodb", "inspector").get_item(
            TableName=cluster.table_name,
            Key={"pk": {"S": cluster_partition_key(cluster.id)}, "sk": {"S": STATE_SORT_KEY}},
        )["Item"]
        state = parse_state_item(cluster.id, item)
        floating_ip = state.addresses["eip"].floating_ip
        endangered = {i: node.displaced_elastic_ip(floating_ip) for i, node in state.nodes.items()}
        assert {i: ip for i, ip in endangered.items() if ip} == {cluster.instance("n2"): own}, (
            "the agent can read the IP from the state item"
        )
        (own_entry,) = cluster.snapshot.nodes[cluster.instance("n2")].own_elastic_ips.items()
        assert own_entry[1] == own

    def test_is_refused_as_a_target_unless_forced(
        self, aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
    ) -> None:
        local.settle_on_n1(cluster)
        own = self.associate_own_ip(aws, cluster)
        local.deliver(cluster.stands_by("n2", incarnation=2))
        local.deliver(cluster.stands_by("n1"))
        with pytest.raises(RefusedError, match=f"lose its own Elastic IP {own}; use `force`"):
            local.request_failover(cluster, dry_run=True)
        assert local.request_failover(cluster, dry_run=True, force=True)["outcome"] == "would-move"

    def test_is_a_valid_target_when_the_ip_is_on_another_private_ip(
        self, aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
    ) -> None:
        node = cluster.world.nodes["n2"]
        ec2 = aws.client("ec2", "inspector")
        secondary_ip = f"{node.private_ips[0].rpartition('.')[0]}.77"
        ec2.assign_private_ip_addresses(
            NetworkInterfaceId=node.interface_id, PrivateIpAddresses=[secondary_ip]
        )
        local.settle_on_n1(cluster)
        own = self.associate_own_ip(aws, cluster, secondary_ip)
        local.deliver(cluster.stands_by("n2", incarnation=2))
        after = cluster.snapshot.nodes[cluster.instance("n2")]
        assert after.own_elastic_ips == {secondary_ip: own}
        assert after.displaced_elastic_ip(cluster.address.floating_ip) is None
        assert local.request_failover(cluster)["outcome"] == "accepted"

    def test_auto_assigned_ip_and_floating_ip_do_not_count_as_own_ips(
        self, aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
    ) -> None:
        ec2 = aws.client("ec2", "inspector")
        local.settle_on_n1(cluster)
        local.deliver(cluster.runs("n1", incarnation=2))
        assert all(not node.own_elastic_ips for node in cluster.snapshot.nodes.values())
        image = "ami-12c6146b"
        (subnet, *_) = ec2.describe_subnets(
            Filters=[{"Name": "default-for-az", "Values": ["true"]}]
        )["Subnets"]
        instance = ec2.run_instances(
            ImageId=image, MinCount=1, MaxCount=1, SubnetId=subnet["SubnetId"]
        )["Instances"][0]
        assert instance["PublicIpAddress"]
        description = Ec2(ec2).describe_node(instance["InstanceId"])
        assert description is not None
        assert description[1].own_elastic_ips == {}


def retag_to_new_elastic_ip(aws: AwsEmulator, cluster: Cluster) -> str:
    """Move the cluster tag to a new Elastic IP, and return the new public IP."""
    ec2 = aws.client("ec2", "inspector")
    old = cluster.world.addresses["eip"].allocation_id
    ec2.delete_tags(Resources=[old], Tags=[{"Key": CLUSTER_TAG}])
    new = ec2.allocate_address(Domain="vpc")
    tag(aws, new["AllocationId"], CLUSTER_TAG, cluster.id)
    return str(new["PublicIp"])


def test_agent_restart_does_not_replace_a_granted_elastic_ip(
    aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    before = cluster.address
    retag_to_new_elastic_ip(aws, cluster)
    local.deliver(cluster.stands_by("n2", incarnation=2))
    assert cluster.snapshot.addresses == {"eip": before}


@needs_dynamodb
def test_tag_sync_that_loses_its_race_is_repeated_at_the_next_agent_start(
    aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
) -> None:
    local.deliver(cluster.stands_by("n2"))  # Before the first grant, the IP can still be replaced.
    old_ip, new_ip = cluster.public_ip, retag_to_new_elastic_ip(aws, cluster)
    store = local.arbiter.store

    class ConflictingStore:
        def __getattr__(self, name: str) -> Any:
            return getattr(store, name)

        def write(self, before: ClusterState, after: ClusterState, *rest: Any) -> Any:
            if after.addresses["eip"].ip == new_ip:
                assert isinstance(store.write(before, before), Committed)
            return store.write(before, after, *rest)

    arbiter, local.arbiter = local.arbiter, replace(local.arbiter, store=ConflictingStore())
    local.deliver(cluster.stands_by("n2", incarnation=2), after_seconds=10)
    local.arbiter = arbiter
    assert cluster.address.ip == old_ip
    assert "is tagged for this cluster" not in str(local.telemetry)
    local.deliver(cluster.stands_by("n2", incarnation=3), after_seconds=10)
    assert cluster.address.ip == new_ip
    assert "is tagged for this cluster" in str(local.telemetry)


def untag(aws: AwsEmulator, resource: str) -> None:
    aws.client("ec2", "inspector").delete_tags(Resources=[resource], Tags=[{"Key": CLUSTER_TAG}])


def test_untagged_node_outside_corosync_is_removed_when_its_agent_restarts(
    aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    instance = cluster.instance("n2")
    local.deliver(cluster.runs("n1", lost=("n2",)))
    untag(aws, instance)
    local.deliver(cluster.stands_by("n2", incarnation=2))
    expected = f"n2 ({instance}) lost its tag and was removed from {cluster.id}"
    assert expected in str(local.telemetry)
    assert set(cluster.snapshot.nodes) == {cluster.instance("n1")}
    with pytest.raises(ReportRejected, match="is not tagged"):
        local.deliver(cluster.claims("n2", incarnation=2))
    assert cluster.holder == "n1"


def test_untagged_holder_keeps_its_address(
    aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    untag(aws, cluster.instance("n1"))
    local.deliver(cluster.runs("n1", incarnation=2))
    local.deliver(cluster.claims("n2", lost=()))
    assert (cluster.holder, cluster.world.holder(), cluster.address.decision.term) == (
        "n1",
        "n1",
        1,
    )


def test_retagged_node_leaves_its_old_cluster_on_its_first_report_to_the_new_one(
    aws: AwsEmulator, cluster: Cluster, new_cluster: Callable[..., Cluster], local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    other, instance = new_cluster(), cluster.instance("n2")
    tag(aws, instance, CLUSTER_TAG, other.id)
    local.deliver(cluster.stands_by("n2", incarnation=2, cluster_id=other.id))
    assert instance in other.snapshot.nodes
    assert instance not in cluster.snapshot.nodes
    assert f"n2 ({instance}) is tagged eip-arbiter:cluster={other.id}" in str(local.telemetry)


def test_report_for_the_wrong_cluster_does_not_remove_the_node_from_its_own(
    cluster: Cluster, new_cluster: Callable[..., Cluster], local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    other = new_cluster()
    with pytest.raises(ReportRejected, match="is not tagged"):
        local.deliver(cluster.stands_by("n2", cluster_id=other.id))
    assert cluster.instance("n2") in cluster.snapshot.nodes


@pytest.mark.slow_after_first
@pytest.mark.parametrize("mode", ["throttle", "error", "refuse"])
def test_registration_is_kept_when_describe_instances_fails(
    aws: AwsEmulator, cluster: Cluster, local: LocalArbiter, mode: Any
) -> None:
    local.settle_on_n1(cluster)
    before = cluster.snapshot.nodes[cluster.instance("n2")]
    fault = aws.faults.set(mode, principal="local", operation="DescribeInstances")
    local.deliver(cluster.stands_by("n2", incarnation=2))
    after = cluster.snapshot.nodes[before.instance_id]
    assert replace(after, report=None) == replace(before, report=None)
    assert f"keeping its registration cluster={cluster.id} node=n2" in str(local.telemetry)
    fault.clear()
    local.deliver(cluster.stands_by("n2", incarnation=2), after_seconds=5)
    assert cluster.snapshot.nodes[before.instance_id].registered_incarnation == 2


def test_primary_interface_is_selected_by_default() -> None:
    def interface(index: int) -> dict[str, Any]:
        fields = {"NetworkInterfaceId": f"eni-{index}", "PrivateIpAddress": f"10.0.0.{index}"}
        return {**fields, "Attachment": {"DeviceIndex": index}}

    client: Any = FakeEc2Client(interface(1), interface(0), interface(2))
    description = Ec2(client).describe_node("i-1")
    assert description is not None
    assert description[1].interface_id == "eni-0"


@pytest.mark.parametrize(("tagged", "expected"), [("eni-1", "eni-1"), ("eni-detached", "eni-0")])
def test_interface_tag_selects_an_interface_only_if_it_is_attached(
    tagged: str, expected: str
) -> None:
    interfaces = [
        {"NetworkInterfaceId": f"eni-{n}", "Attachment": {"DeviceIndex": n}} for n in range(3)
    ]
    client: Any = FakeEc2Client(*interfaces)
    client.tags.append({"Key": "eip-arbiter:interface", "Value": tagged})
    description = Ec2(client).describe_node("i-1")
    assert description is not None
    assert description[1].interface_id == expected


def test_primary_interface_is_taken_from_the_first_network_card() -> None:
    """Each card has a device 0, which may have no address, and EC2 lists them in any order."""
    card = {"NetworkCardIndex": 1, "DeviceIndex": 0}
    other = {"NetworkInterfaceId": "eni-efa", "PrivateIpAddresses": [], "Attachment": card}
    first = {"NetworkCardIndex": 0, "DeviceIndex": 0}
    primary = {"NetworkInterfaceId": "eni-0", "PrivateIpAddress": "10.0.0.1", "Attachment": first}
    client: Any = FakeEc2Client(other, primary)
    description = Ec2(client).describe_node("i-1")
    assert description is not None
    assert description[1].interface_id == "eni-0"


def test_secondary_private_ips_are_sorted_numerically() -> None:
    listed = [{"PrivateIpAddress": f"10.0.0.{n}"} for n in (100, 20, 50, 9)]
    interface = {"NetworkInterfaceId": "eni-1", "PrivateIpAddress": "10.0.0.50"}
    client: Any = FakeEc2Client({**interface, "PrivateIpAddresses": listed})
    description = Ec2(client).describe_node("i-1")
    assert description is not None
    assert description[1].private_ips == ("10.0.0.50", "10.0.0.9", "10.0.0.20", "10.0.0.100")


def test_terminated_instance_is_not_removable_while_a_failover_request_targets_it() -> None:
    terminated = builders.node(
        2, builders.last_report(2), ec2_event=InstanceStateEvent("terminated", 0, 1)
    )
    assert list_removable_nodes(builders.snapshot(builders.holding(), terminated)) == (builders.N2,)
    request = FailoverRequest(
        "ops-1", builders.N2, force=True, issued_at_ms=0, until_ms=builders.NOW
    )
    address = builders.address(request=request)
    assert list_removable_nodes(builders.snapshot(builders.holding(), terminated, at=address)) == ()


def test_ipv6_only_interface_has_no_private_ips() -> None:
    client: Any = FakeEc2Client({"NetworkInterfaceId": "eni-1", "PrivateIpAddresses": []})
    description = Ec2(client).describe_node("i-1")
    assert description is not None
    assert description[1].private_ips == ()


def test_another_node_can_claim_the_address_after_a_failed_move_times_out(
    aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    refused = aws.faults.set("error", principal="local", operation="AssociateAddress", status=500)
    local.deliver(cluster.stands_by("n1", for_ms=0))
    local.deliver(cluster.claims("n2", lost=()))
    assert (cluster.holder, cluster.address.decision.phase) == ("n2", Phase.MOVING)
    refused.clear()
    local.deliver(cluster.stands_by("n2", for_ms=0), after_seconds=1)
    local.deliver(cluster.claims("n1", lost=()), after_seconds=1)
    assert cluster.holder == "n2", "the move in progress has not reached its deadline"
    local.clear_records()
    local.deliver(cluster.claims("n1", lost=()), after_seconds=10)
    assert (cluster.holder, cluster.world.holder()) == ("n1", "n1")
    assert local.calls.made.count("AssociateAddress") <= 1


def test_wrongly_tagged_second_address_does_not_block_node_registration(
    aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
) -> None:
    """Otherwise an address that the service does not use would leave it without a standby node."""
    local.settle_on_n1(cluster)
    ec2 = aws.client("ec2", "lab")
    second = ec2.allocate_address(Domain="vpc")["AllocationId"]
    tag(aws, second, CLUSTER_TAG, cluster.id)  # Without a resource tag, its resource is also `eip`.
    cluster.world.replace("n2")
    local.deliver(cluster.stands_by("n2"))
    assert cluster.instance("n2") in cluster.snapshot.nodes
    assert "have the same eip-arbiter:resource" in str(local.telemetry)
    local.deliver(local.time_out_n1(cluster))
    assert cluster.world.holder() == "n2"
    ec2.release_address(AllocationId=second)
