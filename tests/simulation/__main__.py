"""Runs the simulation for a range of seeds and prints a summary.

Exits with 1 if an invariant was broken, and shows the first such seed: its
schedule, shrunk as far as it goes, and the timeline of that.
"""

# ruff: noqa: T201 - a command speaks to its terminal

from __future__ import annotations

import argparse
import gc
import multiprocessing
import sys
import time
from collections.abc import Iterator

from tests.simulation import digests
from tests.simulation.setups import Setup, make_setup
from tests.simulation.shrink import shrink
from tests.simulation.summary import Summary, write_json
from tests.simulation.world import GC_THRESHOLDS, Result, run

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
    parser.add_argument("--no-shrink", action="store_true", help="do not shrink what fails")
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
    if arguments.events:
        print("\n".join(run(make_setup(arguments.first), keep_timeline=True).event_lines))
        return 0
    if arguments.timeline:
        setup = make_setup(arguments.first)
        result = run(setup, keep_timeline=True)
        print("\n".join(result.timeline))
        print(f"violations: {result.violations or 'none'}")
        return bool(result.violations)
    return many(arguments)


def check_digests(arguments: argparse.Namespace) -> int:
    """Compare or record digests. Recording runs all seeds, so the file describes one version."""
    if arguments.digests == "record":
        return digests.record(list(results(digests.RECORDED_SEEDS, arguments.jobs)))
    seeds = range(arguments.first, arguments.first + arguments.seeds)
    return digests.compare(list(results(seeds, arguments.jobs)))


def many(arguments: argparse.Namespace) -> int:
    """Runs seeds and tells what came of them."""
    began = told = time.monotonic()
    seeds, first = arguments.seeds, arguments.first
    summary = Summary()
    for result in results(range(first, first + seeds), arguments.jobs):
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
    if arguments.no_shrink:
        return 1
    broken = min(summary.failed)
    show(make_setup(broken), summary.failed[broken])
    return 1


def results(seeds: range, jobs: int) -> Iterator[Result]:
    """The results of many seeds, as they come."""
    gc.freeze()
    gc.set_threshold(*GC_THRESHOLDS)
    if jobs <= 1:
        yield from map(one, seeds)
        return
    with multiprocessing.get_context("fork").Pool(jobs, maxtasksperchild=25) as pool:
        yield from pool.imap_unordered(one, seeds, CHUNK)


def one(seed: int) -> Result:
    """Run one seed. A crash counts as a violation, so that it does not end a long run."""
    setup = make_setup(seed)
    try:
        return run(setup)
    except Exception as error:  # noqa: BLE001 - running the seed with --timeline shows the traceback
        return Result(setup, violations=[f"0 s: crash: {error!r}"])


def show(setup: Setup, violations: list[str]) -> None:
    """The smallest schedule found that still breaks what this one broke, and its timeline."""
    print(f"\nseed {setup.seed} broke:\n  " + "\n  ".join(violations[:5]))
    small = shrink(setup, violations)
    result = run(small, keep_timeline=True)
    print(
        f"shrunk from {len(setup.faults)} to {len(small.faults)} faults, "
        f"base error rates {small.base_error_rates}:"
    )
    for fault in small.faults:
        print(f"  {fault}")
    lines = [line for line in result.timeline if not any(word in line for word in DULL)]
    broke_at = next((i for i, line in enumerate(lines) if "VIOLATION" in line), len(lines))
    print("the timeline before it broke:")
    print("\n".join(lines[max(0, broke_at - SHOWN_LINES) : broke_at + 1]))


if __name__ == "__main__":
    sys.exit(main())
