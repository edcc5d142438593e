"""Decide whether a cluster has the fallback, and plan the changes to its fallback policies.

Each cluster has its own inline policy on its nodes' IAM roles. On each role, the policy names the
nodes that have the role. The policy is also the record of the user's choice: a cluster that has
joined and has no such policy has no fallback. A tag would be a weaker record, because anyone who
may edit tags could make the next `join` grant permissions.
If all members still report that their fallback is on, the user must choose again, because `join`
cannot know whether the policy was removed on purpose.

The Terraform module and the example cluster create the same policy under the same name.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from eip_contract.ec2 import Ec2Object

from eip_arbiter_cli.client.errors import AccessDeniedError, CommandError
from eip_arbiter_cli.provision.account import Account, PreconditionError
from eip_arbiter_cli.provision.fallback_policy import (
    build_policy,
    get_policy_name,
    is_hidden_from_leaving,
)

_ROUTE_RISK = (
    "IAM cannot limit a route's destination or target, so the fallback lets the nodes "
    "change any route in {tables}, including a default route."
)
_MAX_INLINE_CHARACTERS = 10_240
"""IAM's limit on the total size of a role's inline policies, without whitespace.

See https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_iam-quotas.html.
"""


def choose_default(
    policies: Sequence[Mapping[str, Any]],
    table_ids: Collection[str],
    *,
    is_new_cluster: bool,
    is_reported: bool,
) -> bool | None:
    """Return whether the fallback is on if the user passes no option, or None if they must choose.

    A cluster keeps its earlier choice. A new cluster gets the fallback if IAM can limit it to the
    cluster's own addresses. The user must choose if `join` would extend a permission that IAM
    cannot limit to another route table.

    `policies` are the cluster's fallback policies on its nodes' roles, before any change.
    `is_reported` is True if all members report that their fallback is on. A report never grants a
    permission, so the user must also choose if the policy is missing then.
    """
    if policies:
        permitted = {table_id for policy in policies for table_id in _list_tables(policy)}
        return True if permitted.issuperset(table_ids) else None
    return None if is_reported else is_new_cluster and not table_ids


@dataclass
class FallbackPlanner:
    """Decides whether a cluster has the fallback, and plans the changes to its nodes' roles.

    Attributes:
        account: The account that collects the planned changes.
        nodes_by_role: The cluster's instances, by the name of their IAM role.
        interfaces: The network interface that receives the floating IPs, by instance ID.
        allocation_ids: The cluster's Elastic IPs, including those that this `join` adds.
        table_ids: The route tables of the cluster's overlay IPs, likewise.
        is_new_cluster: The cluster had no addresses and no tagged nodes before this `join`.
        is_shared_vpc: Another account owns the route tables.
    """

    account: Account
    nodes_by_role: Mapping[str, Sequence[Ec2Object]]
    interfaces: Mapping[str, Ec2Object]
    allocation_ids: Collection[str]
    table_ids: Collection[str]
    is_new_cluster: bool
    is_shared_vpc: bool

    def plan(self, option: bool | None) -> tuple[bool, list[str]]:
        """Plan the policies, and return whether the fallback is on, and warnings for the user.

        `option` is True for --fallback, False for --no-fallback, and None for neither.

        Raises:
            PreconditionError: The user must pass an option, the fallback cannot work, or a role
                has no room for the policy.
        """
        account = self.account
        current = read_policies(account, self.nodes_by_role)
        is_reported = {member.get("has_fallback") for member in account.members.values()} == {True}
        # A new node's role can still have a policy from before the user turned the fallback off.
        member_roles = {
            role
            for role, nodes in self.nodes_by_role.items()
            if any(node["InstanceId"] in account.members for node in nodes)
        }
        policies = [current[role] for role in current if role in member_roles or not member_roles]
        default = choose_default(
            policies,
            self.table_ids,
            is_new_cluster=self.is_new_cluster,
            is_reported=is_reported,
        )
        is_enabled = default if option is None else option
        if self.table_ids and self.is_shared_vpc:
            if is_enabled is not False:
                raise PreconditionError(
                    "The fallback cannot move an overlay IP in a shared VPC, because the nodes "
                    "cannot change the route tables of another account. Pass --no-fallback."
                )
            option = False  # Do not suggest --fallback below.
        route_risk = _ROUTE_RISK.format(tables=", ".join(sorted(self.table_ids)))
        risks = [route_risk] if self.table_ids else []
        if is_enabled is None:
            missing = (
                [] if policies else ["The agents use the fallback, but its policy is missing."]
            )
            raise PreconditionError(
                " ".join([*missing, *risks, "Pass --fallback or --no-fallback."])
            )
        if is_enabled:
            for role in self.nodes_by_role:
                self._plan_policy(role, current.get(role))
            return True, risks
        for role in current:
            _plan_delete_policy(account, role)
        if option is None:
            effect = "The fallback is off, so no floating IP can move while the arbiter is down."
            return False, [" ".join([effect, *risks, "To enable the fallback, pass --fallback."])]
        return False, []

    def _plan_policy(self, role: str, current: Mapping[str, Any] | None) -> None:
        """Plan to write the policy to a role, unless the role's `current` policy is the same."""
        account = self.account
        instance_ids = sorted(node["InstanceId"] for node in self.nodes_by_role[role])
        interface_ids = {item: self.interfaces[item]["NetworkInterfaceId"] for item in instance_ids}
        policy = build_policy(
            account.ec2_arn_prefix,
            account.cluster,
            interface_ids,
            self.allocation_ids,
            self.table_ids,
        )
        if policy == current:
            return
        _check_size(account, role, policy)
        targets = ", ".join([*sorted(self.allocation_ids), *sorted(self.table_ids)])
        # There is no target if the cluster's only Elastic IP was released.
        permission = f"change {targets}" if targets else "only read from EC2"
        description = (
            f"let {', '.join(instance_ids)} {permission} for the fallback "
            f"(inline policy {_get_own_policy_name(account)} of the role {role})"
        )
        account.changes.append((description, partial(put_policy, account, role, policy)))


def plan_deletion(account: Account, nodes: Sequence[Ec2Object]) -> None:
    """Plan to delete the cluster's fallback policies from the roles of some nodes."""
    for role in read_policies(account, sorted(account.group_by_role(nodes).keys() - {""})):
        _plan_delete_policy(account, role)


def plan_leaving(
    account: Account, nodes: Sequence[Ec2Object], unchecked_ids: Collection[str]
) -> list[str]:
    """Plan to delete the fallback policies of a cluster that might have a restored resource agent.

    That agent would stop the service if it lost a permission. So a policy stays, with a warning in
    the result, unless `setup --leave` has shown on the role's nodes that the agent does not need
    it. `unchecked_ids` are the instances on which that command might not have run.
    """
    warnings, nodes_by_role = [], account.group_by_role(nodes)
    roles = sorted(nodes_by_role.keys() - {""})
    for role, policy in read_policies(account, roles).items():
        unchecked = [
            n["InstanceId"] for n in nodes_by_role[role] if n["InstanceId"] in unchecked_ids
        ]
        if is_hidden_from_leaving(policy) and not unchecked:
            _plan_delete_policy(account, role)
            continue
        cause = f" {', '.join(unchecked)} did not report leaving." if unchecked else ""
        routes = "ec2:ReplaceRoute and ec2:DescribeRouteTables"
        warnings.append(
            f"WARNING: The role {role} keeps the fallback policy, which the restored resource "
            f"agent might be using.{cause} Once another policy allows "
            f"{routes if _list_tables(policy) else 'the calls of that agent'}, delete that "
            "policy with the permission iam:DeleteRolePolicy. Run: aws iam delete-role-policy "
            f"--role-name {role} --policy-name {_get_own_policy_name(account)}"
        )
    return warnings


def _check_size(account: Account, role: str, policy: Mapping[str, Any]) -> None:
    """Raise PreconditionError if the role's other inline policies leave no room for `policy`."""
    other_names = set(_list_policies(account, role)) - {_get_own_policy_name(account)}
    policies = [policy, *(_read_policy(account, role, name) for name in other_names)]
    text = "".join(json.dumps(item, ensure_ascii=False) for item in policies)
    if (size := len("".join(text.split()))) > _MAX_INLINE_CHARACTERS:
        raise PreconditionError(
            f"With the fallback policy, the inline policies of the role {role} would have {size} "
            f"characters, but IAM allows {_MAX_INLINE_CHARACTERS}. Convert another inline policy "
            "to a managed policy, give some nodes another role, or pass --no-fallback."
        )


def _list_tables(policy: Mapping[str, Any]) -> list[str]:
    """Return the IDs of the route tables in a policy that `build_policy` has built."""
    return [
        arn.rpartition("/")[2]
        for statement in policy["Statement"]
        if isinstance(statement, dict) and statement.get("Action") == "ec2:ReplaceRoute"
        for arn in statement.get("Resource", ())
    ]


def _get_own_policy_name(account: Account) -> str:
    return get_policy_name(account.control_plane.region_name, account.cluster)


def _list_policies(account: Account, role: str) -> list[str]:
    """Return the names of all inline policies of a role."""
    return list(account.call("iam", "list_role_policies", RoleName=role).get("PolicyNames", []))


def _read_policy(account: Account, role: str, name: str) -> Mapping[str, Any]:
    response = account.call("iam", "get_role_policy", RoleName=role, PolicyName=name)
    return dict(response["PolicyDocument"])


def read_policies(account: Account, roles: Collection[str]) -> dict[str, Mapping[str, Any]]:
    """Return the cluster's fallback policy by role name, for those roles that have the policy."""
    name = _get_own_policy_name(account)
    return {
        role: _read_policy(account, role, name)
        for role in roles
        if name in _list_policies(account, role)
    }


def put_policy(account: Account, role: str, policy: Mapping[str, Any]) -> None:
    """Write the cluster's fallback policy to a role."""
    params = {"RoleName": role, "PolicyName": _get_own_policy_name(account)}
    try:
        account.call("iam", "put_role_policy", PolicyDocument=json.dumps(policy), **params)
    except AccessDeniedError as error:
        message = (
            f"{error} on the role {role}, which the fallback needs. Ask for that permission, or "
            "pass --no-fallback to do without failover while the arbiter is down."
        )
        raise CommandError(message, error.exit_code) from error


def _plan_delete_policy(account: Account, role: str) -> None:
    params = {"RoleName": role, "PolicyName": _get_own_policy_name(account)}
    description = f"delete the fallback policy from the role {role}"
    account.plan_call(description, "iam", "delete_role_policy", **params)
