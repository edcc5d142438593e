"""`python -m tools.lab.vote`: rounds of every scene with `freeze`, `stop` and `two_node`, side by side.

Each chain of scenes adds a line of JSON to the results. The same command goes on where it ended.
"""

from __future__ import annotations

import argparse
import dataclasses
import json
import math
import os
import shutil
import statistics
import subprocess
import sys
import time
import traceback
from collections import defaultdict
from functools import partial
from pathlib import Path
from typing import Any

from tools.lab.cluster import sandbox, workers
from tools.lab.cluster.protocol import ClusterError
from tools.lab.quorum_device import SERVICE_LOG
from tools.lab.vote.scenes import CHAINS, POWER_LOSS, SERVED, play
from tools.lab.vote.stage import COLUMNS, stage_of

Line = dict[str, Any]
_CHAINS_PER_CLUSTER = 60
"""A cluster's logs are in memory, and waiting reads some of them again and again."""
_FAILED_SET_UPS = 5


def work(column: str, left: list[tuple[int, str]], logs: str, descriptor: int) -> None:
    """Plays chains in a sandbox. After a miss it saves the logs and takes a fresh cluster."""
    failed = 0
    while left:
        try:
            with stage_of(column) as stage:
                for _ in range(min(len(left), _CHAINS_PER_CLUSTER)):
                    (number, chain), began, failed = left.pop(0), time.monotonic(), 0
                    result = play(stage, chain, number)
                    line = {"column": column, "round": number, "chain": chain}
                    line |= dataclasses.asdict(result)
                    line |= {
                        "seconds": round(time.monotonic() - began, 1),
                        "load": os.getloadavg()[0],
                    }
                    if result.missed or result.late:
                        folder = Path(logs, f"{column}-{number}-{chain}")
                        stage.cluster.save_logs(folder)
                        for file in (SERVICE_LOG, *stage.place.aws.work_dir.glob("*.jsonl")):
                            shutil.copy(file, folder)
                    os.write(descriptor, json.dumps(line).encode() + b"\n")
                    if result.missed:
                        break
        except (ClusterError, OSError, subprocess.TimeoutExpired):
            traceback.print_exc()
            if (failed := failed + 1) == _FAILED_SET_UPS:
                raise


def table(lines: list[Line]) -> tuple[str, list[str]]:
    """The Markdown table of these results, and all that was not as expected."""
    values: dict[tuple[str, str], dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))
    for line in sorted(lines, key=lambda line: list(CHAINS).index(line["chain"])):
        for scene, figures in line["figures"].items():
            for figure, value in figures.items():
                values[scene, figure][line["column"]].append(value)
    rows = [["scene", "median / maximum (rounds)", *(f"`{c}`" for c in COLUMNS)], ["---"] * 5]
    for (scene, figure), of in values.items():
        rows.append([scene, figure, *(_cell(of[column]) for column in COLUMNS)])
    misses = [
        f"{line['column']}-{line['round']}-{line['chain']}: {miss}"
        for line in lines
        for miss in line["missed"] + line["late"]
    ]
    medians = {c: statistics.median(v) for c, v in values[POWER_LOSS, SERVED].items() if v}
    misses += [
        f"{column}: {POWER_LOSS}: the median, {median:.2f} s, is over that of two_node plus 1 s"
        for column, median in medians.items()
        if median > medians.get("two_node", median) + 1
    ]
    return "\n".join(f"| {' | '.join(row)} |" for row in rows), misses


def _cell(values: list[float]) -> str:
    if not values:
        return "-"
    return f"{round(statistics.median(values), 2):g} / {max(values):g} ({len(values)})"


def _read(results: Path) -> list[Line]:
    return [json.loads(line) for line in results.read_text().splitlines()]


def _command(column: str, share: list[tuple[int, str]], logs: Path, descriptor: int) -> list[str]:
    return ["tools.lab.vote", "--worker", json.dumps([column, share, str(logs), descriptor])]


def _run(asked: argparse.Namespace) -> None:
    asked.results.parent.mkdir(parents=True, exist_ok=True)
    asked.results.touch()
    done = {(line["column"], line["round"], line["chain"]) for line in _read(asked.results)}
    logs, total = asked.results.resolve().with_suffix(".logs"), 0
    commands: list[workers.Command] = []
    for column in asked.columns:
        rounds = min(asked.rounds, asked.stop_rounds) if column == "stop" else asked.rounds
        # Chain by chain, so that every cluster gets as many of the long ones.
        left = [(n, c) for c in asked.chains for n in range(rounds) if (column, n, c) not in done]
        total += len(left)
        clusters = math.ceil(asked.clusters * rounds / asked.rounds)
        shares = [sorted(left[i::clusters], key=lambda it: it[0]) for i in range(clusters)]
        commands += [partial(_command, column, share, logs) for share in shares if share]
    print(f"{total} chains on {len(commands)} clusters; logs of misses go to {logs}", flush=True)
    for count, line in enumerate(workers.run_workers(commands), 1):
        with asked.results.open("a") as file:
            file.write(json.dumps(line) + "\n")
        verdict = "; ".join(line["missed"] + line["late"]) or "as expected"
        name = f"{line['column']}-{line['round']}-{line['chain']}"
        print(f"{count}/{total} {name}, {line['seconds']:.0f} s: {verdict}", flush=True)


def main() -> int:
    """Reads the command line, plays, prints the table; 1 after a miss, 2 if it could not play."""
    parser = argparse.ArgumentParser(prog="python -m tools.lab.vote", description=__doc__)
    add = parser.add_argument
    add("--rounds", type=int, default=1, help="of each scene in each column")
    add("--stop-rounds", type=int, default=sys.maxsize, help="fewer for `stop`, on fewer clusters")
    add("--clusters", type=int, default=1, help="for each column")
    add("--columns", nargs="+", choices=COLUMNS, default=COLUMNS)
    add("--chains", nargs="+", choices=CHAINS, default=list(CHAINS))
    add("--results", type=Path, default=Path("build/vote.jsonl"), help="the file to add to")
    add("--table", type=Path, metavar="FILE", help="only judge these results and print their table")
    add("--worker", type=json.loads, help=argparse.SUPPRESS)
    asked = parser.parse_args()
    if asked.worker:
        work(*asked.worker)
        return 0
    if not asked.table:
        if missing := sandbox.find_missing_requirements():
            print(*(f"missing: {what}" for what in missing), sep="\n", file=sys.stderr)
            return 2
        try:
            _run(asked)
        except workers.WorkerError as error:
            print(f"{error}\nThe lab broke. Type the same command to go on.", file=sys.stderr)
            return 2
    text, misses = table(_read(asked.table or asked.results))
    print(text, "", *misses, f"Not as expected: {len(misses)}", sep="\n")
    return 1 if misses else 0


if __name__ == "__main__":
    sys.exit(main())
