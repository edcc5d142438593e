"""Tests of how the emulator authorizes, routes and records the EC2 calls of nodes."""

from __future__ import annotations

import json
import uuid
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from botocore.exceptions import ClientError, ReadTimeoutError

from tools.lab.emulator.assumptions import Latencies
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.connectivity import LAYOUTS
from tools.lab.emulator.world import World

DENIED = "UnauthorizedOperation"


@pytest.fixture
def world(aws: AwsEmulator, tmp_path: Path) -> World:
    """Create a cluster with its own role, because the tests share an account."""
    name = uuid.uuid4().hex
    overlays = {"vip": "10.99.0.10"}
    return World(aws, tmp_path, cluster_id=name, role=name, overlays=overlays, tables=1)


def get_outcome(call: Callable[..., object], **parameters: Any) -> str:
    try:
        call(**parameters)
    except ClientError as error:
        return str(error.response["Error"]["Code"])
    return "ok"


def associate(aws: AwsEmulator, world: World, target: str = "n1", **options: Any) -> str:
    """Associate the Elastic IP as the node n1."""
    return get_outcome(
        aws.client("ec2", "n1").associate_address,
        AllocationId=world.addresses["eip"].allocation_id,
        NetworkInterfaceId=world.nodes[target].interface_id,
        **options,
    )


def try_fallback_calls(aws: AwsEmulator, world: World) -> set[str]:
    """Make each call of the fallback as n1, and return the distinct outcomes."""
    ec2, overlay = aws.client("ec2", "n1"), world.overlays["vip"]
    route = {
        "RouteTableId": overlay.tables[0],
        "DestinationCidrBlock": overlay.destination,
        "NetworkInterfaceId": world.nodes["n1"].interface_id,
    }
    return {
        get_outcome(ec2.describe_addresses),
        get_outcome(ec2.describe_instances, InstanceIds=[world.nodes["n2"].instance_id]),
        get_outcome(ec2.describe_route_tables, RouteTableIds=overlay.tables),
        associate(aws, world, DryRun=True),
        associate(aws, world),
        get_outcome(ec2.replace_route, DryRun=True, **route),
        get_outcome(ec2.replace_route, **route),
    }


def test_node_may_call_ec2_only_while_its_role_has_the_policy(
    aws: AwsEmulator, world: World
) -> None:
    assert try_fallback_calls(aws, world) == {DENIED}
    world.enable_fallback()
    assert try_fallback_calls(aws, world) == {"ok", "DryRunOperation"}
    world.revoke_fallback()
    assert try_fallback_calls(aws, world) == {DENIED}


def test_fallback_policy_allows_only_the_own_address_and_interface(
    aws: AwsEmulator, world: World
) -> None:
    world.enable_fallback()
    ec2, node = aws.client("ec2", "n1"), world.nodes["n1"]
    other = aws.client("ec2").allocate_address()["AllocationId"]
    assert associate(aws, world, "n2") == DENIED
    assert (
        get_outcome(ec2.associate_address, AllocationId=other, NetworkInterfaceId=node.interface_id)
        == DENIED
    )
    assert get_outcome(ec2.stop_instances, InstanceIds=[node.instance_id]) == DENIED


def test_fallback_policy_does_not_apply_to_the_checks_of_leaving(
    aws: AwsEmulator, world: World
) -> None:
    world.enable_fallback()
    ec2 = aws.client("ec2", "n1", user_agent_extra="exec-env/eip-agent-leave")
    assert get_outcome(ec2.describe_addresses) == DENIED
    world.allow_actions("own", "ec2:DescribeAddresses")
    assert get_outcome(ec2.describe_addresses) == "ok"


def test_instance_that_the_policy_does_not_name_is_denied(aws: AwsEmulator, world: World) -> None:
    world.enable_fallback()
    aws.sessions["n1"] = f"{world.role}/i-0123456789abcdef0"
    assert try_fallback_calls(aws, world) == {DENIED}


def test_dry_run_with_an_unknown_interface_is_denied(aws: AwsEmulator, world: World) -> None:
    world.enable_fallback()
    outcome = get_outcome(
        aws.client("ec2", "n1").associate_address,
        AllocationId=world.addresses["eip"].allocation_id,
        NetworkInterfaceId="eni-0123456789abcdef0",
        DryRun=True,
    )
    assert outcome == DENIED


def test_replacement_has_the_fallback_and_unmanaged_cluster_does_not(
    aws: AwsEmulator, world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    policy_arn = f"arn:aws:iam::{aws.account_id}:policy/node"
    monkeypatch.setattr(aws, "outputs", {"NodePolicyArn": policy_arn})
    world.enable_fallback()
    world.replace("n1")
    assert associate(aws, world) == "ok"
    world.make_unmanaged(world.role)
    assert try_fallback_calls(aws, world) == {DENIED}


def test_attached_policy_counts_and_its_denial_wins(aws: AwsEmulator, world: World) -> None:
    world.allow_actions("everything", "ec2:*")
    assert associate(aws, world, "n2") == "ok"
    statement = {"Effect": "Deny", "Action": "ec2:AssociateAddress", "Resource": "*"}
    document = json.dumps({"Version": "2012-10-17", "Statement": statement})
    iam = aws.client("iam")
    policy = iam.create_policy(PolicyName=world.role, PolicyDocument=document)["Policy"]
    iam.attach_role_policy(RoleName=world.role, PolicyArn=policy["Arn"])
    assert associate(aws, world, "n2") == DENIED


def test_move_by_a_node_takes_the_usual_time_and_is_recorded_with_its_caller(
    aws: AwsEmulator, world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    world.enable_fallback()
    monkeypatch.setattr(aws, "latencies", Latencies(associate_seconds=(0.3,)))
    since = aws.journal.now()
    assert associate(aws, world) == "ok"
    (move,) = world.moves("eip", since)
    assert (move.principal, world.holder("eip")) == ("n1", "n1")
    assert move.at - since >= 0.3


def test_node_without_an_endpoint_for_ec2_reaches_only_the_other_services(
    aws: AwsEmulator, tmp_path: Path
) -> None:
    World(aws, tmp_path, node_names=["alone"], layout=LAYOUTS["private-without-ec2"])
    aws.faults.clear()
    aws.client("dynamodb", "alone").list_tables()
    with pytest.raises(ReadTimeoutError):
        aws.client("ec2", "alone", read_timeout=0.5).describe_addresses()
