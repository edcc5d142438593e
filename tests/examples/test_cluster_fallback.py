"""Tests that the example cluster sets up the fallback as `eip-arbiter join` does."""

from __future__ import annotations

import base64
from typing import Any

import pytest
from eip_arbiter_cli.provision.fallback_policy import build_policy, get_policy_name

from tests.examples.example_cluster import deploy_example
from tools.lab.emulator.cloud import AwsEmulator

OVERLAY = {"OverlayIp": "10.99.0.10"}


def normalize(value: Any) -> Any:
    """Sort all lists in a policy. Their order has no meaning, and a template cannot sort."""
    if isinstance(value, dict):
        return {key: normalize(value[key]) for key in sorted(value)}
    return sorted(map(normalize, value), key=str) if isinstance(value, list) else value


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
    if not is_enabled:
        assert not resources.keys() & {"FallbackPolicy", "Ec2Endpoint"}
        return
    ids = [resources[node].ref for node in ("FirstNode", "SecondNode")]
    interfaces = {
        instance["InstanceId"]: instance["NetworkInterfaces"][0]["NetworkInterfaceId"]
        for reservation in aws.client("ec2").describe_instances(InstanceIds=ids)["Reservations"]
        for instance in reservation["Instances"]
    }
    tables = [item.ref for item in resources.values() if item.type == "AWS::EC2::RouteTable"]
    addresses = [resources["Address"].attributes["AllocationId"]]
    arn_prefix = f"arn:aws:ec2:{aws.region}:{aws.account_id}"
    policy = build_policy(
        arn_prefix, name, interfaces, addresses, tables if "OverlayIp" in parameters else []
    )
    assert normalize(resources["FallbackPolicy"].properties) == {
        "PolicyName": get_policy_name(aws.region, name),
        "Roles": [resources["NodeRole"].ref],
        "PolicyDocument": normalize(policy),
    }
