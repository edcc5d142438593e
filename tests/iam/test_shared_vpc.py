"""Tests for the role in a shared VPC's owner account: who may assume it and what it may change."""

from __future__ import annotations

import json
import re
from typing import Any

import pytest
from eip_contract.tags import TAG_ROUTES
from samtranslator.yaml_helper import yaml_parse  # type: ignore[import-untyped]

from tests import ROOT
from tests.support.iam.evaluator import Request, evaluate
from tools.lab.emulator.intrinsics import NO_VALUE, Resolver
from tools.lab.emulator.translate import translate

OWNER_ACCOUNT, ARBITER_ACCOUNT = "444455556666", "111122223333"
VALUES = {
    "AWS::Partition": "aws",
    "AWS::Region": "eu-central-1",
    "AWS::AccountId": OWNER_ACCOUNT,
    "ArbiterAccount": ARBITER_ACCOUNT,
    "ArbiterStack": "eip-arbiter",
}
ROLE = f"arn:aws:iam::{OWNER_ACCOUNT}:role/eip-arbiter-routes-Role-1ABCDEFGHIJKL"
ASSUME_POLICY = {
    "Version": "2012-10-17",
    "Statement": [{"Effect": "Allow", "Action": "sts:AssumeRole", "Resource": ROLE}],
}
TABLE = f"arn:aws:ec2:eu-central-1:{OWNER_ACCOUNT}:route-table/rtb-0123456789abcdef0"
TAGGED = {f"aws:ResourceTag/{TAG_ROUTES}": "yes"}


@pytest.fixture(scope="module")
def role() -> Any:
    template = yaml_parse((ROOT / "examples/shared-vpc/template.yaml").read_text())
    values = {**VALUES, "PermissionsBoundaryArn": "", "AWS::NoValue": NO_VALUE}
    resolver = Resolver(values.__getitem__, lambda *_: "", {}, template["Conditions"])
    return resolver.resolve(template["Resources"]["Role"]["Properties"])


def evaluate_assume_role(role: Any, account: str, *names: str) -> list[str]:
    """Return IAM's decision for each caller. The callers' own policies allow the request."""
    trust = role["AssumeRolePolicyDocument"]
    arns = [f"arn:aws:iam::{account}:role/{name}" for name in names]
    requests = [
        Request("sts:AssumeRole", ROLE, {"aws:PrincipalArn": arn}, arn, trust) for arn in arns
    ]
    return evaluate([([ASSUME_POLICY], request) for request in requests])


def test_only_the_role_that_moves_ips_may_assume_role(role: Any) -> None:
    arbiter_role = "eip-arbiter-ArbiterRole-1ABCDEFGHIJKL"
    assert evaluate_assume_role(role, ARBITER_ACCOUNT, arbiter_role) == ["Allowed"]
    others = ["eip-arbiter-ReadOnlyApiRole-1ABCDEFGHIJKL", "my-node-role", "other-ArbiterRole-1"]
    assert "Allowed" not in evaluate_assume_role(role, ARBITER_ACCOUNT, *others)
    assert "Allowed" not in evaluate_assume_role(role, "777788889999", arbiter_role)


def test_role_with_matching_name_may_assume_role_as_documented_limitation(role: Any) -> None:
    name = "eip-arbiter-ArbiterRole-of-mallory"
    assert evaluate_assume_role(role, ARBITER_ACCOUNT, name) == ["Allowed"]


def test_role_may_only_describe_routes_and_change_them_in_tagged_tables(role: Any) -> None:
    documents = [policy["PolicyDocument"] for policy in role["Policies"]]
    changes = ("ec2:ReplaceRoute", "ec2:CreateRoute")
    others = (
        "ec2:DeleteRoute",
        "ec2:DeleteRouteTable",
        "ec2:ReplaceRouteTableAssociation",
        "ec2:CreateTags",
    )
    allowed = [
        Request("ec2:DescribeRouteTables", "*", principal=ROLE),
        *(Request(action, TABLE, TAGGED, ROLE) for action in changes),
    ]
    denied = [
        *(Request(action, TABLE, {}, ROLE) for action in changes),
        *(Request(action, TABLE, TAGGED, ROLE) for action in others),
    ]
    decisions = evaluate([(documents, request) for request in (*allowed, *denied)])
    assert [decision == "Allowed" for decision in decisions] == [True] * 3 + [False] * 6


def test_role_allows_same_route_actions_as_arbitration_role(role: Any) -> None:
    """The arbiter uses either role for the same calls, so both need the same route actions."""
    resources = translate(ROOT / "template.yaml").template["Resources"]
    arbitration_policies = resources["ArbiterRole"]["Properties"]["Policies"]
    assert actions_on_routes(role["Policies"]) == actions_on_routes(arbitration_policies)


def actions_on_routes(policies: Any) -> set[str]:
    return set(re.findall(r"ec2:\w*Route\w*", json.dumps(policies)))
