"""Asks a real evaluator whether policies allow a request; which requests is the tests' business."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

FOLDER = Path(__file__).parent
ACCOUNT = "123456789012"


@dataclass(frozen=True)
class Request:
    """One call as IAM sees it: `action` on one `resource`, with the keys of its context.

    `resource_policy` is the resource's own, such as a role's trust policy.
    """

    action: str
    resource: str
    context: Mapping[str, str | list[str]] = field(default_factory=dict)
    principal: str = f"arn:aws:iam::{ACCOUNT}:role/tested"
    resource_policy: Any = None


def evaluate(asked: Sequence[tuple[Sequence[Any], Request]]) -> list[str]:
    """Tells "Allowed" or a denial for each pair of identity policies and a request."""
    simulations = [
        {
            "identityPolicies": [
                {"name": f"policy-{number}", "policy": policy}
                for number, policy in enumerate(policies)
            ],
            "serviceControlPolicies": [],
            "resourceControlPolicies": [],
            "resourcePolicy": request.resource_policy,
            "request": {
                "principal": request.principal,
                "action": request.action,
                "resource": {"resource": request.resource, "accountId": _owner(request)},
                "contextVariables": dict(request.context),
            },
        }
        for policies, request in asked
    ]
    done = subprocess.run(
        ["node", "evaluate.js"],
        cwd=FOLDER,
        input=json.dumps(simulations),
        capture_output=True,
        text=True,
        timeout=110,
        check=True,
    )
    answers: list[str] = json.loads(done.stdout)
    return answers


def _owner(request: Request) -> str:
    """The account that the resource is in: the caller's own where its ARN names none."""
    fields = request.resource.split(":")
    return fields[4] if len(fields) > 4 and fields[4] else request.principal.split(":")[4]
