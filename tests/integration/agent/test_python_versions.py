"""The agent under every Python that a node may have, each skipped by name where it is not here."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from pythons import interpreter
from support.agent.fake_node import PARTS, RESOURCE_AGENT, ROOT, FakeNode, wait_until

pytestmark = pytest.mark.long

OURS = f"{sys.version_info[0]}.{sys.version_info[1]}"
VERSIONS = ("3.9", "3.10", "3.11", "3.12", "3.13", "3.14")


@pytest.fixture(params=VERSIONS)
def python(request: pytest.FixtureRequest) -> str:
    """An interpreter of this version, of pyenv's or on the path."""
    if found := interpreter(request.param):
        return found
    if request.param == OURS:
        pytest.fail(f"Python {OURS} runs these tests, and was not found")
    # A skip also in CI, which installs only Debian's packages, and Debian has one version.
    # The run's summary names each that was left out.
    pytest.skip(f"Python {request.param} is missing: tested where the machine has it")


def test_an_agent_claims_answers_releases_and_ends(tmp_path: Path, python: str) -> None:
    node = FakeNode(tmp_path)
    node.python = python
    try:
        node.start()
        assert node.act("start").returncode == 0
        node.write_cluster(resource_state="Started")
        assert node.act("monitor").returncode == 0
        wait_until(lambda: not node.region.reports[-1].awaiting, "the claim is over")
        assert node.status()["publishing"] == "ok"
        command = [python, "-m", "eip_agent", "doctor", "--json", "--config", str(node.config)]
        done = subprocess.run(
            command,
            env=node.environment(),
            capture_output=True,
            text=True,
            check=False,
            timeout=60,
        )
        assert '"check": "Control plane"' in done.stdout, done.stderr
        assert node.act("stop").returncode == 0
        assert "Traceback" not in node.log()
        assert node.stop() == 0
    finally:
        node.close()


def test_all_modules_compile_without_a_warning(tmp_path: Path, python: str) -> None:
    for part in PARTS:
        shutil.copytree(ROOT / part, tmp_path / part)
    command = [python, "-W", "error", "-m", "compileall", "-q", str(tmp_path)]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")
    command = [python, "-W", "error", "-IS", str(RESOURCE_AGENT), "meta-data"]
    subprocess.run(command, capture_output=True, check=True, timeout=20)
