"""The `remove-node` command."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any

import click
from eip_contract.responses import StatusResponse
from eip_contract.tags import (
    TAG_CLUSTER,
    get_tags,
)

from eip_arbiter_cli.client.control_plane import get_operator_name
from eip_arbiter_cli.client.errors import AccessDeniedError, CommandError
from eip_arbiter_cli.provision import installer
from eip_arbiter_cli.provision.account import Account, PreconditionError
from eip_arbiter_cli.provision.ec2_view import Ec2View, read_tagged_addresses
from eip_arbiter_cli.provision.fallback_rebuild import Rebuild
from eip_arbiter_cli.provision.untagging import (
    plan_release_nodes,
)
from eip_arbiter_cli.terminal import options
from eip_arbiter_cli.terminal.options import Context, global_options_and_context
from eip_arbiter_cli.terminal.output import format_address


@click.command()
@click.argument("cluster", shell_complete=options.complete_cluster)
@click.argument("node")
@click.option("--state-only", is_flag=True, help="Keep the node's agent, tags and IAM policies.")
@options.yes_option
@options.reason_option
@global_options_and_context
def remove_node(context: Context, /, cluster: str, node: str, **arguments: Any) -> None:
    """Remove a node permanently, or undo a mistaken join.

    NODE is a Pacemaker node name or an instance ID. This command also removes the instance's agent
    and tags, its permissions for the fallback, and its role's node policy unless another node needs
    that policy. With only the operator policy, pass --state-only.

    \b
    Example:
      eip-arbiter remove-node web n1
    """
    account = Account(context, cluster)
    fields = {"cluster": cluster, "by": get_operator_name(), "reason": arguments["reason"]}
    matches = [item for item in account.status["nodes"] if node in (item["node"], item["instance"])]
    registered = _index_node_names(account.status)
    # A name refers to a member if there is one, because a clone has the same name as its original.
    ids = [item["instance"] for item in matches] or [i for i in registered if registered[i] == node]
    # An interrupted run might have removed the node only from the arbiter.
    removed = account.status.get("removed_nodes", {})
    ids = ids or [i for i in removed if removed[i] == node][-1:]
    instance_id = ids[0] if len(ids) == 1 else node
    deregister = partial(context.control_plane.send, "remove-node", node=instance_id, **fields)
    with _suggest_state_only():
        instances = [] if arguments["state_only"] else account.find_instances_by_id([instance_id])
    if instance_id not in registered:
        owners = (cluster, None) if instance_id in removed else (cluster,)
        instances = [item for item in instances if get_tags(item).get(TAG_CLUSTER) in owners]
    if instances and not account.status["addresses"]:
        # Refuse if the cluster's addresses belong to another stack, because only that stack's
        # arbiter knows whether the instance is the active node.
        view = Ec2View(account.find_elastic_ips(), account.find_route_tables(instances))
        read_tagged_addresses(account, view)
    if instance_id not in (*registered, *removed) and not instances:
        problem = f"Several instances are named {node}" if ids else f"{cluster} has no node {node}"
        command = account.build_command("status", "--verbose")
        raise PreconditionError(f"{problem}. To see the instance IDs, run: {command}")
    # The arbiter goes first, because it checks again that the cluster does not depend on the node.
    if instance_id in registered:
        _check_removable(account, instance_id, registered[instance_id])
        account.changes.append((f"remove {instance_id} from the arbiter", deregister))
    # A terminated node is not in `instances`, but the fallback policy still names the node.
    if not arguments["state_only"]:
        tagged = account.find_instances({f"tag:{TAG_CLUSTER}": [cluster]})
        cluster_nodes = instances + tagged + account.find_instances_by_id(registered)
        with _suggest_state_only():
            Rebuild(account, cluster_nodes, instance_id).plan()
    notes = []
    if instances:
        uninstall = installer.AgentDeployment(account, instances, None).uninstall
        account.changes.append((f"uninstall the agent from {instance_id}", uninstall))
        notes = plan_release_nodes(account, instances, {"attachment.instance-id": [instance_id]})
    # "silent" is absent if the node has never reported.
    if any(match.get("silent") is False for match in matches):
        notes.append(f"WARNING: {node} is still reporting. After its removal, it cannot take over.")
    changes = account.confirm_and_apply(notes, yes=arguments["yes"])
    # A running agent might have registered the instance again before the tag was deleted.
    if instances and instance_id in _index_node_names(context.control_plane.find_status(cluster)):
        deregister()
    message = f"{node} was removed from {cluster}."
    context.print_result({"outcome": "removed", "changes": changes, "message": message})


def _check_removable(account: Account, instance_id: str, name: str) -> None:
    """Raise PreconditionError if the status shows that a member has or is getting a floating IP."""
    for address in account.status["addresses"]:
        label, request = format_address(address), address["request"]
        if address["active_instance"] == instance_id:
            command = account.build_command("switchover", "--resource", address["resource"])
            raise PreconditionError(f"{name} has {label}, which must move first. Run: {command}")
        # A request names its target, and a copy of an instance has the same name as the original.
        namesakes = [id_ for id_, member in account.members.items() if member["node"] == name]
        if request and request["target"] == name and namesakes == [instance_id]:
            raise PreconditionError(f"Request {request['id']} is moving {label} to {name}")


@contextmanager
def _suggest_state_only() -> Iterator[None]:
    """Add the option that needs fewer permissions to the error about a missing permission."""
    try:
        yield
    except AccessDeniedError as error:
        hint = "To remove the node only from the arbiter, add --state-only."
        raise CommandError(f"{error}. {hint}", error.exit_code) from error


def _index_node_names(status: StatusResponse) -> dict[str, str]:
    """Return the node name of each registered instance, verified or not, by instance ID."""
    return {item["instance"]: item["node"] for item in status["instances"]}
