"""`leave`: once the nodes have left, takes back what `join` did. Addresses and routes stay."""

from __future__ import annotations

from collections.abc import Collection, Sequence

import click

from eip_arbiter_cli import account as ec2
from eip_arbiter_cli import options as takes
from eip_arbiter_cli.account import Account, Described, tags_of
from eip_arbiter_cli.options import Context, common
from eip_arbiter_cli.remote import who


@click.command()
@click.argument("cluster", shell_complete=takes.complete_cluster)
@click.option("--gone", multiple=True, help="A silent node that will not come back.")
@takes.yes_option
@takes.reason_option
@common
def leave(
    context: Context, cluster: str, gone: Sequence[str], yes: bool, reason: str | None
) -> None:
    """Take a cluster from the arbiter, after `eip-agent setup --leave` on its nodes.

    Nothing moves. You can repeat it at any time.
    """
    account, ours = Account(context, cluster), {f"tag:{ec2.CLUSTER}": [cluster]}
    asked = {"cluster": cluster, "gone": list(gone), "by": who(), "reason": reason}
    is_known = context.plane.ask("leave", dry_run=True, **asked)["known"]
    for address in account.described("addresses", "Addresses", ours):
        account.refuse_other_stack(address["PublicIp"], tags_of(address).get(ec2.STACK))
        _untag(account, address["AllocationId"], tags_of(address), address["PublicIp"])
    lines = _untag_tables(account)
    # The instances' tags go last: a repeated command finds the roles by them.
    tagged = account.instances({"tag-key": [ec2.CLUSTER]})
    nodes = [node for node in tagged if tags_of(node)[ec2.CLUSTER] == cluster]
    lines += _detach(account, nodes, [node for node in tagged if node not in nodes])
    for interface in account.described("network_interfaces", "NetworkInterfaces", ours):
        _untag(account, interface["NetworkInterfaceId"], tags_of(interface))
    if nodes:
        keys = {key for node in nodes for key in tags_of(node)}
        _untag(account, " ".join(node["InstanceId"] for node in nodes), keys)
    changes, sentence = [], f"The stack has nothing of {cluster}."
    if is_known or account.changes:
        lines += [f"  have the arbiter forget {cluster}; its history stays"] * is_known
        changes = account.ask("Go on? No address moves.", lines, yes=yes)
        context.plane.ask("leave", **asked)
        sentence = f"{cluster} has left the arbiter. Its addresses and routes are where they were."
    sentence += " After the last cluster, you can delete the stack with: make remove"
    context.show({"outcome": "ok", "changes": changes, "sentence": sentence})


def _untag(account: Account, ids: str, keys: Collection[str], what: str = "") -> None:
    # Never none: EC2 would then delete every tag.
    keys = sorted(key for key in keys if key.startswith(ec2.PREFIX)) or [ec2.CLUSTER]
    said, tags = f"remove from {what or ids}: {', '.join(keys)}", [{"Key": key} for key in keys]
    account.plan(said, "ec2", "delete_tags", Resources=ids.split(), Tags=tags)


def _untag_tables(account: Account) -> list[str]:
    """A table keeps the permission to change its routes while it carries another address."""
    if account.context.plane.parameters.get("RouteTablesRole"):
        return [
            f"WARNING: Remove the route tables' tags {ec2.ROUTE}* in the account that owns them."
        ]
    for table in account.described("route_tables", "RouteTables", {"tag-key": [f"{ec2.ROUTE}*"]}):
        every = ec2.declared(table)
        mine = {to: said for to, said in every.items() if said["cluster"] == account.cluster}
        for destination, said in mine.items():
            account.refuse_other_stack(destination, said.get("stack"))
        if mine:
            keys = [ec2.ROUTE + to for to in mine] + [ec2.ROUTES] * (mine == every)
            _untag(account, table["RouteTableId"], keys)
    return []


def _detach(account: Account, nodes: Sequence[Described], others: Sequence[Described]) -> list[str]:
    def roles(instances: Sequence[Described]) -> dict[str, Described]:
        by_profile = {each.get("IamInstanceProfile", {}).get("Arn"): each for each in instances}
        return {account.role(each): each for each in by_profile.values()}

    attached = [role for role in roles(nodes) if role and account.has_policy(role)]
    shared, lines = roles(others) if attached else {}, []
    for role in attached:
        if role in shared:
            other = tags_of(shared[role])[ec2.CLUSTER]
            lines.append(f"  keep the node policy on the role {role}: the cluster {other} uses it")
        else:
            said, policy = f"detach the stack's node policy from the role {role}", account.policy
            account.plan(said, "iam", "detach_role_policy", RoleName=role, PolicyArn=policy)
    return lines
