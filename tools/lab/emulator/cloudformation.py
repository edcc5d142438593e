"""The CloudFormation operations that clients and Terraform use to look up a stack."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING
from urllib.parse import parse_qs
from xml.sax.saxutils import escape

from tools.lab.emulator.wire import Reply, Request, WireError

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from tools.lab.emulator.stack import Stack

_NAMESPACE = "http://cloudformation.amazonaws.com/doc/2010-05-15/"
_CREATED_AT = "2026-01-01T00:00:00Z"


def handle_request(stack: Stack, request: Request) -> Reply:
    """Handle DescribeStacks, GetTemplate and ListStackResources for the emulator's main stack.

    Raises:
        WireError: The operation is not supported, or the stack does not exist.
    """
    render = {
        "DescribeStacks": _render_stacks,
        "GetTemplate": _render_template,
        "ListStackResources": _render_resources,
    }.get(request.operation)
    if render is None:
        action = f"cloudformation:{request.operation}"
        raise WireError("NotImplemented", f"{action} is not supported by the emulator", 501)
    stack_name = parse_qs(request.body.decode()).get("StackName", [stack.name])[0]
    if stack_name not in {stack.name, stack.id}:
        raise WireError("ValidationError", f"Stack with id {stack_name} does not exist")
    result = f"<{request.operation}Result>{render(stack)}</{request.operation}Result>"
    body = (
        f'<{request.operation}Response xmlns="{_NAMESPACE}">{result}</{request.operation}Response>'
    )
    return Reply(200, {"Content-Type": "text/xml"}, body.encode())


def _render_stacks(stack: Stack) -> str:
    outputs = _render_members(
        {"OutputKey": name, "OutputValue": value} for name, value in stack.outputs.items()
    )
    identity = {"StackName": stack.name, "StackId": stack.id, "CreationTime": _CREATED_AT}
    fields = _render_fields({**identity, "StackStatus": "CREATE_COMPLETE"})
    parameters = (
        {"ParameterKey": k, "ParameterValue": str(v)} for k, v in stack.parameters.items()
    )
    fields += f"<Parameters>{_render_members(parameters)}</Parameters>"
    return f"<Stacks><member>{fields}<Outputs>{outputs}</Outputs></member></Stacks>"


def _render_template(stack: Stack) -> str:
    return _render_fields({"TemplateBody": json.dumps(stack.template)})


def _render_resources(stack: Stack) -> str:
    summaries = _render_members(
        {
            "LogicalResourceId": logical_id,
            "PhysicalResourceId": str(resource.ref),
            "ResourceType": resource.type,
            "LastUpdatedTimestamp": _CREATED_AT,
            "ResourceStatus": "CREATE_COMPLETE",
        }
        for logical_id, resource in stack.resources.items()
    )
    return f"<StackResourceSummaries>{summaries}</StackResourceSummaries>"


def _render_members(items: Iterable[Mapping[str, str]]) -> str:
    return "".join(f"<member>{_render_fields(item)}</member>" for item in items)


def _render_fields(item: Mapping[str, str]) -> str:
    return "".join(f"<{name}>{escape(value)}</{name}>" for name, value in item.items())
