"""`python -m tools.lab.random_faults --rounds 100 --seed 1`: random real faults on real clusters, judged.

Odd rounds are for a cluster of two nodes, even ones for three. Both run at the same time, or one
after the other on a slow machine, each in a sandbox of its own that leaves nothing behind.
"""

from __future__ import annotations

import argparse
import json
import signal
import sys
import time
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path

from tools.lab.cluster import sandbox
from tools.lab.cluster.config import TWO_NODES
from tools.lab.cluster.workers import WorkerError, run_workers
from tools.lab.emulator.connectivity import LAYOUTS
from tools.lab.limits import Suite, describe_usage, format_usage
from tools.lab.promises.rounds import run as run_promises
from tools.lab.random_faults import report as show
from tools.lab.random_faults.outcome import Outcome, from_json, to_json
from tools.lab.random_faults.plan import KINDS, draw
from tools.spec.spinning import missing_tools


def execute_plan(
    seed: int, numbers: Sequence[int], way: Sequence[str], logs: Path | None, jobs: int
) -> Iterator[Outcome]:
    """Plays rounds on a cluster for each size among them, or on `jobs` with the third vote.

    Args:
        seed: Of what is drawn.
        numbers: The rounds.
        way: A layout's name, after how many seconds EC2 assigns an address again, `overlay`
            where there is an overlay address as well, and the third vote's policy or nothing.
        logs: Where the logs of violations are kept.
        jobs: Clusters at a time.

    Raises:
        WorkerError: a cluster could not be made, or its process ended.
    """
    by_size: dict[tuple[int, int], list[int]] = {}
    for index, number in enumerate(numbers):
        share = index % jobs if way[-1] else 0
        by_size.setdefault((draw(seed, number).size, share), []).append(number)
    more = [*way, *([str(logs)] if logs else [])]
    commands = [
        partial(_worker, [str(size), str(seed), json.dumps(mine)], more)
        for (size, _), mine in by_size.items()
    ]
    together = [commands[i : i + jobs] for i in range(0, len(commands), jobs)]
    return (from_json(told) for these in together for told in run_workers(these))


def _worker(what: Sequence[str], more: Sequence[str], descriptor: int) -> list[str]:
    return ["tools.lab.random_faults.worker", *what, str(descriptor), *more]


def run(arguments: argparse.Namespace) -> int:
    """Plays, prints, and says by its exit code whether an invariant was violated."""
    missing = sandbox.find_missing_requirements()
    if missing:
        print(*(f"missing: {what}" for what in missing), sep="\n", file=sys.stderr)
        return 2
    if arguments.promises:
        return run_promises(arguments)
    arguments.overlay |= arguments.kind is not None and KINDS[arguments.kind].of_routes
    numbers = _numbers(arguments)
    overlay = "overlay" if arguments.overlay else "none"
    way = (
        arguments.layout,
        str(arguments.new_address_seconds),
        overlay,
        arguments.quorum_device or "",
    )
    began = time.monotonic()
    print(
        f"fault rounds: {len(numbers)} of seed {arguments.seed}; real Pacemaker and Corosync, "
        f"the AWS is embedded; layout {arguments.layout}; overlay address: {overlay}"
        + (f"; third vote: {arguments.quorum_device}" if arguments.quorum_device else ""),
        flush=True,
    )
    for tool in missing_tools():
        print(f"{tool} is missing: no history is held against the specification", flush=True)
    outcomes: list[Outcome] = []
    try:
        for outcome in execute_plan(arguments.seed, numbers, way, arguments.logs, arguments.jobs):
            outcomes.append(outcome)
            print(show.line(outcome, len(outcomes), len(numbers)), flush=True)
            if not outcome.ok or arguments.timeline:
                print(show.violation(outcome), flush=True)
    except WorkerError as error:
        print(f"the lab broke:\n{error}", file=sys.stderr)
        return 3
    seconds = time.monotonic() - began
    wrong = sorted(outcome.number for outcome in outcomes if not outcome.ok)
    print(f"\n{show.table(outcomes)}\n")
    if arguments.quorum_device:
        print(f"{show.two_copies(outcomes)}\n")
    used = show.count_allowances(outcomes)
    print(*format_usage(Suite.FAULTS, used), "", sep="\n")
    print(f"{seconds:.0f} s in all; {f'VIOLATED in rounds {wrong}' if wrong else 'no violation'}")
    if arguments.json:
        document = {
            "seed": arguments.seed,
            "seconds": round(seconds, 1),
            "violated": wrong,
            "allowances": describe_usage(Suite.FAULTS, used),
            "rounds": [{**to_json(o), "ok": o.ok} for o in outcomes],
        }
        arguments.json.write_text(json.dumps(document, indent=2) + "\n")
    return 1 if wrong else 0


def _numbers(arguments: argparse.Namespace) -> list[int]:
    """The rounds to play: as many as wanted, of one size or with one kind of fault if wanted."""
    found: list[int] = []
    number = arguments.first
    while len(found) < arguments.rounds:
        plan = draw(arguments.seed, number, overlay=arguments.overlay)
        of_kind = arguments.kind in (None, *(fault.kind for fault in plan.faults))
        if of_kind and arguments.nodes in (None, plan.size):
            found.append(number)
        number += 1
    return found


def main() -> int:
    """Reads the command line."""
    parser = argparse.ArgumentParser(prog="python -m tools.lab.random_faults", description=__doc__)
    parser.add_argument("--rounds", type=int, default=20, help="how many")
    parser.add_argument("--seed", type=int, default=1, help="of what is drawn")
    parser.add_argument("--first", type=int, default=1, help="the number of the first one")
    parser.add_argument("--nodes", type=int, choices=(2, 3), help="only clusters of this size")
    parser.add_argument("--kind", choices=KINDS, help="only rounds with this kind of fault")
    parser.add_argument("--layout", choices=LAYOUTS, default="dual-stack", help="of the way to AWS")
    again = "after so long EC2 gives a node that lost the address another public one"
    parser.add_argument("--new-address-seconds", type=float, default=20.0, help=again)
    overlay = "an overlay address beside the Elastic IP, and faults of its route tables"
    parser.add_argument("--overlay", action="store_true", help=overlay)
    vote = "two nodes with the third vote and this no-quorum-policy, a database and a clone"
    parser.add_argument("--quorum-device", choices=("freeze", "stop"), help=vote)
    promises = "what readiness, plan and doctor promise on twisted clusters, against a failover"
    parser.add_argument("--promises", action="store_true", help=promises)
    parser.add_argument("--jobs", type=int, default=2, help="clusters at a time")
    parser.add_argument("--timeline", action="store_true", help="show all that happened")
    parser.add_argument("--json", type=Path, metavar="FILE", help="write the outcomes there")
    parser.add_argument(
        "--logs", type=Path, metavar="DIR", help="keep each history, and nodes' logs of violations"
    )
    arguments = parser.parse_args()
    if arguments.quorum_device:
        needed = KINDS[arguments.kind].least_nodes if arguments.kind else TWO_NODES
        if arguments.promises or max(needed, arguments.nodes or 0) > TWO_NODES:
            parser.error(
                "--quorum-device uses two nodes. Omit --promises and faults that need three nodes"
            )
        arguments.nodes = TWO_NODES
    # So that a polite end cleans up like Ctrl-C does, and Ctrl-C works in a background job too.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    try:
        return run(arguments)
    except KeyboardInterrupt:
        return 128 + signal.SIGINT


if __name__ == "__main__":
    sys.exit(main())
