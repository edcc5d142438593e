"""Predicts the groups and constraints that the CIB will have after setup has placed its resources.

Setup shows all commands before it runs the first one, but the promotion orders that a new resource
needs depend on where earlier commands put that resource.
"""

from __future__ import annotations

import copy
import xml.etree.ElementTree as ET
from collections.abc import Iterable
from typing import NamedTuple, Union

ORDER_KINDS = {"start_before": "Mandatory", "start_before_optional": "Optional"}
"""The actions that create an order constraint, with the kind of that constraint."""


class NewConstraint(NamedTuple):
    """A planned constraint.

    Attributes:
        action: A key of `ORDER_KINDS`, "colocate" or "colocate_with_promoted".
        id: The constraint's ID.
        first: The resource that starts first, or that follows the other resource.
        second: The other resource.
    """

    action: str
    id: str
    first: str
    second: str


class NewGroup(NamedTuple):
    """A planned group, with the IDs of its members in start order."""

    id: str
    members: list[str]


class NewMember(NamedTuple):
    """A planned addition to a group.

    Attributes:
        group: The group's ID.
        id: The resource to add.
        side: "before" or "after".
        neighbor: The member that `side` refers to.
    """

    group: str
    id: str
    side: str
    neighbor: str


Edit = Union[NewConstraint, NewGroup, NewMember, ET.Element]
"""A planned change. An element is a constraint that has options."""


def build_draft(cib: ET.Element, edits: Iterable[Edit]) -> ET.Element:
    """Return a copy of the CIB with the edits. The copy is for analysis, and is not a valid CIB."""
    draft = copy.deepcopy(cib)
    additions = ET.SubElement(draft, "configuration")
    resources = ET.SubElement(additions, "resources")
    constraints = ET.SubElement(additions, "constraints")
    for edit in edits:
        if isinstance(edit, ET.Element):
            constraints.append(edit)
        elif isinstance(edit, NewConstraint):
            constraints.append(_build_constraint(edit))
        elif isinstance(edit, NewGroup):
            group = ET.SubElement(resources, "group", id=edit.id)
            group.extend([ET.Element("primitive", id=name) for name in edit.members])
        else:
            (group,) = draft.iterfind(f"configuration/resources//group[@id='{edit.group}']")
            neighbor_index = [child.get("id") for child in group].index(edit.neighbor)
            index = neighbor_index + 1 if edit.side == "after" else neighbor_index
            group.insert(index, ET.Element("primitive", id=edit.id))
    return draft


def _build_constraint(constraint: NewConstraint) -> ET.Element:
    if kind := ORDER_KINDS.get(constraint.action):
        return ET.Element("rsc_order", first=constraint.first, then=constraint.second, kind=kind)
    role = "Promoted" if constraint.action == "colocate_with_promoted" else "Started"
    operands = {"rsc": constraint.first, "with-rsc": constraint.second, "with-rsc-role": role}
    return ET.Element("rsc_colocation", operands, id=constraint.id, score="INFINITY")
