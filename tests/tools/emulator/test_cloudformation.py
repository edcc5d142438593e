"""The stack is found by name, as the AWS CLI, `sam remote invoke` and `eip-arbiter` look for it."""

from __future__ import annotations

import pytest
from botocore.exceptions import ClientError

from tools.lab.emulator.cloud import AwsEmulator


def test_the_stack_is_found_by_its_name_only(aws: AwsEmulator) -> None:
    client = aws.client("cloudformation")
    (stack,) = client.describe_stacks(StackName=aws.stack.name)["Stacks"]
    assert {o["OutputKey"]: o["OutputValue"] for o in stack["Outputs"]} == aws.outputs
    with pytest.raises(ClientError, match="Stack with id other does not exist"):
        client.describe_stacks(StackName="other")


def test_its_resources_are_listed(aws: AwsEmulator) -> None:
    found = aws.client("cloudformation").list_stack_resources(StackName=aws.stack.name)
    listed = {
        r["LogicalResourceId"]: r["PhysicalResourceId"] for r in found["StackResourceSummaries"]
    }
    assert listed == {logical_id: made.ref for logical_id, made in aws.stack.resources.items()}
