"""Inject random faults into real Pacemaker clusters with an emulated AWS, and check invariants.

Odd runs use two nodes and even runs use three. Each cluster runs in a sandbox that leaves nothing
behind. The exit code is 1 for a violation, 2 for a missing requirement, and 3 if the lab failed.
"""

from __future__ import annotations

import argparse
import dataclasses
import itertools
import json
import signal
import sys
import time
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path

from tools.lab.cluster import sandbox
from tools.lab.cluster.workers import WorkerError, run_workers
from tools.lab.emulator.connectivity import LAYOUTS
from tools.lab.limits import Suite
from tools.lab.production.variants import VARIANTS, VARIANTS_WITH_ARBITER
from tools.lab.random_faults import report
from tools.lab.random_faults.outcome import Outcome
from tools.lab.random_faults.plan import KINDS, draw_plan, get_cluster_size
from tools.lab.random_faults.production_plan import draw_production_plan, is_supported
from tools.lab.random_faults.worker import Options

_COMMAND = "python -m tools.lab.random_faults"


def parse_arguments(argv: Sequence[str] | None = None) -> argparse.Namespace:
    """Parse the command line, and set the options that other options imply."""
    parser = argparse.ArgumentParser(
        _COMMAND, description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter
    )
    parser.set_defaults(**dataclasses.asdict(Options()))
    add = parser.add_argument
    add("--runs", type=int, default=20, help="number of runs")
    add("--seed", type=int, help="seed from which the runs are drawn")
    add("--first", type=int, default=1, help="number of the first run")
    add("--nodes", type=int, choices=(2, 3), help="select only runs with this many nodes")
    add("--jobs", type=int, default=2, help="maximum number of clusters at a time")
    add("--timeline", action="store_true", help="also print the details of runs that pass")
    add("--json", type=Path, metavar="FILE", help="write the report to this file")
    add("--logs", metavar="DIR", help="save the node logs of failed runs")
    add("--kind", choices=KINDS, help="select only runs with this kind of fault")
    add("--layout", choices=LAYOUTS, help="how the nodes reach AWS")
    add("--new-address-seconds", type=float, help="time until EC2 replaces a node's public IP")
    add("--overlay", action="store_true", help="add an overlay IP and route table faults")
    add(
        "--production",
        choices=VARIANTS_WITH_ARBITER,
        help="use this production cluster and its client",
    )
    args = parser.parse_args(argv)
    if args.production:
        _check_production_arguments(parser, args)
        args.nodes = VARIANTS[args.production].size
    if args.kind:
        if args.nodes and args.nodes < KINDS[args.kind].min_nodes:
            parser.error(f"--kind {args.kind} requires more than {args.nodes} nodes")
        args.overlay |= KINDS[args.kind].needs_overlay
    return args


def _check_production_arguments(parser: argparse.ArgumentParser, args: argparse.Namespace) -> None:
    for name in ("nodes", "layout", "overlay"):
        if getattr(args, name) != parser.get_default(name):
            parser.error(f"--production cannot be combined with --{name}")
    if args.kind and not is_supported(args.kind, VARIANTS[args.production]):
        parser.error(f"--production {args.production} does not support --kind {args.kind}")


def assign_batches(args: argparse.Namespace) -> list[list[list[int]]]:
    """Group the runs that can share a cluster into batches, and return each worker's batches."""
    batches: dict[tuple[int, int], list[int]] = {}
    for index, number in enumerate(itertools.islice(_select_runs(args), args.runs)):
        # With --production, all runs have the same size. Split them to keep all workers busy.
        cluster_index = index % args.jobs if args.production else 0
        batches.setdefault((get_cluster_size(number), cluster_index), []).append(number)
    workers = min(args.jobs, len(batches))
    return [list(batches.values())[worker::workers] for worker in range(workers)]


def format_repeat_command(options: Options, number: int) -> str:
    """Return the command that executes only this run again."""
    command = f"{_COMMAND} --runs 1 --first {number} --timeline"
    for name, value in dataclasses.asdict(options).items():
        if name != "logs" and value != getattr(Options, name):
            command += f" --{name.replace('_', '-')}" + ("" if value is True else f" {value}")
    return command


def _select_runs(args: argparse.Namespace) -> Iterator[int]:
    for number in itertools.count(args.first):
        if variant := VARIANTS.get(args.production):
            plan = draw_production_plan(args.seed, number, variant)
        else:
            plan = draw_plan(args.seed, number, overlay=args.overlay)
        kinds = [fault.kind for fault in plan.faults]
        if variant and not all(is_supported(kind, variant) for kind in kinds):
            continue
        if args.nodes in (None, plan.size) and args.kind in (None, *kinds):
            yield number


def _build_worker_command(options: Options, batches: list[list[int]], descriptor: int) -> list[str]:
    arguments = dataclasses.asdict(options), batches, descriptor
    return ["tools.lab.random_faults.worker", *map(json.dumps, arguments)]


def _execute_runs(args: argparse.Namespace) -> Iterator[Outcome]:
    """Start the workers, and print and yield each outcome as it arrives."""
    options = Options(**{f.name: getattr(args, f.name) for f in dataclasses.fields(Options)})
    print(
        f"Starting {args.runs} runs on real clusters with the AWS emulator: {options}", flush=True
    )
    commands = [partial(_build_worker_command, options, work) for work in assign_batches(args)]
    for count, data in enumerate(run_workers(commands), 1):
        outcome = Outcome(**data)
        lines = [f"{count:4}/{args.runs}  {report.format_run(outcome)}"]
        lines += [f"Replayed after {error}" for error in outcome.replays]
        if outcome.violations or args.timeline:
            lines += [*outcome.violations, *outcome.details]
            lines.append(f"To repeat, run: {format_repeat_command(options, outcome.number)}")
        print(*lines, sep="\n      ", flush=True)
        yield outcome


def main() -> int:
    """Run the command and return its exit code."""
    args = parse_arguments()
    if missing := sandbox.find_missing_requirements():
        print(*(f"Missing requirement: {name}" for name in missing), sep="\n", file=sys.stderr)
        return 2
    # Clean up on SIGTERM, and also on SIGINT in a background job, where the shell disables it.
    for signal_number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(signal_number, lambda number, _frame: sys.exit(128 + number))
    started_at = time.monotonic()
    try:
        outcomes = list(_execute_runs(args))
    except WorkerError as error:
        print(f"The lab failed:\n{error}", file=sys.stderr)
        return 3
    seconds = round(time.monotonic() - started_at)
    # The checks of a client's record grant no allowances.
    suite = None if args.production else Suite.FAULTS
    print(f"Finished in {seconds} s\n", *report.format_summary(outcomes, suite), sep="\n")
    if args.json:
        document = {"seed": args.seed, "seconds": seconds}
        document |= report.build_json_report(outcomes, suite)
        args.json.write_text(json.dumps(document, indent=2) + "\n")
    return 1 if any(outcome.violations for outcome in outcomes) else 0


if __name__ == "__main__":
    sys.exit(main())
