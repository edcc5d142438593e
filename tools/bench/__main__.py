"""Run the benchmarks, and update tools/bench/results.json and the published figures.

A benchmark that is not run keeps its previous result. The benchmarks on real clusters require root
and the packages that tools/install-packages.sh installs. Use an otherwise idle machine.
"""

from __future__ import annotations

import argparse
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

from tests.cluster.harness.variants import VARIANTS, find_missing_packages
from tools.bench import (
    RESULTS_FILE,
    cold_start,
    fleet,
    interfaces,
    large,
    page,
    scale,
    scenarios,
    store,
)
from tools.bench.downtime_tables import CASES, SERVICES, SOLUTIONS
from tools.lab.cluster import sandbox

_CLUSTER_BENCHMARKS = ("large", *SERVICES, "floor", "agent")
BENCHMARKS = ("cold-start", "scale", "fleet", "interfaces", *_CLUSTER_BENCHMARKS)
_DOWNTIME_RUNS = 5
_COLD_START_RUNS = 41
"""Many runs are needed, because the noise is as large as the difference between the programs."""


def run_and_save(name: str, args: argparse.Namespace, file: Path) -> bool:
    """Run one benchmark, update a results file, and return True if every run succeeded."""
    if name in SERVICES:
        successes = [
            scenarios.measure_downtime(file, name, case, solution, args.runs or _DOWNTIME_RUNS)
            for case in args.cases
            for solution in args.solutions
            if scenarios.has_cell(name, case, solution)
        ]
        return all(successes)
    if name == "floor":
        return scenarios.measure_floor(file, args.runs or _DOWNTIME_RUNS)
    if name == "agent":
        return scenarios.measure_footprint(file)
    if name == "large":
        store.save(file, name, large.measure_large())
        return True
    try:
        if name == "cold-start":
            store.save(file, name, cold_start.measure_cold_start(args.runs or _COLD_START_RUNS))
        elif name == "fleet":
            store.save(file, name, fleet.measure_fleet())
        elif name == "interfaces":
            store.save(file, name, interfaces.measure_interfaces())
        else:
            store.save(file, name, scale.measure_scale())
    except subprocess.CalledProcessError as error:
        print(error, file=sys.stderr)
        return False
    return True


def publish(results: dict[str, Any]) -> None:
    """Write the pages that show the results."""
    for path, text in page.render_files(results).items():
        path.write_text(text)


def _parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tools.bench", description=__doc__)
    parser.add_argument(
        "--only", nargs="+", choices=BENCHMARKS, default=BENCHMARKS, help="run these benchmarks"
    )
    services = " and ".join(SERVICES)
    for option, choices in (("cases", list(CASES)), ("solutions", list(SOLUTIONS))):
        text = f"for {services}, run these {option} and keep the other results"
        parser.add_argument(f"--{option}", nargs="+", choices=choices, default=choices, help=text)
    text = f"runs (default: {_DOWNTIME_RUNS} for {services}, {_COLD_START_RUNS} for cold-start)"
    parser.add_argument("--runs", type=int, help=text)
    parser.add_argument("--no-save", action="store_true", help="only print the results")
    parser.add_argument("--page-only", action="store_true", help="only regenerate the page")
    return parser.parse_args()


def _run_selected(args: argparse.Namespace, file: Path) -> None:
    failed = []
    missing = [*sandbox.find_missing_requirements(), *find_missing_packages(*VARIANTS.values())]
    for number, name in enumerate(args.only, 1):
        if name in _CLUSTER_BENCHMARKS and missing:
            print(f"Skipping {name}. Missing: {'; '.join(missing)}")
            continue
        print(f"Running {name} ({number} of {len(args.only)})", flush=True)
        started_at = time.monotonic()
        if not run_and_save(name, args, file):
            failed.append(name)
        results = store.load(file)
        if not args.no_save:
            publish(results)
        print(page.render_result(name, results))
        print(f"Finished {name} in {time.monotonic() - started_at:.0f} s\n", flush=True)
    if failed:
        sys.exit(f'Some benchmarks failed. Run: make bench ARGS="--only {" ".join(failed)}"')


def main() -> None:
    """Run the selected benchmarks and regenerate the pages."""
    args = _parse_arguments()
    if args.page_only:
        publish(store.load(RESULTS_FILE))
    elif args.no_save:
        with tempfile.TemporaryDirectory(prefix="eip-arbiter-bench-") as folder:
            _run_selected(args, Path(shutil.copy(RESULTS_FILE, folder)))
    else:
        _run_selected(args, RESULTS_FILE)


if __name__ == "__main__":
    main()
