"""Collects the reasons to refuse a `join`, so that one run names all of them."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from eip_arbiter_cli.client.errors import CommandError
from eip_arbiter_cli.provision.account import PreconditionError


@contextmanager
def refusing() -> Iterator[list[str]]:
    """Yield a list for the obstacles that a block finds, and then raise one error for all.

    The block raises a `PreconditionError` for an obstacle that leaves its later checks no facts.
    """
    obstacles: list[str] = []
    try:
        with noting(obstacles):
            yield obstacles
    except CommandError as error:
        if not obstacles:
            raise
        obstacles.append(str(error))
    unique = list(dict.fromkeys(obstacles))
    if len(unique) > 1:
        items = ("  - " + each.replace("\n", "\n    ") for each in unique)
        raise PreconditionError("\n".join((f"`join` has found {len(unique)} obstacles:", *items)))
    if unique:
        raise PreconditionError(unique[0])


@contextmanager
def noting(obstacles: list[str]) -> Iterator[None]:
    """Add the obstacle that ends a block to a list, so that independent checks can go on."""
    try:
        yield
    except PreconditionError as error:
        obstacles.append(str(error))
