"""Who may change routes: the functions that move addresses, where a table is tagged for it."""

from __future__ import annotations

import functools
import shutil
from pathlib import Path
from typing import Any

import pytest
from eip_arbiter.aws.routes import TAG_ROUTES
from iam.evaluator import ACCOUNT, FOLDER, Request, evaluate
from needs import needed

from lab.embedded.intrinsics import NO_VALUE, Resolver
from lab.embedded.translate import Translation, translate

ROOT = Path(__file__).parents[3]
CHANGES = ("ec2:ReplaceRoute", "ec2:CreateRoute")
TABLE = f"arn:aws:ec2:eu-central-1:{ACCOUNT}:route-table/rtb-0123456789abcdef0"
TAGGED = {f"aws:ResourceTag/{TAG_ROUTES}": "yes"}
MOVING = ("ArbitrationRole", "ApiRole", "ReconcilerRole")
HERE = {
    "AWS::Partition": "aws",
    "AWS::Region": "eu-central-1",
    "AWS::AccountId": ACCOUNT,
    "AWS::StackId": f"arn:aws:cloudformation:eu-central-1:{ACCOUNT}:stack/eip-arbiter/1",
    "AWS::NoValue": NO_VALUE,
}


@pytest.fixture(autouse=True)
def _evaluator() -> None:
    needed("node", there=shutil.which("node") is not None)
    needed("what npm installs in tests/iam", there=(FOLDER / "node_modules").is_dir())


@functools.cache
def translated(overlay_ips: str) -> Translation:
    return translate(ROOT / "template.yaml", {"EnableOverlayIps": overlay_ips})


def policies(owner: str, overlay_ips: str = "true") -> list[Any]:
    """Those of a role, or a managed one, as they are deployed."""
    made = translated(overlay_ips)
    named = {name: name for name in made.template["Resources"]}
    values = {**named, **made.parameters, **HERE, "AWS::StackName": "eip-arbiter"}
    resolver = Resolver(
        values.__getitem__,
        lambda name, _: f"arn:aws:lambda:eu-central-1:{ACCOUNT}:function:{name}",
        {},
        made.template["Conditions"],
    )
    properties = made.template["Resources"][owner]["Properties"]
    found = properties.get("Policies") or [properties]
    return [resolver.resolve(policy["PolicyDocument"]) for policy in found]


def test_the_functions_that_move_addresses_change_tagged_tables_only() -> None:
    asked = [
        (policies(role), Request(action, TABLE, context))
        for role in MOVING
        for context in (TAGGED, {})
        for action in CHANGES
    ]
    answers = [answer == "Allowed" for answer in evaluate(asked)]
    assert answers == ([True] * 2 + [False] * 2) * len(MOVING)


def test_nobody_else_does_and_no_stack_without_overlay_ips() -> None:
    asked = [
        *(policies(who) for who in ("DashboardRole", "NodePolicy", "OperatorPolicy")),
        *(policies(role, "false") for role in MOVING),
    ]
    answers = evaluate([(own, Request(a, TABLE, TAGGED)) for own in asked for a in CHANGES])
    assert "Allowed" not in answers
