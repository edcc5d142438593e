"""The agent runs on every supported Python version."""

from __future__ import annotations

import json
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.agent.fake_node import PUBLIC_IP, ROOT, SOURCE_DIRS, FakeNode, wait_until
from tests.support.prerequisites import require_python

pytestmark = pytest.mark.slow

OLDEST_VERSION, NEWEST_VERSION = "3.9", "3.15"
OTHER_VERSIONS = [
    pytest.param(version, marks=pytest.mark.nightly)
    for version in ("3.10", "3.11", "3.12", "3.13", "3.14")
]


@pytest.fixture(params=[OLDEST_VERSION, *OTHER_VERSIONS, NEWEST_VERSION])
def python(request: pytest.FixtureRequest) -> str:
    """Return the path of an interpreter for each version, from pyenv or PATH."""
    return require_python(request.param)


def test_daemon_claims_the_ip_and_its_commands_run(node: FakeNode, python: str) -> None:
    node.python = python
    node.extra_environment["PYTHONWARNINGS"] = "error::DeprecationWarning"
    node.start()
    node.run_service_on("n1")
    node.wait_for_report(lambda report: report.public_ips == (PUBLIC_IP,), "the IP arrives")
    wait_until(lambda: node.run_command("status").returncode == 0, "the status has no problem")
    doctor = node.run_command("doctor", "--json")
    assert json.loads(doctor.stdout), doctor.stderr
    assert "Traceback" not in node.log()


def test_all_modules_compile_without_warnings(tmp_path: Path, python: str) -> None:
    for part in SOURCE_DIRS:
        shutil.copytree(ROOT / part, tmp_path / part, ignore=shutil.ignore_patterns("__pycache__"))
    command = [python, "-W", "error", "-m", "compileall", "-q", str(tmp_path)]
    result = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    assert (result.returncode, result.stdout, result.stderr) == (0, "", "")
