"""`make soak MINUTES=60`: what finds rare things, for as long as one likes.

Run from `tests/`. The parts take turns by their shares of the time, in batches that are commands of
their own. What fails is named with the command that shows it again. Exits with 1 if anything did.
"""

from __future__ import annotations

import argparse
import contextlib
import math
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from itertools import cycle
from pathlib import Path

from tools.interpreters import interpreter

ROOT = Path(__file__).parents[1]
FINDING = re.compile(r"^seed \d+: |VIOLA|again: make (?!.*\{)")
"""Lines that name a finding, or how to see it again."""
ENOUGH_FAILURES = 5


@dataclass
class Part:
    """One kind of test.

    `batch` gives the arguments of `make` for the batch that begins at a seed, and how many seeds it
    takes. `needs` is a program, which is run as root. After `most` batches there is nothing new,
    and one that takes more than `patience` seconds hangs.
    """

    name: str
    share: float
    batch: Callable[[int], tuple[Sequence[str], int]]
    needs: str = ""
    most: float = math.inf
    patience: float = 600.0
    done: int = 0
    seconds: float = 0.0
    failed: list[str] = field(default_factory=list)


def _simulation(seed: int) -> tuple[Sequence[str], int]:
    return ("sim", "SEEDS=200", f"ARGS=--no-shrink --first {seed}"), 200


def _fault_rounds(seed: int) -> tuple[Sequence[str], int]:
    more = "--overlay" if seed % 2 else ""
    return ("lab-faults", "ROUNDS=10", f"SEED={seed}", f"ARGS={more}"), 1


def _promise_rounds(seed: int) -> tuple[Sequence[str], int]:
    return ("lab-faults", "ROUNDS=10", f"SEED={seed}", "ARGS=--promises"), 1


def _clusters(seed: int) -> tuple[Sequence[str], int]:
    return ("clusters", "DRAWS=50", f"SEED={seed}"), 50


_PYTHONS = cycle([path for minor in range(9, 15) if (path := interpreter(f"3.{minor}"))])


def _hostile_input(seed: int) -> tuple[Sequence[str], int]:
    return ("hostile", "INPUTS=20000", f"ARGS=--seed {seed} --python {next(_PYTHONS)}"), 1


_RELEASES = cycle(("trixie", "sid", "bookworm"))


def _distributions(_seed: int) -> tuple[Sequence[str], int]:
    return ("matrix", f"ARGS=--releases {next(_RELEASES)}"), 1


def parts() -> list[Part]:
    """All parts, with their shares of the time."""
    return [
        Part("simulated seeds", 0.40, _simulation),
        Part("fault rounds of ten", 0.25, _fault_rounds, needs="pcs"),
        Part("promise rounds of ten", 0.15, _promise_rounds, needs="pcs"),
        Part("drawn clusters against Pacemaker's scheduler", 0.05, _clusters, needs="pcs"),
        Part("rounds of 20,000 hostile inputs", 0.05, _hostile_input),
        Part("checks of the specification", 0.02, lambda _: (("spec",), 1), needs="spin", most=1),
        Part(
            "other distributions",
            0.08,
            _distributions,
            needs="debootstrap",
            most=3,
            patience=1_800.0,
        ),
    ]


def play(part: Part, seed: int, seconds_left: float) -> None:
    """Carry out the part's next batch. One that the end of the time cuts off is not counted."""
    words, size = part.batch(seed + part.done)
    command, began = shlex.join(["make", *words]), time.monotonic()
    print(f"{seconds_left / 60:.0f} min left: {command}", flush=True)
    status, output = _carried_out(words, min(seconds_left, part.patience))
    part.seconds += time.monotonic() - began
    lines = output.splitlines()
    found = [line for line in lines if FINDING.search(line)]
    if status is None and seconds_left > part.patience:
        found.append(f"it did not end within {part.patience:.0f} s")
    if status is not None or found:
        part.done += size
    else:
        print(f"  cut off after {seconds_left:.0f} s: the time is over", flush=True)
    if status or found:
        part.failed.append("\n    ".join([command, *(found or lines[-6:])]))
        print(f"  FAILED: {part.failed[-1]}", flush=True)


def _carried_out(words: Sequence[str], seconds: float) -> tuple[int | None, str]:
    """The status and the output of `make`; None where it had to be ended after so long."""
    process = subprocess.Popen(
        ["make", "--no-print-directory", *words],
        cwd=ROOT,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        start_new_session=True,
    )
    try:
        output, _ = process.communicate(timeout=seconds)
    except BaseException as error:
        os.killpg(process.pid, signal.SIGTERM)
        output, _ = process.communicate()
        if not isinstance(error, subprocess.TimeoutExpired):
            raise
        return None, output
    return process.returncode, output


def main() -> int:
    """Runs the command line and returns its exit status."""
    parser = argparse.ArgumentParser(prog="make soak", description=(__doc__ or "").splitlines()[0])
    parser.add_argument("--minutes", type=float, default=60.0, help="for all parts together")
    today = int(time.time() // 86_400) * 1_000_000
    parser.add_argument("--seed", type=int, default=today, help="the first one; others each day")
    parser.add_argument("--only", default="", help="parts whose name has this in it")
    arguments = parser.parse_args()
    chosen = [part for part in parts() if arguments.only in part.name]
    if not chosen:
        parser.error(f"--only matches none of: {', '.join(part.name for part in parts())}")
    can_run = [p for p in chosen if not p.needs or (os.geteuid() == 0 and shutil.which(p.needs))]
    end = time.monotonic() + 60 * arguments.minutes
    with contextlib.suppress(KeyboardInterrupt):  # what was found so far is still told
        while (left := end - time.monotonic()) > 0 and (
            going := [p for p in can_run if len(p.failed) < ENOUGH_FAILURES and p.done < p.most]
        ):
            play(min(going, key=lambda part: part.seconds / part.share), arguments.seed, left)
    print(f"\nfrom seed {arguments.seed}:")
    for part in chosen:
        if part.done:
            verdict = f"{len(part.failed)} FAILED" if part.failed else "nothing found"
            print(f"  {part.name}: {part.done} in {part.seconds / 60:.0f} min, {verdict}")
        else:
            why = "no time was left" if part in can_run else f"needs root and {part.needs}"
            print(f"  {part.name}: not run, {why}")
    again = [failure for part in can_run for failure in part.failed]
    print(
        "\n".join(["", "See them again:", *(f"  {failure}" for failure in again)] if again else [])
    )
    return 1 if again or not any(part.done for part in chosen) else 0


if __name__ == "__main__":
    sys.exit(main())
