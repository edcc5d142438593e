"""`eip-agent break-glass`: the commands for a manual failover.

What a person types to bring an address here while nobody answers for the control plane.

It needs neither AWS nor the agent: the ids come from the agent's memory on disk. It runs nothing.
The agent's user writes that file, and root pastes what this prints, so every id is checked first.
"""

from __future__ import annotations

import dataclasses
import json
import os
import re
import shlex
import sys
import time
from collections.abc import Collection, Mapping

from eip_contract.state import NO_PRIVATE_IP
from eip_contract.validation import IPV4_PATTERN, NAME_PATTERN

from eip_agent.arbiter import CachedStatus, get_cache_path, read_cached_status
from eip_agent.aws.http import AwsError
from eip_agent.aws.imds import ImdsClient, Interface
from eip_agent.config import REGION_PATTERN, Settings
from eip_agent.pacemaker.corosync import CommandLinks, LinkQueryError
from eip_agent.pacemaker.monitor import CrmMonCommand
from eip_agent.state import ClusterView
from eip_agent.tools.status import (
    AgentUnavailableError,
    format_duration,
    print_error,
    query_agent,
    sanitize,
)

_NO_IDS = """this node knows no ids of cluster {cluster}: {why}.
EC2 knows them:
  aws ec2 describe-addresses --filters Name=tag:eip-arbiter:cluster,Values={cluster}
  aws ec2 describe-instances --filters Name=tag:eip-arbiter:cluster,Values={cluster}"""
_UNCHECKED = "The metadata service does not answer: check in EC2 that the interface is this node's."
_END = "Nothing was run. The control plane leaves the address where it finds it served."
_ID = "[0-9a-f]{1,32}"
_ONE_ROUTE = rf"[0-9.]{{7,15}}/32|[0-9a-fA-F:]{{2,39}}/128|pl-{_ID}"
_ALLOCATION = rf"eipalloc-{_ID}|rtb-{_ID}(,rtb-{_ID}){{0,199}}:({_ONE_ROUTE})=[\w.-]+"


@dataclasses.dataclass(frozen=True)
class Advice:
    """What is known of one address, and the commands that bring it here; "" for none."""

    resource: str
    address: str
    known: str
    details: str
    pacemaker: str = ""
    ec2: str = ""
    then: str = ""
    afterwards: str = ""


def run_break_glass(settings: Settings, *, as_json: bool) -> int:
    """Print the commands, and return the exit status."""
    try:
        sys.stdout.write(break_glass(settings, as_json) + "\n")
    except AgentUnavailableError as error:
        print_error(*error.args)
        return os.EX_UNAVAILABLE
    return os.EX_OK


def confirm_routes_moved(settings: Settings) -> int:
    """Notify the agent, and return the exit status."""
    try:
        sys.stdout.write(moved(settings) + "\n")
    except AgentUnavailableError as error:
        print_error(*error.args)
        return os.EX_UNAVAILABLE
    return os.EX_OK


def break_glass(settings: Settings, as_json: bool) -> str:
    """The page; raises `AgentUnavailableError` where this node knows nothing that it can print."""
    path = get_cache_path(settings.state_dir)
    known = read_cached_status(path, settings.cluster_id)
    try:
        interfaces = ImdsClient(settings.metadata_endpoint).interfaces()
    except AwsError:
        interfaces = None
    is_here = known is not None and _has_only_ids(known) and _leads_here(known, interfaces)
    if known is None or is_here is False:
        why = f"{path} is missing, damaged, or not this instance's"
        raise AgentUnavailableError(
            *_NO_IDS.format(cluster=settings.cluster_id, why=why).splitlines()
        )
    name = known.status.node(known.instance_id).name or settings.node_name
    view, _ = CrmMonCommand(settings).poll(name)
    view = dataclasses.replace(view, node_name=view.node_name or name)
    links = _links(settings, view)
    here = {ip for each in interfaces or () for ip in each.public}
    advice = [advise(known, view, links, resource, here) for resource in settings.resources]
    age = max(0, int(time.time()) - known.read_at)
    if as_json:
        told = {
            "cluster": settings.cluster_id,
            "node": view.node_name,
            "age_seconds": age,
            "interface_checked": bool(is_here),
            "addresses": [dataclasses.asdict(each) for each in advice],
        }
        return json.dumps(told, indent=2)
    page = _page(settings.cluster_id, view.node_name, age, advice)
    return page if is_here else f"{_UNCHECKED}\n{page}"


def _has_only_ids(known: CachedStatus) -> bool:
    """Whether all that may be printed has its form. Quoting is not enough: `aws` reads file://."""
    status, addresses = known.status, known.status.addresses.values()
    forms = {
        REGION_PATTERN.pattern: [known.region],
        NAME_PATTERN.pattern: [
            *(node.name for node in status.nodes.values() if node.last_report),
            *(a.holder for a in addresses if a.holder),
        ],
        IPV4_PATTERN.pattern: list(status.node(known.instance_id).private_ips or ()),
        f"(eni-{_ID})?": [status.node(known.instance_id).interface_id],
        f"[0-9a-fA-F.:]{{2,39}}|pl-{_ID}": [a.ip for a in addresses],
        _ALLOCATION: [a.allocation_id for a in addresses],
    }
    fits = all(re.fullmatch(form, str(text)) for form, texts in forms.items() for text in texts)
    return fits and all(a.private_ip_index >= NO_PRIVATE_IP for a in addresses)


def _leads_here(known: CachedStatus, interfaces: tuple[Interface, ...] | None) -> bool | None:
    """Whether the file's interface is this instance's; None without the metadata service."""
    kept = known.status.node(known.instance_id).interface_id
    return None if interfaces is None else kept in ("", *(i.interface_id for i in interfaces))


def moved(settings: Settings) -> str:
    """Tells the agent here that EC2 has moved the routes; a start that waits for them goes on."""
    with query_agent("moved", settings.socket) as answer:
        told = [name for name in settings.resources if name in answer["resources"]]
    if not told:
        raise AgentUnavailableError("no start waits here for routes: begin with the first command")
    return f"The start of {', '.join(told)} goes on, unless the state can be read again."


def _links(settings: Settings, view: ClusterView) -> Mapping[int, bool]:
    """Which nodes Corosync reaches, by their ids; none while nobody can say."""
    command = shlex.split(settings.corosync_cfgtool or "corosync-cfgtool")
    try:
        return CommandLinks(command).read(view.membership.node_ids.values()) or {}
    except LinkQueryError:
        return {}


def advise(
    known: CachedStatus,
    view: ClusterView,
    links: Mapping[int, bool],
    resource: str,
    ips: Collection[str] = (),
) -> Advice:
    """What brings the address of a resource to this node, which has these `ips` now."""
    status, here = known.status, known.instance_id
    address = status.addresses.get(resource)
    if address is None:
        return Advice(resource, "", f"no address of {resource} was known", "")
    holder = status.node(address.holder).name or address.holder or "no node"
    told = f"it was on {holder}"
    if address.ip in ips and view.resources.roles.get(resource) == "started":
        done = f"it is on {view.node_name} now, which runs {resource}: there is nothing to do"
        return Advice(resource, address.ip, done, "")
    interface, private_ips = status.node(here).interface_id, status.node(here).private_ips or ()
    lacks = status.interface_problem(here, resource) or ("" if interface else "is not registered")
    if lacks:
        text = f"{told}; it cannot come to this instance, which {lacks}"
        return Advice(resource, address.ip, text, "")
    index = address.private_ip_index
    private_ip = "" if index == NO_PRIVATE_IP else private_ips[index]
    ec2 = move_command(address.allocation_id, interface, private_ip, known.region)
    runs_on = next(
        iter(sorted(view.resources.running_on.get(resource, frozenset()) - {view.node_name})), ""
    )
    about = _warning(view)
    if runs_on:
        about += f"{runs_on} runs it now, in sight of this node: ask yourself why it should not."
    elif address.holder not in (None, here):
        about += _ABOUT[links.get(view.membership.node_ids.get(holder, 0))].format(holder=holder)
    if view.resources.roles.get(resource) == "started" and not address.metadata_ip:
        about = f"{resource} runs here. If you have changed the routes, there is nothing to do."
    begins = view.resources.roles.get(resource) in ("starting", "started")
    moved = view.resources.top_level.get(resource, resource) if runs_on else resource
    return Advice(
        resource,
        address.ip,
        told,
        about,
        pacemaker="" if begins else start_command(moved, view.node_name, runs_on),
        ec2=ec2,
        then="" if address.metadata_ip else "eip-agent break-glass --moved",
        afterwards=clear_command(moved, runs_on) if runs_on and not begins else "",
    )


def move_command(allocation_id: str, interface_id: str, private_ip: str, region: str = "") -> str:
    """What the AWS CLI moves an address with; it is safe to repeat.

    One call for an Elastic IP, one for each route table of an overlay address.
    """
    where = ["--region", region] if region else []
    if allocation_id.startswith("rtb-"):
        tables, _, declared_as = allocation_id.partition(":")
        destination = declared_as.partition("=")[0]
        return " && ".join(
            shlex.join(
                [
                    *("aws", "ec2", "replace-route", *where, "--route-table-id", table),
                    *(_destination_option(destination), destination),
                    *("--network-interface-id", interface_id),
                ]
            )
            for table in tables.split(",")
        )
    address = ["--allocation-id", allocation_id, "--allow-reassociation"]
    place = ["--network-interface-id", interface_id, "--private-ip-address", private_ip]
    return shlex.join(["aws", "ec2", "associate-address", *where, *address, *place])


def _destination_option(destination: str) -> str:
    if destination.startswith("pl-"):
        return "--destination-prefix-list-id"
    return "--destination-ipv6-cidr-block" if ":" in destination else "--destination-cidr-block"


def start_command(resource: str, node: str, moves_from: str = "") -> str:
    """The command of Pacemaker's with which the service starts there, for root on a node.

    Args:
        resource: Pacemaker's.
        node: where it is to start.
        moves_from: a node that Pacemaker still sees it on, if there is one: it is moved then, and
            the constraint that keeps it off that node ends after ten minutes or by `clear_command`.
    """
    what = ["--resource", resource, "--node", node]
    if moves_from:
        return shlex.join(["crm_resource", "--move", *what, "--lifetime", "PT10M", "--force"])
    return shlex.join(["crm_resource", "--cleanup", *what])


def clear_command(resource: str, moved_from: str) -> str:
    """What lets the resource go back there after `start_command` moved it."""
    return shlex.join(["crm_resource", "--clear", "--resource", resource, "--node", moved_from])


def _warning(view: ClusterView) -> str:
    """Why Pacemaker here may start nothing at all."""
    if view.state != "online":
        return f"Pacemaker here is {view.state}, and starts nothing before that changes. "
    todo = "type `crm_attribute -n no-quorum-policy -v ignore`, and undo that when they return"
    return (
        ""
        if view.membership.quorate
        else f"There is no quorum here. If the other nodes are off, {todo}. "
    )


_ABOUT: Mapping[bool | None, str] = {
    True: "{holder} answers Corosync, and does not run it.",
    False: "{holder} does not answer Corosync. If it is cut off and not dead, it serves until the "
    "address leaves it.",
    None: "Whether {holder} answers is not known: Corosync here does not say.",
}


def _page(cluster: str, node: str, age: int, advice: list[Advice]) -> str:
    lines = [f"What {node} knows of cluster {cluster} is {format_duration(age)} old."]
    for each in advice:
        lines += ["", f"{each.address or 'No address'} ({each.resource}): {each.known}"]
        lines += [f"  {each.details}"] if each.details else []
        if each.ec2:
            lines += [f"  To bring it to {node}:"]
        if each.ec2 and not each.pacemaker:
            lines += ["  Pacemaker needs no command: it runs or starts the service here."]
        steps = {
            "here, as root": each.pacemaker,
            "within a minute, where you have EC2's rights": each.ec2,
            "once that has succeeded, here as root, as no node sees where routes lead": each.then,
            "once it runs here, so that it may go back one day": each.afterwards,
        }
        for number, when in enumerate(filter(steps.get, steps), 1):
            lines += [f"  {number}. {when}:", f"     {steps[when]}"]
    return "\n".join(map(sanitize, [*lines, "", _END]))
