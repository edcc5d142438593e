"""Tests of the corrections to moto's Elastic IPs and instances."""

from __future__ import annotations

import ipaddress
import json
from typing import TYPE_CHECKING, Any

import pytest
from botocore.exceptions import ClientError

from tests.tools.emulator.helpers import eventually

if TYPE_CHECKING:
    from tools.lab.emulator.cloud import AwsEmulator
    from tools.lab.emulator.world import World


def describe_address(aws: AwsEmulator, world: World, resource: str = "eip") -> dict[str, Any]:
    ids = [world.addresses[resource].allocation_id]
    result: dict[str, Any] = aws.client("ec2").describe_addresses(AllocationIds=ids)["Addresses"][0]
    return result


def describe_instance(aws: AwsEmulator, world: World, node: str) -> dict[str, Any]:
    response = aws.client("ec2").describe_instances(InstanceIds=[world.nodes[node].instance_id])
    result: dict[str, Any] = response["Reservations"][0]["Instances"][0]
    return result


def test_world_creates_tagged_nodes_and_addresses_in_documentation_ranges(
    aws: AwsEmulator, world: World
) -> None:
    addresses = aws.client("ec2").describe_addresses(
        Filters=[{"Name": "tag:eip-arbiter:cluster", "Values": [world.cluster_id]}]
    )["Addresses"]
    allocation_ids = {a.allocation_id for a in world.addresses.values()}
    assert allocation_ids <= {a["AllocationId"] for a in addresses}
    documentation = [ipaddress.ip_network(n) for n in ("203.0.113.0/24", "198.51.100.0/24")]
    for address in addresses:
        assert any(ipaddress.ip_address(address["PublicIp"]) in net for net in documentation)
    n1, n2 = describe_instance(aws, world, "n1"), describe_instance(aws, world, "n2")
    assert n1["Placement"]["AvailabilityZone"] != n2["Placement"]["AvailabilityZone"]
    assert n1["SourceDestCheck"] is False
    assert {"Key": "eip-arbiter:cluster", "Value": world.cluster_id} in n1["Tags"]
    assert n1["PrivateIpAddress"] == world.nodes["n1"].private_ip


def test_describe_calls_can_lag_behind_association(aws: AwsEmulator, world: World) -> None:
    def get_public_ips(node: str) -> list[str]:
        listed = describe_instance(aws, world, node)["NetworkInterfaces"][0]["PrivateIpAddresses"]
        return [p["Association"]["PublicIp"] for p in listed if "Association" in p]

    world.associate("n1")
    before, public_ip = describe_address(aws, world), world.addresses["eip"].public_ip
    aws.faults.describe_as_of = aws.journal.now()
    world.associate("n2")
    assert describe_address(aws, world) == before
    assert (get_public_ips("n1"), get_public_ips("n2")) == ([public_ip], [])
    assert world.holder() == "n2", "the association itself takes effect immediately"
    aws.faults.clear()
    assert describe_address(aws, world)["NetworkInterfaceId"] == world.nodes["n2"].interface_id
    assert (get_public_ips("n1"), get_public_ips("n2")) == ([], [public_ip])


def test_reassociation_is_allowed_by_default(aws: AwsEmulator, world: World) -> None:
    world.associate("n1")
    with pytest.raises(ClientError, match=r"Resource\.AlreadyAssociated"):
        aws.client("ec2").associate_address(
            AllocationId=world.addresses["eip"].allocation_id,
            NetworkInterfaceId=world.nodes["n2"].interface_id,
            AllowReassociation=False,
        )
    assert world.holder() == "n1"
    world.associate("n2")
    assert world.holder() == "n2"


def test_reassociated_address_leaves_previous_interface(aws: AwsEmulator, world: World) -> None:
    world.associate("n1")
    public_ip = world.addresses["eip"].public_ip
    assert describe_instance(aws, world, "n1")["PublicIpAddress"] == public_ip
    world.associate("n2")
    assert "PublicIpAddress" not in describe_instance(aws, world, "n1")
    assert describe_instance(aws, world, "n2")["PublicIpAddress"] == public_ip
    result = describe_address(aws, world)
    assert result["InstanceId"] == world.nodes["n2"].instance_id
    assert result["NetworkInterfaceId"] == world.nodes["n2"].interface_id


def test_two_addresses_on_one_node_use_separate_private_ips(aws: AwsEmulator, world: World) -> None:
    world.associate("n1", "eip")
    world.associate("n1", "vip")
    node = world.nodes["n1"]
    assert describe_address(aws, world, "vip")["PrivateIpAddress"] == node.private_ips[1]
    public_ips = {
        p["PrivateIpAddress"]: p["Association"]["PublicIp"]
        for p in describe_instance(aws, world, "n1")["NetworkInterfaces"][0]["PrivateIpAddresses"]
    }
    assert public_ips == {
        node.private_ips[0]: world.addresses["eip"].public_ip,
        node.private_ips[1]: world.addresses["vip"].public_ip,
    }
    world.associate("n2", "vip")
    assert (world.holder("eip"), world.holder("vip")) == ("n1", "n2")
    assert (
        describe_instance(aws, world, "n1")["PublicIpAddress"] == world.addresses["eip"].public_ip
    )


def test_association_displaces_address_on_same_private_ip(aws: AwsEmulator, world: World) -> None:
    world.associate("n1", "eip")
    params: dict[str, Any] = {
        "AllocationId": world.addresses["vip"].allocation_id,
        "NetworkInterfaceId": world.nodes["n1"].interface_id,
        "PrivateIpAddress": world.nodes["n1"].private_ip,
    }
    aws.client("ec2").associate_address(**params, AllowReassociation=False)
    assert (world.holder("eip"), world.holder("vip")) == (None, "n1")


def test_only_a_repeated_association_keeps_its_id(aws, world):
    ids = []
    for node in ("n1", "n1", "n2", "n1"):
        world.associate(node)
        ids.append(describe_address(aws, world)["AssociationId"])
    assert ids[0] == ids[1]
    assert len(set(ids)) == 3


def test_permitted_dry_run_succeeds_although_its_ids_do_not_exist(aws):
    with pytest.raises(ClientError, match="DryRunOperation"):
        aws.client("ec2").associate_address(
            AllocationId="eipalloc-1", NetworkInterfaceId="eni-1", DryRun=True
        )


def test_association_with_private_ip_of_another_node_is_rejected(
    aws: AwsEmulator, world: World
) -> None:
    with pytest.raises(ClientError, match="InvalidParameterValue"):
        aws.client("ec2").associate_address(
            AllocationId=world.addresses["eip"].allocation_id,
            NetworkInterfaceId=world.nodes["n1"].interface_id,
            PrivateIpAddress=world.nodes["n2"].private_ip,
        )


def test_stale_association_id_cannot_disassociate_address(aws: AwsEmulator, world: World) -> None:
    old = world.associate("n1")
    new = world.associate("n2")
    with pytest.raises(ClientError, match=r"InvalidAssociationID\.NotFound"):
        aws.client("ec2").disassociate_address(AssociationId=old)
    assert world.holder() == "n2"
    aws.client("ec2").disassociate_address(AssociationId=new)
    assert world.holder() is None


def test_associated_address_cannot_be_released(aws: AwsEmulator, world: World) -> None:
    ids = {"AllocationId": world.addresses["eip"].allocation_id}
    association_id = world.associate("n1")
    with pytest.raises(ClientError, match=r"InvalidIPAddress\.InUse"):
        aws.client("ec2").release_address(**ids)
    aws.client("ec2").disassociate_address(AssociationId=association_id)
    aws.client("ec2").release_address(**ids)


def test_instance_keeps_address_when_stopped_and_loses_it_when_terminated(
    aws: AwsEmulator, world: World
) -> None:
    world.associate("n1")
    aws.set_instance_state(world.nodes["n1"].instance_id, "stopped")
    assert world.holder() == "n1"
    aws.set_instance_state(world.nodes["n1"].instance_id, "terminated")
    assert world.holder() is None
    assert "AssociationId" not in describe_address(aws, world)


def test_each_state_change_emits_event_on_default_bus(aws: AwsEmulator, world: World) -> None:
    node, events = world.nodes["n1"], list[tuple[str, str]]()
    aws.events.subscribe(
        lambda bus, event: (
            events.append((bus, event["detail"]["state"]))
            if event["resources"] == [node.arn]
            else None
        )
    )
    ec2 = aws.client("ec2")
    aws.set_instance_state(node.instance_id, "stopping")
    assert describe_instance(aws, world, "n1")["State"]["Name"] == "stopping"
    aws.set_instance_state(node.instance_id, "stopped")
    ec2.stop_instances(InstanceIds=[node.instance_id])  # Already stopped, so no event.
    ec2.start_instances(InstanceIds=[node.instance_id])
    ec2.terminate_instances(InstanceIds=[node.instance_id])
    states = ["stopping", "stopped", "pending", "running", "shutting-down", "terminated"]
    assert events == [("default", state) for state in states]


def test_state_change_event_reaches_function(aws: AwsEmulator, world: World) -> None:
    node = world.nodes["n2"]
    aws.set_instance_state(node.instance_id, "stopped")

    def get_received_states() -> set[str]:
        result = aws.client("dynamodb").query(
            TableName=aws.outputs["TableName"],
            KeyConditionExpression="pk = :pk",
            ExpressionAttributeValues={":pk": {"S": "aws.ec2"}},
        )["Items"]
        details = [json.loads(item["detail"]["S"]) for item in result]
        return {d["state"] for d in details if d["instance-id"] == node.instance_id}

    eventually(lambda: get_received_states() == {"stopping", "stopped"})


def test_journal_records_principal_source_and_target_of_move(
    aws: AwsEmulator, world: World
) -> None:
    world.associate("n1")
    since = aws.journal.now()
    aws.client("ec2", "Arbitration").associate_address(
        AllocationId=world.addresses["eip"].allocation_id,
        NetworkInterfaceId=world.nodes["n2"].interface_id,
    )
    [move] = aws.journal.moves(since=since, allocation_id=world.addresses["eip"].allocation_id)
    assert (move.principal, move.operation) == ("Arbitration", "AssociateAddress")
    assert move.from_instance == world.nodes["n1"].instance_id
    assert move.to_instance == world.nodes["n2"].instance_id
    assert move.association_id == describe_address(aws, world)["AssociationId"]
