"""Runs tests in temporary copies of the project, with and without a planted bug."""

from __future__ import annotations

import enum
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from xml.etree import ElementTree as ET

from tools.planted_bugs.bugs import Bug
from tools.source_tree import build_isolated_environment

# This limit is only a backstop: pytest stops each test after two minutes.
PYTEST_TIMEOUT_SECONDS = 900
_ASSERTION = re.compile(r"assert |AssertionError|Failed: DID NOT RAISE")


class Outcome(enum.Enum):
    """How a test run ended. `ERROR` is a crash, a timeout, a skip or a test that does not exist."""

    PASSED = enum.auto()
    ASSERTION_FAILED = enum.auto()
    ERROR = enum.auto()


@dataclass(frozen=True)
class PytestRun:
    """The result of one pytest process.

    Attributes:
        outcome: How the run ended.
        output: What pytest printed.
    """

    outcome: Outcome
    output: str


def run_tests(root: Path, tests: Iterable[str]) -> PytestRun:
    """Run tests in a copy of the project."""
    report = root / "junit.xml"
    report.unlink(missing_ok=True)
    environment = build_isolated_environment()
    # Later copies reuse the compiled files of the first run.
    environment.pop("PYTHONDONTWRITEBYTECODE", None)
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "--tb=short", f"--junitxml={report}", *tests],
        cwd=root,
        env=environment,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=PYTEST_TIMEOUT_SECONDS,
        check=False,
    )
    return PytestRun(_read_outcome(report), done.stdout)


def run_with_bug(root: Path, bug: Bug) -> PytestRun:
    """Plant a bug in a new copy of `root`, and run the bug's test there."""
    with tempfile.TemporaryDirectory(prefix="planted-bug-") as folder:
        copy = shutil.copytree(root, Path(folder) / "project", symlinks=True)
        (copy / bug.file).write_text(bug.apply(copy), encoding="utf-8")
        # Python would reuse the bytecode of a file with the same size and modification second.
        shutil.rmtree((copy / bug.file).with_name("__pycache__"), ignore_errors=True)
        return run_tests(copy, [bug.test])


def _read_outcome(report: Path) -> Outcome:
    cases = ET.parse(report).findall(".//testcase") if report.exists() else []  # noqa: S314
    problems = [each for case in cases for each in case]
    if not cases:
        return Outcome.ERROR
    if not problems:
        return Outcome.PASSED
    if all(p.tag == "failure" and _ASSERTION.match(p.get("message", "")) for p in problems):
        return Outcome.ASSERTION_FAILED
    return Outcome.ERROR
