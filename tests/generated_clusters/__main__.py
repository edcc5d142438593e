"""Check the clusters of a range of seeds, and print a summary.

If a cluster violates a property, the command exits with status 1, and reduces the lowest failing
seed to as few facts as possible. A run of more than one seed also fails if too many clusters are
unusable, or if a property was never evaluated.
"""

# ruff: noqa: T201 - this is a command-line tool

from __future__ import annotations

import argparse
import functools
import multiprocessing
import os
import sys
from collections.abc import Iterator, Sequence

from tests.generated_clusters.generator import Facts
from tests.generated_clusters.properties import PROPERTIES, STATUS_PROPERTIES, Property
from tests.generated_clusters.runs import (
    Result,
    check_cluster,
    check_seed,
    list_coverage_errors,
)
from tests.generated_clusters.shrinker import shrink

_SELECTIONS = {
    "all": PROPERTIES,
    "status": STATUS_PROPERTIES,
    **{check.__name__: (check,) for check in PROPERTIES},
}


def main() -> int:
    """Run the command and return its exit status."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.generated_clusters",
        description=__doc__,
        formatter_class=argparse.ArgumentDefaultsHelpFormatter,
    )
    parser.add_argument("--seeds", type=int, default=200, help="number of seeds")
    parser.add_argument("--first", type=int, default=1, help="first seed")
    parser.add_argument("--jobs", type=int, default=2, help="number of processes")
    parser.add_argument("--properties", choices=_SELECTIONS, default="all", help="what to check")
    arguments = parser.parse_args()
    properties = _SELECTIONS[arguments.properties]
    seeds, results = range(arguments.first, arguments.first + arguments.seeds), []
    for seed, result in zip(seeds, check_seeds(seeds, properties, arguments.jobs), strict=True):
        results.append(result)
        for check, message in result.violations.items():
            print(f"seed {seed}: {check.__name__}: {message}", flush=True)
        if len(results) % 100 == 0:
            print(f"{len(results)} of {len(seeds)} seeds checked", flush=True)
    print_summary(results, properties)
    errors = [] if len(seeds) == 1 else list_coverage_errors(results, properties)
    for error in errors:
        print(f"error: {error}")
    failed = [result for result in results if result.violations]
    if failed:
        print_smallest_cluster(failed[0])
    return 1 if failed or errors else 0


def check_seeds(seeds: range, properties: tuple[Property, ...], jobs: int) -> Iterator[Result]:
    """Check the seeds in `jobs` processes, and yield the results in the order of the seeds."""
    with multiprocessing.get_context("fork").Pool(jobs) as pool:
        yield from pool.imap(functools.partial(check_seed, properties=properties), seeds)


def print_summary(results: Sequence[Result], properties: Sequence[Property]) -> None:
    """Print how much a run has checked, and how many clusters have failed."""
    usable = sum(result.is_usable for result in results)
    print(f"{len(results)} clusters, {usable} usable, {sum(os.times()[:4]):.0f} s of CPU time")
    for check in properties:
        print(f"{check.__name__}: evaluated in {sum(check in r.evaluated for r in results)}")
    print(f"violations: {sum(bool(result.violations) for result in results)} of {usable} clusters")


def print_smallest_cluster(failed: Result) -> None:
    """Shrink a failing cluster, and print it in the form that `test_found_cases.py` uses."""
    check, message = next(iter(failed.violations.items()))

    def still_fails(facts: Facts) -> bool:
        return check_cluster(facts, [check]).violations.get(check) == message

    print(f"\nThe smallest cluster in which {check.__name__} fails with: {message}")
    print(*(f'    "{fact}",' for fact in shrink(failed.facts, still_fails)), sep="\n")


if __name__ == "__main__":
    sys.exit(main())
