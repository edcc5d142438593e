"""Resources as XML: ours in the place of an old agent, and the old agent again."""

from __future__ import annotations

import base64
import copy
import xml.etree.ElementTree as ET
from collections.abc import Mapping
from typing import Any

AWSEIP, MOVE_IP = "awseip", "aws-vpc-move-ip"
_REPLACED = "eip-agent-replaced"
"""A meta attribute with the former definition. It is in the CIB, where every node finds it."""
_OWN_OPERATIONS = {"start": ("0s", "60s"), "stop": ("0s", "20s"), "monitor": ("10s", "20s")}
_OLD_OPERATIONS = {"start": ("0s", "180s"), "stop": ("0s", "180s"), "monitor": ("60s", "120s")}


def parameters(primitive: ET.Element | None) -> dict[str, str]:
    """A resource's own parameters."""
    pairs = () if primitive is None else primitive.iterfind("instance_attributes/nvpair")
    return {pair.get("name", ""): pair.get("value", "") for pair in pairs}


def tables_of(address: Mapping[str, Any]) -> list[str]:
    """The route tables of an overlay address in the agent's status; none of an Elastic IP."""
    tables = str(address["allocation_id"]).partition(":")[0]
    return tables.split(",") if tables.startswith("rtb-") else []


def ours_instead_of(primitive: Any) -> ET.Element:
    """With the same id and meta attributes, so that all which refers to it stays true."""
    old = copy.deepcopy(primitive)
    for each in old.iter():
        each.text = each.tail = None
    ours = _primitive(old.get("id"), "eip-arbiter", "eip", _OWN_OPERATIONS)
    ours.extend(copy.deepcopy(e) for e in old if e.tag in ("meta_attributes", "utilization"))
    kept = base64.b64encode(ET.tostring(old)).decode()
    return _set(ours, "meta_attributes", {"multiple-active": "block", _REPLACED: kept})


def former(ours: ET.Element | None) -> ET.Element | None:
    """What a resource replaced. Whoever may write a meta attribute must not choose any agent."""
    kept = None if ours is None else ours.find(f"meta_attributes/nvpair[@name='{_REPLACED}']")
    if ours is None or kept is None:
        return None
    try:
        old = ET.fromstring(base64.b64decode(kept.get("value", "")))  # noqa: S314 - from the CIB
    except (ValueError, ET.ParseError):
        return None
    said = old.tag, old.get("id"), old.get("class"), old.get("provider")
    is_old = said == ("primitive", ours.get("id"), "ocf", "heartbeat")
    return old if is_old and old.get("type") in (AWSEIP, MOVE_IP) else None


def old_agent(name: str, address: Mapping[str, Any], nic: str) -> ET.Element:
    """The one of the two that moves such an address."""
    ip, is_overlay = address["address"], bool(tables_of(address))
    made = _primitive(name, "heartbeat", MOVE_IP if is_overlay else AWSEIP, _OLD_OPERATIONS)
    elastic = {"elastic_ip": ip, "allocation_id": address["allocation_id"]}
    return with_parameters(made, {"ip": ip, "interface": nic} if is_overlay else elastic)


def with_parameters(primitive: ET.Element, values: Mapping[str, str]) -> ET.Element:
    """Sets them, and gives the same resource."""
    return _set(primitive, "instance_attributes", values)


def replacing(primitive: ET.Element) -> list[str]:
    """Neither shell changes a resource's agent: they delete it, and its constraints with it."""
    text = ET.tostring(primitive, "unicode")
    return ["cibadmin", "--replace", "--scope", "resources", "--xml-text", text]


def _primitive(
    name: str, provider: str, kind: str, operations: Mapping[str, tuple[str, str]]
) -> ET.Element:
    made = ET.Element("primitive", {"id": name, "class": "ocf", "provider": provider, "type": kind})
    those = ET.SubElement(made, "operations")
    for task, (interval, timeout) in operations.items():
        its = f"{name}-{task}-interval-{interval}"
        ET.SubElement(those, "op", id=its, name=task, interval=interval, timeout=timeout)
    return made


def _set(primitive: ET.Element, section: str, values: Mapping[str, str]) -> ET.Element:
    those = primitive.find(section)
    if those is None:
        those = ET.SubElement(primitive, section, id=f"{primitive.get('id')}-{section}")
    those[:] = [pair for pair in those if pair.get("name") not in values]
    for name, value in values.items():
        ET.SubElement(those, "nvpair", id=f"{those.get('id')}-{name}", name=name, value=value)
    return primitive
