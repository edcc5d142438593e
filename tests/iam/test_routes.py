"""Tests that only the functions that move IPs may change routes, and only in tagged tables."""

from __future__ import annotations

import functools
from typing import Any

from eip_contract.tags import TAG_ROUTES

from tests import ROOT
from tests.support.iam.evaluator import ACCOUNT, Request, evaluate
from tools.lab.emulator.intrinsics import NO_VALUE, Resolver
from tools.lab.emulator.translate import Translation, translate

CHANGE_ACTIONS = ("ec2:ReplaceRoute", "ec2:CreateRoute")
TABLE = f"arn:aws:ec2:eu-central-1:{ACCOUNT}:route-table/rtb-0123456789abcdef0"
TAGGED = {f"aws:ResourceTag/{TAG_ROUTES}": "yes"}
OWNER_ROLE = "arn:aws:iam::444455556666:role/routes"
PSEUDO_PARAMETERS = {
    "AWS::Partition": "aws",
    "AWS::Region": "eu-central-1",
    "AWS::AccountId": ACCOUNT,
    "AWS::StackId": f"arn:aws:cloudformation:eu-central-1:{ACCOUNT}:stack/eip-arbiter/1",
    "AWS::NoValue": NO_VALUE,
}


@functools.cache
def translate_template(overlay_ips: str) -> Translation:
    """Translate the template for a shared VPC, which has the most permissions."""
    parameters = {"EnableOverlayIps": overlay_ips, "RouteTablesRole": OWNER_ROLE}
    return translate(ROOT / "template.yaml", parameters)


def policies(owner: str, overlay_ips: str = "true") -> list[Any]:
    """Return the deployed policy documents of a role or a managed policy."""
    translation = translate_template(overlay_ips)
    logical_ids = {name: name for name in translation.template["Resources"]}
    values = {
        **logical_ids,
        **translation.parameters,
        **PSEUDO_PARAMETERS,
        "AWS::StackName": "eip-arbiter",
    }
    resolver = Resolver(
        values.__getitem__,
        lambda name, _: f"arn:aws:lambda:eu-central-1:{ACCOUNT}:function:{name}",
        {},
        translation.template["Conditions"],
    )
    properties = translation.template["Resources"][owner]["Properties"]
    owner_policies = properties.get("Policies") or [properties]
    return [resolver.resolve(policy["PolicyDocument"]) for policy in owner_policies]


def test_functions_that_move_ips_may_change_only_tagged_route_tables() -> None:
    requests = [
        (policies("ArbiterRole"), Request(action, TABLE, context))
        for context in (TAGGED, {})
        for action in CHANGE_ACTIONS
    ]
    allowed = [decision == "Allowed" for decision in evaluate(requests)]
    assert allowed == [True] * 2 + [False] * 2


def test_route_changes_are_denied_to_other_principals_and_without_overlay_ips() -> None:
    policy_sets = [
        *(
            policies(who)
            for who in ("ReadOnlyApiRole", "NodePolicy", "OperatorPolicy", "ReadOnlyPolicy")
        ),
        policies("ArbiterRole", "false"),
    ]
    decisions = evaluate(
        [
            (documents, Request(a, TABLE, TAGGED))
            for documents in policy_sets
            for a in CHANGE_ACTIONS
        ]
    )
    assert "Allowed" not in decisions


def test_only_the_arbiter_may_assume_the_role_of_the_vpc_owner() -> None:
    trust = {"Effect": "Allow", "Principal": {"AWS": ACCOUNT}, "Action": "sts:AssumeRole"}
    trust_policy = {"Version": "2012-10-17", "Statement": [trust]}
    request = Request("sts:AssumeRole", OWNER_ROLE, resource_policy=trust_policy)
    owners = ("ArbiterRole", "ReadOnlyApiRole", "ReadOnlyPolicy", "OperatorPolicy", "NodePolicy")
    decisions = evaluate([(policies(owner), request) for owner in owners])
    assert decisions == ["Allowed"] + ["ImplicitlyDenied"] * 4
