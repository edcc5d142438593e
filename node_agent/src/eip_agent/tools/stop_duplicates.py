"""`eip-agent stop-duplicates`: stop a service on this node while another node keeps running it.

The agents stop a duplicate only on evidence that it is stale. Without such evidence, an operator
determines which node has the floating IP, and runs this tool on each other node. The tool needs
neither AWS nor a running agent.

Pacemaker cannot be asked to do this. It does not stop a blocked resource, and a cleanup only finds
both instances again. The tool therefore stops the local instances itself, and then has Pacemaker
probe them.
"""

from __future__ import annotations

import os
import shlex
import sys
import tempfile
import time
from collections.abc import Iterator

from eip_agent.arbiter_client import get_cache_path, read_cached_status
from eip_agent.aws.http import AwsError
from eip_agent.aws.imds import ImdsClient
from eip_agent.config import Settings
from eip_agent.pacemaker.actions.ban_xml import build_merge_ban, build_patch_command
from eip_agent.pacemaker.cib import Cib
from eip_agent.pacemaker.crm_mon import find_duplicates, find_running_nodes, parse_crm_mon
from eip_agent.pacemaker.multiple_active import ATTRIBUTE, BLOCK, is_ip_resource
from eip_agent.pacemaker.service_graph import ServiceGraph
from eip_agent.system import CommandError, check_command
from eip_agent.tools.status import print_error, sanitize

# A database can take many minutes to stop.
_STOP_TIMEOUT_SECONDS = 3600


class RefusedError(Exception):
    """Stopping the local instances could take down the service. The message gives the reason."""


def run_stop_duplicates(settings: Settings, resource: str, keep: str) -> int:
    """Stop the service of a watched resource here, in favor of the node `keep`.

    Return exit status 0, or 1 if the request is refused or a command fails.
    """
    try:
        _check_preconditions(settings, resource)
        node = check_command("crm_node", "--name").output.strip()
        with tempfile.TemporaryDirectory(prefix="eip-agent-duplicates-") as folder:
            commands = list(plan_commands(Cib.copy_live(settings, folder), resource, node, keep))
        for number, command in enumerate(commands, 1):
            sys.stdout.write(f"{number}/{len(commands)} {sanitize(shlex.join(command))[:100]}\n")
            sys.stdout.flush()
            check_command(*command, timeout_seconds=_STOP_TIMEOUT_SECONDS)
    except RefusedError as error:
        print_error(f"{error}. Nothing was changed.")
        return 1
    except (CommandError, OSError) as error:
        print_error(str(error), "Fix the error, then run this command again.")
        return 1
    result = "is now stopped" if commands else "has no duplicate"
    sys.stdout.write(f"The service of {resource} {result} on this node.\n")
    return os.EX_OK


def _check_preconditions(settings: Settings, resource: str) -> None:
    """Raise `RefusedError` for an invalid request, or if this node is known to have the IP."""
    if resource not in settings.resources:
        raise RefusedError(f"the `resources` setting does not list {resource}")
    cache = read_cached_status(get_cache_path(settings.state_dir), settings.cluster_id)
    address = cache.status.addresses.get(resource) if cache else None
    try:
        local_ips = ImdsClient(settings.metadata_endpoint).public_ips()
    except AwsError:
        local_ips = ()  # Rely on the operator, as for an overlay IP.
    if address and address.ip in local_ips:
        raise RefusedError(f"instance metadata shows that this node has {address.ip}")
    if os.geteuid() != 0:
        raise RefusedError("only root can stop resources")


def plan_commands(cib: Cib, resource: str, node: str, keep: str) -> Iterator[list[str]]:
    """Yield the commands that stop a resource's service on `node`, if it has a duplicate there.

    Raises:
        RefusedError: `keep` is this node or does not run the resource, or a start is in progress.
    """
    if node == keep:
        raise RefusedError(f"this node is {keep}, so run the command on the other nodes instead")
    graph, duplicates = ServiceGraph(cib.root, cib.status), find_duplicates(cib.status)
    service = graph.find_service(resource)
    # The resource agent of each part that is active here. Clones and bundles keep running.
    agents = {
        instance.get("id", ""): instance.get("resource_agent", "")
        for path in ("resources/resource", "resources/group/resource")
        for instance in cib.status.iterfind(path)
        if instance.get("id") in service
        if any(host.get("name") == node for host in instance.iterfind("node"))
    }
    states = {duplicates[name][node] for name in agents if name in duplicates}
    if not states:
        return
    if "starting" in states:
        raise RefusedError("a start is in progress on this node, so try again when it has ended")
    if keep not in find_running_nodes(cib.status, resource):
        raise RefusedError(f"Pacemaker does not show {resource} as started on {keep}")

    # Without the ban, the operator's scores could move the service back to this node, which may be
    # unable to get the IP. The agents remove the ban when this node reaches the arbiter.
    promotable = parse_crm_mon(cib.crm_mon, node, [resource]).resources.promotable
    follows = [name for name in graph.find_followed(resource) if name not in promotable]
    ban = build_merge_ban(resource, node, follows, now=time.time())
    yield build_patch_command(delete=[], create=[ban])
    # Reverse the start order, so that a database stops before its file system.
    names = sorted(agents, key=lambda name: len(graph.find_restart_causes(name)), reverse=True)
    # Pacemaker could restart the service on `keep` if the block ended while other duplicates remain
    # in its records. The resources that cause the block therefore come last.
    ips = [name for name in names if is_ip_resource(cib.root, name)]
    for batch in ([name for name in names if name not in ips], ips):
        yield from (_build_stop_command(name, agents[name]) for name in batch)
        for name in sorted(batch, key=lambda name: cib.get_meta(name, ATTRIBUTE) == BLOCK):
            yield ["crm_resource", "--refresh", "--force", "--resource", name, "--node", node]
    # If a monitor finds a resource stopped just before the refresh, the DC records the fail count
    # after the refresh has cleared it. That count could keep this node from ever taking over.
    yield ["crm_resource", "--wait", "--timeout=120s"]
    for name in names:
        yield ["crm_resource", "--cleanup", "--force", "--resource", name, "--node", node]


def _build_stop_command(name: str, agent: str) -> list[str]:
    """Return the command that stops a resource here. `agent` is a name like `systemd:nginx`."""
    standard, _, unit = agent.partition(":")
    if standard in ("systemd", "service"):  # `crm_resource` can run only OCF and LSB agents.
        return ["systemctl", "stop", "--", unit]
    timeout = f"--timeout={_STOP_TIMEOUT_SECONDS}s"
    return ["crm_resource", "--force-stop", "--resource", name, timeout]
