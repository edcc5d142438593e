"""What has to run with a resource for it to be of use, by the constraints as Pacemaker has them."""

from __future__ import annotations

import re
import xml.etree.ElementTree as ET
from collections.abc import Collection

_INFINITY = 1_000_000
_PROMOTED = ("Promoted", "Master")
"""Pacemaker's name for the role, and its former one."""


def tied_to(names: Collection[str], stack: ET.Element) -> frozenset[str]:
    """What belongs to these resources without being one of them.

    That is whatever must run where one of them does, and what must run where that does; and a
    promoted role that one of them follows, however weak the score: an address is of no use without
    the database that it stands for.

    Args:
        names: resources, and the group that they are in.
        stack: what `crm_resource --stack --output-as=xml` prints of one of them.
    """
    colocations = list(stack.iterfind("constraints/rsc_colocation"))
    musts = [each for each in colocations if score(each.get("score", "")) >= _INFINITY]
    found, before = set(names), 0
    while len(found) > before:
        before = len(found)
        found |= {each.get("rsc", "") for each in musts if each.get("with-rsc", "") in found}
    followed = (
        each.get("with-rsc", "")
        for each in colocations
        if each.get("rsc", "") in names
        and score(each.get("score", "")) > 0
        and each.get("with-rsc-role") in _PROMOTED
    )
    return frozenset(found.union(followed).difference(names))


def score(text: str) -> float:
    """One of Pacemaker's scores or counts as a number; 0 for anything else."""
    return min(float(text), _INFINITY) if re.fullmatch(r"[+-]?([0-9]+|INFINITY)", text) else 0
