"""Tests for how the example cluster selects Availability Zones that offer its instance type."""

from __future__ import annotations

from typing import Any

import pytest

from tests.examples.example_cluster import deploy_example
from tools.lab.emulator import custom_resources
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.intrinsics import TemplateError
from tools.lab.emulator.offerings import not_offered
from tools.lab.emulator.stack import Stack

INSTANCE_TYPE = "t4g.micro"
A, B, C = (f"eu-central-1{letter}" for letter in "abc")


@pytest.fixture(scope="module")
def default_stack(module_aws: AwsEmulator) -> Stack:
    return deploy_example(module_aws, "default")


def get_subnet_zones(stack: Stack, kind: str = "") -> list[str]:
    subnets = (stack.resources[f"{prefix}{kind}Subnet"] for prefix in ("First", "Second"))
    return [subnet.properties["AvailabilityZone"] for subnet in subnets]


def send_zones_request(aws: AwsEmulator, stack: Stack, kind: str, **fields: Any) -> dict[str, Any]:
    """Send a CloudFormation request to the custom resource that selects the zones."""
    return custom_resources.send_request(
        aws.context, "Zones", kind, stack.resources["Zones"].properties, **fields
    )


@pytest.mark.parametrize(("unsupported", "expected"), [(A, [B, C]), (B, [A, C])])
def test_default_zones_exclude_a_zone_without_the_instance_type(
    aws: AwsEmulator, unsupported: str, expected: list[str]
) -> None:
    with not_offered(INSTANCE_TYPE, unsupported):
        stack = deploy_example(aws, f"without-{unsupported}", OverlayIp="10.99.0.10")
    assert get_subnet_zones(stack) == get_subnet_zones(stack, "Client") == expected


def test_explicit_zones_are_used_without_the_custom_resource(aws: AwsEmulator) -> None:
    stack = deploy_example(aws, "chosen", FirstZone=C, SecondZone=A)
    assert get_subnet_zones(stack) == [C, A]
    assert not any("Zone" in name for name in stack.resources)


def test_explicit_zone_without_the_instance_type_fails_to_deploy(aws: AwsEmulator) -> None:
    with (
        not_offered(INSTANCE_TYPE, B),
        pytest.raises(TemplateError, match=r"SecondNode.*\(Unsupported\)"),
    ):
        deploy_example(aws, "refused", FirstZone=A, SecondZone=B)


@pytest.mark.parametrize("name", ["FirstZone", "SecondZone"])
def test_setting_only_one_zone_is_rejected(aws: AwsEmulator, name: str) -> None:
    with pytest.raises(TemplateError, match="Set both FirstZone and SecondZone"):
        deploy_example(aws, "half", **{name: C})


def test_stack_update_keeps_the_zones_when_the_offerings_change(
    aws: AwsEmulator, default_stack: Stack
) -> None:
    original = default_stack.resources["Zones"]
    with not_offered(INSTANCE_TYPE, A):
        response = send_zones_request(aws, default_stack, "Update", PhysicalResourceId=original.ref)
    assert (response["PhysicalResourceId"], response["Data"]) == (
        original.ref,
        {"First": A, "Second": B},
    )


def test_error_for_too_few_zones_names_the_parameters_to_set(
    aws: AwsEmulator, default_stack: Stack
) -> None:
    with not_offered(INSTANCE_TYPE, A, B):
        response = send_zones_request(aws, default_stack, "Create")
    assert (response["Status"], response["Reason"]) == (
        "FAILED",
        "Fewer than two zones offer t4g.micro. Set InstanceType, or FirstZone and SecondZone.",
    )


def test_custom_resource_responds_and_can_be_deleted_when_ec2_denies_access(
    aws: AwsEmulator, default_stack: Stack
) -> None:
    aws.faults.set("error", service="ec2", code="UnauthorizedOperation", status=403)
    failed = send_zones_request(aws, default_stack, "Create")
    assert failed["Status"] == "FAILED"
    assert "UnauthorizedOperation" in failed["Reason"]
    for physical_id in (failed["PhysicalResourceId"], default_stack.resources["Zones"].ref):
        response = send_zones_request(aws, default_stack, "Delete", PhysicalResourceId=physical_id)
        assert (response["Status"], response["PhysicalResourceId"]) == ("SUCCESS", physical_id)
