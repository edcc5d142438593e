"""What the functions' policy lets them move, and where to.

The product tries both kinds of call and does not say which one worked. So a role of the run's own
gets a copy of the policy, and moves the run's own address to the standby.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from botocore.exceptions import ClientError

from tools.acceptance import judge
from tools.acceptance.measures import addresses
from tools.acceptance.rows import Row
from tools.acceptance.run import CLUSTER_TAG, LOOSE_TAG, ROLE_POLICY, Run
from tools.acceptance.waiting import AcceptanceError

_STACK_TAG = "eip-arbiter:stack"
_ALLOWED, _REFUSED = judge.ALLOWED, "UnauthorizedOperation"


def tags(run: Run) -> list[Row]:
    """Each answer follows one that was the opposite, so that none is of tags that IAM sees late."""
    ec2, address = run.account.client("ec2"), addresses.own_address(run)
    instance = run.instances()[run.holder()[1]]
    interface = run.interface(instance)
    (found,) = ec2.describe_network_interfaces(NetworkInterfaceIds=[interface])["NetworkInterfaces"]
    place = {"PrivateIpAddress": found["PrivateIpAddress"]}  # as the functions send it
    by_instance = {"InstanceId": instance, **place}
    by_interface = {"NetworkInterfaceId": interface, **place}
    function = _as_function(run)

    def answer(target: Mapping[str, str], expected: str) -> tuple[str, str]:
        def call(*, is_dry: bool) -> str:
            asked = {"AllocationId": address, "AllowReassociation": True, "DryRun": is_dry}
            said = addresses.code(lambda: function.associate_address(**asked, **target))
            return _ALLOWED if said in {"no error", "DryRunOperation"} else said

        run.pace.within(lambda: call(is_dry=True) == expected, run.pace.tags)
        return call(is_dry=False), call(is_dry=True)

    def belongs_to(stack: str) -> None:
        # Another cluster than the nodes', so that the arbiter leaves the address alone.
        given = {CLUSTER_TAG: "acceptance-policy", _STACK_TAG: stack}
        ec2.create_tags(
            Resources=[address], Tags=[{"Key": k, "Value": v} for k, v in given.items()]
        )

    bare = run.untagged([interface])
    try:
        belongs_to(run.names.control)
        run.tag([instance, interface])
        if (control := answer(by_interface, _ALLOWED)[0]) != _ALLOWED:
            raise AcceptanceError(f"even with all tags, EC2 answers {control}")
        belongs_to("another-stack")
        rows = [judge.policy("other_stack", _REFUSED, answer(by_interface, _REFUSED))]
        belongs_to(run.names.control)
        answer(by_interface, _ALLOWED)
        run.untag([instance, interface])
        neither = answer(by_instance, _REFUSED), answer(by_interface, _REFUSED)
        rows.append(judge.policy("untagged", _REFUSED, *neither))
        run.tag([instance])
        rows.append(judge.policy("by_instance", _ALLOWED, answer(by_instance, _ALLOWED)))
        run.untag([instance])
        answer(by_instance, _REFUSED)
        run.tag([interface])
        return [*rows, judge.policy("by_interface", _ALLOWED, answer(by_interface, _ALLOWED))]
    finally:
        run.tag([instance, interface])
        run.untag([*bare, address])


def _as_function(run: Run) -> Any:
    """A client of EC2 that may do what the functions may. The clean-up removes its role."""
    iam, names = run.account.client("iam"), run.names
    theirs = run.stacks.resources(names.control)["ArbitrationRole"]
    policy = iam.get_role_policy(RoleName=theirs, PolicyName=ROLE_POLICY)["PolicyDocument"]
    caller = run.account.client("sts").get_caller_identity()
    # The account's own policies decide who may take it; an administrator may.
    ours = {"AWS": f"arn:{caller['Arn'].split(':')[1]}:iam::{names.account}:root"}
    trust = {"Effect": "Allow", "Principal": ours, "Action": "sts:AssumeRole"}
    arn = iam.create_role(
        RoleName=names.role,
        AssumeRolePolicyDocument=json.dumps({"Version": "2012-10-17", "Statement": [trust]}),
        Tags=[{"Key": LOOSE_TAG, "Value": names.run}],
    )["Role"]["Arn"]
    iam.put_role_policy(
        RoleName=names.role, PolicyName=ROLE_POLICY, PolicyDocument=json.dumps(policy)
    )

    def keys() -> Any:
        try:
            return run.account.client("sts").assume_role(RoleArn=arn, RoleSessionName="acceptance")
        except ClientError as error:
            # A new role is known everywhere only after some seconds.
            if error.response["Error"]["Code"] != "AccessDenied":
                raise
            return None

    what = f"you may assume the role {names.role}; an account's root user may not"
    taken = run.pace.until(keys, what, run.pace.tags)
    return run.account.ec2_as(taken["Credentials"])
