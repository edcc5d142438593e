"""The rules of the folders that `lint-imports` cannot check."""

import re

import pytest

from tests import ROOT


@pytest.mark.parametrize("package", ["node_agent/src/eip_agent", "cli/src/eip_arbiter_cli"])
def test_top_level_has_at_most_twelve_parts(package):
    parts = [*(ROOT / package).glob("*.py"), *(ROOT / package).glob("*/__init__.py")]
    assert 0 < len(parts) <= 12


def test_no_file_imports_a_test_file():
    statement = re.compile(r"^\s*(from|import) tests\b[\w., ]*\btest_", re.MULTILINE)
    paths = [*(ROOT / "tests").rglob("*.py"), *(ROOT / "tools").rglob("*.py")]
    assert [path for path in paths if statement.search(path.read_text())] == []
