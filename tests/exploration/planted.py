"""Planted bugs: each breaks a rule, a condition or a step of the move, and must be found.

Those of the rules and the move are the simulation's own; the conditions are this world's.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any
from unittest.mock import patch

from simulation.mutants import MUTANTS

from exploration import conditions, shipped
from exploration.search import Found, explore
from exploration.shipped import Call
from exploration.world import Budget, Invocation, Limits

Patch = tuple[Any, str, Any]


def _version_only(invocation: Invocation, _call: Call) -> bool:
    return invocation.version


CONDITIONS: dict[str, list[Patch]] = {
    "commit_without_reports": [(conditions, "may_commit", _version_only)],
}


@contextmanager
def planted(name: str) -> Iterator[None]:
    """The shipped arbiter, or the store's conditions, with this bug in it."""
    patches = CONDITIONS.get(name)
    if patches is None:
        patches = next(each for each in MUTANTS if each.name == name).patches()
    shipped.forget()
    put = [patch.object(owner, attribute, value) for owner, attribute, value in patches]
    try:
        for each in put:
            each.start()
        yield
    finally:
        for each in reversed(put):
            each.stop()
        shipped.forget()


def hunted(name: str, limits: Limits, budget: Budget, depth: int) -> Found:
    """What the search finds with this bug."""
    with planted(name):
        return explore(limits, budget, depth)
