"""Plan to remove the tags and the node policy that `join` has added."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from eip_contract.ec2 import Ec2Object
from eip_contract.tags import (
    TAG_CLUSTER,
    TAG_PREFIX,
    TAG_ROUTE_PREFIX,
    TAG_ROUTES,
    get_tags,
    read_route_declarations,
)

from eip_arbiter_cli.provision.account import Account, format_instance, sanitize_tag
from eip_arbiter_cli.provision.addresses import index_registered_addresses, is_route_destination


def plan_release_nodes(
    account: Account, nodes: Sequence[Ec2Object], interface_filter: Mapping[str, Sequence[str]]
) -> list[str]:
    """Plan to remove the node policy and the tags of `nodes`, and return notes for the user.

    An instance that is now tagged for another cluster keeps both. `interface_filter` selects which
    of the network interfaces with the cluster's tag lose their tags.
    """
    nodes = [node for node in nodes if get_tags(node).get(TAG_CLUSTER) in (None, account.cluster)]
    notes = _plan_detach_policy(account, nodes)
    filters = {f"tag:{TAG_CLUSTER}": [account.cluster], **interface_filter}
    if interfaces := account.describe("network_interfaces", "NetworkInterfaces", filters):
        keys = {key for interface in interfaces for key in get_tags(interface)}
        plan_untag(account, [interface["NetworkInterfaceId"] for interface in interfaces], keys)
    # Untag the instances last. If the command is interrupted and run again, it needs the tags to
    # find the nodes that the arbiter does not know, and through the nodes the IAM roles.
    if nodes:
        keys = {key for node in nodes for key in get_tags(node)}
        plan_untag(account, [node["InstanceId"] for node in nodes], keys)
    return notes


def plan_untag(account: Account, ids: list[str], keys: Collection[str], label: str = "") -> None:
    """Plan to delete the arbiter's tags from the EC2 objects with the given IDs.

    `keys` are the tag keys to consider. Only the keys that start with `TAG_PREFIX` are deleted. The
    description of the change names the objects by `label`, or by their IDs if `label` is empty.
    """
    # EC2 deletes all of an object's tags if the list of tags is empty. To prevent that, fall back
    # to the cluster tag if no key matches.
    keys = sorted(key for key in keys if key.startswith(TAG_PREFIX)) or [TAG_CLUSTER]
    description = f"remove tags from {label or ' '.join(ids)}: {', '.join(map(sanitize_tag, keys))}"
    tags = [{"Key": key} for key in keys]
    account.plan_call(description, "ec2", "delete_tags", Resources=ids, Tags=tags)


def plan_untag_route_tables(
    account: Account, nodes: Sequence[Ec2Object], only: str = ""
) -> list[str]:
    """Plan to delete the tags of all overlay IPs, or of `only` one.

    Returns:
        A warning if the tags are in the account that shares the VPC of `nodes` with this account.
    """
    pattern, tables_by_keys = f"{TAG_ROUTE_PREFIX}*", dict[frozenset[str], list[str]]()
    for table in account.describe("route_tables", "RouteTables", {"tag-key": [pattern]}):
        overlay_ips = read_route_declarations(table)
        keys = []
        for destination, (cluster, settings) in overlay_ips.items():
            if cluster == account.cluster and only in ("", destination):
                account.check_stack(sanitize_tag(destination), settings.get("stack"))
                keys.append(TAG_ROUTE_PREFIX + destination)
        if keys:
            # If all of the table's overlay IPs belong to this cluster, no other cluster uses the
            # table. In that case, also delete the tag that permits route changes.
            if len(keys) == len(overlay_ips):
                keys.append(TAG_ROUTES)
            tables_by_keys.setdefault(frozenset(keys), []).append(table["RouteTableId"])
    for shared_keys, table_ids in tables_by_keys.items():
        plan_untag(account, table_ids, shared_keys)
    registered = index_registered_addresses(account)
    may_have_hidden_tags = (
        not tables_by_keys
        and (not registered or any(map(is_route_destination, registered)))
        and account.control_plane.outputs.get("RouteTablesRole")
    )
    if may_have_hidden_tags and account.find_other_owner(account.find_route_tables(nodes)):
        return [f"WARNING: Ask the VPC's owner to remove the {pattern} tags of {account.cluster}."]
    return []


def _plan_detach_policy(account: Account, nodes: Sequence[Ec2Object]) -> list[str]:
    """Plan to detach the node policy from the roles of `nodes`.

    If another node of any cluster uses the same role, the role keeps the policy. Return a note for
    the user about each role that keeps the policy.
    """
    roles = [
        role for role in account.group_by_role(nodes) if role and account.has_node_policy(role)
    ]
    other_roles = account.group_by_role(account.find_other_nodes(nodes)) if roles else {}
    notes = []
    for role in roles:
        if role in other_roles:
            name = format_instance(other_roles[role][0])
            notes.append(f"  keep the node policy on the role {role}: {name} uses it")
        else:
            description = f"detach the stack's node policy from the role {role}"
            params = {"RoleName": role, "PolicyArn": account.node_policy_arn}
            account.plan_call(description, "iam", "detach_role_policy", **params)
    return notes
