"""Splits the cases of each scenario between `make test` and `make test-all`.

A test has several cases if it takes a `seed` argument, or if it is marked with
`@pytest.mark.variants(argument=[...])`. The first seed with the first variant runs in this folder.
All other combinations run in tests/e2e/simulation, which also has the longer scenarios.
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


def parametrize_cases(metafunc: pytest.Metafunc, selection: slice) -> None:
    """Parametrize a test with a selection of its cases."""
    if arguments := get_case_arguments(metafunc.function):
        cases = list(itertools.product(*arguments.values()))
        metafunc.parametrize(list(arguments), cases[selection])
