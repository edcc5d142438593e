"""Converts the definition of a mover to its replacement, and back.

The ID, the meta attributes and the utilization never change, so Pacemaker places the resource as
before. The original definition is saved in the CIB, so that any node can restore it.
"""

from __future__ import annotations

import base64
import copy
import xml.etree.ElementTree as ET

from eip_agent.pacemaker.runner import parse_xml
from eip_agent.pacemaker.setup.edits import ID_PREFIX, build_attribute_set

ORIGINAL_ATTRIBUTE = "eip-agent-replaced"
"""The meta attribute that holds the original definition, as Base64-encoded XML."""
ORIGINAL_PATH = f"meta_attributes/nvpair[@name='{ORIGINAL_ATTRIBUTE}']"

_OVERLAY_AGENT = "aws-vpc-move-ip"
_IPADDR2_PARAMETERS = {"ip": "ip", "address": "ip", "interface": "nic", "iflabel": "iflabel"}
"""The name in `IPaddr2` of each parameter of `aws-vpc-move-ip` that still matters."""
_OVERLAY_DEFAULTS = {"cidr_netmask": "32", "nic": "eth0"}
"""`aws-vpc-move-ip` adds the IP in this way. `IPaddr2` would look for a matching route instead."""
_COMMON_OPERATIONS = ("start", "stop", "monitor")
_KEPT_TAGS = ("meta_attributes", "utilization")


def find_primitives(cib: ET.Element) -> dict[str, ET.Element]:
    """Return all primitives by ID."""
    return {each.attrib["id"]: each for each in cib.iterfind("configuration/resources//primitive")}


def get_agent(primitive: ET.Element) -> str:
    """Return a primitive's resource agent as `CLASS[:PROVIDER]:TYPE`."""
    return ":".join(filter(None, map(primitive.get, ("class", "provider", "type"))))


def is_replacement(primitive: ET.Element) -> bool:
    """Return True if setup has swapped a primitive's agent."""
    return primitive.find(ORIGINAL_PATH) is not None


def build_replacement(mover: ET.Element) -> ET.Element:
    """Return the `IPaddr2` for an `aws-vpc-move-ip`, or the `Dummy` for any other mover."""
    original = copy.deepcopy(mover)
    for element in original.iter():  # Remove the indentation, but keep the text of comments.
        element.tail = None
        is_comment = not isinstance(element.tag, str)
        element.text = element.text if is_comment else None
    primitive, set_id = copy.deepcopy(original), f"{ID_PREFIX}{mover.get('id')}"
    if mover.get("type") == _OVERLAY_AGENT:
        primitive.attrib.update(provider="heartbeat", type="IPaddr2")
        _convert_parameters(primitive, f"{set_id}-defaults")
    else:
        primitive.attrib.update(provider="pacemaker", type="Dummy")
        primitive[:] = [child for child in primitive if child.tag != "instance_attributes"]
    for operations in primitive.iterfind("operations"):
        # crmsh refuses operations that the agent lacks, and `OCF_CHECK_LEVEL` makes a Dummy fail.
        operations[:] = [each for each in operations if each.get("name") in _COMMON_OPERATIONS]
        for operation in operations:
            operation[:] = [child for child in operation if child.tag != "instance_attributes"]
    values = {
        ORIGINAL_ATTRIBUTE: base64.b64encode(ET.tostring(original, "unicode").encode()).decode()
    }
    primitive.append(build_attribute_set("meta_attributes", f"{set_id}-original", values))
    return primitive


def _convert_parameters(primitive: ET.Element, defaults_id: str) -> None:
    """Rename the parameters in their sets, which keeps any rules for individual nodes."""
    defaults = dict(_OVERLAY_DEFAULTS)
    for section in primitive.findall("instance_attributes"):
        for pair in section.findall("nvpair"):
            name = _IPADDR2_PARAMETERS.get(pair.attrib["name"])
            if name and pair.get("value"):
                pair.set("name", name)
                if section.find("rule") is None:
                    defaults.pop(name, None)
            else:
                section.remove(pair)
        if section.find("nvpair") is None:
            primitive.remove(section)
    added = build_attribute_set("instance_attributes", defaults_id, defaults)
    sections = primitive.findall("instance_attributes")
    if len(sections) == 1 and sections[0].find("rule") is None:
        sections[0].extend(added)  # pcs shows only one set.
    else:
        primitive.append(added)  # Among sets with equal scores, the last has the lowest precedence.


def build_original(replacement: ET.Element) -> ET.Element:
    """Return the saved definition, with the current meta attributes and utilization."""
    current = copy.deepcopy(replacement)
    section, pair = current.findall(f"{ORIGINAL_PATH}/..")[0], current.findall(ORIGINAL_PATH)[0]
    original = parse_xml(base64.b64decode(pair.attrib["value"]).decode(), ORIGINAL_ATTRIBUTE)
    original.set("id", current.attrib["id"])  # crmsh can rename a resource.
    section.remove(pair)
    if not len(section):
        current.remove(section)
    kept = {
        child.get("id", child.get("id-ref")): child for child in current if child.tag in _KEPT_TAGS
    }
    children = []
    for child in original:
        key = child.get("id", child.get("id-ref"))
        if child.tag not in _KEPT_TAGS:
            children.append(child)
        elif key in kept:
            children.append(kept.pop(key))
    original[:] = [*children, *kept.values()]
    return original
