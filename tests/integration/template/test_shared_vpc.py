"""The role of a shared VPC's owner: who may assume it, and what it may change."""

from __future__ import annotations

import json
import re
import shutil
from pathlib import Path
from typing import Any

import pytest
from eip_arbiter.aws.routes import TAG_ROUTES
from iam.evaluator import FOLDER, Request, evaluate
from needs import needed
from samtranslator.yaml_helper import yaml_parse  # type: ignore[import-untyped]

from lab.embedded.intrinsics import Resolver

ROOT = Path(__file__).parents[3]
OWNER, ARBITERS = "444455556666", "111122223333"
VALUES = {
    "AWS::Partition": "aws",
    "AWS::Region": "eu-central-1",
    "AWS::AccountId": OWNER,
    "ArbiterAccount": ARBITERS,
    "ArbiterStack": "eip-arbiter",
}
ROLE = f"arn:aws:iam::{OWNER}:role/eip-arbiter-routes-Role-1ABCDEFGHIJKL"
ASSUME = {
    "Version": "2012-10-17",
    "Statement": [{"Effect": "Allow", "Action": "sts:AssumeRole", "Resource": ROLE}],
}
TABLE = f"arn:aws:ec2:eu-central-1:{OWNER}:route-table/rtb-0123456789abcdef0"
TAGGED = {f"aws:ResourceTag/{TAG_ROUTES}": "yes"}


@pytest.fixture(scope="module")
def role() -> Any:
    needed("node", there=shutil.which("node") is not None)
    needed("what npm installs in tests/iam", there=(FOLDER / "node_modules").is_dir())
    template = yaml_parse((ROOT / "examples/shared-vpc/template.yaml").read_text())
    resolver = Resolver(VALUES.__getitem__, lambda *_: "", {}, {})
    return resolver.resolve(template["Resources"]["Role"]["Properties"])


def assumed_by(role: Any, account: str, name: str) -> str:
    """What IAM answers to a role that its own policy allows to assume this one."""
    principal = f"arn:aws:iam::{account}:role/{name}"
    context = {"aws:PrincipalArn": principal}
    trust = role["AssumeRolePolicyDocument"]
    return evaluate([([ASSUME], Request("sts:AssumeRole", ROLE, context, principal, trust))])[0]


def test_the_functions_that_move_addresses_may_assume_it_and_nobody_else(role: Any) -> None:
    moving = [
        f"eip-arbiter-{name}Role-1ABCDEFGHIJKL" for name in ("Arbitration", "Api", "Reconciler")
    ]
    assert [assumed_by(role, ARBITERS, name) for name in moving] == ["Allowed"] * 3
    others = ["eip-arbiter-DashboardRole-1ABCDEFGHIJKL", "my-node-role", "other-ArbitrationRole-1"]
    assert "Allowed" not in [assumed_by(role, ARBITERS, name) for name in others]
    assert assumed_by(role, "777788889999", moving[0]) != "Allowed"


def test_so_may_a_role_that_is_named_like_them_which_is_a_documented_limit(role: Any) -> None:
    assert assumed_by(role, ARBITERS, "eip-arbiter-ArbitrationRole-of-mallory") == "Allowed"


def test_it_changes_routes_of_tagged_tables_only_and_describes(role: Any) -> None:
    own = [policy["PolicyDocument"] for policy in role["Policies"]]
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
    answers = evaluate([(own, request) for request in (*allowed, *denied)])
    assert [answer == "Allowed" for answer in answers] == [True] * 3 + [False] * 6


def test_it_may_do_with_routes_what_the_functions_may_in_their_own_account(
    role: Any, resources: dict[str, Any]
) -> None:
    """One of the two is used: what suffices here suffices there."""
    own = resources["ArbitrationRole"]["Properties"]["Policies"]
    assert actions_on_routes(role["Policies"]) == actions_on_routes(own)


def actions_on_routes(policies: Any) -> set[str]:
    return set(re.findall(r"ec2:\w*Route\w*", json.dumps(policies)))
