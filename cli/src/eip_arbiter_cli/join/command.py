"""The `join` command, which adds a cluster, a node or a floating IP.

The arbiter finds a cluster's nodes and floating IPs by their EC2 tags. `join` adds the tags,
attaches the node policy and the fallback policy to the nodes' roles, and installs the agent. `join`
never associates an address or changes a route. The tags describe the current location of each
address that is in use, so the arbiter has nothing to move, whichever resource agent the cluster
uses. The exception is --replace, whose tags make the arbiter associate another Elastic IP.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import zip_longest
from pathlib import Path
from typing import Any

import click
from eip_contract.ec2 import Ec2Object
from eip_contract.responses import StatusResponse
from eip_contract.tags import (
    TAG_CLUSTER,
    get_tags,
)
from eip_contract.validation import NAME_PATTERN

from eip_arbiter_cli.client.errors import CommandError, ExitCode
from eip_arbiter_cli.join.plan import JoinPlan, JoinRequest, plan_join
from eip_arbiter_cli.provision import installer, waiting
from eip_arbiter_cli.provision.account import Account
from eip_arbiter_cli.provision.addresses import check_addresses
from eip_arbiter_cli.provision.fallback_rebuild import Rebuild
from eip_arbiter_cli.provision.membership import find_nodes
from eip_arbiter_cli.provision.untagging import (
    plan_untag,
)
from eip_arbiter_cli.terminal import options
from eip_arbiter_cli.terminal.arguments import parse_new_file
from eip_arbiter_cli.terminal.options import Context, global_options_and_context

_TERRAFORM_NOTE = (
    "NOTE: `terraform apply` can undo these changes. See docs/terraform-and-ansible.md."
)
"""What the user must know before `join` changes resources that another tool might own."""


@click.command()
@click.argument("cluster", shell_complete=options.complete_cluster)
@click.option("--address", multiple=True, help="Elastic IP or overlay IP. Can be repeated.")
@click.option("--node", multiple=True, help="Instance ID of a node. Repeat for each node.")
@click.option("--resource", multiple=True, help="Existing resource that each --address follows.")
@click.option("--replace", metavar="IP", help="Elastic IP that --address replaces.")
@click.option("--route-table", multiple=True, help="Route table to add the overlay IP to.")
@click.option(
    "--fallback/--no-fallback",
    default=None,
    help="Let the nodes move the addresses while the arbiter is down.",
)
@click.option("--paste", is_flag=True, help="Print an install command; skip Systems Manager.")
@click.option(
    "--save",
    type=click.Path(dir_okay=False, writable=True, path_type=Path),
    callback=parse_new_file,
    help="Write the agent's installer to this file instead of S3.",
)
@options.dry_run_option
@options.yes_option
@global_options_and_context
def join(context: Context, /, cluster: str, **arguments: Any) -> None:
    """Add a cluster or a node to the arbiter, or update agents.

    Each address follows a Pacemaker resource: a primitive, a group or a clone. Name your service's
    resource with --resource or, if an agent such as awseip moves the address today, that agent's
    resource. The default is eip for an Elastic IP and vip for an overlay IP.

    After a rename or an ungrouping in Pacemaker, pass the new resource. Nothing restarts, and a
    cluster with one address needs no --address.

    The fallback gives the nodes permanent EC2 permissions. It is on by default for a new cluster
    that has only Elastic IPs. Without an option, an existing cluster keeps its setting.

    The command ends when its change is in effect, unless you still have to install an agent.

    An address that is on the active node stays there, unless you pass --replace. This command
    authorizes only the confirmed members and the instances that you pass with --node. Run it again
    to restore tags and IAM policies that another tool, such as Terraform, has removed. If
    that includes the fallback's policy, also pass --fallback.

    \b
    Examples:
      eip-arbiter join db --address 192.0.2.1 --resource pg --node i-a --node i-b
      eip-arbiter join db --resource postgres
      eip-arbiter join db
    """
    addresses, resources = arguments["address"], arguments["resource"]
    if invalid := [name for name in (cluster, *resources) if not NAME_PATTERN.match(name)]:
        hint = "Use at most 64 letters, digits, dots, dashes and underscores. Begin with a letter."
        raise CommandError(f"Invalid name {invalid[0]!r}. {hint}", ExitCode.USAGE)
    account = Account(context, cluster)
    if resources and not addresses and len(account.status["addresses"]) == 1:
        addresses = (account.status["addresses"][0]["address"],)
    if len(resources) > len(addresses):
        raise CommandError("Each --resource requires an --address", ExitCode.USAGE)
    account.require_current_stack()
    check_addresses(account, addresses, arguments["node"])
    confirmed = [id_ for id_, member in account.members.items() if member["confirmed"]]
    nodes = find_nodes(account, confirmed, arguments["node"])
    pairs, old = list(zip_longest(addresses, resources)), arguments["replace"] or ""
    request = JoinRequest(pairs, arguments["route_table"], arguments["fallback"], old)
    plan = plan_join(account, nodes, request)
    _plan_cutover(account, plan)
    # A `join` that has nothing else to do installs the agents, whose reports omit some settings.
    has_change = account.changes or old or plan.old_names
    is_only_change = has_change and not (arguments["paste"] or arguments["save"])
    outdated = _list_outdated_nodes(account, plan, arguments["node"]) if is_only_change else nodes
    deployment = installer.AgentDeployment(account, outdated, arguments["save"])
    installer_file = installer.build_installer(plan.settings)
    notes = deployment.plan(paste=arguments["paste"])
    notes += [_TERRAFORM_NOTE] if account.changes else []
    notes += [f"WARNING: {warning}" for warning in plan.warnings]
    changes = account.confirm_and_apply(
        notes, yes=arguments["yes"], may_move=plan.may_move_address, dry_run=arguments["dry_run"]
    )
    # The arbiter does not know a new cluster yet. It reads the tags at the first report.
    if account.status["instances"]:
        _sync(account, plan)
        if changes and plan.settings["fallback"] == "on":
            _rebuild_fallback(account, plan)
    message, result = deployment.deliver(installer_file)
    _wait_for_effect(account, plan, result)
    message += _describe_result(account, plan, is_by_hand=bool(result["by_hand"]))
    if context.is_json_output:
        summary = {"changes": changes, "warnings": plan.warnings, "settings": plan.settings}
        context.print_result({"outcome": "ok", **summary, **result, "message": message})
    else:
        # `line` is the install command that the user must paste on the nodes. It is empty if there
        # is nothing to paste.
        click.echo(f"\n{result['line']}\n\n{message}" if result["line"] else message)


def _describe_result(account: Account, plan: JoinPlan, *, is_by_hand: bool) -> str:
    """Return the state of the change and the next step, as sentences that each follow a space."""
    doctor = account.build_command("doctor")
    if not _is_set_up(account.status, plan.earlier_resources):
        needed = "".join(
            f" {address} follows the Pacemaker resource {resource}, which must exist."
            for address, resource in plan.addresses.resources.items()
        )
        setup = "Next, run `sudo eip-agent setup` on the active node, except for a trial."
        return f"{needed} {setup} Then run here: {doctor}"
    if is_by_hand:
        return f" Next, run `sudo eip-agent doctor` on each node. Then run here: {doctor}"
    if plan.may_move_address and (ip := _find_unmoved_ip(account)):
        return f" The service is stopped, so the arbiter moves {ip} only when it starts."
    is_risky = plan.replaced_ip or plan.old_names
    problems = waiting.read_status(account)["problems"] if is_risky else []
    risks = "".join(
        f" WARNING: {each['details']}"
        for each in problems
        if each["kind"] == "finding" or plan.old_names
    )
    return f" The change is in effect.{risks} To check it, run: {doctor}"


def _plan_cutover(account: Account, plan: JoinPlan) -> None:
    """Plan the end of a replacement. The old IP loses its tags last, so failover always works."""
    if not plan.replaced_ip:
        return
    cutover = partial(_sync, account, plan)
    account.changes.append((f"make the arbiter replace {plan.replaced_ip}", cutover))
    old = plan.view.elastic_ips.get(plan.replaced_ip, {})
    if get_tags(old).get(TAG_CLUSTER) == account.cluster:
        plan_untag(account, [old["AllocationId"]], get_tags(old), plan.replaced_ip)
    if old and plan.settings["fallback"] == "on":
        description = f"remove {plan.replaced_ip} from the fallback policy"
        account.changes.append((description, partial(_rebuild_fallback, account, plan)))


def _rebuild_fallback(account: Account, plan: JoinPlan) -> None:
    """Give the fallback's policy what another command has added, and take a replaced IP out."""
    added = {node["InstanceId"] for node in plan.nodes}
    added.update(*plan.addresses.overlay_tables.values())
    Rebuild(account, plan.nodes, plan.replaced_ip, added).apply()


def _sync(account: Account, plan: JoinPlan) -> None:
    """Wait until the arbiter has applied the planned tags, and has made any move."""
    may_move, old = plan.may_move_address, plan.replaced_ip
    waiting.wait_for_tags(account, plan.tagged, plan.tables, may_move=may_move, replaces=old)


def _list_outdated_nodes(account: Account, plan: JoinPlan, named: Sequence[str]) -> list[Ec2Object]:
    """Return the nodes without a current report that shows this version and the new settings.

    A node in `named` always counts, because its reports can reach a new stack of the same name
    while its agent still reads the old stack's table.
    """
    members = list(account.members.values())
    if plan.replaced_ip or plan.old_names:  # These need no new setting, so any report is enough.
        members = [{**each, "silent": False} for each in members if each["report"]]
    settings = {**plan.settings, "resources": " ".join(plan.earlier_resources)}
    current = {each["instance"] for each in members if waiting.has_settings(each, settings)}
    return [node for node in plan.nodes if node["InstanceId"] not in current.difference(named)]


def _wait_for_effect(account: Account, plan: JoinPlan, delivery: Mapping[str, Any]) -> None:
    """Wait for all that does not depend on the user. `delivery` is the result of `deliver`."""
    if delivery["installed"]:
        waiting.wait_for_agents(account, delivery["installed"], plan.settings)
        if plan.may_move_address:  # The arbiter grants a new IP at a new agent's report.
            _sync(account, plan)
    if plan.replaced_ip:
        waiting.wait_for_restarts(account)
    if plan.old_names and not delivery["by_hand"]:
        waiting.wait_for_resources(account, plan.old_names)
        _sync(account, plan)  # The new resource can run on another node.
    if account.members:
        # The arbiter cannot see the tags of an interface, so it would keep a denied dry run for up
        # to a day. `doctor` repeats the dry runs. If it fails, the final message suggests it.
        with suppress(CommandError):
            account.control_plane.send("doctor", cluster=account.cluster)
    # A new node has yet to join Corosync, and a new IP can need a resource or `eip-agent setup`.
    has_new_node = any(node["InstanceId"] not in account.members for node in plan.nodes)
    is_set_up = _is_set_up(account.status, plan.earlier_resources)
    if is_set_up and not (has_new_node or delivery["by_hand"]):
        waiting.wait_until_settled(account)


def _find_unmoved_ip(account: Account) -> str:
    """Return an IP whose move waits for its service, or ""."""
    addresses = waiting.read_status(account)["addresses"]
    return next((each["address"] for each in addresses if each["phase"] != "settled"), "")


def _is_set_up(status: StatusResponse, resources: Collection[str]) -> bool:
    """Return True if a `status` response shows that an IP already follows each resource."""
    in_use = {address["resource"] for address in status["addresses"] if address["active_node"]}
    awaits_setup = any(problem["kind"] in ("setup", "trial") for problem in status["problems"])
    return in_use.issuperset(resources) and not awaits_setup
