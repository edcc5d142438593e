"""Tests of stack deployment and its error handling."""

from __future__ import annotations

import dataclasses
from typing import TYPE_CHECKING

import pytest

from tests.tools.emulator.helpers import modify_template
from tools.lab.emulator.functions import Functions
from tools.lab.emulator.intrinsics import TemplateError
from tools.lab.emulator.stack import Stack
from tools.lab.emulator.translate import translate

if TYPE_CHECKING:
    from pathlib import Path

    from tools.lab.emulator.cloud import AwsEmulator

FOREIGN_KEY = """
Resources:
  Foreign:
    Type: AWS::SQS::QueuePolicy
    Properties:
      PolicyDocument:
        Statement:
          - {Effect: Deny, Principal: "*", Action: "*", Condition: {Bool: {"ec2:Key": "true"}}}
"""


def deploy(aws: AwsEmulator, path: Path) -> Stack:
    """Deploy a second stack to the same account, with a separate set of functions."""
    functions = Functions(aws.scheduler, (0.0,), lambda *_args, **_kwargs: None)
    context = dataclasses.replace(aws.context, name=path.parent.name, functions=functions)
    stack = Stack(translate(path), context)
    stack.deploy()
    return stack


def test_resource_types_that_moto_skips_are_created(aws: AwsEmulator) -> None:
    alarms = aws.client("cloudwatch").describe_alarms()["MetricAlarms"]
    assert [a["Dimensions"][0]["Value"] for a in alarms] == [
        aws.stack.resources["Failed"].attributes["QueueName"]
    ]
    body = aws.client("cloudwatch").get_dashboard(DashboardName="example")["DashboardBody"]
    assert f"{aws.outputs['TableName']} in eu-central-1" in body
    assert aws.outputs["BusArn"].endswith(":event-bus/example-bus")
    policy = aws.functions.get("Listener").async_policy
    assert (policy.max_retry_attempts, policy.max_event_age_seconds) == (1, 60.0)


def test_table_has_ttl_from_template(aws: AwsEmulator) -> None:
    name = aws.outputs["TableName"]
    ttl = aws.client("dynamodb").describe_time_to_live(TableName=name)["TimeToLiveDescription"]
    assert (ttl["TimeToLiveStatus"], ttl["AttributeName"]) == ("ENABLED", "expires_at")


def test_function_gets_source_layer_but_not_vendor_layer(aws: AwsEmulator, example: Path) -> None:
    spec = aws.functions.get("Worker").spec
    assert spec.layers == (example.parent / "layers/shared/python",)
    assert spec.environment["TABLE"] == aws.outputs["TableName"]


def test_second_stack_does_not_affect_first(
    aws: AwsEmulator, example: Path, tmp_path: Path
) -> None:
    other = deploy(aws, modify_template(example, tmp_path, "Default: test", "Default: live"))
    assert other.outputs["Pager"].startswith("arn:aws:sns:")
    assert other.outputs["TableName"] != aws.outputs["TableName"]
    assert "Pager" not in aws.outputs


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        (
            "AWS::SNS::Topic\n    Condition: IsLive",
            "AWS::Kinesis::Stream",
            "cannot create.*Kinesis",
        ),
        ("MessageRetentionPeriod: 1209600", "RetentionPeriod: 1", "Failed.*RetentionPeriod"),
        ("{prefix: example.node/}", "{cidr: 10.0.0.0/8}", "'cidr' is not supported"),
        ("Statistic: Maximum", "Statistic: Maximum\n      Color: red", "FailedAlarm.*Color"),
        ('{"widgets": [', '{"widgets": ', "Dashboard: the body is not JSON"),
        ("!Ref SharedLayer, ", "arn:aws:lambda:eu-central-1:1:layer:x:1, ", "not defined by this"),
        ("TABLE: !Ref Table", "TABLE: !Ref LivePager", "LivePager is referenced"),
        ("TABLE: !Ref Table", "TABLE: !GetAtt Table.Color", "Table.Color"),
        ("STAGE: !Ref Stage", "STAGE: !Ref Worker", "circular dependency"),
        (
            "\nResources:\n",
            FOREIGN_KEY,
            "Foreign: the policy is invalid",
        ),
    ],
)
def test_invalid_resource_fails_deployment(  # noqa: PLR0917 - parametrized
    aws: AwsEmulator, example: Path, tmp_path: Path, old: str, new: str, message: str
) -> None:
    with pytest.raises(TemplateError, match=f"(?s){message}"):
        deploy(aws, modify_template(example, tmp_path, old, new))
