"""`eip-agent break-glass`: print the commands for a manual failover to this node.

An operator uses this tool when the arbiter is unavailable. It prints the commands but never runs
them. It needs neither AWS nor a running agent, because it takes the EC2 IDs from the agent's cache
of the arbiter's state on disk.

The arbiter is the service on AWS that normally moves the floating IPs. A floating IP is an Elastic
IP, or an overlay IP (a private IP that moves through VPC route tables). In the cache, the `holder`
of a floating IP is the ID of the instance that had the IP, or None if no instance had it.

The agent's unprivileged user writes that cache, and the operator pastes the output into a root
shell. Every cached value is therefore validated before it is printed.
"""

from __future__ import annotations

import dataclasses
import json
import os
import re
import shlex
import sys
import tempfile
import time
from collections.abc import Collection, Mapping, Sequence

from eip_contract.state import NO_PRIVATE_IP, AddressStatus
from eip_contract.validation import IPV4_PATTERN, NAME_PATTERN

from eip_agent.arbiter_client import CachedStatus, get_cache_path, read_cached_status
from eip_agent.aws.http import AwsError
from eip_agent.aws.imds import ImdsClient, Interface
from eip_agent.config import REGION_PATTERN, Settings
from eip_agent.node_state import ClusterView
from eip_agent.pacemaker.actions.ban_xml import get_merge_ban_id
from eip_agent.pacemaker.cib import Cib
from eip_agent.pacemaker.cluster_monitor import CrmMonCommand
from eip_agent.pacemaker.corosync import CommandLinks, LinkQueryError
from eip_agent.pacemaker.service_graph import ServiceGraph
from eip_agent.system import CommandError
from eip_agent.tools.status import (
    AgentUnavailableError,
    format_duration,
    print_error,
    query_agent,
    sanitize,
)

# Pacemaker may first have to wait until a start on another node has timed out.
_START_WAIT_SECONDS = 180
_CONFIRM_INTERVAL_SECONDS = 1.5
_CONFIRM_COMMAND = ("eip-agent", "break-glass", "--moved")

_HEX_ID = "[0-9a-f]{1,32}"
IP_OR_PREFIX_LIST_REGEX = f"[0-9a-fA-F.:]{{2,39}}|pl-{_HEX_ID}"
# Only a single host or a prefix list is valid, so a forged cache cannot name a default route.
_ROUTE_DESTINATION = rf"[0-9.]{{7,15}}/32|[0-9a-fA-F:]{{2,39}}/128|pl-{_HEX_ID}"
_ROUTE_TABLE_IDS = rf"rtb-{_HEX_ID}(,rtb-{_HEX_ID}){{0,199}}"
# An Elastic IP's allocation ID, or an overlay IP's routes: `rtb-1,rtb-2:10.99.0.10/32=name`.
ALLOCATION_ID_REGEX = rf"eipalloc-{_HEX_ID}|{_ROUTE_TABLE_IDS}:({_ROUTE_DESTINATION})=[\w.-]+"


@dataclasses.dataclass(frozen=True)
class FailoverPlan:
    """The steps that move one floating IP to this node.

    The field names are the keys in the `--json` output. A command is "" if it does not apply.

    Attributes:
        resource: The name of the Pacemaker resource.
        address: The floating IP, or "" if the cache has none for the resource.
        message: Where the IP is or was last seen. If the plan has no commands, the message also
            explains why.
        details: Facts that the operator should consider before running the commands.
        ec2_command: Moves the IP in EC2. It runs first, because a resource's start has a timeout.
        pacemaker_command: Makes Pacemaker start the resource on this node.
        confirm_command: Notifies the eip-agent daemon that the IP has moved, and waits for the
            start. It runs directly after `pacemaker_command`, even if that command fails.
        clear_command: Allows the resource on the other node again, after `pacemaker_command` has
            banned it there.
        is_overlay: True if `ec2_command` changes routes instead of associating an Elastic IP.
    """

    resource: str
    address: str
    message: str
    details: str = ""
    ec2_command: str = ""
    pacemaker_command: str = ""
    confirm_command: str = ""
    clear_command: str = ""
    is_overlay: bool = False


def run_break_glass(settings: Settings, *, as_json: bool) -> int:
    """Print the manual failover steps for each floating IP.

    Return exit status 0, or 69 if the agent's cache of the arbiter's state is unusable.
    """
    cache_path = get_cache_path(settings.state_dir)
    cache = read_cached_status(cache_path, settings.cluster_id)
    try:
        interfaces = ImdsClient(settings.metadata_endpoint).interfaces()
    except AwsError:
        interfaces = None
    if cache is None or not _is_well_formed(cache) or _is_from_other_instance(cache, interfaces):
        _print_cache_error(cache_path, settings.cluster_id)
        return os.EX_UNAVAILABLE

    follows = _read_followed_resources(settings)
    watched = tuple(set(settings.resources).union(*follows.values()))
    view = _read_cluster_view(dataclasses.replace(settings, resources=watched), cache)
    links = _read_links(settings, view)
    local_ips = {ip for interface in interfaces or () for ip in interface.public}
    plans = [
        plan_failover(cache, view, links, name, local_ips, follows=follows[name])
        for name in follows
    ]
    age_seconds = max(0, int(time.time()) - cache.read_at)
    if as_json:
        result = {
            "cluster": settings.cluster_id,
            "node": view.node_name,
            "age_seconds": age_seconds,
            "interface_checked": interfaces is not None,
            "addresses": [dataclasses.asdict(plan) for plan in plans],
        }
        sys.stdout.write(json.dumps(result, indent=2) + "\n")
        return os.EX_OK
    if interfaces is None:
        sys.stdout.write(
            "Instance metadata is unavailable, so check in EC2 that the network interface below "
            "belongs to this node.\n"
        )
    services = _group_by_service(plans, view, follows)
    text = _format_plans(services, settings.cluster_id, view.node_name, age_seconds)
    sys.stdout.write(f"{text}\n")
    return os.EX_OK


def confirm_moved(settings: Settings, resources: Sequence[str]) -> int:
    """Notify the running agent that the IPs of `resources` are here, until they have all started.

    This implements `--moved`. A confirmation applies only to a pending start, so it cannot allow a
    start after this command has ended. It is repeated because Pacemaker may start a resource late.

    Returns:
        Exit status 0 on success. The status is 69 if the agent is unavailable, or if a resource
        is unknown or does not start in time.
    """
    if unknown := [name for name in resources if name not in settings.resources]:
        print_error(f"unknown resource {unknown[0]}. Choose from: {', '.join(settings.resources)}")
        return os.EX_UNAVAILABLE
    names, deadline = ", ".join(resources), time.monotonic() + _START_WAIT_SECONDS
    sys.stdout.write(f"Waiting up to {_START_WAIT_SECONDS} s for Pacemaker to start {names}.\n")
    sys.stdout.flush()
    try:
        while waiting := [name for name in resources if not _confirm_start(settings, name)]:
            if time.monotonic() >= deadline:
                print_error(
                    f"{', '.join(waiting)} did not start on this node. It is safe to repeat the "
                    "steps. To find the cause, run: crm_mon -1"
                )
                return os.EX_UNAVAILABLE
            time.sleep(_CONFIRM_INTERVAL_SECONDS)
    except AgentUnavailableError as error:
        print_error(str(error))
        return os.EX_UNAVAILABLE
    sys.stdout.write(f"Started {names} on this node. To check the service, run: crm_mon -1\n")
    return os.EX_OK


def _confirm_start(settings: Settings, resource: str) -> bool:
    """Confirm the resource's pending start, if any. Return True if the resource has started."""
    with query_agent("moved", settings.socket, resource=resource) as response:
        if resource in response["resources"]:
            return False
    with query_agent("status", settings.socket) as response:
        report = response["report"]
        return bool(report and report["resources"][resource]["state"] == "started")


def _is_well_formed(cache: CachedStatus) -> bool:
    """Return True if every cached value that may be printed has the expected format.

    An unprivileged user writes the cache, and the operator runs the printed commands as root. Shell
    quoting is not enough, because the AWS CLI reads a file for a `file://` argument.
    """
    this_node = cache.status.node(cache.instance_id)
    addresses = cache.status.addresses.values()
    # A node's name comes from its last report, so a node that never reported has no name.
    node_names = [node.name for node in cache.status.nodes.values() if node.last_report]
    active_instance_ids = [address.holder for address in addresses if address.holder]
    values_by_pattern = {
        REGION_PATTERN.pattern: [cache.region],
        NAME_PATTERN.pattern: node_names + active_instance_ids,
        IPV4_PATTERN.pattern: list(this_node.private_ips or ()),
        f"(eni-{_HEX_ID})?": [this_node.interface_id],
        IP_OR_PREFIX_LIST_REGEX: [address.ip for address in addresses],
        ALLOCATION_ID_REGEX: [address.allocation_id for address in addresses],
    }
    for pattern, values in values_by_pattern.items():
        if not all(re.fullmatch(pattern, str(value)) for value in values):
            return False
    # NO_PRIVATE_IP, which marks an overlay IP, is the only valid negative index.
    return all(address.private_ip_index >= NO_PRIVATE_IP for address in addresses)


def _is_from_other_instance(cache: CachedStatus, interfaces: Collection[Interface] | None) -> bool:
    """Return True if the network interface in the cache is not attached to this instance.

    Return False if the check is impossible: the cache names no interface, or instance metadata is
    unavailable (`interfaces` is None).
    """
    cached_id = cache.status.node(cache.instance_id).interface_id
    if interfaces is None or not cached_id:
        return False
    return all(interface.interface_id != cached_id for interface in interfaces)


def _print_cache_error(cache_path: str, cluster_id: str) -> None:
    """Explain that the cache is unusable, and how to get the IDs from EC2 instead."""
    tag_filter = f"--filters Name=tag:eip-arbiter:cluster,Values={cluster_id}"
    print_error(
        f"cannot build the commands for cluster {cluster_id}: {cache_path} is missing, invalid, "
        "or from another instance. Get the IDs from EC2 instead.",
        f"Run: aws ec2 describe-addresses {tag_filter}",
        f"Run: aws ec2 describe-instances {tag_filter}",
    )


def _read_cluster_view(settings: Settings, cache: CachedStatus) -> ClusterView:
    """Return Pacemaker's current status. The node name is set even if Pacemaker is down."""
    fallback_name = cache.status.node(cache.instance_id).name or settings.node_name
    view, _ = CrmMonCommand(settings).poll(fallback_name)
    return dataclasses.replace(view, node_name=view.node_name or fallback_name)


def _read_followed_resources(settings: Settings) -> dict[str, tuple[str, ...]]:
    """Return `Service.follows` for each watched resource. Warn if the CIB cannot be read."""
    try:
        with tempfile.TemporaryDirectory() as folder:
            cib = Cib.copy_live(settings, folder)
            graph = ServiceGraph(cib.root, cib.status)
            return {name: graph.find_followed(name) for name in settings.resources}
    except (CommandError, OSError) as error:
        print_error(f"cannot read the constraints, so the steps may not move the service: {error}")
        return dict.fromkeys(settings.resources, ())


def _read_links(settings: Settings, view: ClusterView) -> Mapping[int, bool]:
    """Return a mapping from each Corosync node ID to whether that node is reachable.

    The mapping is empty if Corosync's link status is unavailable.
    """
    command = shlex.split(settings.corosync_cfgtool or "corosync-cfgtool")
    try:
        return CommandLinks(command).read(view.membership.node_ids.values()) or {}
    except LinkQueryError:
        return {}


def plan_failover(
    cache: CachedStatus,
    view: ClusterView,
    links: Mapping[int, bool],
    resource: str,
    local_ips: Collection[str] = (),
    *,
    follows: Sequence[str] = (),
) -> FailoverPlan:
    """Return the steps that move a resource and its floating IP to this node.

    Args:
        cache: The arbiter's state when the agent last read it.
        view: Pacemaker's current status on this node.
        links: Whether Corosync can reach each node, by Corosync node ID.
        resource: The name of the floating IP's Pacemaker resource.
        local_ips: The public IPs that instance metadata currently shows on this node.
        follows: The other resources to move. See `Service.follows`.
    """
    address = cache.status.addresses.get(resource)
    if address is None:
        return FailoverPlan(resource, "", f"the cache has no floating IP for {resource}")
    if address.ip in local_ips and view.resources.roles.get(resource) == "started":
        message = f"already on {view.node_name}, which runs {resource}; there is nothing to do"
        return FailoverPlan(resource, address.ip, message)

    last_active_node = _get_active_node_name(cache, address)
    message = f"last seen on {last_active_node}" if last_active_node else "not assigned to a node"
    this_node = cache.status.node(cache.instance_id)
    # If this node's network interface cannot take the IP, `problem` gives the reason as a phrase
    # that continues "the instance ...".
    problem = cache.status.interface_problem(cache.instance_id, resource)
    if not problem and not this_node.interface_id:
        problem = "is not registered with the arbiter"
    if problem:
        message += f"; it cannot move to this node because the instance {problem}"
        return FailoverPlan(resource, address.ip, message)

    is_overlay = _is_overlay_ip(address)
    private_ips = this_node.private_ips or ()
    # An Elastic IP is associated with one of the interface's private IPs, selected by index.
    private_ip = "" if is_overlay else private_ips[address.private_ip_index]
    move_command, clear_command = _build_move_commands(view, resource, follows)
    # A start that is pending now can fail before the operator continues, so always clean up.
    cleanup = ["crm_resource", "--cleanup", "--resource", resource, "--node", view.node_name]
    commands = [*_build_unban_commands(view, resource), shlex.join(cleanup), move_command]
    return FailoverPlan(
        resource,
        address.ip,
        message,
        details=_describe_cluster(cache, view, links, resource),
        pacemaker_command=" && ".join(filter(None, commands)),
        ec2_command=build_move_command(
            address.allocation_id, this_node.interface_id, private_ip, cache.region
        ),
        confirm_command=shlex.join([*_CONFIRM_COMMAND, resource]),
        clear_command=clear_command,
        is_overlay=is_overlay,
    )


def _describe_cluster(
    cache: CachedStatus, view: ClusterView, links: Mapping[int, bool], resource: str
) -> str:
    """Return the notes that the operator should read before a manual failover.

    The notes explain what would block a start on this node, and whether another node may still be
    serving. `links` maps each Corosync node ID to whether that node is reachable.
    """
    address = cache.status.addresses[resource]
    # A node cannot detect route changes, so only the operator knows whether an overlay IP moved.
    if _is_overlay_ip(address) and view.resources.roles.get(resource) == "started":
        return f"{resource} runs on this node. If you changed the routes, there is nothing to do."

    notes = []
    if view.state != "online":
        notes.append(f"This node's Pacemaker state is {view.state}, so it cannot start resources.")
    elif not view.membership.quorate:
        notes.append(
            "This node has no quorum. If the other nodes are powered off, run "
            "`crm_attribute -n no-quorum-policy -v ignore`, and undo that when they return."
        )
    if unclean := ", ".join(sorted(view.unclean)):
        notes.append(
            f"Do not run the steps yet: Pacemaker must first fence {unclean}. "
            "If fencing fails and the service is down, power off each such node, and only then run "
            "`stonith_admin --confirm NODE`. Afterward, run `eip-agent break-glass` again."
        )
        return " ".join(notes)
    peer = _find_running_peer(view, resource)
    # Until Corosync's timeout, Pacemaker shows the resources of an unreachable node as started.
    if peer and links.get(view.membership.node_ids.get(peer, 0)) is False:
        notes.append(_describe_last_active_node(peer, is_reachable=False))
    elif peer:
        notes.append(
            f"{peer} is running {resource} now. Make sure that a failover is necessary, because "
            "clients are not served between steps 1 and 2."
        )
    elif address.holder not in (None, cache.instance_id):
        # According to the cache, another instance had the IP.
        name = _get_active_node_name(cache, address)
        # An unknown node gets the ID 0, which Corosync never assigns, so `links.get` returns None.
        node_id = view.membership.node_ids.get(name, 0)
        notes.append(_describe_last_active_node(name, is_reachable=links.get(node_id)))
    return " ".join(notes)


def _describe_last_active_node(name: str, *, is_reachable: bool | None) -> str:
    """Return a note on whether Corosync can reach the node that last had the floating IP.

    If the node is reachable, the caller has checked that it does not run the resource.
    `is_reachable` is None if Corosync has no link status for the node.
    """
    if is_reachable is None:
        return f"Corosync does not report whether {name} is reachable. Confirm that it is off."
    if is_reachable:
        return f"Corosync can reach {name}, which is not running the resource."
    return (
        f"Corosync cannot reach {name}. Confirm that {name} is powered off. Otherwise, the service "
        "can run on both nodes."
    )


def _build_move_commands(
    view: ClusterView, resource: str, follows: Sequence[str]
) -> tuple[str, str]:
    """Return a command that moves the resource to this node, and one that cleans up afterward.

    If another node runs the resource, the first command moves it together with the resources that
    it `follows`, and the second command removes the bans. A command is "" if it is not needed.
    """
    is_here = view.resources.roles.get(resource) in ("starting", "started")
    if is_here or not _find_running_peer(view, resource):
        return "", ""
    moves, clears = [], []
    for name in (*reversed(follows), resource):
        if peer := _find_running_peer(view, name):
            # The outermost group or clone that contains a resource must move as a whole.
            target = ["--resource", view.resources.top_level.get(name, name), "--node"]
            moves.append(["crm_resource", "--move", *target, view.node_name, "--lifetime", "PT10M"])
            # `--force` also bans the resource from the peer, for ten minutes or until the ban is
            # cleared. Such a ban would stop a promoted instance instead of demoting it.
            if name not in view.resources.promotable:
                moves[-1].append("--force")
                clears.append(["crm_resource", "--clear", *target, peer])
    return " && ".join(map(shlex.join, moves)), " && ".join(map(shlex.join, clears))


def _build_unban_commands(view: ClusterView, resource: str) -> list[str]:
    """Return the commands that delete the merge bans that keep the resource's group off this node.

    The agents would remove these bans only after this node has reached the arbiter.
    """
    top_level = view.resources.top_level
    return [
        "cibadmin --delete-all --force --xpath "
        + shlex.quote(f'//rsc_location[@id="{get_merge_ban_id(name, node)}"]')
        for name, node in sorted(view.resources.merge_bans)
        if node == view.node_name and top_level.get(name, name) == top_level.get(resource, resource)
    ]


def build_move_command(
    allocation_id: str, interface_id: str, private_ip: str, region: str = ""
) -> str:
    """Return the AWS CLI command line that moves a floating IP. It is safe to run repeatedly.

    Args:
        allocation_id: For an Elastic IP, its allocation ID. For an overlay IP, its route tables
            and destination in the format `rtb-1,rtb-2:10.99.0.10/32=name`. The command line then
            has one call per route table.
        interface_id: The network interface that receives the floating IP.
        private_ip: The private IP to associate an Elastic IP with. An overlay IP does not use it.
        region: The AWS Region, or "" for the AWS CLI's default.
    """
    region_option = ["--region", region] if region else []
    if not allocation_id.startswith("rtb-"):
        command = ["aws", "ec2", "associate-address", *region_option]
        command += ["--allocation-id", allocation_id, "--allow-reassociation"]
        command += ["--network-interface-id", interface_id, "--private-ip-address", private_ip]
        return shlex.join(command)

    table_ids, _, route = allocation_id.partition(":")
    destination = route.partition("=")[0]
    commands = []
    for table_id in table_ids.split(","):
        command = ["aws", "ec2", "replace-route", *region_option, "--route-table-id", table_id]
        command += [_get_destination_option(destination), destination]
        command += ["--network-interface-id", interface_id]
        commands.append(shlex.join(command))
    return " && ".join(commands)


def _get_destination_option(destination: str) -> str:
    """Return the `replace-route` option for a prefix list, an IPv6 CIDR or an IPv4 CIDR."""
    if destination.startswith("pl-"):
        return "--destination-prefix-list-id"
    return "--destination-ipv6-cidr-block" if ":" in destination else "--destination-cidr-block"


def _find_running_peer(view: ClusterView, resource: str) -> str:
    """Return the name of another node on which Pacemaker runs the resource, or ""."""
    peers = view.resources.running_on.get(resource, frozenset()) - {view.node_name}
    return min(peers, default="")


def _get_active_node_name(cache: CachedStatus, address: AddressStatus) -> str:
    """Return the name of the node that had the floating IP, according to the cache.

    Return the instance ID if the name is unknown, or "" if no node had the IP.
    """
    return cache.status.node(address.holder).name or address.holder or ""


def _is_overlay_ip(address: AddressStatus) -> bool:
    """Return True if the IP moves through route tables, and False for an Elastic IP."""
    return address.private_ip_index == NO_PRIVATE_IP


def _group_by_service(
    plans: Sequence[FailoverPlan], view: ClusterView, follows: Mapping[str, Sequence[str]]
) -> list[list[FailoverPlan]]:
    """Group the plans of IPs that move together, because one failed start can stop them all."""
    services: dict[frozenset[str], list[FailoverPlan]] = {}
    for plan in plans:
        name = plan.resource
        parts = frozenset({view.resources.top_level.get(name, name), *follows[name]})
        related = [other for other in services if other & parts]
        members = [member for other in related for member in services.pop(other)]
        services[parts.union(*related)] = [*members, plan]
    return list(services.values())


def _format_plans(
    services: list[list[FailoverPlan]], cluster_id: str, node: str, age_seconds: int
) -> str:
    """Return the text of `eip-agent break-glass`, with one list of steps for each service."""
    age = format_duration(age_seconds)
    lines = [f"The cached state of cluster {cluster_id} on {node} is {age} old."]
    for plans in services:
        lines.append("")
        for plan in plans:
            lines.append(f"{plan.address or 'Unknown IP'} ({plan.resource}): {plan.message}")
            if plan.details:
                lines.append(f"  {plan.details}")
        if movable := [plan for plan in plans if plan.ec2_command]:
            lines += _format_steps(movable, node)
    lines += [
        "",
        "Nothing was changed. When the arbiter recovers, it leaves the IP on the node serving it.",
    ]
    return "\n".join(map(sanitize, lines))


def _format_steps(plans: Sequence[FailoverPlan], node: str) -> list[str]:
    """Return lines with the numbered commands for one service, and where to run each command."""
    lines = [f"  To fail over to {node}, run these steps in order. There is no time limit."]
    permissions = {
        "ec2:ReplaceRoute" if plan.is_overlay else "ec2:AssociateAddress" for plan in plans
    }
    move = " && ".join(plan.ec2_command for plan in plans)
    # `crm_resource --move` fails if the resource has moved here since the steps were printed. The
    # confirmation must run anyway.
    confirm = shlex.join([*_CONFIRM_COMMAND, *(plan.resource for plan in plans)])
    start = "; ".join([*(plan.pacemaker_command for plan in plans), confirm])
    clear = " && ".join(dict.fromkeys(plan.clear_command for plan in plans if plan.clear_command))
    all_steps = [
        (f"On any machine with the permission {' and '.join(sorted(permissions))}", move),
        ("On this node, as root, after step 1 has succeeded", start),
        ("After the service has started, allow it on the other node again", clear),
    ]
    steps = [(instruction, command) for instruction, command in all_steps if command]
    for number, (instruction, command) in enumerate(steps, start=1):
        lines += [f"  {number}. {instruction}:", f"     {command}"]
    return lines
