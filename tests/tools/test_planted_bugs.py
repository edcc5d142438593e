"""The table of planted bugs fits the code, and the runner counts only failed assertions."""

from __future__ import annotations

import ast
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from tools.planted_bugs.__main__ import check_bugs
from tools.planted_bugs.bugs import BUGS, Bug
from tools.planted_bugs.runner import Outcome, run_with_bug
from tools.source_tree import ROOT, build_isolated_environment

EXAMPLE = Bug("X1", "The limit is wrong", "limits.py", "10", "11", "test_limits.py::test_limit")


@pytest.mark.parametrize("bug", BUGS, ids=lambda bug: bug.id)
def test_original_expression_occurs_once_and_the_faulty_source_is_valid(bug: Bug) -> None:
    ast.parse(bug.apply(ROOT))


def test_every_named_test_exists_and_is_part_of_make_test() -> None:
    tests = {bug.test for bug in BUGS}
    files = sorted({test.partition("::")[0] for test in tests})
    fast_folders = ("tests/unit/", "tests/integration/", "tests/simulation/")
    assert [file for file in files if not file.startswith(fast_folders)] == []
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "--collect-only", "-q", *files],
        cwd=ROOT,
        env=build_isolated_environment(),
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert tests - set(done.stdout.splitlines()) == set()


def write_example_project(root: Path, test_body: str) -> None:
    (root / "limits.py").write_text("LIMIT = 10\n")
    imports = "import time\nimport pytest\nfrom limits import LIMIT\n"
    (root / "test_limits.py").write_text(f"{imports}def test_limit():\n    {test_body}\n")


@pytest.mark.parametrize(
    ("test_body", "expected"),
    [
        ("assert LIMIT == 10", Outcome.ASSERTION_FAILED),
        ("assert LIMIT > 0", Outcome.PASSED),
        ("assert 1 / (LIMIT - 11)", Outcome.ERROR),
        ("pytest.skip()", Outcome.ERROR),
        ("time.sleep(60)\ntest_limit = pytest.mark.timeout(0.1)(test_limit)", Outcome.ERROR),
    ],
    ids=["assertion", "pass", "crash", "skip", "timeout"],
)
def test_only_a_failed_assertion_catches_a_bug(
    tmp_path: Path, test_body: str, expected: Outcome
) -> None:
    write_example_project(tmp_path, test_body)
    assert run_with_bug(tmp_path, EXAMPLE).outcome is expected
    assert (tmp_path / "limits.py").read_text() == "LIMIT = 10\n"


def test_test_that_does_not_exist_catches_no_bug(tmp_path: Path) -> None:
    write_example_project(tmp_path, "assert LIMIT == 10")
    renamed = replace(EXAMPLE, test="test_limits.py::test_other")
    assert run_with_bug(tmp_path, renamed).outcome is Outcome.ERROR


@pytest.mark.parametrize(
    ("test_body", "status"),
    [("assert LIMIT == 10", 0), ("assert LIMIT > 0", 1), ("assert LIMIT == 0", 1)],
    ids=["caught", "missed", "fails without the bug"],
)
def test_command_succeeds_only_if_the_bug_makes_a_passing_test_fail(
    tmp_path: Path, test_body: str, status: int
) -> None:
    write_example_project(tmp_path, test_body)
    assert check_bugs(tmp_path, [EXAMPLE], jobs=1, verbose=False) == status
