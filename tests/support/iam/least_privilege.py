"""What `test_least_privilege.py` shares with other tests."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from tests.support.iam.evaluator import ACCOUNT, Request
from tools.lab.emulator.cloud import AwsEmulator

TAGGED = {"aws:ResourceTag/eip-arbiter:cluster": "web"}
EC2 = f"arn:aws:ec2:eu-central-1:{ACCOUNT}"
MOVE_RESOURCES = (
    f"{EC2}:elastic-ip/eipalloc-00000000000000001",
    f"{EC2}:instance/i-0aaaaaaaaaaaaaaa1",
    f"{EC2}:network-interface/eni-00000000000000001",
)
FUNCTIONS = ("Arbitration", "Reconciler", "Api", "ReadOnlyApi")


def policies(aws: AwsEmulator, function: str) -> list[Any]:
    """Return the policies of a function's role, with every reference resolved."""
    resources = aws.stack.resources
    arn = resources[function].properties["Role"]
    (role,) = (r.properties for r in resources.values() if r.attributes.get("Arn") == arn)
    return [policy["PolicyDocument"] for policy in role["Policies"]]


def get_granted_actions(documents: list[Any]) -> set[str]:
    actions = set()
    for document in documents:
        for statement in document["Statement"]:
            action = statement["Action"]
            actions |= {action} if isinstance(action, str) else set(action)
    return actions


def table(aws: AwsEmulator, name: str = "") -> str:
    return f"arn:aws:dynamodb:{aws.region}:{ACCOUNT}:table/{name or aws.outputs['TableName']}"


def bus(aws: AwsEmulator, name: str = "") -> str:
    return f"arn:aws:events:{aws.region}:{ACCOUNT}:event-bus/{name or aws.outputs['BusName']}"


def put(aws: AwsEmulator, *, source: str, kind: str, instance: str = "", to: str = "") -> Request:
    """Build a `PutEvents` request with one entry.

    If a node sends the request, EC2 adds the ARN of the calling `instance` to the context.
    """
    context: dict[str, str | list[str]] = {"events:source": [source], "events:detail-type": [kind]}
    if instance:
        context["ec2:SourceInstanceARN"] = f"{EC2}:instance/{instance}"
        context["aws:Ec2InstanceSourceVpc"] = "vpc-1"
    return Request("events:PutEvents", bus(aws, to), context)


def requests(aws: AwsEmulator, action: str, context: Mapping[str, str] = TAGGED) -> list[Request]:
    """Return the requests that IAM evaluates when a function calls `action`."""
    service, _, operation = action.partition(":")
    if service == "dynamodb":
        return [Request(action, table(aws))]
    if service == "events":
        return [put(aws, source="eip-arbiter", kind="Address Moved")]
    if service == "sns":
        return [Request(action, aws.stack.resources["AlertTopic"].ref)]
    if operation.startswith("Describe"):
        return [Request(action, "*")]
    kinds = (
        MOVE_RESOURCES
        if operation == "AssociateAddress"
        else (MOVE_RESOURCES[0], MOVE_RESOURCES[2])
    )
    return [Request(action, resource, dict(context)) for resource in kinds]
