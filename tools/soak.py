"""Run the randomized tests with new seeds for a given time.

The suites take turns, one batch at a time, according to their shares of the time. The summary lists
the command that reproduces each failure. The exit status is 1 if a batch failed or none completed.
"""

from __future__ import annotations

import argparse
import contextlib
import math
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass, field

from tools.interpreters import find_interpreter
from tools.source_tree import ROOT

PYTHON = os.path.relpath(sys.executable, ROOT)
VIOLATION = re.compile(r"^[Ss]eed \d+: |VIOLA|^FAILED |^The scenario failed")
"""Matches a violation in a batch's output. A batch that is stopped early has no exit status."""
MAX_FAILURES = 5
"""A suite stops after this many failed batches."""
BATCH_TIMEOUT_SECONDS = 1_800.0
MERGE_BATCHES = (
    "group group-overlay",
    "web",
    "overlay chain two-ips",
    "promotable paf",
    "ip-with-service service-with-ip ip-group ip-last ip-last-overlay",
    "preference preference-overlay noncritical",
    "cloned cloned-overlay after-grouped-ip chain-overlay on-fail-standby",
    "nfs nfs-overlay nfs-ungrouped nfs-ungrouped-overlay",
    "three-ignore three-stop",
)
"""The variants of the lab's merge suite that run in each batch."""


@dataclass
class Suite:
    """One kind of randomized test, and its progress.

    Attributes:
        name: The value of `--only` that selects the suite. Related suites share a name.
        description: What one batch does.
        share: The suite's relative share of the time.
        build_command: Returns the shell command for the batch that starts at a seed.
        seeds_per_batch: How many consecutive seeds one batch uses.
        program: A program that must be installed and run as root, or "".
        max_batches: The number of batches after which the suite would only repeat itself.
        timeout_seconds: The time after which a batch counts as hanging.
        batches: The number of completed batches.
        seconds: The time used so far.
        failures: The command and the relevant output of each failed batch.
    """

    name: str
    description: str
    share: float
    build_command: Callable[[int], str]
    seeds_per_batch: int = 1
    program: str = ""
    max_batches: float = math.inf
    timeout_seconds: float = BATCH_TIMEOUT_SECONDS
    batches: int = 0
    seconds: float = 0.0
    failures: list[str] = field(default_factory=list)

    @property
    def can_run(self) -> bool:
        """Whether this machine meets the suite's prerequisites."""
        return not self.program or (os.geteuid() == 0 and shutil.which(self.program) is not None)

    @property
    def is_finished(self) -> bool:
        """Whether more batches would be of no use."""
        return len(self.failures) >= MAX_FAILURES or self.batches >= self.max_batches


def build_suites() -> list[Suite]:
    """Return all suites."""
    pythons = [path for minor in range(9, 15) if (path := find_interpreter(f"3.{minor}"))]
    fault_modes, releases = ("", "--overlay"), ("trixie", "sid", "bookworm")
    services = ("postgres", "web", "overlay")
    move_variants = ("paf", "web", "three converted")
    run = f"{PYTHON} -m"
    return [
        Suite(
            "sim",
            "50 simulated runs",
            30,
            lambda seed: f"{run} tests.simulation --seeds 50 --first {seed} --no-shrink",
            seeds_per_batch=50,
        ),
        Suite(
            "cluster",
            "10 random faults on real clusters",
            25,
            lambda seed: (
                f"{run} tools.lab.random_faults --runs 10 --seed {seed} {fault_modes[seed % 2]}"
            ),
            program="pcs",
        ),
        Suite(
            "cluster",
            "50 random configurations for the agent's doctor",
            5,
            lambda seed: (
                f"CIB_FIRST_SEED={seed} CIB_SEEDS=50 {run} pytest -q "
                "tests/e2e/pacemaker/doctor/test_random_cibs.py"
            ),
            seeds_per_batch=50,
            program="pcs",
        ),
        Suite(
            "production",
            "10 random faults on production clusters",
            10,
            lambda seed: (
                f"{run} tools.lab.random_faults --runs 10 --seed {seed} "
                f"--production {services[seed % 3]}"
            ),
            program="fence_aws",
        ),
        Suite(
            "hostile",
            "20,000 hostile inputs for the agent",
            5,
            lambda seed: (
                f"{run} tests.support.agent.hostile --inputs 20000 --seed {seed} "
                f"--python {pythons[seed % len(pythons)]}"
            ),
        ),
        Suite(
            "hostile",
            "the unit tests with more random inputs",
            5,
            lambda seed: (
                f"{run} pytest -q tests/unit --hypothesis-profile=soak --hypothesis-seed={seed}"
            ),
        ),
        Suite(
            "distros",
            "a failover on one Debian release",
            8,
            lambda seed: f"{run} tools.lab.distributions --releases {releases[seed % 3]}",
            program="debootstrap",
            max_batches=len(releases),
        ),
        Suite(
            "production",
            "join, setup, failovers and leave on existing clusters",
            10,
            lambda _: f"{run} tools.lab run onboarding",
            program="fence_aws",
            timeout_seconds=2 * BATCH_TIMEOUT_SECONDS,
        ),
        # These batches take up to an hour, so all other suites get their first turn earlier.
        Suite(
            "production",
            "all scenarios on one production cluster and its control",
            25,
            lambda seed: (
                f"{run} tools.lab run production "
                f"--variants {services[seed % 3]} {services[seed % 3]}-control"
            ),
            program="fence_aws",
            timeout_seconds=2 * BATCH_TIMEOUT_SECONDS,
        ),
        Suite(
            "production",
            "faults during switchovers on one kind of cluster",
            15,
            lambda seed: f"{run} tools.lab run switchover --variants {move_variants[seed % 3]}",
            program="fence_aws",
            timeout_seconds=2 * BATCH_TIMEOUT_SECONDS,
        ),
        Suite(
            "production",
            "merges of partitions on some kinds of clusters",
            40,
            lambda seed: (
                f"{run} tools.lab run merge --variants {MERGE_BATCHES[seed % len(MERGE_BATCHES)]}"
            ),
            program="fence_aws",
            timeout_seconds=3 * BATCH_TIMEOUT_SECONDS,
        ),
    ]


def run_batch(suite: Suite, first_seed: int, seconds_left: float) -> None:
    """Run the suite's next batch, and record the result in the suite."""
    command = suite.build_command(first_seed + suite.batches * suite.seeds_per_batch)
    print(f"{seconds_left / 60:.0f} min left: {command}", flush=True)
    started_at = time.monotonic()
    status, output = _run_command(command, min(seconds_left, suite.timeout_seconds))
    suite.seconds += time.monotonic() - started_at
    lines = output.splitlines()
    problems = [line for line in lines if VIOLATION.search(line)]
    if status is None and seconds_left > suite.timeout_seconds:
        problems.append(f"The batch did not finish within {suite.timeout_seconds:.0f} s.")
    if status is None and not problems:
        print("  The time ran out, so this batch is not counted.", flush=True)
        return
    suite.batches += 1
    if status or problems:
        suite.failures.append("\n    ".join([command, *(problems or lines[-6:])]))
        print(f"  FAILED: {suite.failures[-1]}", flush=True)


def _run_command(command: str, timeout_seconds: float) -> tuple[int | None, str]:
    """Return a shell command's exit status and output. The status is None after a timeout."""
    process = subprocess.Popen(
        ["sh", "-c", command],
        cwd=ROOT,
        env={**os.environ, "PYTHONUNBUFFERED": "1"},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        start_new_session=True,
    )
    try:
        output, _ = process.communicate(timeout=timeout_seconds)
    except BaseException as error:
        os.killpg(process.pid, signal.SIGTERM)
        output, _ = process.communicate()
        if not isinstance(error, subprocess.TimeoutExpired):
            raise
        return None, output
    return process.returncode, output


def _summarize(suite: Suite) -> str:
    if not suite.can_run:
        return f"not run, because it needs root and {suite.program}"
    if not suite.batches:
        return "no batch finished in time"
    return f"{len(suite.failures)} of {suite.batches} batches failed"


def main() -> int:
    """Parse the command line and return the exit status."""
    suites = build_suites()
    daily_seed = int(time.time() // 86_400) * 1_000_000
    parser = argparse.ArgumentParser(prog="python -m tools.soak", description=__doc__)
    parser.add_argument("--minutes", type=float, default=60.0, help="total time (default: 60)")
    parser.add_argument("--seed", type=int, default=daily_seed, help="default: changes daily")
    parser.add_argument("--only", choices=sorted({suite.name for suite in suites}))
    arguments = parser.parse_args()
    selected = [suite for suite in suites if arguments.only in (None, suite.name)]
    deadline = time.monotonic() + 60 * arguments.minutes
    with contextlib.suppress(KeyboardInterrupt):  # Print the summary after Ctrl-C too.
        while (seconds_left := deadline - time.monotonic()) > 0:
            active = [suite for suite in selected if suite.can_run and not suite.is_finished]
            if not active:
                break
            furthest_behind = min(active, key=lambda suite: suite.seconds / suite.share)
            run_batch(furthest_behind, arguments.seed, seconds_left)
    print(f"\nResults, starting at seed {arguments.seed}:")
    for suite in selected:
        print(f"  {suite.name} ({suite.description}): {_summarize(suite)}")
    failures = [failure for suite in selected for failure in suite.failures]
    if failures:
        print("\nTo reproduce the failures, run:", *failures, sep="\n  ")
    return 1 if failures or not any(suite.batches for suite in selected) else 0


if __name__ == "__main__":
    sys.exit(main())
