"""The agent runs on every supported Python version."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.agent.fake_node import RESOURCE_AGENT, ROOT, SOURCE_DIRS, FakeNode, wait_until
from tests.support.prerequisites import require_python

OLDEST_VERSION = "3.9"
NEWER_VERSIONS = [
    pytest.param(version, marks=pytest.mark.nightly)
    for version in ("3.10", "3.11", "3.12", "3.13", "3.14")
]


@pytest.fixture(params=[OLDEST_VERSION, *NEWER_VERSIONS])
def python(request: pytest.FixtureRequest) -> str:
    """Return the path of an interpreter for each version, from pyenv or PATH."""
    return require_python(request.param)


def test_agent_handles_start_monitor_stop_and_exits_cleanly(tmp_path: Path, python: str) -> None:
    node = FakeNode(tmp_path)
    node.python = python
    try:
        node.start()
        assert node.run_action("start").returncode == 0
        node.write_cluster(resource_state="Started")
        assert node.run_action("monitor").returncode == 0
        wait_until(lambda: not node.region.reports[-1].pending_claims, "the claim has completed")
        assert node.run_status_command()["publishing"] == "ok"
        command = [python, "-m", "eip_agent", "doctor", "--json", "--config", str(node.config)]
        result = subprocess.run(
            command,
            env=node.environment(),
            capture_output=True,
            text=True,
            check=False,
            timeout=60,
        )
        assert '"check": "Arbiter"' in result.stdout, result.stderr
        assert node.run_action("stop").returncode == 0
        assert "Traceback" not in node.log()
        assert node.stop() == 0
    finally:
        node.close()


def test_all_modules_compile_without_warnings(tmp_path: Path, python: str) -> None:
    for part in SOURCE_DIRS:
        shutil.copytree(ROOT / part, tmp_path / part, ignore=shutil.ignore_patterns("__pycache__"))
    command = [python, "-W", "error", "-m", "compileall", "-q", str(tmp_path)]
    result = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    assert (result.returncode, result.stdout, result.stderr) == (0, "", "")
    command = [python, "-W", "error", "-IS", str(RESOURCE_AGENT), "meta-data"]
    subprocess.run(command, capture_output=True, check=True, timeout=20)
