"""`python -m tests.simulation --seeds N`: many runs, what was injected, what came of it, what broke.

Run from `tests/`. Exits with 1 if an invariant was broken, and shows the first such seed: its
schedule, shrunk as far as it goes, and the timeline of that.
"""

# ruff: noqa: T201 - a command speaks to its terminal

from __future__ import annotations

import argparse
import dataclasses
import functools
import gc
import multiprocessing
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

ROOT = Path(__file__).parents[2]

from tests.simulation import digests
from tests.simulation.report import Summary, write_json
from tests.simulation.setup import Setup, make_setup, strangers_setup
from tests.simulation.shrink import shrink
from tests.simulation.world import Result, run

Make = Callable[[int], Setup]
"""Makes the setup of a seed."""

PROGRESS_SECONDS = 10.0
CHUNK = 8
SHOWN_LINES = 120
DULL = ("rejected, stale", "R030: ", " monitor eip -> 0", " monitor vip -> 0")
"""Lines of which every timeline is full."""


def main() -> int:
    """The command line."""
    parser = argparse.ArgumentParser(prog="python -m tests.simulation", description=__doc__)
    parser.add_argument("--seeds", type=int, default=200, help="how many")
    parser.add_argument("--first", type=int, default=1, help="the first one")
    parser.add_argument("--jobs", type=int, default=2, help="processes")
    parser.add_argument("--json", metavar="FILE", help="write all figures there")
    parser.add_argument("--timeline", action="store_true", help="show all that one seed does")
    parser.add_argument("--quiet", action="store_true", help="do not shrink what fails")
    parser.add_argument("--mutants", action="store_true", help="plant bugs and see them caught")
    parser.add_argument("--strangers", action="store_true", help="other instances have the tag")
    parser.add_argument(
        "--challenge-timeout-ms", type=int, help="how docs/how-it-works.md chose it"
    )
    parser.add_argument(
        "--report-seconds", type=float, help="how docs/alternatives-and-cost.md chose them"
    )
    parser.add_argument("--only", default="", help="mutants whose name has this in it")
    parser.add_argument(
        "--digests",
        choices=("compare", "record"),
        help="compare the seeds with their recorded digests, or record all digests again",
    )
    parser.add_argument("--events", action="store_true", help="print the events of seed --first")
    parser.add_argument(
        "--diff",
        nargs="?",
        const="",
        metavar="COMMIT",
        help="print the first event of seed --first that differs from COMMIT "
        "(by default, the commit that recorded the digests)",
    )
    arguments = parser.parse_args()
    if arguments.digests:
        return check_digests(arguments)
    if arguments.diff is not None:
        return digests.diff(arguments.first, arguments.diff)
    if arguments.mutants:
        # The planted bugs import the product's internals, which ordinary runs must not depend on.
        from tests.simulation import mutants  # noqa: PLC0415

        return mutants.hunt(arguments.seeds, arguments.first, arguments.jobs, arguments.only)
    chosen = {
        "challenge_timeout_ms": arguments.challenge_timeout_ms,
        "report_seconds": arguments.report_seconds,
    }
    changes = {name: value for name, value in chosen.items() if value is not None}
    make = functools.partial(
        _setup, strangers_setup if arguments.strangers else make_setup, changes
    )
    if arguments.events:
        print("\n".join(run(make(arguments.first), keep_timeline=True).event_lines))
        return 0
    if arguments.timeline:
        setup = make(arguments.first)
        result = run(setup, keep_timeline=True)
        print("\n".join(result.timeline))
        print(f"violations: {result.violations or 'none'}")
        return bool(result.violations)
    return many(arguments, make)


def check_digests(arguments: argparse.Namespace) -> int:
    """Compare or record digests. Recording runs all seeds, so the file describes one version."""
    if arguments.digests == "record":
        return digests.record(list(results(digests.RECORDED_SEEDS, arguments.jobs, make_setup)))
    seeds = range(arguments.first, arguments.first + arguments.seeds)
    return digests.compare(list(results(seeds, arguments.jobs, make_setup)))


def many(arguments: argparse.Namespace, make: Make) -> int:
    """Runs seeds and tells what came of them."""
    began = told = time.monotonic()
    seeds, first = arguments.seeds, arguments.first
    summary = Summary()
    for result in results(range(first, first + seeds), arguments.jobs, make):
        summary.add(result)
        if result.violations:
            print(f"seed {result.setup.seed}: {result.violations[0]}", flush=True)
        if time.monotonic() - told > PROGRESS_SECONDS:
            told = time.monotonic()
            print(
                f"{summary.runs} of {seeds} runs, {summary.faults} faults, "
                f"{len(summary.failed)} with violations, {told - began:.0f} s",
                flush=True,
            )
    summary.seconds = time.monotonic() - began
    print("\n".join(summary.lines()))
    if arguments.json:
        write_json(arguments.json, summary.as_json())
    if not summary.failed:
        return 0
    if arguments.quiet:
        return 1
    broken = min(summary.failed)
    show(make(broken), summary.failed[broken])
    return 1


def results(seeds: range, jobs: int, make: Make) -> Iterator[Result]:
    """The results of many seeds, as they come."""
    play = functools.partial(one, make=make)
    if jobs <= 1:
        yield from map(play, seeds)
        return
    with multiprocessing.get_context("fork").Pool(
        jobs, _collect_seldom, maxtasksperchild=25
    ) as pool:
        yield from pool.imap_unordered(play, seeds, CHUNK)


def _collect_seldom() -> None:
    """What is made at the start stays, and a run makes little that refers to itself."""
    gc.freeze()
    gc.set_threshold(200_000, 20, 100)


def one(seed: int, make: Make) -> Result:
    """Run one seed. A crash counts as a violation, so that it does not end a long run."""
    setup = make(seed)
    try:
        return run(setup)
    except Exception as error:  # noqa: BLE001 - running the seed with --timeline shows the traceback
        return Result(setup, violations=[f"0 s: crash: {error!r}"])


def _setup(make: Make, changes: Mapping[str, Any], seed: int) -> Setup:
    """A seed's setup, with the fields that a person chose."""
    return dataclasses.replace(make(seed), **changes)


def show(setup: Setup, violations: list[str]) -> None:
    """The smallest schedule found that still breaks what this one broke, and its timeline."""
    print(f"\nseed {setup.seed} broke:\n  " + "\n  ".join(violations[:5]))
    small = shrink(setup, violations)
    result = run(small, keep_timeline=True)
    print(
        f"shrunk from {len(setup.faults)} to {len(small.faults)} faults, climate {small.climate}:"
    )
    for fault in small.faults:
        print(f"  {fault}")
    lines = [line for line in result.timeline if not any(word in line for word in DULL)]
    broke_at = next((i for i, line in enumerate(lines) if "VIOLATION" in line), len(lines))
    print("the timeline before it broke:")
    print("\n".join(lines[max(0, broke_at - SHOWN_LINES) : broke_at + 1]))


if __name__ == "__main__":
    sys.exit(main())
