"""Tests that the example cluster sets up the fallback as `eip-arbiter join` does."""

from __future__ import annotations

import base64
from typing import Any

import pytest
from eip_arbiter_cli.fallback_policy import build_policy, get_policy_name
from eip_contract.tags import TAG_INSTANCE_ARN

from tests.e2e.examples.example_cluster import deploy_example
from tools.lab.emulator import custom_resources
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.stack import Stack

OVERLAY = {"OverlayIp": "10.99.0.10"}


@pytest.fixture(scope="module")
def stack(module_aws: AwsEmulator) -> Stack:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(module_aws.assumptions, "launch_template_tags_interfaces", False)
        return deploy_example(module_aws, "default")


def get_arn_prefix(aws: AwsEmulator) -> str:
    return f"arn:aws:ec2:{aws.region}:{aws.account_id}"


def assert_node_is_tagged(aws: AwsEmulator, instance_id: str) -> None:
    ec2 = aws.client("ec2")
    (reservation,) = ec2.describe_instances(InstanceIds=[instance_id])["Reservations"]
    (interface,) = reservation["Instances"][0]["NetworkInterfaces"]
    for resource_id in (instance_id, interface["NetworkInterfaceId"]):
        response = ec2.describe_tags(Filters=[{"Name": "resource-id", "Values": [resource_id]}])
        tags = {tag["Key"]: tag["Value"] for tag in response["Tags"]}
        assert tags[TAG_INSTANCE_ARN] == f"{get_arn_prefix(aws)}:instance/{instance_id}"
        assert tags["eip-arbiter:cluster"] == "web"


def send_request(aws: AwsEmulator, stack: Stack, kind: str, **changes: Any) -> dict[str, Any]:
    resource = stack.resources["NodeTags"]
    properties = {**resource.properties, **changes}
    return custom_resources.send_request(
        aws.context, "NodeTags", kind, properties, PhysicalResourceId=resource.ref
    )


@pytest.mark.parametrize(
    ("name", "parameters", "is_enabled"),
    [
        ("elastic", {}, True),
        ("disabled", {"Fallback": "no", "PrivateEndpoints": "yes"}, False),
        ("overlay-default", OVERLAY, False),
        ("overlay-enabled", {**OVERLAY, "Fallback": "yes"}, True),
    ],
)
def test_fallback_has_the_same_policy_and_default_as_join(
    aws: AwsEmulator, name: str, parameters: dict[str, str], is_enabled: bool
) -> None:
    resources = deploy_example(aws, name, ClusterId=name, **parameters).resources
    user_data = resources["NodeTemplate"].properties["LaunchTemplateData"]["UserData"]
    assert f"fallback='{'on' if is_enabled else 'off'}'" in base64.b64decode(user_data).decode()
    _cluster_key, *policies = resources["NodeRole"].properties["Policies"]
    if not is_enabled:
        assert (policies, resources.keys() & {"NodeTags", "Ec2Endpoint"}) == ([], set())
        return
    tables = [item.ref for item in resources.values() if item.type == "AWS::EC2::RouteTable"]
    addresses = [resources["Address"].attributes["AllocationId"]]
    has_overlay_ip = "OverlayIp" in parameters
    expected = build_policy(get_arn_prefix(aws), name, addresses, tables if has_overlay_ip else [])
    (policy,) = policies
    policy["PolicyDocument"]["Statement"][-1]["Resource"].sort()  # A template cannot sort.
    assert policy == {"PolicyName": get_policy_name(aws.region, name), "PolicyDocument": expected}


def test_each_node_and_its_interface_are_tagged_with_its_arn(
    aws: AwsEmulator, stack: Stack
) -> None:
    for output in ("FirstInstance", "SecondInstance"):
        assert_node_is_tagged(aws, stack.outputs[output])


def test_stack_update_tags_a_replaced_node(aws: AwsEmulator, stack: Stack) -> None:
    subnet = stack.resources["SecondSubnet"].ref
    response = aws.client("ec2").run_instances(
        ImageId="ami-12345678", SubnetId=subnet, MinCount=1, MaxCount=1
    )
    new_id = response["Instances"][0]["InstanceId"]
    first, _ = stack.resources["NodeTags"].properties["Instances"]
    instances = [first, f"{get_arn_prefix(aws)}:instance/{new_id}"]
    assert send_request(aws, stack, "Update", Instances=instances)["Status"] == "SUCCESS"
    assert_node_is_tagged(aws, new_id)


def test_denied_tagging_fails_the_update_but_not_the_deletion(
    aws: AwsEmulator, stack: Stack
) -> None:
    aws.faults.set("error", service="ec2", code="UnauthorizedOperation", status=403)
    assert "UnauthorizedOperation" in send_request(aws, stack, "Update")["Reason"]
    assert send_request(aws, stack, "Delete")["Status"] == "SUCCESS"
