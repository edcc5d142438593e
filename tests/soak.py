"""`make soak MINUTES=60`: what finds rare things, for as long as one likes.

Run from `tests/`. Each part gets a share of the time and goes on from the seed where it stopped, in
batches that are commands of their own. What fails is named with the command that shows it again.
Exits with 1 if anything failed.
"""

# ruff: noqa: T201 - a command speaks to its terminal

from __future__ import annotations

import argparse
import os
import re
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from itertools import cycle
from pathlib import Path

from pythons import interpreter

ROOT = Path(__file__).parents[1]
TELLING = re.compile(r"^seed \d+: |VIOLA|again: |differs|Error|error:|^make.*\*\*\*")
"""Lines of a failed batch that say what was wrong, or how to see it again."""
LONGEST_BATCH_SECONDS = 1_800.0
"""After that a batch hangs, which is a failure as well."""


@dataclass
class Part:
    """One kind of test.

    `batch` gives the arguments of `make` for the batch that begins at a seed, and how many seeds it
    takes.
    """

    name: str
    share: float
    batch: Callable[[int], tuple[Sequence[str], int]]
    needs_root: bool = False
    done: int = 0
    seconds: float = 0.0
    failed: list[str] = field(default_factory=list)


def _simulation(seed: int) -> tuple[Sequence[str], int]:
    return ("sim", "SEEDS=400", f"ARGS=--quiet --first {seed}"), 400


def _fault_rounds(seed: int) -> tuple[Sequence[str], int]:
    more = "--overlay" if seed % 2 else ""
    return ("lab-faults", "ROUNDS=10", f"SEED={seed}", f"ARGS={more}"), 1


def _promise_rounds(seed: int) -> tuple[Sequence[str], int]:
    return ("lab-faults", "ROUNDS=10", f"SEED={seed}", "ARGS=--promises"), 1


def _clusters(seed: int) -> tuple[Sequence[str], int]:
    return ("clusters", "DRAWS=50", f"SEED={seed}"), 50


_WORLDS = cycle(("--nodes 2 --depth 5", "--nodes 3 --depth 4", "--nodes 2 --depth 6 --orders 0"))


def _exploration(_seed: int) -> tuple[Sequence[str], int]:
    return ("explore", f"ARGS={next(_WORLDS)}"), 1


_PYTHONS = cycle([path for minor in range(9, 15) if (path := interpreter(f"3.{minor}"))])


def _hostile_input(seed: int) -> tuple[Sequence[str], int]:
    return ("hostile", "INPUTS=20000", f"ARGS=--seed {seed} --python {next(_PYTHONS)}"), 1


_RELEASES = cycle(("trixie", "sid", "bookworm"))


def _distributions(_seed: int) -> tuple[Sequence[str], int]:
    return ("matrix", f"ARGS=--releases {next(_RELEASES)}"), 1


def parts() -> list[Part]:
    """All parts, with their shares of the time."""
    return [
        Part("simulated seeds", 0.35, _simulation),
        Part("fault rounds of ten", 0.25, _fault_rounds, needs_root=True),
        Part("promise rounds of ten", 0.15, _promise_rounds, needs_root=True),
        Part("drawn clusters against Pacemaker's scheduler", 0.05, _clusters),
        Part("explorations", 0.05, _exploration),
        Part("rounds of 20,000 hostile inputs", 0.05, _hostile_input),
        Part("other distributions", 0.10, _distributions, needs_root=True),
    ]


def play(part: Part, seed: int, seconds: float) -> None:
    """Carry out batches until the time is over; one that has begun is not cut off."""
    began = time.monotonic()
    while (gone := time.monotonic() - began) < seconds:
        words, size = part.batch(seed + part.done)
        command = shlex.join(["make", *words])
        print(f"{part.name}: {gone / 60:.0f} of {seconds / 60:.0f} min: {command}", flush=True)
        status, output = _carried_out(words)
        part.done += size
        if status:
            said = [line for line in output.splitlines() if TELLING.search(line)]
            part.failed.append("\n    ".join([command, *(said or output.splitlines())[-6:]]))
            print(f"  FAILED: {part.failed[-1]}", flush=True)
    part.seconds = time.monotonic() - began


def _carried_out(words: Sequence[str]) -> tuple[int, str]:
    """The status and the output of `make`; what hangs is ended with all its processes."""
    process = subprocess.Popen(
        ["make", "--no-print-directory", *words],
        cwd=ROOT,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        start_new_session=True,
    )
    try:
        output, _ = process.communicate(timeout=LONGEST_BATCH_SECONDS)
    except BaseException as error:
        os.killpg(process.pid, signal.SIGTERM)
        output, _ = process.communicate()
        if not isinstance(error, subprocess.TimeoutExpired):
            raise
        return 1, f"{output}\nError: it did not end within {LONGEST_BATCH_SECONDS:.0f} s"
    return process.returncode, output


def main() -> int:
    """Runs the command line and returns its exit status."""
    parser = argparse.ArgumentParser(prog="make soak", description=(__doc__ or "").splitlines()[0])
    parser.add_argument("--minutes", type=float, default=60.0, help="for all parts together")
    today = int(time.time() // 86_400) * 10_000
    parser.add_argument("--seed", type=int, default=today, help="the first one; others each day")
    parser.add_argument("--only", default="", help="parts whose name has this in it")
    arguments = parser.parse_args()
    chosen = [part for part in parts() if arguments.only in part.name]
    can_run = [part for part in chosen if os.geteuid() == 0 or not part.needs_root]
    whole = sum(part.share for part in can_run)
    for part in can_run:
        play(part, arguments.seed, 60 * arguments.minutes * part.share / whole)
    print(f"\nfrom seed {arguments.seed}:")
    for part in chosen:
        if part not in can_run:
            print(f"  {part.name}: not run, needs root")
            continue
        verdict = f"{len(part.failed)} FAILED" if part.failed else "nothing found"
        print(f"  {part.done} {part.name} in {part.seconds / 60:.0f} min: {verdict}")
    again = [failure for part in can_run for failure in part.failed]
    print(
        "\n".join(["", "See them again:", *(f"  {failure}" for failure in again)] if again else [])
    )
    return 1 if again else 0


if __name__ == "__main__":
    sys.exit(main())
