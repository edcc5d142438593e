"""An operator may run each `aws` command that we print, or its text names the permission."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator

from tests import ROOT
from tests.support.iam.evaluator import Request, evaluate
from tools.lab.emulator.cloud import AwsEmulator

SOURCES = ("cli/src", "functions", "layers", "node_agent/src", "node_agent/packaging")
TEXT_FILES = ("docs/runbook.md", "docs/operations.md", "docs/changes.md", "docs/man/*")
COMMAND = re.compile(r"\baws\s+([a-z][a-z0-9-]+)\s+([a-z][a-z0-9-]+)([^`\n]*)")
READ_ONLY = re.compile(r":(Describe|Get|List|Filter|Receive|Detect|Lookup|Query|Scan|Simulate)")

ACTIONS = {
    "logs tail": ["logs:FilterLogEvents"],
    "lambda invoke": ["lambda:InvokeFunction"],
    "sso login": [],
    "configure list-profiles": [],
    "configure set": [],
    "sts get-caller-identity": [],  # AWS requires no permission for this call.
    "ec2 wait": ["ec2:DescribeInstances"],
    "ec2 associate-iam-instance-profile": ["ec2:AssociateIamInstanceProfile", "iam:PassRole"],
}
"""The commands whose IAM actions do not follow from their names."""


def list_strings(node: ast.AST) -> Iterator[str]:
    """Yield the string literals, except for docstrings. A field of an f-string becomes `{}`."""
    if isinstance(node, ast.JoinedStr):
        yield "".join(str(v.value) if isinstance(v, ast.Constant) else "{}" for v in node.values)
    elif isinstance(node, ast.Constant) and isinstance(node.value, str):
        yield node.value
    elif not (isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)):
        for child in ast.iter_child_nodes(node):
            yield from list_strings(child)


def collect_texts(aws: AwsEmulator) -> dict[str, str]:
    """Return the text of each function, constant, alarm and paragraph, by its location."""
    texts: dict[str, str] = {}
    for path in (path for source in SOURCES for path in (ROOT / source).rglob("*.py")):
        for top in ast.parse(path.read_text()).body:
            for node in top.body if isinstance(top, ast.ClassDef) else [top]:
                location = f"{path.name}:{getattr(node, 'name', node.lineno)}"
                texts[location] = "\n".join([texts.get(location, ""), *list_strings(node)])
    for name, resource in aws.stack.resources.items():
        texts[name] = resource.properties.get("AlarmDescription", "")
    for path in (path for pattern in TEXT_FILES for path in ROOT.glob(pattern)):
        # A code block belongs to the paragraph before it.
        for number, paragraph in enumerate(re.split(r"\n\n(?! *```| *<!--)", path.read_text())):
            texts[f"{path.name}:paragraph {number}"] = paragraph
    return texts


def find_resource_arn(aws: AwsEmulator, service: str, arguments: list[str]) -> str:
    """Return the ARN that a command accesses. A log group must exist in the stack."""
    if service == "logs":
        name = arguments[0].format(aws.context.name)
        assert name in {r.properties.get("LogGroupName") for r in aws.stack.resources.values()}
        return aws.context.arn("logs", f"log-group:{name}:*")
    return "*"


def test_operator_policy_allows_each_printed_command_or_text_names_permission(
    aws: AwsEmulator,
) -> None:
    texts = collect_texts(aws) | {"console": ""}
    requests = [
        ("console", Request("cloudwatch:ListDashboards", "*")),
        ("console", Request("cloudwatch:DescribeAlarms", "*")),
    ]
    for location, text in texts.items():
        for service, operation, arguments in COMMAND.findall(text):
            arn = find_resource_arn(aws, service, arguments.split())
            if operation == "invoke":
                arn = aws.functions.get("Api").spec.arn
            default = f"{service}:{operation.title().replace('-', '')}"
            actions = ACTIONS.get(f"{service} {operation}", [default])
            requests += [(location, Request(action, arn)) for action in actions]
    # The search must find commands in a page, an f-string and a code block.
    assert {request.action for _, request in requests} >= {
        "lambda:InvokeFunction",
        "ec2:StartInstances",
        "ec2:ReplaceRoute",
    }

    policies = [aws.stack.resources["OperatorPolicy"].properties["PolicyDocument"]]
    results = evaluate([(policies, request) for _, request in requests])
    unusable = [
        f"{location}: {request.action}: {result}"
        for (location, request), result in zip(requests, results, strict=True)
        if result != "Allowed"
        and (READ_ONLY.search(request.action) or request.action not in texts[location])
    ]
    assert not unusable, "\n".join(unusable)
