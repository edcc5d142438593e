"""Whether each distribution has what the .rpm asks for, by the names that it gives its packages."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from tests.e2e.packages.conftest import Built
from tests.e2e.packages.distributions import FORCE, PROVIDED, database


def tried(package: Path, known: Path) -> str:
    """What rpm misses for an installation there."""
    command = ["rpm", "--dbpath", known, *FORCE, "--install", "--test", package]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    return "" if done.returncode == 0 else done.stderr


@pytest.mark.parametrize("distribution", sorted(PROVIDED))
def test_it_can_be_installed(tmp_path: Path, built: Built, distribution: str) -> None:
    assert tried(built.rpm, database(tmp_path, distribution)) == ""


@pytest.mark.parametrize(
    ("distribution", "python"), [("RHEL 8", "python39"), ("SLES 15", "python311")]
)
def test_where_python3_is_too_old_a_newer_one_is_asked_for(
    tmp_path: Path, built: Built, distribution: str, python: str
) -> None:
    missed = tried(built.rpm, database(tmp_path, distribution, without=python))
    assert f"{python} or" in missed or f"or {python}" in missed
