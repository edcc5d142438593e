"""The reasons not to set up a cluster. This module runs no commands."""

from __future__ import annotations

import itertools
import re
import shlex
import xml.etree.ElementTree as ET
from collections.abc import Collection, Iterator, Mapping

from eip_agent.cluster import Cluster
from eip_agent.finding import Finding
from eip_agent.pacemaker import movers
from eip_agent.pacemaker.cib import FALSE_VALUES, get_schema_version
from eip_agent.pacemaker.movers import MOVES_IP_ATTRIBUTE
from eip_agent.pacemaker.required_settings import list_values
from eip_agent.pacemaker.services import ClusterView
from eip_agent.setup.swap.definitions import (
    find_primitives,
    is_replacement,
    list_converted_parameters,
)
from eip_agent.setup.swap.edits import find_marker
from eip_agent.setup.swap.plans import (
    refuse,
)

LIMITS_ADVICE = (
    "A floating IP might not follow the service to every node. Offline nodes count too. "
    "Run: crm_mon -1"
)
"""The text that follows an entry of `Cluster.exceeded_limits`."""
_FIRST_SCHEMA_WITH_ALERTS = [2, 5]
_AWS_CALL = re.compile(
    r"\bboto(?:3|core)?\b|\b(?:ec2|route53)\s+(?:[a-z]+-|\"?\$)|\bec2\.\S*(?:amazonaws|api\.aws)"
    r"|associate[-_]?address|replace[-_]?route\b|assign[-_]?private[-_]?ip",
    re.IGNORECASE,
)
"""The Python SDK, a command of the AWS CLI, EC2's endpoint, or an API call that moves an IP."""
_AWS_PROGRAM = re.compile(r"\baws(?: +[-a-z$\"]|-\w)")
"""Any use of the AWS CLI or of a tool that is named after it, which could move an IP indirectly."""
_KEEP_RUNNING = (
    "Do not disable or delete it, because that can stop the service. Remove the move of the IP "
    "from its script instead. See HOME-MADE AGENTS in man eip-agent."
)
_ENDPOINT = re.compile(r"://[^/\s]+|[0-9]+(\.[0-9]+){3}:[0-9]+")
"""The host of a URL, or an IP with a port. A program connects to these, or listens on them."""
_ADDRESS = re.compile(r"[0-9]+(?:\.[0-9]+){3}|eipalloc-[0-9a-f]+|[0-9a-f]*:[0-9a-f:]+")
_LISTEN_PARAMETER = re.compile("listen|bind", re.IGNORECASE)
_SUGGESTIVE_TYPE = re.compile(
    r"(?<![a-z])(aws)?eip(?![a-z])|(elastic|(?<!re)move)[-_]?ip", re.IGNORECASE
)


def find_movers(view: ClusterView, ips: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    """Yield each primitive whose agent moves a floating IP, with the IP's followed resource."""
    for (name, named_ips), (followed, ip) in itertools.product(view.movers.items(), ips.items()):
        if name == followed or ip in named_ips:
            yield name, followed


def check_mover(
    view: ClusterView, cluster: Cluster, name: str, followed: str, ip: str
) -> Iterator[Finding]:
    """Yield a finding if the arbiter would not move an IP to where its mover does."""
    # A prefix list is refused too, because AWS prefers the route that the mover leaves behind.
    if (named_ips := view.movers[name]) and ip not in named_ips:
        yield refuse(
            "Floating IP",
            f"{name} moves {', '.join(sorted(named_ips))}, but the arbiter has {ip} for that "
            "resource.",
            "Run `eip-arbiter join` with the resource's IP.",
        )
    elif name not in cluster.services[followed].all_parts:
        yield refuse(
            "Resource",
            f"{name} moves {ip}, but can run on another node than {followed}, which that IP "
            "follows.",
            f"To make the IP follow {name}, run `eip-arbiter join` with --address {ip} "
            f"--resource {name}.",
        )


def check_services(view: ClusterView, cluster: Cluster) -> Iterator[Finding]:
    """Yield each missing resource, and each exceeded limit unless setup must finish a swap."""
    for error in filter(None, (service.error for service in cluster.services.values())):
        advice = "If the name is wrong, correct it with `eip-arbiter join`. Run: crm_mon -1r"
        yield refuse("Resource", f"Cannot set up the cluster: {error}.", advice)
    if cluster.exceeded_limits and not find_marker(view.configuration.cib):
        limits = "; ".join(cluster.exceeded_limits)
        yield refuse("Limits", f"Cannot set up the cluster: {limits}.", LIMITS_ADVICE)


def check_marks(view: ClusterView, followed: Collection[str]) -> Iterator[Finding]:
    """Yield each resource that is marked as a mover, and that setup cannot replace."""
    configuration = view.configuration
    for resource in filter(
        movers.is_marked, configuration.cib.iterfind("configuration/resources//*")
    ):
        name, agent = resource.attrib["id"], movers.identify_agent(resource)
        if is_replacement(resource) or agent in movers.STOCK_AGENTS:
            continue
        unmark = f"crm_resource --resource {name} --meta --delete-parameter {MOVES_IP_ATTRIBUTE}"
        if name not in view.movers:
            yield refuse(
                "Mover",
                f"{name} has {MOVES_IP_ATTRIBUTE}=true, but setup does not replace it, because "
                f"{movers.find_obstacle(configuration, resource)}. See HOME-MADE AGENTS in man "
                f"eip-agent. Run: {unmark}",
            )
        elif name not in followed:
            yield refuse(
                "Mover",
                f"{name} has {MOVES_IP_ATTRIBUTE}=true, but no floating IP follows it. If it moves "
                f"this cluster's IP, run `eip-arbiter join` with --resource {name}. Otherwise, "
                f"run: {unmark}",
            )


def find_unknown_movers(view: ClusterView, cluster: Cluster, ips: Collection[str]) -> list[str]:
    """Return the primitives that seem to move one of the IPs, but that are not known to.

    The CIB does not show what an agent does, so this is a guess from its parameters, its name and
    its script.
    """
    primitives = find_primitives(view.configuration.cib)
    parts = {part for service in cluster.services.values() for part in service.all_parts}
    ours = [primitives[name] for name, named in view.movers.items() if named.intersection(ips)]
    addresses = {
        *ips,
        *(value for each in ours for value in list_own_values(each, "allocation_id")),
    }
    private_ips = {value for each in ours for value in list_own_values(each, "private_ip_address")}
    ip_users = find_ip_users(view, ips)
    found = []
    for name, definition in _list_unknown_agents(view):
        # EC2 moves an Elastic IP together with its private IP.
        targets = private_ips if definition.get("type") == "awsvip" else addresses
        if (name not in ip_users and _seems_to_move(definition, targets)) or (
            name in parts and movers.associates_address(definition)
        ):
            found.append(name)
    return found


def find_ip_users(view: ClusterView, ips: Collection[str]) -> list[str]:
    """Return the primitives that have one of the IPs in a parameter, but no sign of an AWS call."""
    return [
        name
        for name, definition in _list_unknown_agents(view)
        if _seems_to_move(definition, set(ips))
        and not _SUGGESTIVE_TYPE.search(definition.get("type", ""))
        and (script := movers.read_script(definition))
        and not _AWS_PROGRAM.search(script)
        and not any(map(_AWS_CALL.search, movers.read_script_and_helpers(definition)))
    ]


def _list_unknown_agents(view: ClusterView) -> Iterator[tuple[str, ET.Element]]:
    """Yield each primitive that is neither a mover nor exempt, merged with its template."""
    for name, primitive in find_primitives(view.configuration.cib).items():
        source = view.configuration.get_definition(primitive)
        definition = ET.Element("primitive", source.attrib)
        definition.extend([*primitive, *source])
        is_exempt = set(list_own_values(definition, MOVES_IP_ATTRIBUTE)).intersection(FALSE_VALUES)
        if name not in view.movers and not is_exempt:
            yield name, definition


def list_own_values(primitive: ET.Element, name: str) -> list[str]:
    """Return the values of a parameter or a meta attribute in a primitive's own sets."""
    return [pair.get("value", "") for pair in primitive.iterfind(f"*/nvpair[@name='{name}']")]


def _seems_to_move(definition: ET.Element, addresses: set[str]) -> bool:
    agent = definition.get("type", "")
    if definition.get("class") == "stonith" or agent in movers.IP_USING_AGENTS:
        return False
    named = {
        address
        for pair in definition.iterfind(".//instance_attributes/nvpair")
        if not _LISTEN_PARAMETER.search(pair.get("name", ""))
        for address in _ADDRESS.findall(_ENDPOINT.sub(" ", pair.get("value", "")))
    }
    # An init script or a systemd unit has its IP in a file instead of a parameter.
    return bool(named & addresses if named else _SUGGESTIVE_TYPE.search(agent))


def check_no_unknown_mover(
    view: ClusterView, cluster: Cluster, ips: Collection[str]
) -> Iterator[Finding]:
    """Yield each resource that would compete with the arbiter for one of the IPs."""
    for name in find_unknown_movers(view, cluster, ips):
        primitive = find_primitives(view.configuration.cib)[name]
        if movers.is_marked(primitive):  # `check_marks` has the reason.
            continue
        mark = (
            f"crm_resource --resource {name} --meta --set-parameter {MOVES_IP_ATTRIBUTE} "
            "--parameter-value"
        )
        if view.configuration.get_definition(primitive).get("type") == "awsvip":
            advice = (
                "EC2 moves an Elastic IP together with its private IP, so the arbiter cannot "
                "control an Elastic IP whose private IP awsvip moves."
            )
        elif obstacle := movers.find_obstacle(view.configuration, primitive):
            advice = f"Setup cannot replace it, because {obstacle}. {_KEEP_RUNNING}"
        else:
            advice = f"If it does nothing else, setup can replace it. Run: {mark} true"
        yield refuse(
            "Mover",
            f"{name} seems to move a floating IP, and would compete with the arbiter. {advice}\n"
            f"If it does not move this cluster's IP, run: {mark} false",
        )


def is_calling_aws(definition: ET.Element) -> bool:
    """Return True if a primitive's or template's agent is known to call AWS, or its script does."""
    is_known = movers.identify_agent(definition) in movers.AWS_AGENTS
    return is_known or _AWS_CALL.search(movers.read_script(definition)) is not None


def check_schema(cib: ET.Element) -> Iterator[Finding]:
    """Yield a finding if the CIB's schema predates alerts. Pacemaker's upgrade leaves it."""
    if [] < get_schema_version(cib) < _FIRST_SCHEMA_WITH_ALERTS:
        yield refuse(
            "Schema",
            f"The CIB uses the schema {cib.get('validate-with')}, which has no alerts. An upgrade "
            "of the schema restarts nothing. Run: cibadmin --upgrade --force",
        )


def check_no_remote_host(remote_hosts: Mapping[str, str]) -> Iterator[Finding]:
    """Yield a finding for each result of `scheduler.find_remote_hosts`."""
    for name, node in remote_hosts.items():
        yield refuse(
            "Remote nodes",
            f"Pacemaker could run {name} on the remote node {node}, where the IP cannot follow it. "
            f"If {name} is not running there and never needs to, ban it from that node with a "
            "location constraint.",
        )


def check_convertible(cib: ET.Element, mover: ET.Element) -> Iterator[Finding]:
    """Yield a finding if a mover shares its definition with other resources."""
    sections = [each for each in mover if each.tag in ("instance_attributes", "operations")]
    elements = [element for section in sections for element in section.iter()]
    references = {each.attrib["id-ref"] for each in cib.iterfind(".//*[@id-ref]")}
    is_shared = any("id-ref" in each.attrib or each.get("id") in references for each in elements)
    if is_shared or "template" in mover.attrib:
        yield refuse(
            "Definition",
            f"{mover.get('id')} uses a template, or shares parameters or operations by id-ref. "
            "Give it its own definition with the same values, which restarts nothing.",
        )
    else:
        yield from _check_inherited_parameters(cib, mover)


def _check_inherited_parameters(cib: ET.Element, mover: ET.Element) -> Iterator[Finding]:
    """Yield each parameter of the mover's group that a replacement would miss."""
    name = mover.attrib["id"]
    for group in cib.iterfind(f"configuration/resources//primitive[@id='{name}']/.."):
        for key in list_converted_parameters(mover):
            values = list_values(cib, [group], key, tag="instance_attributes")
            own = mover.findall(f"instance_attributes/nvpair[@name='{key}']/..")
            if not values or any(each.find("rule") is None for each in own):
                continue
            advice = (
                f"Give {name} the same value itself, which restarts nothing. Run: crm_resource "
                f"--resource {name} --set-parameter {key} --parameter-value "
                + shlex.quote(values[0])
            )
            if own or group.find("instance_attributes/rule") is not None:
                advice = (
                    f"Give {name} the same value on each node itself, which restarts nothing. It "
                    "needs a value without a rule, in a set with a lower score than the rules."
                )
            yield refuse(
                "Definition",
                f"{name} inherits the parameter {key} from {group.get('id')}. {advice}",
            )
