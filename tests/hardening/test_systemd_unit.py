"""The systemd unit is valid and restrictive, and the agent runs under its restrictions."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from eip_agent.rules.report import STEADY_SECONDS

from tests.support.agent.fake_node import ROOT, FakeNode
from tests.support.prerequisites import require

UNIT = ROOT / "node_agent/systemd/eip-agent.service"


def test_unit_passes_systemd_analyze_verify(tmp_path: Path) -> None:
    require("systemd-analyze", available=shutil.which("systemd-analyze") is not None)
    text = UNIT.read_text()
    unit = tmp_path / "eip-agent.service"
    # systemd-analyze checks that the executable exists, but the package is not installed here.
    unit.write_text(text.replace("/usr/bin/eip-agent ", "/usr/bin/env "))
    result = subprocess.run(
        ["systemd-analyze", "verify", "--man=no", str(unit)],
        capture_output=True,
        text=True,
        check=False,
        timeout=30,
    )
    assert (result.returncode, result.stderr) == (0, "")


def test_watchdog_allows_twice_the_longest_time_between_two_pings() -> None:
    """The agent pings at least once per report interval, and systemd advises half of the limit."""
    (limit,) = re.findall(r"^WatchdogSec=(\d+)s$", UNIT.read_text(), re.MULTILINE)
    assert int(limit) >= 2 * STEADY_SECONDS


def test_unit_exposure_is_at_most_1_2_and_each_exception_is_explained() -> None:
    require("systemd-analyze", available=shutil.which("systemd-analyze") is not None)
    result = subprocess.run(
        ["systemd-analyze", "security", "--offline=true", "--no-pager", UNIT],
        env={"PATH": os.defpath, "LANG": "C.UTF-8"},
        capture_output=True,
        text=True,
        check=False,
        timeout=30,
    )
    level = re.search(r"exposure level for eip-agent\.service: ([0-9.]+)", result.stdout)
    assert level is not None, result.stdout + result.stderr
    assert float(level[1]) <= 1.2
    comments = "".join(line for line in UNIT.read_text().splitlines() if line.startswith("#"))
    relaxed_settings = re.findall(r"^✗ (\w+)=", result.stdout, re.MULTILINE)
    assert relaxed_settings
    assert [name for name in relaxed_settings if name not in comments] == []


def test_agent_runs_without_writable_executable_memory(node: FakeNode) -> None:
    """Emulate MemoryDenyWriteExecute with prctl(PR_SET_MDWE), which requires Linux 6.3."""
    wrapper = node.folder / "python"
    deny_code = "import ctypes, os, sys; r = ctypes.CDLL(None).prctl(65, 1, 0, 0, 0)"
    exec_code = (
        f"os.execv({sys.executable!r}, ['python', *sys.argv[1:]]) if r == 0 else sys.exit(77)"
    )
    wrapper.write_text(f'#!/bin/sh\nexec /usr/bin/python3 -c "{deny_code}; {exec_code}" "$@"\n')
    wrapper.chmod(0o755)
    probe = subprocess.run([wrapper, "-c", "import ctypes"], check=False, timeout=20)
    require("a kernel with PR_SET_MDWE", available=probe.returncode == 0)
    node.python = str(wrapper)
    node.start()
    assert "Traceback" not in node.log()
