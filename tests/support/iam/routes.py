"""What `test_routes.py` shares with other tests."""

from __future__ import annotations

import functools
from typing import Any

from eip_contract.tags import TAG_ROUTES

from tests import ROOT
from tests.support.iam.evaluator import ACCOUNT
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
