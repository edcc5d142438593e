"""Run the simulation for a range of seeds and print a summary.

If a seed violates an invariant, the command exits with status 1. It then reduces the lowest failing
seed to as few faults as possible, and prints those faults and the timeline that led to the
violation.

A run of 500 seeds or more also fails if one of the checks could not have failed in any seed.
"""

# ruff: noqa: T201 - this is a command-line tool

from __future__ import annotations

import argparse
import gc
import multiprocessing
import sys
import time
from collections.abc import Iterable, Iterator

from tests.simulation.setups import Setup, make_setup
from tests.simulation.shrink import shrink
from tests.simulation.summary import Summary, write_json
from tests.simulation.world import GC_THRESHOLDS, Result, run

LONG_RUN_SEEDS = 500
"""A run of this many seeds must apply every check.

Only about 2% of the seeds have unverified instances. A check that needs them is missed by chance in
fewer than one of 20,000 such runs. If the summary shows that a check is rarer than that, add a
fault or a setup that exercises it.
"""

PROGRESS_SECONDS = 10.0
SEEDS_PER_TASK = 8
SHOWN_LINES = 120
ROUTINE_LINES = ("rejected, stale", "R030: ", " monitor eip -> 0", " monitor vip -> 0")
"""Text of routine lines, which are omitted from the timeline of a failure."""


def main() -> int:
    """Run the command and return its exit status."""
    parser = argparse.ArgumentParser(prog="python -m tests.simulation", description=__doc__)
    parser.add_argument(
        "--seeds", type=int, default=200, help="number of seeds (default: %(default)s)"
    )
    parser.add_argument("--first", type=int, default=1, help="first seed (default: %(default)s)")
    parser.add_argument(
        "--jobs", type=int, default=2, help="number of processes (default: %(default)s)"
    )
    parser.add_argument("--json", metavar="FILE", help="write the summary to FILE as JSON")
    parser.add_argument(
        "--timeline", action="store_true", help="print the timeline of seed --first"
    )
    parser.add_argument(
        "--no-shrink", action="store_true", help="do not reduce a failing seed to fewer faults"
    )
    arguments = parser.parse_args()
    if arguments.timeline:
        setup = make_setup(arguments.first)
        result = run(setup, keep_timeline=True)
        print("\n".join(result.timeline))
        print(f"violations: {result.violations or 'none'}")
        return bool(result.violations)
    return run_and_summarize(arguments)


def run_and_summarize(arguments: argparse.Namespace) -> int:
    """Run the seeds, print progress and a summary, and return the exit status."""
    started_at = printed_at = time.monotonic()
    seeds = range(arguments.first, arguments.first + arguments.seeds)
    summary = Summary()
    for result in run_seeds(seeds, arguments.jobs):
        summary.add(result)
        if result.violations:
            print(f"seed {result.setup.seed}: {result.violations[0]}", flush=True)
        if time.monotonic() - printed_at > PROGRESS_SECONDS:
            printed_at = time.monotonic()
            print(
                f"{summary.runs} of {len(seeds)} runs, {summary.faults} faults, "
                f"{len(summary.failed)} with violations, {printed_at - started_at:.0f} s",
                flush=True,
            )
    summary.seconds = time.monotonic() - started_at
    print("\n".join(summary.lines()))
    if arguments.json:
        write_json(arguments.json, summary.as_json())
    unapplied = summary.list_unapplied_checks() if summary.runs >= LONG_RUN_SEEDS else []
    for name in unapplied:
        print(f"error: the check {name} could not have failed in any of {summary.runs} runs")
    if not summary.failed:
        return 1 if unapplied else 0
    if arguments.no_shrink:
        return 1
    failed_seed = min(summary.failed)
    print_failure(make_setup(failed_seed), summary.failed[failed_seed])
    return 1


def run_seeds(seeds: Iterable[int], jobs: int) -> Iterator[Result]:
    """Run the seeds in `jobs` processes, and yield each result as soon as it is available."""
    gc.freeze()
    gc.set_threshold(*GC_THRESHOLDS)
    if jobs <= 1:
        yield from map(run_seed, seeds)
        return
    with multiprocessing.get_context("fork").Pool(jobs, maxtasksperchild=25) as pool:
        yield from pool.imap_unordered(run_seed, seeds, SEEDS_PER_TASK)


def run_seed(seed: int) -> Result:
    """Run one seed. A crash counts as a violation, so that it does not end a long run."""
    setup = make_setup(seed)
    try:
        return run(setup)
    except Exception as error:  # noqa: BLE001 - running the seed with --timeline shows the traceback
        return Result(setup, violations=[f"0 s: crash: {error!r}"])


def print_failure(setup: Setup, violations: list[str]) -> None:
    """Shrink a failing setup, and print its faults and its timeline up to the violation."""
    print(f"\nseed {setup.seed} has these violations:\n  " + "\n  ".join(violations[:5]))
    shrunk = shrink(setup, violations)
    result = run(shrunk, keep_timeline=True)
    print(
        f"shrunk from {len(setup.faults)} to {len(shrunk.faults)} faults, "
        f"base error rates {shrunk.base_error_rates}:"
    )
    for fault in shrunk.faults:
        print(f"  {fault}")
    lines = [line for line in result.timeline if not any(text in line for text in ROUTINE_LINES)]
    violation_index = next((i for i, line in enumerate(lines) if "VIOLATION" in line), len(lines))
    print("timeline up to the first violation:")
    print("\n".join(lines[max(0, violation_index - SHOWN_LINES) : violation_index + 1]))


if __name__ == "__main__":
    sys.exit(main())
