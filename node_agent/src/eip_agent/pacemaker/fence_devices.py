"""Determines from the CIB and the status whether this node has a fence device for a peer.

This module runs no commands. The agent never calls a device, not even for its list of hosts,
because Pacemaker runs one action of a device at a time, so a call could delay real fencing.
"Pacemaker Explained" describes the parameters and the levels in the chapter "Fencing".
"""

from __future__ import annotations

import re
import xml.etree.ElementTree as ET
from collections.abc import Collection

from eip_contract.report import CheckCode
from eip_contract.service import ServiceState

from eip_agent.pacemaker.cib import Configuration, get_property
from eip_agent.pacemaker.crm_mon import INSTANCE_ATTRIBUTE
from eip_agent.pacemaker.services import ClusterView

_INSTANCE_ID = re.compile("i-[0-9a-f]{8,}")


def is_fencing_checkable(cib: ET.Element) -> bool:
    """Return False if fencing uses a watchdog or SBD, which a list of devices omits."""
    timeouts = (get_property(cib, f"{each}-watchdog-timeout") for each in ("stonith", "fencing"))
    devices = cib.iterfind("configuration/resources//*[@class='stonith']")
    return not (
        any(re.search("[1-9]", timeout) for timeout in timeouts)
        or any(each.get("type") in ("fence_sbd", "external/sbd") for each in devices)
    )


def list_failed_devices(view: ClusterView, devices: Collection[str], node: str) -> list[str]:
    """Return the devices that have a fail count on a node, and that do not run there again."""
    return [
        device
        for device in devices
        if view.status.find_failure(device, node)
        if view.status.get_state(device, node) != ServiceState.RUNNING
    ]


def check_devices(
    configuration: Configuration, peer: str, registered: Collection[str], failed: Collection[str]
) -> CheckCode:
    """Return whether an obstacle to fencing a peer is known.

    Args:
        configuration: The cluster's configuration.
        peer: The name of the node to fence.
        registered: The devices that are enabled, and allowed on this node.
        failed: The result of `list_failed_devices` for this node.
    """
    devices = {each for each in registered if _is_device_for(configuration, each, peer)}
    # Pacemaker needs every device of one level. Without levels, any one device is enough.
    levels = _list_levels(configuration.cib, peer) or [{device} for device in devices]
    used = devices & set().union(*levels)
    if any(has_wrong_instance(configuration, device, peer) for device in used):
        return CheckCode.WRONG_INSTANCE
    usable = [level for level in levels if level <= devices]
    if not usable:
        return CheckCode.NO_FENCE_DEVICE
    has_working_level = any(level.isdisjoint(failed) for level in usable)
    return CheckCode.PASSED if has_working_level else CheckCode.FENCE_DEVICE_FAILED


def has_wrong_instance(configuration: Configuration, device: str, peer: str) -> bool:
    """Return True if a device maps a peer to instance IDs, but not to the ID that it published."""
    ports = _parse_host_map(configuration, device).get(peer.lower(), [])
    instance_ids = list(filter(_INSTANCE_ID.fullmatch, ports))
    path = f"status/node_state[@uname='{peer}']//nvpair[@name='{INSTANCE_ATTRIBUTE}']"
    published = configuration.cib.find(path)
    if not instance_ids or published is None:
        return False
    return published.get("value", "").partition("@")[0] not in instance_ids


def _is_device_for(configuration: Configuration, device: str, peer: str) -> bool:
    """Return True unless the configuration shows that a device cannot fence a failed peer."""
    # This agent only waits for the message of a node that is saving a crash dump.
    if any(each.get("type") == "fence_kdump" for each in _list_elements(configuration, device)):
        return False
    if _get_parameter(configuration, device, "pcmk_host_check") not in ("", "static-list"):
        return True
    listed = re.findall(
        r"[^\s,;]+", _get_parameter(configuration, device, "pcmk_host_list").lower()
    )
    hosts = {*listed, *_parse_host_map(configuration, device)}
    return not hosts or peer.lower() in hosts


def _list_levels(cib: ET.Element, peer: str) -> list[set[str]]:
    """Return the devices of each level that names a peer. Patterns and attributes are ignored."""
    levels = cib.iterfind(f"configuration/fencing-topology/fencing-level[@target='{peer}']")
    return [set(level.get("devices", "").split(",")) for level in levels]


def _parse_host_map(configuration: Configuration, device: str) -> dict[str, list[str]]:
    """Return the ports in a value such as `n1:1;n2:2,3`, by node name in lowercase."""
    ports: dict[str, list[str]] = {}
    text = _get_parameter(configuration, device, "pcmk_host_map")
    for name, value in re.findall(r"([^\s;:=]+)[:=]([^\s;]*)", text):
        ports.setdefault(name.lower(), []).extend(value.split(","))
    return ports


def _get_parameter(configuration: Configuration, device: str, name: str) -> str:
    """Return a parameter of a device or else of its template, or "". Rules are not evaluated."""
    for element in _list_elements(configuration, device):
        if pairs := element.findall(f"instance_attributes/nvpair[@name='{name}']"):
            return " ".join(pair.get("value", "") for pair in pairs)
    return ""


def _list_elements(configuration: Configuration, device: str) -> list[ET.Element]:
    """Return a device's primitive and its template. A device need not be in the CIB."""
    primitive = configuration.cib.find(f"configuration/resources//primitive[@id='{device}']")
    return [] if primitive is None else [primitive, configuration.get_definition(primitive)]
