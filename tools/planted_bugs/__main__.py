"""Plant each bug in a temporary copy of the project, and check that its test catches it.

The exit status is 0 only if every test passes without its bug, and fails an assertion with it.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from tools.planted_bugs.bugs import BUGS, Bug
from tools.planted_bugs.runner import Outcome, run_tests, run_with_bug
from tools.source_tree import ROOT, copy_project

LABELS = {Outcome.ASSERTION_FAILED: "caught", Outcome.PASSED: "MISSED", Outcome.ERROR: "ERROR"}


def main() -> int:
    """Parse the command line and return the exit status."""
    parser = argparse.ArgumentParser(prog="python -m tools.planted_bugs", description=__doc__)
    parser.add_argument("ids", nargs="*", metavar="ID", help="plant only these bugs, such as S3")
    parser.add_argument("--jobs", type=int, default=4, help="bugs at a time (default: %(default)s)")
    parser.add_argument("--verbose", action="store_true", help="also print how each test failed")
    arguments = parser.parse_args()
    if unknown := set(arguments.ids) - {bug.id for bug in BUGS}:
        parser.error(f"unknown bugs: {', '.join(sorted(unknown))}")
    bugs = [bug for bug in BUGS if bug.id in arguments.ids or not arguments.ids]
    try:
        for bug in bugs:
            bug.apply(ROOT)
    except (ValueError, OSError) as error:
        print(error, file=sys.stderr)
        return 1
    with tempfile.TemporaryDirectory(prefix="planted-bugs-") as folder:
        root = copy_project(Path(folder) / "project")
        return check_bugs(root, bugs, arguments.jobs, verbose=arguments.verbose)


def check_bugs(root: Path, bugs: list[Bug], jobs: int, *, verbose: bool) -> int:
    """Run the tests without the bugs and then with each bug; return the exit status."""
    baseline = run_tests(root, sorted({bug.test for bug in bugs}))
    if baseline.outcome is not Outcome.PASSED:
        print(f"{baseline.output}\nThe tests must pass before any bug is planted.")
        return 1
    print("The tests pass without the bugs.", flush=True)
    caught = 0
    with ThreadPoolExecutor(jobs) as pool:
        for bug, run in zip(bugs, pool.map(partial(run_with_bug, root), bugs), strict=True):
            caught += run.outcome is Outcome.ASSERTION_FAILED
            print(f"{LABELS[run.outcome]:6} {bug.id} {bug.name}\n          {bug.test}", flush=True)
            if verbose or run.outcome is Outcome.ERROR:
                print(run.output, flush=True)
    print(f"{caught} of {len(bugs)} bugs were caught by an assertion.")
    return int(caught < len(bugs))


if __name__ == "__main__":
    sys.exit(main())
