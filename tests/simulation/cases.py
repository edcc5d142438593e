"""Splits the cases of each scenario between `make test` and `make test-all`.

A test has several cases if it takes a `seed` argument, or if it is marked with
`@pytest.mark.variants(argument=[...])`. The first seed with the first variant runs in this folder.
All other combinations run in tests/e2e/exhaustive/test_simulation_cases.py.
"""

from __future__ import annotations

import inspect
import itertools
from collections.abc import Callable, Iterable

import pytest

DEFAULT_SEEDS = (1, 2)
"""A test module can override these by defining `SEEDS`."""


def get_case_arguments(test: Callable[..., None]) -> dict[str, Iterable[object]]:
    """Return the values of each argument that differs between the cases of a test."""
    arguments: dict[str, Iterable[object]] = {}
    if "seed" in inspect.signature(test).parameters:
        arguments["seed"] = test.__globals__.get("SEEDS", DEFAULT_SEEDS)
    for mark in getattr(test, "pytestmark", ()):
        if mark.name == "variants":
            arguments.update(mark.kwargs)
    return arguments


def parametrize_cases(metafunc: pytest.Metafunc, *, exhaustive: bool) -> None:
    """Parametrize a test with its first case, or with all other cases if `exhaustive` is set."""
    if arguments := get_case_arguments(metafunc.function):
        first, *others = itertools.product(*arguments.values())
        metafunc.parametrize(list(arguments), others if exhaustive else [first])
