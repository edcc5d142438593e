"""Converts the definition of a mover to its replacement, and back.

The ID, the meta attributes and the utilization never change, so Pacemaker places the resource as
before. The original definition is saved in the CIB, so that any node can restore it.
"""

from __future__ import annotations

import base64
import copy
import math
import os
import re
import xml.etree.ElementTree as ET
from collections.abc import Collection

from eip_agent.cluster import ClusterError
from eip_agent.pacemaker import movers, own_agents
from eip_agent.pacemaker.cib import parse_duration
from eip_agent.pacemaker.runner import parse_xml
from eip_agent.setup import SetupError
from eip_agent.setup.swap.edits import ID_PREFIX, build_attribute_set

ORIGINAL_ATTRIBUTE = movers.REPLACED_ATTRIBUTE
"""The meta attribute that holds the original definition, as Base64-encoded XML."""
ORIGINAL_PATH = f"meta_attributes/nvpair[@name='{ORIGINAL_ATTRIBUTE}']"
SAVED_DEFINITION_SECTION = "'Update the saved definition' in EIP Arbiter's file docs/leave.md"

REPLACEMENT_TYPES = ("Dummy", own_agents.OVERLAY_TYPE, "IPaddr2")
"""The agents of the replacements. Only 0.10.0 and earlier versions use the last."""

_OVERLAY_AGENT = "aws-vpc-move-ip"
_IPADDR2_PARAMETERS = {"ip": "ip", "address": "ip", "interface": "nic", "iflabel": "iflabel"}
"""The name in `IPaddr2` of each parameter of `aws-vpc-move-ip` that still matters."""
_OVERLAY_DEFAULTS = {"cidr_netmask": "32", "nic": "eth0"}
"""`aws-vpc-move-ip` adds the IP in this way."""
_WAIT_PARAMETERS = ("wait_file", "api_delay")
_DELAY_PATH = "instance_attributes/nvpair[@name='api_delay']"
_DEFAULT_DELAY_SECONDS = 3
"""The default `api_delay` of `awseip`. Other movers of an Elastic IP get it too."""
_MAX_MOVE_SECONDS = 20
_TIMEOUT_PER_WAIT = 1.5
"""The resource agent waits this long for a move, within two thirds of its start's timeout."""
_SLEEP_UNITS = {"": 1, "s": 1, "m": 60}
_LOWEST_SCORE = "-INFINITY"
"""The score of a set of defaults. Among equal scores, the precedence depends on the version."""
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


def list_converted_parameters(mover: ET.Element) -> list[str]:
    """Return the parameters of a mover from which a replacement's parameters are derived."""
    return list(_IPADDR2_PARAMETERS) if mover.get("type") == _OVERLAY_AGENT else ["api_delay"]


def is_current(primitive: ET.Element, wait_file: str, others: Collection[str] = ()) -> bool:
    """Return True if a primitive is a replacement that does all that `build_replacement` asks.

    `others` are the files of the other followed resources.
    """
    if not is_replacement(primitive):
        return False
    # An operator's own choice of a resource agent stays.
    if primitive.get("type") not in REPLACEMENT_TYPES:
        return True
    pairs = primitive.iterfind("instance_attributes/nvpair[@name='wait_file']")
    folders = {os.path.dirname(x) for x in {each.get("value", "") for each in pairs} - {*others}}
    if wait_file and os.path.dirname(wait_file) not in folders:
        return False
    if wait_file and get_start_timeout_seconds(primitive) < _get_needed_timeout_seconds(primitive):
        return False
    return own_agents.is_own(primitive) and primitive.get("type") != "IPaddr2"


def build_replacement(resource: ET.Element, wait_file: str = "") -> ET.Element:
    """Return the replacement for a mover, or for an earlier replacement.

    That is an `OverlayIP` for an overlay IP, and a `Dummy` for an Elastic IP. With `wait_file`, its
    start waits for the IP.

    Raises:
        SetupError: An earlier replacement has a parameter that the new agent lacks.
    """
    primitive = copy.deepcopy(resource) if is_replacement(resource) else _convert_mover(resource)
    name, is_overlay = primitive.attrib["id"], primitive.get("type") != "Dummy"
    primitive.set("provider", own_agents.PROVIDER)
    primitive.set("type", own_agents.OVERLAY_TYPE if is_overlay else "Dummy")
    if is_overlay and primitive.find("instance_attributes/nvpair[@name='nic']") is None:
        raise SetupError(
            f"{name} needs {get_agent(primitive)}, which needs the parameter nic. Add that "
            "parameter. See CHANGING A PARAMETER in man eip-agent."
        )
    # The operator can have changed the delay of a replacement that already waits.
    has_delay = primitive.find(_DELAY_PATH) is not None
    delay = _read_delay_seconds(primitive if has_delay else build_original(primitive))
    known = {*_IPADDR2_PARAMETERS.values(), *_OVERLAY_DEFAULTS} if is_overlay else set()
    for section in primitive.findall("instance_attributes"):
        section[:] = [each for each in section if each.get("name") not in _WAIT_PARAMETERS]
        if unknown := {pair.get("name", "") for pair in section.iterfind("nvpair")} - known:
            raise SetupError(
                f"{name} needs {get_agent(primitive)}, which has no parameter {min(unknown)}. "
                "Remove that parameter. See CHANGING A PARAMETER in man eip-agent."
            )
        if section.find("nvpair") is None:
            primitive.remove(section)
        elif section.get("id") == f"{ID_PREFIX}{name}-defaults":
            section.set("score", _LOWEST_SCORE)
    if wait_file:
        delay = 0 if is_overlay and not has_delay else delay
        values = dict(zip(_WAIT_PARAMETERS, (wait_file, str(delay))))
        _add_values(primitive, f"{ID_PREFIX}{name}-wait", values)
        _extend_start_timeout(primitive)
    return primitive


def get_start_timeout_seconds(primitive: ET.Element) -> float:
    """Return the timeout that a primitive's start operation has itself, or 0."""
    starts = primitive.iterfind("operations/op[@name='start']")
    return min((parse_duration(each.get("timeout", "")) for each in starts), default=0)


def _get_needed_timeout_seconds(primitive: ET.Element) -> int:
    return math.ceil((_MAX_MOVE_SECONDS + _read_delay_seconds(primitive)) * _TIMEOUT_PER_WAIT)


def _extend_start_timeout(primitive: ET.Element) -> None:
    """Make the start's timeout cover the longest wait."""
    if get_start_timeout_seconds(primitive) >= (needed := _get_needed_timeout_seconds(primitive)):
        return
    if (operations := primitive.find("operations")) is None:
        operations = ET.SubElement(primitive, "operations")
    if operations.find("op[@name='start']") is None:
        op_id = f"{ID_PREFIX}{primitive.get('id')}-start"
        ET.SubElement(operations, "op", id=op_id, name="start", interval="0s")
    for start in operations.iterfind("op[@name='start']"):
        start.set("timeout", f"{needed}s")


def _read_delay_seconds(mover: ET.Element) -> int:
    """Return the longest `api_delay` on any node. `awseip` passes that value to `sleep`."""
    sections = mover.findall(f"{_DELAY_PATH}/..")
    is_everywhere = any(each.find("rule") is None for each in sections)
    delays = [] if is_everywhere else [_DEFAULT_DELAY_SECONDS]
    for pair in mover.iterfind(_DELAY_PATH):
        match = re.fullmatch(r"\s*([0-9]*\.?[0-9]+)([sm]?)\s*", pair.get("value", ""))
        seconds = float(match[1]) * _SLEEP_UNITS[match[2]] if match else _DEFAULT_DELAY_SECONDS
        delays.append(math.ceil(seconds))
    return max(delays)


def _convert_mover(mover: ET.Element) -> ET.Element:
    """Return a mover's definition with a stock `IPaddr2` or `Dummy`, and the saved original."""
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
    _add_values(primitive, f"{set_id}-original", values, "meta_attributes")
    return primitive


def _convert_parameters(primitive: ET.Element, defaults_id: str) -> None:
    """Rename the parameters in their sets, which keeps any rules for individual nodes."""
    defaults, names = dict(_OVERLAY_DEFAULTS), dict(_IPADDR2_PARAMETERS)
    if any(
        each.get("value") for each in primitive.iterfind("instance_attributes/nvpair[@name='ip']")
    ):
        del names["address"]  # This deprecated name counts only without `ip`.
    for section in primitive.findall("instance_attributes"):
        for pair in section.findall("nvpair"):
            name = names.get(pair.attrib["name"])
            if name and pair.get("value"):
                pair.set("name", name)
                if section.find("rule") is None:
                    defaults.pop(name, None)
            else:
                section.remove(pair)
        if section.find("nvpair") is None:
            primitive.remove(section)
    _add_values(primitive, defaults_id, defaults)


def _add_values(
    primitive: ET.Element, set_id: str, values: dict[str, str], tag: str = "instance_attributes"
) -> None:
    added = build_attribute_set(tag, set_id, values)
    sections = primitive.findall(tag)
    if len(sections) == 1 and sections[0].find("rule") is None and "id" in sections[0].attrib:
        sections[0].extend(added)  # pcs and crm_resource handle only one set.
    else:
        primitive.append(added)


def build_original(replacement: ET.Element) -> ET.Element:
    """Return the saved definition, with the current meta attributes and utilization."""
    current = copy.deepcopy(replacement)
    section, pair = current.findall(f"{ORIGINAL_PATH}/..")[0], current.findall(ORIGINAL_PATH)[0]
    try:
        original = parse_xml(base64.b64decode(pair.get("value", "")).decode(), ORIGINAL_ATTRIBUTE)
    except (ValueError, ClusterError) as error:
        raise SetupError(
            f"The meta attribute {ORIGINAL_ATTRIBUTE} of {current.get('id')} is not Base64-encoded "
            f"XML in UTF-8 ({error}). See {SAVED_DEFINITION_SECTION}."
        ) from error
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
