"""Which moves the arbiter's IAM policy allows, depending on the tags.

The arbiter tries both the instance ID and the interface ID, and does not report which one worked.
So this step copies the policy to a test role, which moves the test address to the standby node.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from botocore.exceptions import ClientError

from tools.acceptance.checks import Result
from tools.acceptance.errors import AcceptanceError
from tools.acceptance.evaluation import evaluate_policy
from tools.acceptance.measurements import addresses
from tools.acceptance.run import ARBITER_POLICY, CLUSTER_TAG, STANDALONE_TAG, UNAUTHORIZED, Run

_ALLOWED = "allowed"


def check_tag_conditions(run: Run) -> list[Result]:
    """Try moves with different combinations of tags.

    IAM sees tag changes late. Allowed and denied moves therefore alternate, so that a decision
    based on the previous tags cannot pass a check.
    """
    ec2, address = run.client("ec2"), addresses.ensure_test_address(run)
    _, standby = run.get_active_and_standby()
    instance = run.get_instances()[standby]
    interface = run.get_interface(instance)
    response = ec2.describe_network_interfaces(NetworkInterfaceIds=[interface])
    request = {  # The same parameters that the arbiter sends.
        "AllocationId": address,
        "AllowReassociation": True,
        "PrivateIpAddress": response["NetworkInterfaces"][0]["PrivateIpAddress"],
    }
    by_instance, by_interface = {"InstanceId": instance}, {"NetworkInterfaceId": interface}
    associate = _assume_test_role(run).associate_address

    def try_move(target: Mapping[str, str], expected: str) -> tuple[str, str]:
        """Wait for IAM to catch up, then return the outcomes of a real call and a dry run."""

        def call(*, dry_run: bool) -> str:
            code = addresses.try_call(associate, **request, **target, DryRun=dry_run)
            return _ALLOWED if code in {"no error", "DryRunOperation"} else code

        run.timing.poll(lambda: call(dry_run=True) == expected, run.timing.iam_timeout)
        return call(dry_run=False), call(dry_run=True)

    def check(check_id: str, expected: str, *targets: Mapping[str, str]) -> Result:
        outcomes = [try_move(target, expected) for target in targets]
        return evaluate_policy(check_id, expected, *outcomes)

    def tag_address(stack: str) -> None:
        # The cluster name differs from that of the nodes, so the arbiter ignores the address.
        tags = {CLUSTER_TAG: "acceptance-policy", "eip-arbiter:stack": stack}
        ec2.create_tags(Resources=[address], Tags=[{"Key": k, "Value": v} for k, v in tags.items()])

    originally_untagged = run.find_untagged([interface])
    try:
        tag_address(run.names.arbiter_stack)
        run.tag([instance, interface])
        if (baseline := try_move(by_interface, _ALLOWED)[0]) != _ALLOWED:
            raise AcceptanceError(f"EC2 returned {baseline} even with all tags in place")
        tag_address("another-stack")
        results = [check("policy_other_stack", UNAUTHORIZED, by_interface)]
        tag_address(run.names.arbiter_stack)
        try_move(by_interface, _ALLOWED)
        run.untag([instance, interface])
        results.append(check("policy_untagged", UNAUTHORIZED, by_instance, by_interface))
        run.tag([instance])
        results.append(check("policy_instance", _ALLOWED, by_instance))
        run.untag([instance])
        try_move(by_instance, UNAUTHORIZED)
        run.tag([interface])
        return [*results, check("policy_interface", _ALLOWED, by_interface)]
    finally:
        run.tag([instance, interface])
        run.untag([*originally_untagged, address])


def _assume_test_role(run: Run) -> Any:
    """Create the test role and return an EC2 client for it. The cleanup deletes the role."""
    iam, sts, names = run.client("iam"), run.client("sts"), run.names
    arbiter_role = run.stacks.get_resources(names.arbiter_stack)["ArbiterRole"]
    policy = iam.get_role_policy(RoleName=arbiter_role, PolicyName=ARBITER_POLICY)["PolicyDocument"]
    # The test role needs only the statements about EC2.
    policy["Statement"] = [s for s in policy["Statement"] if "ec2:" in str(s["Action"])]
    partition = sts.get_caller_identity()["Arn"].split(":")[1]
    # Trusting the account leaves the decision to its IAM policies, which allow administrators.
    principal = {"AWS": f"arn:{partition}:iam::{names.account}:root"}
    trust = {"Effect": "Allow", "Principal": principal, "Action": "sts:AssumeRole"}
    boundary = run.account.permissions_boundary
    arn = iam.create_role(
        RoleName=names.role,
        AssumeRolePolicyDocument=json.dumps({"Version": "2012-10-17", "Statement": [trust]}),
        Tags=[{"Key": STANDALONE_TAG, "Value": names.run}],
        **({"PermissionsBoundary": boundary} if boundary else {}),
    )["Role"]["Arn"]
    iam.put_role_policy(
        RoleName=names.role, PolicyName=ARBITER_POLICY, PolicyDocument=json.dumps(policy)
    )

    def fetch_credentials() -> Any:
        try:
            return sts.assume_role(RoleArn=arn, RoleSessionName="acceptance")["Credentials"]
        except ClientError as error:
            # A new role takes a few seconds to propagate.
            if error.response["Error"]["Code"] != "AccessDenied":
                raise
            return None

    description = f"permission to assume role {names.role} (the root user cannot assume roles)"
    credentials = run.timing.wait_for(fetch_credentials, description, run.timing.iam_timeout)
    return run.account.create_ec2_client(credentials)
