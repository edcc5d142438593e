"""Tests of the stack lookups that the AWS CLI, `sam remote invoke` and `eip-arbiter` use."""

from __future__ import annotations

import pytest
from botocore.exceptions import ClientError

from tools.lab.emulator.cloud import AwsEmulator


def test_describe_stacks_returns_outputs_and_rejects_unknown_name(aws: AwsEmulator) -> None:
    client = aws.client("cloudformation")
    (stack,) = client.describe_stacks(StackName=aws.stack.name)["Stacks"]
    assert client.describe_stacks()["Stacks"] == [stack]
    assert {o["OutputKey"]: o["OutputValue"] for o in stack["Outputs"]} == aws.outputs
    with pytest.raises(ClientError, match="Stack with id other does not exist"):
        client.describe_stacks(StackName="other")


def test_list_stack_resources_returns_physical_ids(aws: AwsEmulator) -> None:
    response = aws.client("cloudformation").list_stack_resources(StackName=aws.stack.name)
    listed = {
        r["LogicalResourceId"]: r["PhysicalResourceId"] for r in response["StackResourceSummaries"]
    }
    assert listed == {
        logical_id: resource.ref for logical_id, resource in aws.stack.resources.items()
    }
