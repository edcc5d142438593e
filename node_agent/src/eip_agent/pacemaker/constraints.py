"""Reads colocation and order constraints from the CIB as pairs of resources.

A constraint can name resources directly, or through groups, clones, resource sets, tags and
templates. This module reduces all of these forms to pairs of primitives and bundles. It runs no
commands. A parameter named `cib` is the CIB's root element.
"""

from __future__ import annotations

import itertools
import re
import xml.etree.ElementTree as ET
from collections.abc import Collection, Iterable, Iterator
from typing import TypeVar

INFINITY = 1_000_000
"""The numeric value of Pacemaker's score `INFINITY`."""
PROMOTED_ROLES = ("Promoted", "Master")
UNPROMOTED_ROLES = ("Unpromoted", "Slave")
FALSE_VALUES = ("false", "no", "off", "0", "n")
"""The spellings of false that Pacemaker accepts."""

Operand = tuple[str, str]
"""A resource's name, with its role in a colocation or its action in an order ("" if not given)."""

_Vertex = TypeVar("_Vertex", str, Operand)


def list_pairs(cib: ET.Element, constraint: ET.Element) -> Iterator[tuple[Operand, Operand, float]]:
    """Yield (dependent, primary, score) for each dependency in a colocation or an order.

    In an order, the primary's action comes first.
    """
    is_order = constraint.tag == "rsc_order"
    keys, qualifier = (("then", "first"), "action") if is_order else (("rsc", "with-rsc"), "role")
    score = constraint.get("score", "")
    sets = [
        [(name, constraint.get(f"{key}-{qualifier}", "")) for name in expand(cib, resource)]
        for key in keys
        if (resource := constraint.get(key))
    ]
    for element in _list_resource_sets(cib, constraint):
        names = (name for entry in element for name in expand(cib, entry.get("id", "")))
        members = [(name, element.get(qualifier, "")) for name in names]
        if element.get("sequential") not in FALSE_VALUES:
            set_score = parse_score(element.get("score", score))
            yield from zip(members[1:], members, itertools.repeat(set_score))
        # A colocated set depends on the next set, but an ordered set on the previous one.
        sets.insert(0 if is_order else len(sets), members)
    for dependents, primaries in zip(sets, sets[1:]):
        yield from itertools.product(dependents, primaries, [parse_score(score)])


def _list_resource_sets(cib: ET.Element, constraint: ET.Element) -> Iterator[ET.Element]:
    """Yield a constraint's resource sets, with each `id-ref` replaced by its target."""
    for element in constraint.iterfind("resource_set"):
        if reference := element.get("id-ref"):
            yield from cib.iterfind(f"configuration/constraints/*/resource_set[@id='{reference}']")
        else:
            yield element


def find_alternatives(cib: ET.Element, order: ET.Element) -> set[str]:
    """Return the members of an order's sets of which only one member has to be active."""
    return {
        name
        for element in _list_resource_sets(cib, order)
        if element.get("require-all") in FALSE_VALUES and element.get("sequential") in FALSE_VALUES
        for entry in element
        for name in expand(cib, entry.get("id", ""))
    }


def is_mandatory_order(order: ET.Element) -> bool:
    """Return True if an order's second action cannot run without its first action."""
    return order.get("kind", "Mandatory") == "Mandatory" and order.get("score") != "0"


def is_symmetrical_order(order: ET.Element) -> bool:
    """Return True if an order also applies, in reverse, to the opposite actions."""
    return order.get("symmetrical") not in FALSE_VALUES and order.get("kind") != "Serialize"


def expand(cib: ET.Element, name: str) -> list[str]:
    """Return the primitives and bundles that a resource, a tag or a template stands for."""
    members = (
        *cib.iterfind(f"configuration/tags/tag[@id='{name}']/obj_ref"),
        *cib.iterfind(f"configuration/resources//primitive[@template='{name}']"),
        *cib.iterfind(f"configuration/resources//group[@id='{name}']/primitive"),
        *cib.iterfind(f"configuration/resources/clone[@id='{name}']//primitive"),
        *cib.iterfind(f"configuration/resources/master[@id='{name}']//primitive"),
    )
    return [part for member in members for part in expand(cib, member.get("id", ""))] or [name]


def find_reachable(
    origins: Iterable[_Vertex], pairs: Collection[tuple[_Vertex, _Vertex]]
) -> list[_Vertex]:
    """Return `origins` and everything that (from, to) pairs lead to, nearest first."""
    found = list(origins)
    for vertex in found:  # The loop also visits the items that it appends.
        found += sorted({target for source, target in pairs if source == vertex}.difference(found))
    return found


def parse_score(text: str) -> float:
    """Convert a Pacemaker score or fail count to a number. Return 0 if the text is invalid."""
    return min(float(text), INFINITY) if re.fullmatch(r"[+-]?([0-9]+|INFINITY)", text) else 0
