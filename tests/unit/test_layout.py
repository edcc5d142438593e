"""A rule for imports that `lint-imports` cannot check."""

import re

from tests import ROOT


def test_no_file_imports_a_test_file():
    statement = re.compile(r"^\s*(from|import) tests\b[\w., ]*\btest_", re.MULTILINE)
    paths = [*(ROOT / "tests").rglob("*.py"), *(ROOT / "tools").rglob("*.py")]
    assert [path for path in paths if statement.search(path.read_text())] == []
