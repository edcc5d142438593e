"""The `leave` command, which removes a cluster's tags, policies and state, and moves nothing."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import click
from eip_contract.ec2 import Ec2Object
from eip_contract.tags import (
    TAG_CLUSTER,
    TAG_STACK,
    get_tags,
)

from eip_arbiter_cli.client.control_plane import get_operator_name
from eip_arbiter_cli.provision import fallback_plan
from eip_arbiter_cli.provision.account import Account, PreconditionError
from eip_arbiter_cli.provision.addresses import index_registered_addresses
from eip_arbiter_cli.provision.membership import find_nodes
from eip_arbiter_cli.provision.untagging import (
    plan_release_nodes,
    plan_untag,
    plan_untag_route_tables,
)
from eip_arbiter_cli.terminal import options
from eip_arbiter_cli.terminal.options import Context, global_options_and_context


@click.command()
@click.argument("cluster", shell_complete=options.complete_cluster)
@click.option("--node", multiple=True, help="Nonmember instance to include. Can be repeated.")
@click.option("--allow-no-failover", is_flag=True, help="Leave even if nothing will move the IP.")
@options.yes_option
@options.reason_option
@global_options_and_context
def leave(context: Context, /, cluster: str, node: Sequence[str], yes: bool, **fields: Any) -> None:
    """Remove a cluster from the arbiter.

    First run `eip-agent setup --leave` on each node. This command does not move any address, and it
    is safe to run again.

    \b
    Example:
      eip-arbiter leave web
    """
    account = Account(context, cluster)
    allow_no_failover = fields.pop("allow_no_failover")
    fields |= {"cluster": cluster, "by": get_operator_name()}
    # The arbiter refuses this dry run if a node is still reporting, which stops the command before
    # it changes anything. "known" is True if the arbiter has stored state for the cluster.
    preview = context.control_plane.send("leave", dry_run=True, **fields)
    is_known = preview["known"]
    for warning in () if allow_no_failover else preview.get("warnings", ()):
        if warning["code"] == "no_resource_agent":
            raise PreconditionError(
                f"{warning['message']} Nothing was changed. Run that command on each node, even if "
                "you have run it before. If the nodes cannot report anymore, or if you need no "
                "failover, pass --allow-no-failover."
            )
    # If no node has ever reported, the tags are the only record of what `join` did.
    nodes = find_nodes(account, account.members, node, trust_tags=not is_known)
    registered = index_registered_addresses(account)
    for ip, address in account.find_elastic_ips().items():
        tags = get_tags(address)
        if tags.get(TAG_CLUSTER) == cluster or (ip in registered and TAG_CLUSTER not in tags):
            account.check_stack(ip, tags.get(TAG_STACK))
            plan_untag(account, [address["AllocationId"]], tags, ip)
    notes = plan_untag_route_tables(account, nodes)
    notes += _plan_fallback_policies(account, nodes, preview)
    notes += plan_release_nodes(account, nodes, {})
    changes, message = (
        [],
        f"Nothing to remove for {cluster}. To check the name, run: eip-arbiter list",
    )
    if is_known:
        notes.append(f"  delete the arbiter's state for {cluster}, but keep its history")
        notes += [f"WARNING: {warning['message']}" for warning in preview.get("warnings", ())]
    if is_known or account.changes:
        changes = account.confirm_and_apply(notes, yes=yes)
        context.control_plane.send("leave", **fields)
        message = f"{cluster} has left the arbiter. Its addresses and routes are unchanged."
        message += " After the last cluster has left, you can delete the stack with `sam delete`."
    context.print_result({"outcome": "ok", "changes": changes, "message": message})


def _plan_fallback_policies(
    account: Account, nodes: Sequence[Ec2Object], preview: Mapping[str, Any]
) -> list[str]:
    """Plan to delete the fallback's policies, and return a warning for each one that must stay."""
    codes = [warning["code"] for warning in preview.get("warnings", ())]
    is_without_agent = codes.count("left_without_failover") == len(account.status["addresses"])
    if not preview["known"] or is_without_agent:
        fallback_plan.plan_deletion(account, nodes)
        return []
    running = {node["InstanceId"] for node in nodes if node["State"]["Name"] != "stopped"}
    unchecked = running.intersection(preview.get("not_left", running))
    return fallback_plan.plan_leaving(account, nodes, unchecked)
