"""The resource agent returns OCF exit codes, and the daemon imports only what it needs."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.agent.fake_node import RESOURCE_AGENT, ROOT, SOURCE_DIRS


@pytest.mark.parametrize(
    ("action", "environment", "status"),
    [
        ("validate-all", {}, 0),
        ("validate-all", {"OCF_RESKEY_socket": "relative"}, 6),
        ("validate-all", {"OCF_RESOURCE_INSTANCE": 'a"b'}, 6),
        ("promote", {}, 3),
        ("monitor", {"OCF_RESOURCE_INSTANCE": "clone:1"}, 7),
        ("stop", {}, 0),
    ],
)
def test_action_returns_ocf_exit_code_without_the_daemon(
    tmp_path: Path, action: str, environment: dict[str, str], status: int
) -> None:
    defaults = {"OCF_RESOURCE_INSTANCE": "eip", "OCF_RESKEY_socket": str(tmp_path / "run/x.sock")}
    result = subprocess.run(
        [RESOURCE_AGENT, action],
        env=defaults | {"HA_RSCTMP": str(tmp_path)} | environment,
        capture_output=True,
        check=False,
        timeout=20,
    )
    assert result.returncode == status


def test_agent_imports_no_third_party_modules_large_modules_or_tools() -> None:
    code = (
        "import sys, eip_agent.__main__\n"
        "unwanted = 'botocore', 'boto3', 'urllib3', 'asyncio', 'pathlib', 'eip_agent.tools'\n"
        "print([name for name in unwanted if name in sys.modules])"
    )
    environment = {"PYTHONPATH": ":".join(str(ROOT / part) for part in SOURCE_DIRS)}
    result = subprocess.run(
        [sys.executable, "-c", code],
        env=environment,
        capture_output=True,
        text=True,
        check=True,
        timeout=20,
    )
    assert result.stdout.strip() == "[]"
