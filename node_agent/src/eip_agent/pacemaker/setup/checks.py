"""The reasons not to set up a cluster. This module runs no commands."""

from __future__ import annotations

import itertools
import re
import xml.etree.ElementTree as ET
from collections.abc import Collection, Iterator, Mapping

from eip_agent.cluster import Cluster
from eip_agent.pacemaker.cib import FALSE_VALUES, Configuration
from eip_agent.pacemaker.setup import NotReadyError, SetupError
from eip_agent.pacemaker.setup.definitions import find_primitives

MOVES_IP_ATTRIBUTE = "eip-agent-moves-ip"
"""The meta attribute that an operator sets to false if setup wrongly suspects a resource."""

_IP_USING_AGENTS = (
    *("IPaddr", "IPaddr2", "IPv6addr", "IPsrcaddr", "Route", "SendArp", "ping", "portblock"),
    *("aws-vpc-route53", "dnsupdate", "named", "Dummy", "MailTo", "apache", "nginx", "remote"),
    *("Filesystem", "exportfs", "iSCSITarget", "iscsi", "nfsnotify", "nfsserver"),
    *("mariadb", "mysql", "pgsql", "pgsqlms", "docker", "podman"),
)
"""The agents that can have a floating IP in a parameter, but that never move it in EC2."""
_ENDPOINT = re.compile(r"://[^/\s]+|[0-9]+(\.[0-9]+){3}:[0-9]+")
"""The host of a URL, or an IP with a port. A program connects to these, or listens on them."""
_ADDRESS = re.compile(r"[0-9]+(?:\.[0-9]+){3}|eipalloc-[0-9a-f]+|[0-9a-f]*:[0-9a-f:]+")
_LISTEN_PARAMETER = re.compile("listen|bind", re.IGNORECASE)
_SUGGESTIVE_TYPE = re.compile(
    r"(?<![a-z])(aws)?eip(?![a-z])|(elastic|(?<!re)move)[-_]?ip", re.IGNORECASE
)


def find_stock_resources(
    configuration: Configuration, cluster: Cluster, ips: Mapping[str, str]
) -> list[str]:
    """Return the primitives whose stock agents move the floating IPs.

    Args:
        configuration: The cluster's resources.
        cluster: The cluster, with the services of the followed resources.
        ips: The floating IP of each followed resource.

    Raises:
        SetupError: The arbiter would not move an IP to where its stock agent moves it.
    """
    stock_agents, found = configuration.find_stock_agents(), []
    for (name, named_ips), (followed, ip) in itertools.product(stock_agents.items(), ips.items()):
        # The destination of an overlay IP's route can be a prefix list, whose IPs are unknown here.
        if name == followed and named_ips and ip not in named_ips and not ip.startswith("pl-"):
            raise SetupError(
                f"{name} moves {', '.join(sorted(named_ips))}, but the arbiter has {ip} for that "
                "resource. Run `eip-arbiter join` with the resource's IP."
            )
        if name != followed and ip not in named_ips:
            continue
        if name not in cluster.services[followed].parts:
            raise SetupError(
                f"{name} moves {ip}, but can run on another node than {followed}, which that IP "
                f"follows. Colocate the two resources, or make the IP follow {name}."
            )
        found.append(name)
    return list(dict.fromkeys(found))


def find_unknown_movers(configuration: Configuration, ips: Collection[str]) -> list[str]:
    """Return the primitives that seem to move one of the IPs, but that setup cannot convert.

    The CIB does not show what an agent does, so this is a guess from its parameters and its name.
    """
    cib, stock_agents = configuration.cib, configuration.find_stock_agents()
    primitives = find_primitives(cib)
    ours = [primitives[name] for name, named in stock_agents.items() if named.intersection(ips)]
    addresses = {*ips, *(value for each in ours for value in _list_values(each, "allocation_id"))}
    private_ips = {value for each in ours for value in _list_values(each, "private_ip_address")}
    found = []
    for name, primitive in primitives.items():
        template = cib.find(f"configuration/resources/template[@id='{primitive.get('template')}']")
        definition = ET.Element("primitive", (primitive if template is None else template).attrib)
        definition.extend([*primitive, *(() if template is None else template)])
        is_exempt = set(_list_values(definition, MOVES_IP_ATTRIBUTE)).intersection(FALSE_VALUES)
        # EC2 moves an Elastic IP together with its private IP.
        targets = private_ips if definition.get("type") == "awsvip" else addresses
        if name not in stock_agents and not is_exempt and _seems_to_move(definition, targets):
            found.append(name)
    return found


def _list_values(primitive: ET.Element, name: str) -> list[str]:
    return [pair.get("value", "") for pair in primitive.iterfind(f"*/nvpair[@name='{name}']")]


def _seems_to_move(definition: ET.Element, addresses: set[str]) -> bool:
    agent = definition.get("type", "")
    if definition.get("class") == "stonith" or agent in _IP_USING_AGENTS:
        return False
    named = {
        address
        for pair in definition.iterfind(".//instance_attributes/nvpair")
        if not _LISTEN_PARAMETER.search(pair.get("name", ""))
        for address in _ADDRESS.findall(_ENDPOINT.sub(" ", pair.get("value", "")))
    }
    # An init script or a systemd unit has its IP in a file instead of a parameter.
    return bool(named & addresses if named else _SUGGESTIVE_TYPE.search(agent))


def check_no_unknown_mover(configuration: Configuration, ips: Collection[str]) -> None:
    """Raise `SetupError` if a resource would compete with the arbiter for one of the IPs."""
    for name in find_unknown_movers(configuration, ips):
        raise SetupError(
            f"{name} seems to move a floating IP, and setup cannot convert its resource agent. It "
            "would compete with the arbiter, so remove it first.\n"
            f"If it does not move the IP, run: crm_resource --resource {name} --meta "
            f"--set-parameter {MOVES_IP_ATTRIBUTE} --parameter-value false"
        )


def check_convertible(cib: ET.Element, stock: ET.Element) -> None:
    """Raise `SetupError` if a stock agent's resource shares its definition with other resources."""
    sections = [each for each in stock if each.tag in ("instance_attributes", "operations")]
    elements = [element for section in sections for element in section.iter()]
    references = {each.attrib["id-ref"] for each in cib.iterfind(".//*[@id-ref]")}
    is_shared = any("id-ref" in each.attrib or each.get("id") in references for each in elements)
    if is_shared or "template" in stock.attrib:
        raise SetupError(
            f"{stock.get('id')} uses a template, or shares parameters or operations by id-ref. "
            "Give it its own definition with the same values, which restarts nothing."
        )


def check_membership(cluster: Cluster) -> None:
    """Raise `NotReadyError` if another partition might still run the old resource agent."""
    if absent := ", ".join(sorted(cluster.lost | cluster.unclean)):
        raise NotReadyError(f"The cluster has lost contact with {absent}. Run: crm_mon -1")
    if not cluster.quorate:
        raise NotReadyError("This node has no quorum. Run: crm_mon -1")


def is_started_after_promotion(configuration: Configuration, name: str) -> bool:
    """Return True if an order constraint makes a primitive wait for a promotion."""
    waiting = {
        part
        for each in _list_promotion_dependents(configuration.cib)
        for part in configuration.expand(each)
    }
    return not waiting.isdisjoint(configuration.find_prerequisites(name))


def _list_promotion_dependents(cib: ET.Element) -> Iterator[str]:
    for order in cib.iterfind("configuration/constraints/rsc_order"):
        if order.get("first-action") == "promote":
            yield order.get("then", "")
        is_after_promotion = False
        for resource_set in order.iterfind("resource_set"):
            if is_after_promotion:
                yield from (entry.get("id", "") for entry in resource_set)
            is_after_promotion |= resource_set.get("action") == "promote"
