"""The rules by which AWS rejects a resource policy, as far as public recordings show them.

Lambda and SQS have rejected the condition keys of other services, so the emulator expects that of
every service. `docs/internals/aws-assumptions.md` names the recordings.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from tools.lab.emulator.statements import as_list

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

_FUNCTION_POLICY = "AWS::Lambda::ResourcePolicy"
_SERVICES = {
    "AWS::DynamoDB::Table": "dynamodb",
    "AWS::Events::EventBus": "events",
    "AWS::Events::EventBusPolicy": "events",
    "AWS::IAM::Role": "sts",
    "AWS::KMS::Key": "kms",
    _FUNCTION_POLICY: "lambda",
    "AWS::SNS::TopicPolicy": "sns",
    "AWS::SQS::QueuePolicy": "sqs",
}
"""Maps each type that can have a resource policy to the prefix of its own keys and actions."""


def list_policy_errors(resource_type: str, properties: Mapping[str, Any]) -> list[str]:
    """Return why AWS would reject a resource's policy. Intrinsic functions may be unresolved.

    Raises:
        KeyError: The resource has a resource policy, but its type is not in `_SERVICES`.
    """
    errors = []
    for statement in list_resource_statements(properties):
        own = f"{_SERVICES[resource_type]}:"
        errors += [
            f"the condition key {key} belongs to another service"
            for conditions in statement.get("Condition", {}).values()
            for key in conditions
            if not key.lower().startswith(("aws:", own))
        ]
        errors += [
            f"the action {action} belongs to another service"
            for action in as_list(statement["Action"])
            if not action.startswith(("*", own))
        ]
        if resource_type == _FUNCTION_POLICY:
            errors += [
                f"the resource {arn} is not the policy's own ARN"
                for arn in as_list(statement.get("Resource"))
                if arn != properties["ResourceArn"]
            ]
    return errors


def list_resource_statements(node: Any) -> Iterator[Mapping[str, Any]]:
    """Yield the statements below a node that name a principal, as only resource policies do."""
    if isinstance(node, dict) and {"Effect", "Principal"} <= node.keys():
        yield node
    elif isinstance(node, dict | list):
        for child in node.values() if isinstance(node, dict) else node:
            yield from list_resource_statements(child)
