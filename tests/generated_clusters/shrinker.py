"""Removes the facts that a violation does not need."""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable

from tests.generated_clusters.generator import SERVERS, Facts

_DEFINITIONS = ("primitive", "clone", "promotable", "group", "node")
_REQUIRED = {"primitive ip", *itertools.chain(*SERVERS)}
"""Without these facts, the IP and the application would be on the same node only by chance."""


def shrink(facts: Facts, still_fails: Callable[[Facts], bool]) -> Facts:
    """Try once to remove each fact, and return the facts that remain."""
    # Definitions come first, because each takes other facts with it.
    for fact in sorted(facts, key=lambda each: not each.startswith(_DEFINITIONS)):
        if fact in facts and fact not in _REQUIRED and still_fails(fewer := _remove(facts, fact)):
            facts = fewer
    return facts


def _remove(facts: Facts, fact: str) -> Facts:
    """Remove a fact. If it defines a resource or a node, also remove the facts that name it."""
    if not fact.startswith(_DEFINITIONS):
        return tuple(each for each in facts if each != fact)
    name = fact.split()[1]
    remaining = tuple(each for each in facts if not re.search(rf" {name}\b", each))
    # A group disappears with any of its members, and other facts can name that group.
    for group in (each for each in facts if each.startswith("group") and each not in remaining):
        if group != fact:
            remaining = _remove(remaining, group)
    return remaining
