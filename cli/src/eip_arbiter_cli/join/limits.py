"""The limits that a `join` must not exceed. docs/requirements.md lists them."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import partial

from eip_contract.ec2 import Ec2Object
from eip_contract.report import MAX_NODES, MAX_RESOURCES
from eip_contract.tags import MAX_PRIVATE_IP_INDEX, MAX_TAG_VALUE_LENGTH, MAX_TAGS, get_tags

from eip_arbiter_cli.provision.account import Account
from eip_arbiter_cli.provision.ec2_view import Ec2View


def check_node_count(account: Account, nodes: Sequence[Ec2Object]) -> Iterator[str]:
    """Yield an obstacle if a new node would exceed the limit.

    A cluster that has outgrown the limit by other means still needs `join` to restore its tags.
    """
    if len(nodes) > MAX_NODES and any(node["InstanceId"] not in account.members for node in nodes):
        command = account.build_command("remove-node", "INSTANCE-ID")
        advice = f" To remove a former node, run: {command}" if account.members else ""
        problem = f"{account.cluster} would have {len(nodes)} nodes, but the limit is {MAX_NODES}"
        yield f"{problem}.{advice}"


def check_address_count(account: Account, addresses: Collection[str]) -> Iterator[str]:
    """Yield an obstacle if the agents could not follow all of these floating IPs."""
    if len(addresses) > MAX_RESOURCES:
        yield (
            f"{account.cluster} would have {len(addresses)} floating IPs, but the limit is "
            f"{MAX_RESOURCES}. A prefix list of overlay IPs counts as one."
        )


def check_private_ip_indexes(indexes: Mapping[str, int]) -> Iterator[str]:
    """Yield an obstacle if the arbiter would choose no private IP for an Elastic IP."""
    for ip, index in indexes.items():
        if index > MAX_PRIVATE_IP_INDEX:
            yield (
                f"{ip} would have the private IP index {index}, but the limit is "
                f"{MAX_PRIVATE_IP_INDEX}."
            )


def check_tags(
    account: Account, nodes: Sequence[Ec2Object], interfaces: Mapping[str, Ec2Object], view: Ec2View
) -> Iterator[str]:
    """Yield an obstacle if EC2 would refuse one of the account's planned tags."""
    planned: dict[str, set[str]] = {}
    for object_id, key, value in _list_planned_tags(account):
        planned.setdefault(object_id, set()).add(key)
        if len(value) > MAX_TAG_VALUE_LENGTH:
            yield (
                f"The tag {key} of {object_id} would have {len(value)} characters, but EC2's limit "
                f"is {MAX_TAG_VALUE_LENGTH}. Use a shorter name for the cluster or the resource."
            )
    objects = {node["InstanceId"]: node for node in nodes}
    objects |= {each.get("AllocationId"): each for each in view.elastic_ips.values()}
    objects |= {table["RouteTableId"]: table for table in view.route_tables}
    # DescribeInstances omits the tags of network interfaces.
    if ids := planned.keys() & {each["NetworkInterfaceId"] for each in interfaces.values()}:
        id_filter = {"network-interface-id": sorted(ids)}
        described = account.describe("network_interfaces", "NetworkInterfaces", id_filter)
        objects |= {each["NetworkInterfaceId"]: each for each in described}
    for object_id, new_keys in planned.items():
        keys = new_keys.union(get_tags(objects.get(object_id, {})))
        if (count := sum(not key.startswith("aws:") for key in keys)) > MAX_TAGS:
            yield (
                f"{object_id} would have {count} tags, but EC2's limit is {MAX_TAGS}. Remove "
                f"{count - MAX_TAGS} of the tags whose keys do not start with eip-arbiter:."
            )


def _list_planned_tags(account: Account) -> Iterator[tuple[str, str, str]]:
    """Yield the object ID, the key and the value of each tag from `Account.build_tagging`."""
    for _, call in account.changes:
        if isinstance(call, partial) and call.args == ("ec2", "create_tags"):
            for object_id in call.keywords["Resources"]:
                yield from ((object_id, tag["Key"], tag["Value"]) for tag in call.keywords["Tags"])
