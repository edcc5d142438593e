"""Planted bugs: each breaks one rule, commit condition, move step or agent's rule on purpose.

The simulation must catch every one of them, and not by one lucky seed. A mutant replaces names of
the shipped modules, or conditions of the memory store that stand for those of the DynamoDB store,
while its runs last. Bugs that matter at an instant only (when exactly a challenge was opened, say)
are planted in front of the corpus, in tests/unit/rules.
"""

# ruff: noqa: T201 - a command speaks to its terminal

from __future__ import annotations

import contextlib
import gc
import multiprocessing
from collections.abc import Iterator
from pathlib import Path

from tests.simulation import (
    mutant,
    planted_aimed,  # noqa: F401 - adds its own to the list, as the next ones do
    planted_moves,  # noqa: F401
    planted_nodes,  # noqa: F401
    planted_routes,  # noqa: F401
    planted_rules,  # noqa: F401
    planted_unkind,  # noqa: F401
)
from tests.simulation.product import InvariantViolatedError
from tests.simulation.scenes import SCENES
from tests.simulation.setup import make_setup
from tests.simulation.shrink import broken
from tests.simulation.world import run

AT_LEAST = 2
CAUGHT_BY = Path(__file__).with_name("caught_by.txt")
"""The seeds that caught each bug last time. They are tried first, which saves most of an hour."""
MUTANTS = mutant.MUTANTS


@contextlib.contextmanager
def planted(name: str) -> Iterator[None]:
    """While this lasts, the bug is there."""
    chosen = next(m for m in MUTANTS if m.name == name)
    patches = chosen.patches()
    kept = [(owner, attribute, owner.__dict__[attribute]) for owner, attribute, _ in patches]
    for owner, attribute, value in patches:
        setattr(owner, attribute, value)
    try:
        yield
    finally:
        for owner, attribute, value in kept:
            setattr(owner, attribute, value)


def play(name: str, seed: int) -> set[str]:
    """What breaks in a seed of this bug's scene, or of random faults if it has none."""
    if name not in SCENES:
        return broken(run(make_setup(seed)).violations)
    try:
        SCENES[name](seed)
    except AssertionError as error:
        return broken([str(error)]) if " s: " in str(error) else {str(error)}
    return set()


def catch(name: str, seed: int) -> set[str]:
    """What a bug breaks in a seed that passes without it.

    A crash catches nothing, since a patch that no longer fits the code crashes too. It is raised,
    or left out where an operator got it for an answer.
    """
    with planted(name):
        try:
            problems = play(name, seed) - {"operator_is_answered"}
        except InvariantViolatedError:
            problems = {"the arbiter's own check"}
        except Exception as error:
            error.add_note(f"with {name}, seed {seed}: does its patch still fit the code?")
            raise
    return problems if problems and not play(name, seed) else set()


def caught_by() -> dict[str, list[int]]:
    """By the name of a bug, the seeds that caught it last time."""
    rows = map(str.split, CAUGHT_BY.read_text().splitlines())
    return {name: list(map(int, seeds)) for name, *seeds in rows}


def chase(job: tuple[str, int, int]) -> tuple[str, int, dict[int, set[str]]]:
    """Runs seeds with one bug until enough of them caught it; returns how many were run."""
    name, first, seeds = job
    hits: dict[int, set[str]] = {}
    likely_first = dict.fromkeys([*caught_by().get(name, ()), *range(first, first + seeds)])
    for number, seed in enumerate(likely_first, 1):
        if problems := catch(name, seed):
            hits[seed] = problems
        if len(hits) >= AT_LEAST:
            return name, number, hits
    return name, seeds, hits


def hunt(seeds: int, first: int, jobs: int, only: str) -> int:
    """Runs every mutant on at most so many seeds and tells which of them caught it."""
    work = [(m.name, first, seeds) for m in MUTANTS if only in m.name]
    missed, known = [], caught_by()
    with multiprocessing.get_context("fork").Pool(
        jobs, gc.set_threshold, (200_000,), maxtasksperchild=1
    ) as pool:
        for name, tried, hits in pool.imap_unordered(chase, work):
            by = ", ".join(sorted({problem for found in hits.values() for problem in found}))
            which = ", ".join(map(str, hits)) or "none"
            where = f" of the scene {SCENES[name].__name__}" if name in SCENES else ""
            print(
                f"{name}: caught by {len(hits)} of {tried} seeds{where} ({which}) {by}", flush=True
            )
            known[name] = sorted(hits)
            if len(hits) < AT_LEAST:
                missed.append(name)
    rows = (" ".join(map(str, (m.name, *known.get(m.name, ())))) for m in MUTANTS)
    CAUGHT_BY.write_text("\n".join(sorted(rows)) + "\n")
    found = len(work) - len(missed)
    print(f"{found} of {len(work)} planted bugs caught by at least {AT_LEAST} seeds")
    staged = sum(name in SCENES and name not in missed for name, _, _ in work)
    print(f"{found - staged} by random faults, {staged} by a scene")
    if missed:
        print("NOT CAUGHT: " + ", ".join(sorted(missed)))
    return bool(missed)
