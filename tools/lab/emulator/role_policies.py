"""Evaluation of the IAM policies of the functions' and the nodes' roles.

Every EC2 call of a node is evaluated. Of a function's calls, moves of Elastic IPs and messages to
encrypted topics are evaluated here, and calls to DynamoDB in `resource_policies`. AWS does not
document which resources EC2 authorizes for each form of `AssociateAddress`, so `Assumptions`
configures that.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any
from urllib.parse import parse_qsl

from moto.ec2.exceptions import EC2ClientError
from moto.ec2.models import ec2_backends
from moto.iam.models import iam_backends
from moto.sns.models import sns_backends

from tools.lab.emulator import moto_services
from tools.lab.emulator.statements import (
    SOURCE_INSTANCE,
    TAG_PREFIXES,
    USER_AGENT,
    VIA_SERVICE,
    as_list,
    list_effects,
)
from tools.lab.emulator.wire import WireError

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from tools.lab.emulator.assumptions import Assumptions
    from tools.lab.emulator.deployment import StackContext
    from tools.lab.emulator.wire import Request

_ADDRESS_OPERATIONS = ("AssociateAddress", "DisassociateAddress")


def authorize(request: Request, context: StackContext, session: str | None) -> None:
    """Check an EC2 call, including a dry run, against the caller's role.

    Args:
        request: The call. Callers other than nodes and functions are not restricted.
        context: The account's stacks.
        session: `role/instance ID` if the caller is a node.

    Raises:
        WireError: `UnauthorizedOperation`.
    """
    agent = request.headers.get("user-agent")
    caller_keys = {USER_AGENT: agent} if agent else {}
    if session:
        name, _, instance_id = session.partition("/")
        statements = list_statements(context, f"arn:aws:iam::{context.account_id}:role/{name}")
        caller_keys[SOURCE_INSTANCE] = context.arn("ec2", f"instance/{instance_id}")
    else:
        role = context.function_roles.get(request.headers.get("x-amz-security-token", ""))
        if role is None or request.operation not in _ADDRESS_OPERATIONS:
            return
        statements = list_statements(context, role)
    for arn, tag_keys in _describe_resources(request, context, is_node=bool(session)).items():
        if not _is_allowed(statements, f"ec2:{request.operation}", arn, tag_keys | caller_keys):
            message = (
                "You are not authorized to perform this operation. No policy allows"
                f" ec2:{request.operation} on resource: {arn}"
            )
            raise WireError("UnauthorizedOperation", message, 403)


def authorize_key_use(request: Request, context: StackContext) -> None:
    """Check that a function that publishes to an encrypted topic may use the topic's key.

    Raises:
        WireError: `KMSAccessDenied`.
    """
    role = context.function_roles.get(request.headers.get("x-amz-security-token", ""))
    if role is None or request.operation != "Publish":
        return
    arn = dict(parse_qsl(request.body.decode())).get("TopicArn", "")
    topic = sns_backends[context.account_id][context.region].topics.get(arn)
    if topic is None or not (key := topic.kms_master_key_id):
        return
    via_sns = {VIA_SERVICE: f"sns.{context.region}.amazonaws.com"}
    for action in ("kms:GenerateDataKey", "kms:Decrypt"):
        if not _is_allowed(list_statements(context, role), action, key, via_sns):
            raise WireError("KMSAccessDenied", f"{role} is not authorized to perform: {action}")


def list_statements(context: StackContext, role_arn: str) -> list[Any]:
    """Return a role's statements, whether a stack or the IAM API created the role."""
    documents = [policy["PolicyDocument"] for policy in context.policies.get(role_arn, ())]
    with moto_services.get_lock("iam"):
        for role in iam_backends[context.account_id]["global"].get_roles():
            if role.name == role_arn.rpartition("/")[2]:
                documents += map(json.loads, role.policies.values())
                documents += [
                    json.loads(version.document)
                    for policy in role.managed_policies.values()
                    for version in policy.versions
                    if version.is_default
                ]
    return [each for document in documents for each in as_list(document["Statement"])]


def _describe_resources(
    request: Request, context: StackContext, *, is_node: bool
) -> dict[str, dict[str, str]]:
    """Map the ARN of each resource that EC2 authorizes for a call to the keys for its tags."""
    params = dict(parse_qsl(request.body.decode()))
    backend: Any = ec2_backends[context.account_id][context.region]
    with moto_services.get_lock("ec2"):
        if request.operation in _ADDRESS_OPERATIONS:
            try:
                resources = _list_address_resources(backend, params, context.assumptions)
            except EC2ClientError:
                # The operation itself reports the missing resource, but a dry run might succeed.
                # A node's dry run therefore needs the permission for all resources.
                return {"*": {}} if is_node and params.get("DryRun") == "true" else {}
        elif request.operation in ("CreateRoute", "ReplaceRoute", "DeleteRoute"):
            resources = [f"route-table/{params.get('RouteTableId')}"]
        else:
            return {"*": {}}  # Only a statement for all resources allows the other operations.
        return {
            context.arn("ec2", resource): {
                prefix + tag["key"]: tag["value"]
                for tag in backend.describe_tags({"resource-id": [resource.partition("/")[2]]})
                for prefix in TAG_PREFIXES
            }
            for resource in resources
        }


def _list_address_resources(
    backend: Any, params: Mapping[str, str], assumptions: Assumptions
) -> list[str]:
    if "AssociationId" in params:
        address = backend.address_by_association([params["AssociationId"]])[0]
        return [f"elastic-ip/{address.allocation_id}", f"network-interface/{address.eni.id}"]
    address = backend.address_by_allocation([params["AllocationId"]])[0]
    resources = [f"elastic-ip/{address.allocation_id}"]
    if "InstanceId" in params:
        instance = backend.get_instance(params["InstanceId"])
        resources.append(f"instance/{instance.id}")
        if assumptions.by_instance_checks_interface:
            resources.append(f"network-interface/{instance.nics[0].id}")
        return resources
    interface = backend.get_network_interface(params["NetworkInterfaceId"])
    resources.append(f"network-interface/{interface.id}")
    if assumptions.by_interface_checks_instance and interface.instance:
        resources.append(f"instance/{interface.instance.id}")
    return resources


def _is_allowed(statements: Sequence[Any], action: str, arn: str, keys: Mapping[str, str]) -> bool:
    return list_effects(statements, action, arn, keys) == {"Allow"}
