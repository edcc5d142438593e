"""CloudFormation's API, as far as somebody who looks for a stack asks it."""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import parse_qs
from xml.sax.saxutils import escape

from tools.lab.emulator.assumptions import corrects
from tools.lab.emulator.wire import Reply, Request, WireError

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from tools.lab.emulator.stack import Stack

_NAMESPACE = "http://cloudformation.amazonaws.com/doc/2010-05-15/"
_MADE_AT = "2026-01-01T00:00:00Z"


@corrects("stacks-are-described")
def answer(stack: Stack, request: Request) -> Reply:
    """Answers DescribeStacks and ListStackResources about the one stack.

    Raises:
        WireError: another operation, or a stack that does not exist.
    """
    tell = {"DescribeStacks": _stacks, "ListStackResources": _resources}.get(request.operation)
    if tell is None:
        what = f"cloudformation:{request.operation}"
        raise WireError("NotImplemented", f"{what} is not supported by the embedded AWS", 501)
    asked = parse_qs(request.body.decode()).get("StackName", [stack.name])[0]
    if asked not in {stack.name, stack.id}:
        raise WireError("ValidationError", f"Stack with id {asked} does not exist")
    result = f"<{request.operation}Result>{tell(stack)}</{request.operation}Result>"
    body = (
        f'<{request.operation}Response xmlns="{_NAMESPACE}">{result}</{request.operation}Response>'
    )
    return Reply(200, {"Content-Type": "text/xml"}, body.encode())


def _stacks(stack: Stack) -> str:
    outputs = _members(
        {"OutputKey": name, "OutputValue": value} for name, value in stack.outputs.items()
    )
    facts = {"StackName": stack.name, "StackId": stack.id, "CreationTime": _MADE_AT}
    told = _fields({**facts, "StackStatus": "CREATE_COMPLETE"})
    given = ({"ParameterKey": k, "ParameterValue": str(v)} for k, v in stack.parameters.items())
    told += f"<Parameters>{_members(given)}</Parameters>"
    return f"<Stacks><member>{told}<Outputs>{outputs}</Outputs></member></Stacks>"


def _resources(stack: Stack) -> str:
    summaries = _members(
        {
            "LogicalResourceId": logical_id,
            "PhysicalResourceId": str(made.ref),
            "ResourceType": made.type,
            "LastUpdatedTimestamp": _MADE_AT,
            "ResourceStatus": "CREATE_COMPLETE",
        }
        for logical_id, made in stack.resources.items()
    )
    return f"<StackResourceSummaries>{summaries}</StackResourceSummaries>"


def _members(items: Iterable[Mapping[str, str]]) -> str:
    return "".join(f"<member>{_fields(item)}</member>" for item in items)


def _fields(item: Mapping[str, str]) -> str:
    return "".join(f"<{name}>{escape(value)}</{name}>" for name, value in item.items())
