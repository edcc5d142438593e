"""Run the simulation for a range of seeds, and print a summary.

If a seed violates a check, the command exits with status 1. It then reduces the lowest failing seed
to as few faults as possible, and prints those faults and the timeline that led to the violation.

A run of 500 seeds or more also fails if one of the checks could not have failed in any seed.
"""

# ruff: noqa: T201 - this is a command-line tool

from __future__ import annotations

import argparse
import gc
import multiprocessing
import sys
import time
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace

from tests.simulation.checks import Check
from tests.simulation.episodes import Result, run
from tests.simulation.plans import Plan, make_plan

LONG_RUN_SEEDS = 500
"""A run of this many seeds must evaluate every check. The rarest applies to about 1% of the seeds,
so about one of 100 such runs misses a check by chance."""
GC_THRESHOLDS = (200_000, 20, 100)
"""A run creates many objects but few reference cycles, so frequent collections only waste time."""
SHOWN_LINES = 120


def main() -> int:
    """Run the command and return its exit status."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.simulation",
        description=__doc__,
        formatter_class=argparse.ArgumentDefaultsHelpFormatter,
    )
    parser.add_argument("--seeds", type=int, default=200, help="number of seeds")
    parser.add_argument("--first", type=int, default=1, help="first seed")
    parser.add_argument("--jobs", type=int, default=2, help="number of processes")
    parser.add_argument("--timeline", action="store_true", help="show seed --first in detail")
    parser.add_argument("--no-shrink", action="store_true", help="do not reduce a failing seed")
    arguments = parser.parse_args()
    if arguments.timeline:
        result = run(make_plan(arguments.first), keep_timeline=True)
        print(result.plan, *result.timeline, sep="\n")
        return 1 if result.violations else 0
    started_at, results = time.monotonic(), []
    for result in run_seeds(
        range(arguments.first, arguments.first + arguments.seeds), arguments.jobs
    ):
        results.append(result)
        if result.violations:
            print(f"seed {result.plan.seed}: {result.violations[0]}", flush=True)
        if len(results) % 100 == 0:
            print(f"{len(results)} runs in {time.monotonic() - started_at:.0f} s", flush=True)
    print(*summarize(results), sep="\n")
    evaluated = set().union(*(result.evaluated for result in results))
    missed = [check for check in Check if check not in evaluated and len(results) >= LONG_RUN_SEEDS]
    for check in missed:
        print(f"error: {check.name.lower()} could not have failed in any of {len(results)} runs")
    failed = [result for result in results if result.violations]
    if failed and not arguments.no_shrink:
        print_failure(min(failed, key=lambda result: result.plan.seed))
    return 1 if failed or missed else 0


def run_seeds(seeds: Iterable[int], jobs: int) -> Iterator[Result]:
    """Run the seeds in `jobs` processes, and yield each result as soon as it is available."""
    gc.freeze()
    gc.set_threshold(*GC_THRESHOLDS)
    if jobs <= 1:
        yield from map(run, map(make_plan, seeds))
        return
    with multiprocessing.get_context("fork").Pool(jobs, maxtasksperchild=50) as pool:
        yield from pool.imap_unordered(run, map(make_plan, seeds))


def summarize(results: list[Result]) -> Iterator[str]:
    """Yield the lines of the summary."""
    episodes = [episode for result in results for episode in result.plan.episodes]
    faults = Counter(fault.kind for episode in episodes for fault in episode)
    hours = sum(result.simulated_seconds for result in results) / 3600
    yield f"{len(results)} runs, {faults.total()} faults, {hours:.1f} simulated hours"
    yield f"faults by kind: {_format_counts(faults)}"
    grants = sum((each.grants for result in results for each in result.outcomes), Counter[str]())
    yield f"grants by reason: {_format_counts(grants)}"
    evaluated = {check.name.lower(): sum(check in r.evaluated for r in results) for check in Check}
    yield f"runs in which each check could have failed: {_format_counts(evaluated)}"
    gaps = sum((result.gaps for result in results), Counter[bool]())
    yield f"clients' gaps with a length in the history: {gaps[True]} of {gaps.total()}"
    failed = sum(bool(result.violations) for result in results)
    yield f"violations: {failed} of {len(results)} runs"


def _format_counts(counts: Mapping[str, int]) -> str:
    return ", ".join(f"{name} {count}" for name, count in sorted(counts.items()))


def shrink(plan: Plan, check: Check) -> Plan:
    """Remove episodes and faults from a plan for as long as it still violates a check."""
    for candidate in _list_smaller_plans(plan):
        if any(violation.check is check for violation in run(candidate).violations):
            return shrink(candidate, check)
    return plan


def _list_smaller_plans(plan: Plan) -> Iterator[Plan]:
    for index, episode in enumerate(plan.episodes):
        before, after = plan.episodes[:index], plan.episodes[index + 1 :]
        yield replace(plan, episodes=(*before, *after))
        # A single fault has deadlines, which a fault of an arbitrary length cannot meet.
        for fault in episode if len(episode) > 2 else ():
            fewer = tuple(each for each in episode if each is not fault)
            yield replace(plan, episodes=(*before, fewer, *after))


def print_failure(failed: Result) -> None:
    """Shrink a failing plan, and print it with its timeline up to the first violation."""
    result = run(shrink(failed.plan, failed.violations[0].check), keep_timeline=True)
    end = next(index for index, line in enumerate(result.timeline) if "VIOLATION" in line) + 1
    print(f"\nThe smallest plan that fails like seed {failed.plan.seed}:\n{result.plan}")
    print(*result.timeline[max(0, end - SHOWN_LINES) : end], sep="\n")


if __name__ == "__main__":
    sys.exit(main())
