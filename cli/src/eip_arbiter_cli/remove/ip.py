"""The `remove-ip` command."""

from __future__ import annotations

from functools import partial
from typing import Any

import click
from eip_contract.responses import AddressStatus
from eip_contract.tags import TAG_CLUSTER, TAG_PRIVATE_IP_PREFIX, get_tags

from eip_arbiter_cli.client.control_plane import get_operator_name
from eip_arbiter_cli.provision import waiting
from eip_arbiter_cli.provision.account import Account, PreconditionError, sanitize_tag
from eip_arbiter_cli.provision.addresses import index_registered_addresses, parse_destination
from eip_arbiter_cli.provision.ec2_view import Ec2View
from eip_arbiter_cli.provision.fallback_rebuild import Rebuild
from eip_arbiter_cli.provision.untagging import plan_untag, plan_untag_route_tables
from eip_arbiter_cli.terminal import options
from eip_arbiter_cli.terminal.options import Context, global_options_and_context


@click.command()
@click.argument("cluster", shell_complete=options.complete_cluster)
@click.argument("address")
@click.option("--state-only", is_flag=True, help="Leave the tags and IAM policies to Terraform.")
@options.dry_run_option
@options.yes_option
@options.reason_option
@global_options_and_context
def remove_ip(context: Context, /, cluster: str, address: str, **arguments: Any) -> None:
    """Remove one of a cluster's floating IPs.

    The IP stays where it is, and no longer fails over. The other IPs keep failing over, and nothing
    restarts. This command removes the IP's tags and its part of the fallback's policy. If Terraform
    has done that, pass --state-only.

    \b
    Example:
      eip-arbiter remove-ip web 203.0.113.20
    """
    account = Account(context, cluster)
    account.require_current_stack()
    if address.startswith("eipalloc-"):
        address = Ec2View(account.find_elastic_ips()).get_key(address)
    ip, resource = _find_address(account, address)
    fields = {"cluster": cluster, "address": ip, "by": get_operator_name()}
    remove = partial(context.control_plane.send, "remove-ip", reason=arguments["reason"], **fields)
    remove(dry_run=True)
    remaining = {k: x for k, x in index_registered_addresses(account).items() if x["address"] != ip}
    _check_agents(account, list(remaining.values()))
    # The tags go first, because the arbiter would add a tagged IP again.
    if not arguments["state_only"]:
        _plan_untag_address(account, ip)
    removal = partial(waiting.wait, account, lambda: "" if remove() else "No response.")
    account.changes.append((f"remove {ip} from the arbiter", removal))
    if not arguments["state_only"]:
        _plan_cleanup(account, resource, ip)
    warning = f"WARNING: {ip} stays where it is, so its clients lose the service at the next move."
    changes = account.confirm_and_apply(
        [warning], yes=arguments["yes"], dry_run=arguments["dry_run"]
    )
    waiting.wait(account, partial(_describe_following_node, account, resource))
    message = (
        f"{ip} was removed from {cluster}. Its Pacemaker resource {resource} is unchanged, and "
        "EIP Arbiter no longer needs it."
    )
    context.print_result({"outcome": "removed", "changes": changes, "message": message})


def _find_address(account: Account, argument: str) -> tuple[str, str]:
    """Return the IP as the status shows it, and its resource, even after an interrupted removal."""
    known = {item["address"]: item["resource"] for item in account.status["addresses"]}
    removed = {ip: name for name, ip in account.status.get("removed_resources", {}).items()}
    for ip, resource in (*known.items(), *removed.items()):
        if ip == argument:
            return ip, resource
    problem = f"{sanitize_tag(argument)} is not a floating IP of {account.cluster}"
    raise PreconditionError(f"{problem}, which has {', '.join(known) or 'none'}")


def _check_agents(account: Account, remaining: list[AddressStatus]) -> None:
    """Raise PreconditionError if a reporting agent would keep following the removed resource."""
    names = {address["resource"] for address in remaining}
    for node in account.members.values():
        if node.get("silent") is False and names.isdisjoint(node["resources"]):
            problem = f"The agent on {node['node']} has outdated settings"
            command = account.build_command("join")
            raise PreconditionError(f"{problem}. Update it with Ansible, or run: {command}")


def _plan_untag_address(account: Account, ip: str) -> None:
    """Plan to remove the tags of an Elastic IP or of an overlay IP."""
    if address := account.find_elastic_ips().get(ip):
        if get_tags(address).get(TAG_CLUSTER) == account.cluster:
            plan_untag(account, [address["AllocationId"]], get_tags(address), ip)
        return
    destination = parse_destination(ip)
    is_overlay_ip = destination in index_registered_addresses(account)
    nodes = account.find_instances_by_id(account.members)
    if is_overlay_ip and plan_untag_route_tables(account, nodes, destination):
        problem = f"Another account owns the route tables. Remove the tags of {ip} there"
        raise PreconditionError(f"{problem}, and then pass --state-only.")


def _plan_cleanup(account: Account, resource: str, ip: str) -> None:
    """Plan to remove the nodes' tags for a resource, and the permissions that no IP needs."""
    nodes, key = account.find_instances_by_id(account.members), TAG_PRIVATE_IP_PREFIX + resource
    if ids := [node["InstanceId"] for node in nodes if key in get_tags(node)]:
        plan_untag(account, ids, [key])
    Rebuild(account, nodes, ip).plan()


def _describe_following_node(account: Account, resource: str) -> str:
    """Return a sentence about a node whose agent still follows a removed resource, or ""."""
    for node in waiting.read_status(account)["nodes"]:
        if node.get("silent") is False and resource in node["resources"]:
            return f"The agent on {node['node']} still follows {resource}."
    return ""
