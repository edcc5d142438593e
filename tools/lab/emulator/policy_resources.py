"""Creates, updates and deletes the inline and resource policies that the emulator evaluates.

https://docs.aws.amazon.com/lambda/latest/dg/access-control-resource-based.html
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from tools.lab.emulator.intrinsics import TemplateError

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from tools.lab.emulator.deployment import RefAndAttributes, ResourceRequest


def add_permission(request: ResourceRequest) -> RefAndAttributes:
    """Append a statement to a function's policy."""
    request.allow_only("Action", "FunctionName", "Principal", "SourceArn")
    properties, sid = request.properties, request.context.generate_name(request.logical_id)
    function = request.context.functions.get(properties["FunctionName"])
    source = properties.get("SourceArn")
    statement = {
        "Sid": sid,
        "Effect": "Allow",
        "Principal": {"Service": properties["Principal"]},
        "Action": properties["Action"],
        "Resource": function.spec.arn,
        "Condition": {"ArnLike": {"aws:SourceArn": source}} if source else {},
    }
    function.policy = [*function.policy, statement]
    return sid, {}


def remove_permission(request: ResourceRequest) -> None:
    """Remove the statement that `add_permission` appended, if it still exists."""
    function = request.context.functions.get(request.properties["FunctionName"])
    sid = request.context.generate_name(request.logical_id)
    function.policy = [each for each in function.policy if each.get("Sid") != sid]


def create_function_policy(request: ResourceRequest) -> RefAndAttributes:
    """Give a function its policy. CloudFormation refuses if the function has any statement."""
    function = request.context.functions.get(request.properties["ResourceArn"])
    if function.policy:
        raise TemplateError(
            f"{request.logical_id}: a policy with the identifier {function.spec.arn} already exists"
        )
    update_function_policy(request)
    return function.spec.arn, {}


def update_function_policy(request: ResourceRequest) -> None:
    """Replace a function's policy, including the statements of its permissions."""
    request.allow_only("ResourceArn", "PolicyDocument")
    function = request.context.functions.get(request.properties["ResourceArn"])
    function.policy = request.properties["PolicyDocument"]["Statement"]


def delete_function_policy(request: ResourceRequest) -> None:
    """Delete a function's policy, including the statements of its permissions."""
    request.context.functions.get(request.properties["ResourceArn"]).policy = []


def set_table_policy(request: ResourceRequest) -> None:
    """Replace or remove a table's policy."""
    policy = request.properties.get("ResourcePolicy")
    statements = policy["PolicyDocument"]["Statement"] if policy else []
    if any(each["Principal"] != "*" for each in statements):
        raise TemplateError(f"{request.logical_id}: only the principal * is supported")
    request.context.table_policies[request.name("TableName")] = statements


def update_table(request: ResourceRequest) -> None:
    """Change a table's policy, which is the only supported change."""
    _allow_only_change_of(request, "ResourcePolicy")
    set_table_policy(request)


def put_bus_policy(request: ResourceRequest) -> None:
    """Replace a bus's policy. CloudFormation cannot remove one, so a deleted property keeps it."""
    if policy := request.properties.get("Policy"):
        request.context.bus_policies[request.name("Name")] = policy["Statement"]


def update_bus(request: ResourceRequest) -> None:
    """Change a bus's policy, which is the only supported change."""
    _allow_only_change_of(request, "Policy")
    put_bus_policy(request)


def _allow_only_change_of(request: ResourceRequest, name: str) -> None:
    if {**request.former, name: None} != {**request.properties, name: None}:
        raise TemplateError(f"{request.logical_id}: only the property {name} can be updated")


def attach_policy(request: ResourceRequest) -> None:
    """Add an `AWS::IAM::Policy` to its roles."""
    for role in request.properties.get("Roles", []):
        _replace_policies(request, role, (), [request.properties])


def update_policy(request: ResourceRequest) -> None:
    """Replace an `AWS::IAM::Policy` in its roles."""
    for role in request.properties.get("Roles", []):
        _replace_policies(request, role, [request.former], [request.properties])


def detach_policy(request: ResourceRequest) -> None:
    """Remove an `AWS::IAM::Policy` from its roles."""
    for role in request.properties.get("Roles", []):
        _replace_policies(request, role, [request.properties], ())


def update_role(request: ResourceRequest) -> None:
    """Replace the policies that are part of a role's definition."""
    old, new = (each.get("Policies", ()) for each in (request.former, request.properties))
    _replace_policies(request, request.name("RoleName"), old, new)


def _replace_policies(
    request: ResourceRequest,
    role: str,
    old: Sequence[Mapping[str, Any]],
    new: Sequence[Mapping[str, Any]],
) -> None:
    policies, arn = (
        request.context.policies,
        f"arn:aws:iam::{request.context.account_id}:role/{role}",
    )
    policies[arn] = [*(each for each in policies[arn] if each not in old), *new]
