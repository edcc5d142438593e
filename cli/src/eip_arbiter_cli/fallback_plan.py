"""Decide whether a cluster has the fallback, and plan the changes to its fallback policies.

Each cluster has its own inline policy on its nodes' IAM roles. That policy is also the record of
the user's choice: a cluster that has joined and has no such policy has no fallback. A tag would be
a weaker record, because anyone who may edit tags could make the next `join` grant permissions.
If all members still report that their fallback is on, another tool has removed the policy.

The Terraform module and the example cluster create the same policy under the same name.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from eip_contract.ec2 import Ec2Object
from eip_contract.tags import TAG_CLUSTER, get_tags

from eip_arbiter_cli.account import Account, PreconditionError, format_instance
from eip_arbiter_cli.client import AccessDeniedError, CommandError
from eip_arbiter_cli.fallback_policy import POLICY_PREFIX, build_policy, get_policy_name

_ROUTE_RISK = (
    "IAM cannot limit a route's destination or target, so the fallback lets every instance with "
    "the nodes' role change any route in {tables}, including a default route."
)
_SHARING_RISK = (
    "IAM grants permissions to a whole role, and {other} also uses the role {role}. If both "
    "clusters have the fallback, each one's nodes can take the other's Elastic IPs. If either has "
    "the fallback for an overlay IP, the nodes of both can change its route tables. "
    "To prevent this, give each cluster its own role."
)


@dataclass(frozen=True)
class Role:
    """An IAM role of a cluster's nodes, before `join` changes it.

    Attributes:
        name: The name of the role.
        policy: The cluster's fallback policy on the role, or None if the role has none.
        other_user: The name of another cluster's node or policy that uses the role, or "".
        has_other_policy: The role has the fallback policy of another cluster.
        is_new: None of the cluster's nodes with this role has joined yet.
    """

    name: str
    policy: Mapping[str, Any] | None
    other_user: str
    has_other_policy: bool
    is_new: bool


def choose_default(
    roles: Sequence[Role], table_ids: Collection[str], *, is_new_cluster: bool, is_reported: bool
) -> bool | None:
    """Return whether the fallback is on if the user passes no option, or None if they must choose.

    A cluster keeps its earlier choice. A new cluster gets the fallback if IAM can limit it to the
    cluster's own addresses. The user must choose if `join` would extend a permission that IAM
    cannot limit to another route table or another cluster.

    `is_reported` is True if all members report that their fallback is on. A policy that is missing
    then counts as a policy without route tables, so a report never grants an unlimited permission.
    """
    if any(role.is_new and role.has_other_policy for role in roles):
        return None
    newly_shared = any(role.other_user and role.policy is None for role in roles)
    policies = [role.policy for role in roles if role.policy is not None]
    if policies or is_reported:
        permitted = {table_id for policy in policies for table_id in _list_tables(policy)}
        return None if newly_shared or not permitted.issuperset(table_ids) else True
    return is_new_cluster and not table_ids and not newly_shared


@dataclass
class FallbackPlanner:
    """Decides whether a cluster has the fallback, and plans the changes to its nodes' roles.

    Attributes:
        account: The account that collects the planned changes.
        nodes_by_role: The cluster's instances, by the name of their IAM role.
        allocation_ids: The cluster's Elastic IPs, including those that this `join` adds.
        table_ids: The route tables of the cluster's overlay IPs, likewise.
        is_new_cluster: The cluster had no addresses before this `join`.
    """

    account: Account
    nodes_by_role: Mapping[str, Sequence[Ec2Object]]
    allocation_ids: Collection[str]
    table_ids: Collection[str]
    is_new_cluster: bool

    def plan(self, option: bool | None) -> tuple[bool, list[str]]:
        """Plan the policies, and return whether the fallback is on, and warnings for the user.

        `option` is True for --fallback, False for --no-fallback, and None for neither.

        Raises:
            PreconditionError: The user must pass an option, or the fallback cannot work.
        """
        account, roles = self.account, self._read_roles()
        is_reported = {member.get("has_fallback") for member in account.members.values()} == {True}
        default = choose_default(
            roles, self.table_ids, is_new_cluster=self.is_new_cluster, is_reported=is_reported
        )
        is_enabled = default if option is None else option
        # The stack has a `RouteTablesRole` if another account owns the route tables.
        if self.table_ids and account.control_plane.outputs.get("RouteTablesRole"):
            if is_enabled is not False:
                raise PreconditionError(
                    "The fallback cannot move an overlay IP in a shared VPC, because the nodes "
                    "cannot change the route tables of another account. Pass --no-fallback."
                )
            option = False  # Do not suggest --fallback below.
        route_risk = _ROUTE_RISK.format(tables=", ".join(sorted(self.table_ids)))
        risks = [route_risk] if self.table_ids else []
        risks += [_explain_sharing(role) for role in roles if role.other_user]
        if is_enabled is None:
            raise PreconditionError(" ".join([*risks, "Pass --fallback or --no-fallback."]))
        if is_enabled:
            self._plan_policies(roles)
            return True, risks
        for role in (role for role in roles if role.policy is not None):
            _plan_delete_policy(account, role.name)
        warnings = [_explain_sharing(role) for role in roles if role.has_other_policy]
        if option is None:
            effect = "The fallback is off, so no floating IP can move while the arbiter is down."
            warnings = [" ".join([effect, *risks, "To enable the fallback, pass --fallback."])]
        return False, warnings

    def _read_roles(self) -> list[Role]:
        """Read the fallback policies of the nodes' roles, and find out who else uses the roles."""
        account, own_name = self.account, _get_own_policy_name(self.account)
        nodes = [node for group in self.nodes_by_role.values() for node in group]
        other_nodes = account.group_by_role(account.find_other_nodes(nodes))
        roles = []
        for name, group in self.nodes_by_role.items():
            policies = _list_policies(account, name)
            other_policies = [f"the policy {item}" for item in policies if item != own_name]
            other_users = [*map(format_instance, other_nodes.get(name, ())), *other_policies]
            has_joined = any(
                TAG_CLUSTER in get_tags(node) or node["InstanceId"] in account.members
                for node in group
            )
            role = Role(
                name=name,
                policy=_read_policy(account, name) if own_name in policies else None,
                other_user=other_users[0] if other_users else "",
                has_other_policy=bool(other_policies),
                is_new=self.is_new_cluster or not has_joined,
            )
            roles.append(role)
        return roles

    def _plan_policies(self, roles: Sequence[Role]) -> None:
        """Plan to write the policy to each role that lacks it or has a different version."""
        account = self.account
        policy = build_policy(
            account.ec2_arn_prefix, account.cluster, self.allocation_ids, self.table_ids
        )
        targets = ", ".join([*sorted(self.allocation_ids), *sorted(self.table_ids)])
        for role in (role for role in roles if role.policy != policy):
            description = (
                f"let the role {role.name} change {targets} for the fallback "
                f"(inline policy {_get_own_policy_name(account)})"
            )
            account.changes.append((description, partial(_put_policy, account, role.name, policy)))


def plan_policy_removal(
    account: Account, roles: Collection[str], remaining_roles: Collection[str]
) -> list[str]:
    """Plan to delete the cluster's policy from the `roles` of departing nodes, and return notes.

    A role keeps the policy if it is in `remaining_roles`, the roles of the cluster's other nodes.
    """
    notes = []
    for role in roles:
        if _get_own_policy_name(account) not in _list_policies(account, role):
            continue
        if role not in remaining_roles:
            _plan_delete_policy(account, role)
        # The permission for an Elastic IP ends with the node's tags, but routes need no tag.
        elif tables := _list_tables(_read_policy(account, role)):
            notes.append(
                f"WARNING: The instance can change routes in {', '.join(tables)} as long as it has "
                f"the role {role}. Terminate the instance, or detach its instance profile."
            )
    return notes


def _explain_sharing(role: Role) -> str:
    return _SHARING_RISK.format(other=role.other_user, role=role.name)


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
    """Return the names of the fallback policies of all clusters on a role."""
    names = account.call("iam", "list_role_policies", RoleName=role).get("PolicyNames", [])
    return [name for name in names if name.startswith(POLICY_PREFIX)]


def _read_policy(account: Account, role: str) -> Mapping[str, Any]:
    params = {"RoleName": role, "PolicyName": _get_own_policy_name(account)}
    return dict(account.call("iam", "get_role_policy", **params)["PolicyDocument"])


def _put_policy(account: Account, role: str, policy: Mapping[str, Any]) -> None:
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
