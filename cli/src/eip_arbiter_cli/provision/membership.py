"""Find the instances that a command may treat as a cluster's nodes.

The commands take a cluster's members and addresses from the arbiter. Tags are not a reliable record
of either: anyone who may edit tags can add or remove them, and in a shared VPC, AWS hides the tags
of the route tables from all accounts but the owner.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from eip_contract.ec2 import Ec2Object
from eip_contract.tags import (
    TAG_CLUSTER,
)
from eip_contract.validation import INSTANCE_ID_PATTERN

from eip_arbiter_cli.provision.account import Account, PreconditionError, format_instance


def find_nodes(
    account: Account,
    members: Collection[str],
    instance_ids: Sequence[str],
    *,
    trust_tags: bool = False,
) -> list[Ec2Object]:
    """Return the instances in `members` and `instance_ids`, sorted by ID.

    Terminated members are omitted. `trust_tags` adds all instances that have the cluster's tag.

    Raises:
        PreconditionError: An instance in `instance_ids` does not exist, or an instance that is not
            part of the result has the cluster's tag.
    """
    if invalid := [each for each in instance_ids if not INSTANCE_ID_PATTERN.match(each)]:
        problem = f"{invalid[0]} is not an instance ID"
        raise PreconditionError(f"{problem}. --node takes an ID such as i-0123456789abcdef0.")
    tagged = account.find_instances({f"tag:{TAG_CLUSTER}": [account.cluster]})
    accepted_ids = {*members, *instance_ids}
    instances = tagged + account.find_instances_by_id(accepted_ids)
    nodes = {node["InstanceId"]: node for node in instances}
    if missing := [instance_id for instance_id in instance_ids if instance_id not in nodes]:
        problem = f"{missing[0]} is terminated, or does not exist in the stack's account and region"
        raise PreconditionError(f"{problem} ({account.control_plane.description})")
    if not trust_tags and (other_id := min(nodes.keys() - accepted_ids, default=None)):
        raise PreconditionError(
            f"{format_instance(nodes[other_id])} is tagged for {account.cluster}, but is not "
            f"a confirmed member. If the instance is a node, add --node {other_id}. "
            f"Otherwise, run: {account.build_command('remove-node', other_id)}"
        )
    return [nodes[instance_id] for instance_id in sorted(nodes)]
