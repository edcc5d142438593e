"""The commands with which a plan changes the CIB. This module runs no commands.

Only Pacemaker's own tools are used, because a node may have either `pcs` or `crmsh`.
"""

from __future__ import annotations

import copy
import json
import xml.etree.ElementTree as ET
from typing import NamedTuple

from eip_agent.pacemaker.cib import FALSE_VALUES, get_property
from eip_agent.pacemaker.required_settings import MARKER_NAME

ID_PREFIX = "eip-agent-"
"""The prefix of the IDs that setup creates. It distinguishes setup's values from an operator's."""
ALERT_ID = "eip-agent"
MAINTENANCE_MODE = "maintenance-mode"
COMMAND_TIMEOUT_SECONDS = 180.0
RC_RUNNING, RC_STOPPED = 0, 7
"""The results of a resource agent's monitor that are no failures."""

Command = tuple[str, ...]


class Marker(NamedTuple):
    """The record of an unfinished swap. It is a cluster property, so that a later run can resume.

    Attributes:
        node: The node on which the swap has begun.
        resources: The primitives whose agents are swapped.
        running: Those of them that ran on `node`. The others were stopped.
        previous_mode: The earlier value of `maintenance-mode`, or "" if it was not set.
    """

    node: str
    resources: list[str]
    running: list[str]
    previous_mode: str


class Probe(NamedTuple):
    """A test of whether a resource's new agent works on this node.

    Attributes:
        primitive: The resource's new definition.
        patch: The command that puts that definition into a copy of the CIB, unless it is there.
        is_running: The resource runs on this node.
        is_running_elsewhere: The resource runs on another node.
        allocation_id: The ID of the resource's Elastic IP, if the running agent knows it.
    """

    primitive: ET.Element
    patch: Command
    is_running: bool = True
    is_running_elsewhere: bool = False
    allocation_id: str = ""


class Patch:
    """Changes to a CIB that Pacemaker applies together or not at all."""

    def __init__(self, cib: ET.Element) -> None:
        self._parents = {child: parent for parent in cib.iter() for child in parent}
        self._diff = ET.Element("diff", format="2")

    def add(self, parent: ET.Element, element: ET.Element, position: int | None = None) -> None:
        """Add an element, by default after its siblings."""
        index = str(len(parent) if position is None else position)
        path = self._get_path(parent)
        change = ET.SubElement(self._diff, "change", operation="create", path=path, position=index)
        change.append(element)

    def delete(self, element: ET.Element) -> None:
        """Delete an element of the CIB."""
        ET.SubElement(self._diff, "change", operation="delete", path=self._get_path(element))

    def replace(self, old: ET.Element, new: ET.Element) -> None:
        """Replace an element with a new element in the same position."""
        self.delete(old)
        self.add(self._parents[old], new, list(self._parents[old]).index(old))

    def to_command(self) -> Command:
        """Return the command that applies the changes."""
        return "cibadmin", "--patch", "--xml-text", ET.tostring(self._diff, "unicode")

    def _get_path(self, element: ET.Element) -> str:
        prefix = self._get_path(self._parents[element]) if element in self._parents else ""
        condition = f"[@id='{element.get('id')}']" if "id" in element.attrib else ""
        return f"{prefix}/{element.tag}{condition}"


def build_replacement_command(cib: ET.Element, old: ET.Element, new: ET.Element) -> Command:
    """Return the command that replaces one element of the CIB."""
    patch = Patch(cib)
    patch.replace(old, new)
    return patch.to_command()


def build_attribute_set(tag: str, set_id: str, values: dict[str, str]) -> ET.Element:
    """Return a set of name-value pairs, such as `meta_attributes`."""
    element = ET.Element(tag, id=set_id)
    for name, value in values.items():
        ET.SubElement(element, "nvpair", id=f"{set_id}-{name}", name=name, value=value)
    return element


def build_deletion(xpath: str) -> Command:
    """Return the command that deletes all matching elements, if there are any.

    An element's container is deleted too, if setup created it and nothing else is in it.
    """
    container = f"parent::*[count(*)=1][self::alerts or starts-with(@id,'{ID_PREFIX}')]"
    return "cibadmin", "--delete-all", "--force", "--xpath", f"{xpath}|{xpath}/{container}"


def find_marker(cib: ET.Element) -> Marker | None:
    """Return the record of an unfinished swap, unless an operator has ended maintenance mode."""
    value = get_property(cib, MARKER_NAME)
    is_in_maintenance = get_property(cib, MAINTENANCE_MODE).lower() not in ("", *FALSE_VALUES)
    if not (value and is_in_maintenance):
        return None
    fields = json.loads(value)  # A later version can have added keys.
    return Marker._make(fields[name] for name in Marker._fields)


def list_marker_deletions(cib: ET.Element) -> list[Command]:
    """Return the commands that delete a marker after an operator has ended maintenance mode."""
    is_obsolete = get_property(cib, MARKER_NAME) and not find_marker(cib)
    return [build_deletion(f"//nvpair[@name='{MARKER_NAME}']")] if is_obsolete else []


def build_maintenance_commands(cib: ET.Element, marker: Marker) -> tuple[Command, Command]:
    """Return the commands that begin and end setup's maintenance mode.

    Each changes the property and the marker together, so that after an interruption, setup never
    mistakes an operator's maintenance mode for its own.
    """
    values = {MARKER_NAME: json.dumps(marker._asdict())}
    record = build_attribute_set("cluster_property_set", f"{ID_PREFIX}progress", values)
    cib = copy.deepcopy(cib)
    crm_config = cib.findall("configuration/crm_config")[0]
    crm_config.append(record)
    pair = crm_config.find(f"*/nvpair[@name='{MAINTENANCE_MODE}']")
    if pair is None:
        # The set with `dc-version` always exists, and takes precedence over all others.
        options = crm_config.findall("*/nvpair[@name='dc-version']/..")[0]
        pair_id = f"{options.get('id')}-{MAINTENANCE_MODE}"
        pair = ET.SubElement(options, "nvpair", id=pair_id, name=MAINTENANCE_MODE)
    begin, end = Patch(cib), Patch(cib)
    begin.replace(record, record)
    begin.replace(pair, ET.Element("nvpair", pair.attrib, value="true"))
    end.delete(record)
    if marker.previous_mode:
        end.replace(pair, ET.Element("nvpair", pair.attrib, value=marker.previous_mode))
    else:
        end.delete(pair)
    return begin.to_command(), end.to_command()
