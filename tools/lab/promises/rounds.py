"""Promise rounds as a command: `python -m tools.lab.random_faults --promises --rounds 300`.

Odd rounds are for two nodes, even ones for three, as with fault rounds. `--jobs` clusters live side
by side.
"""

from __future__ import annotations

import argparse
import json
import sys
import time
from collections import Counter
from collections.abc import Sequence
from functools import partial
from typing import Any

from tools.lab.cluster.workers import WorkerError, run_workers
from tools.lab.limits import Suite, describe_usage, format_usage
from tools.lab.promises.draw import cluster_of, draw

# A run asks for its prediction only once, so the result without a wait is unknown.
_WAITED = "how many runs waited for the allowance before they asked for a prediction"


def run(arguments: argparse.Namespace) -> int:
    """Plays, prints, and says by its exit code whether a promise did not come true."""
    seed = arguments.seed
    numbers = [n for n in _numbers(arguments.first) if arguments.nodes in (None, _size(seed, n))]
    numbers = numbers[: arguments.rounds]
    began = time.monotonic()
    print(
        f"promise rounds: {arguments.rounds} of seed {seed}; real Pacemaker and Corosync, the AWS "
        "is embedded",
        flush=True,
    )
    commands = [partial(_worker, arguments, mine) for mine in shared(seed, numbers, arguments.jobs)]
    outcomes: list[dict[str, Any]] = []
    try:
        for outcome in run_workers(commands):
            outcomes.append(outcome)
            print(f"{len(outcomes):4}/{len(numbers)}  {_line(outcome)}", flush=True)
    except WorkerError as error:
        print(f"the lab broke:\n{error}", file=sys.stderr)
        return 3
    granted = Counter(key for outcome in outcomes for key in outcome.get("allowances_granted", ()))
    print("", *format_usage(Suite.PREDICTIONS, granted, meaning=_WAITED), sep="\n")
    print(f"\n{summarize(outcomes)}; {time.monotonic() - began:.0f} s in all")
    if arguments.json:
        document = {
            "seed": seed,
            "replays": count_replays(outcomes),
            "allowances": describe_usage(Suite.PREDICTIONS, granted),
            "rounds": outcomes,
        }
        arguments.json.write_text(json.dumps(document, indent=2) + "\n")
    return 1 if any(outcome["violations"] for outcome in outcomes) else 0


def shared(seed: int, numbers: Sequence[int], jobs: int) -> list[list[int]]:
    """The rounds for each of so many workers; those that share a cluster stay together."""
    clusters: dict[tuple[int, int], list[int]] = {}
    for number in numbers:
        clusters.setdefault((cluster_of(number), _size(seed, number)), []).append(number)
    workers: list[list[int]] = [[] for _ in range(min(jobs, len(clusters)))]
    for index, mine in enumerate(clusters.values()):
        workers[index % len(workers)] += mine
    return workers


def _numbers(first: int) -> range:
    return range(first, first + 100_000)


def _size(seed: int, number: int) -> int:
    return draw(seed, number).kind.size


def _worker(arguments: argparse.Namespace, numbers: list[int], descriptor: int) -> list[str]:
    module = [
        "tools.lab.promises.worker",
        str(arguments.seed),
        json.dumps(numbers),
        str(descriptor),
    ]
    return [*module, *([str(arguments.logs)] if arguments.logs else [])]


def _line(outcome: dict[str, Any]) -> str:
    head = f"round {outcome['number']:<4} {_kind_of(outcome):<8} {outcome['seconds']:5.1f} s  "
    wrong = "".join(f"\n      {sentence}" for sentence in outcome["violations"])
    return f"{head}{'VIOLATION' if wrong else 'ok'}  {outcome['plan']}{wrong}"


def _kind_of(outcome: dict[str, Any]) -> str:
    """What was promised, and what came, in a word each."""
    if "promise" not in outcome:
        return "spoiled"
    promise, came = outcome["promise"], outcome["came"]
    if not promise["serves"]:
        return "idle"
    return f"{'red' if promise['not_ready'] else 'green'}/{came['node'] or 'none'}"


def count_replays(outcomes: list[dict[str, Any]]) -> dict[str, int]:
    """Return how many runs were replayed, by cause."""
    is_slow = [replay["slow_machine"] for outcome in outcomes for replay in outcome["replays"]]
    return {"slow_machine": sum(is_slow), "lab_failure": len(is_slow) - sum(is_slow)}


def summarize(outcomes: list[dict[str, Any]]) -> str:
    """Return one line that counts the predictions, the wrong predictions and the replays."""
    replays = count_replays(outcomes)
    kinds = Counter(v.partition(":")[0] for o in outcomes for v in o["violations"][:1])
    promised = Counter(_kind_of(outcome).partition("/")[0] for outcome in outcomes)
    said = ", ".join(f"{number} {kind}" for kind, number in sorted(promised.items()))
    false = ", ".join(f"{number} false {kind}" for kind, number in sorted(kinds.items()))
    return (
        f"{len(outcomes)} rounds: {said}; {false or 'every promise came true'}; "
        f"{replays['slow_machine']} replayed after a wrong prediction on a slow machine, "
        f"{replays['lab_failure']} after a failure of the lab"
    )
