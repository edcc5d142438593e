"""Run the tests that CI leaves out, and then search for rare failures with new seeds.

The summary lists the commands that reproduce each failure. As in CI, a test fails if one of its
prerequisites is missing. To install them all, run: .ci/run make soak
"""

from __future__ import annotations

import argparse
import json
import os
import re
import secrets
import shlex
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from string import Template

from tests.cluster.harness.plans import FULL_CYCLE
from tools.interpreters import find_interpreter
from tools.source_tree import ROOT

RUN = f"{os.path.relpath(sys.executable, ROOT)} -m"
PYTEST = f"{RUN} pytest"
PARALLEL = "-n 4"
RANDOM_CHORES = "-k test_chores_cost_no_more tests/cluster/test_chores.py"
PACEMAKER_ARCHIVE = os.environ.get(
    "PACEMAKER_ARCHIVE",
    "https://github.com/ClusterLabs/pacemaker/archive/refs/tags/Pacemaker-2.1.7.tar.gz",
)
# Unlike Debian's builds, this one calls the roles Master and Slave, and has a default stickiness.
ON_OTHER_BUILD = (
    f"{RUN} tools.lab.pacemaker_build {shlex.quote(PACEMAKER_ARCHIVE)} --sh bash"
    " --configure='--enable-compat-2.0 --with-resource-stickiness-default=1' --"
)

# The test paths come last in each pytest command, so that `run_command` can replace them.
FIXED_PARTS = {
    "tests": [f"{PYTEST} {PARALLEL} -m nightly --ignore=tests/cluster tests/"],
    "cluster": [
        f"{PYTEST} {PARALLEL} --shard $SHARD -m 'nightly and not needs_idle_machine' tests/cluster",
        f"{PYTEST} --shard $SHARD -m 'nightly and needs_idle_machine' tests/cluster",
    ],
    "upstream": [
        (
            f"{ON_OTHER_BUILD} {PYTEST} {PARALLEL} -m 'not nightly'"
            # That test needs a loop of the scheduler, which this release does not have.
            " -k 'not if_no_ban_comes_to_rest'"
            " tests/cluster tests/pacemaker tests/generated_clusters"
        ),
        f"{ON_OTHER_BUILD} {PYTEST} {PARALLEL} {RANDOM_CHORES}",
    ],
    "distros": [f"{RUN} tools.lab.distributions"],
}
# A batch of `sim`, `generated` or `faults` also fails if one of its checks was never evaluated.
RANDOM_PARTS = {
    "sim": [f"{RUN} tests.simulation --seeds 500 --first $SEED"],
    "generated": [f"{RUN} tests.generated_clusters --seeds 200 --first $SEED"],
    "faults": [
        f"CLUSTER_FIRST_SEED=$SEED CLUSTER_SEEDS={FULL_CYCLE} {PYTEST} tests/cluster/test_random.py"
    ],
    "chores": [f"CHORES_SEED=$SEED CHORES_COUNT=60 {PYTEST} -n 3 {RANDOM_CHORES}"],
    "hostile": [
        f"{RUN} tests.support.agent.hostile --inputs 20000 --seed $SEED --python $AGENT_PYTHON",
        f"{PYTEST} --hypothesis-profile=soak --hypothesis-seed=$SEED tests/unit",
    ],
}


def run_command(command: str) -> list[str]:
    """Run a shell command. If it fails, return it, followed by a command for each failed test."""
    print(f"\nRunning: {command}", flush=True)
    with tempfile.TemporaryDirectory() as cache:
        options = f" -o cache_dir={cache}" if PYTEST in command else ""
        environment = {**os.environ, "CI": "true"}
        if subprocess.call(["sh", "-c", command + options], cwd=ROOT, env=environment) == 0:
            return []
        last_failed = Path(cache, "v/cache/lastfailed")
        tests = json.loads(last_failed.read_text()) if last_failed.exists() else {}
    without_paths = re.sub(r" --shard \S+", "", command.partition(" tests/")[0])
    return [command, *(f"  {without_paths} {shlex.quote(test)}" for test in tests)]


def run_random_part(templates: list[str], seconds: float) -> list[str]:
    """Run batches with new seeds until one fails or the time is up, and return the failures."""
    deadline = time.monotonic() + seconds
    pythons = [path for minor in range(9, 16) if (path := find_interpreter(f"3.{minor}"))]
    while True:
        values = {"SEED": secrets.randbelow(10**9), "AGENT_PYTHON": secrets.choice(pythons)}
        commands = [Template(template).substitute(values) for template in templates]
        failures = [line for command in commands for line in run_command(command)]
        if failures or time.monotonic() >= deadline:
            return failures


def main() -> int:
    """Run the selected parts, and return the exit status."""
    parts = [*FIXED_PARTS, *RANDOM_PARTS]
    parser = argparse.ArgumentParser(
        prog="python -m tools.soak",
        description=__doc__,
        formatter_class=argparse.ArgumentDefaultsHelpFormatter,
    )
    parser.add_argument(
        "--minutes",
        type=float,
        default=60.0,
        help="the time that the random parts share; each finishes at least one batch",
    )
    parser.add_argument("--only", choices=parts, help="run only this part")
    parser.add_argument(
        "--shard", default="1/1", metavar="K/N", help="run the Kth of N shares of the part cluster"
    )
    arguments = parser.parse_args()
    seconds = 60 * arguments.minutes / (1 if arguments.only else len(RANDOM_PARTS))
    failures: list[str] = []
    try:
        for part in [arguments.only] if arguments.only else parts:
            if part in FIXED_PARTS:
                for command in FIXED_PARTS[part]:
                    failures += run_command(command.replace("$SHARD", shlex.quote(arguments.shard)))
            else:
                failures += run_random_part(RANDOM_PARTS[part], seconds)
    finally:  # Print the failures after Ctrl-C too.
        if failures:
            print("\nTo reproduce the failures, run:", *failures, sep="\n  ")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
