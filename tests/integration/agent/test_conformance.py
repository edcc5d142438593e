"""The agent conforms to OCF and systemd, and depends only on the standard library."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from tests.support.agent.fake_node import RESOURCE_AGENT, ROOT, SOURCE_DIRS, FakeNode
from tests.support.prerequisites import require

DTD = Path("/usr/share/resource-agents/ra-api-1.dtd")


def test_ocf_metadata_is_valid_against_the_dtd(tmp_path: Path) -> None:
    require("xmllint", available=shutil.which("xmllint") is not None)
    require("resource-agents", available=DTD.exists())
    text = subprocess.run([RESOURCE_AGENT, "meta-data"], capture_output=True, check=True).stdout
    (tmp_path / "ra-api-1.dtd").write_bytes(DTD.read_bytes())
    (tmp_path / "meta.xml").write_bytes(text)
    command = ["xmllint", "--noout", "--valid", "meta.xml"]
    subprocess.run(command, cwd=tmp_path, check=True, timeout=20)


def test_resource_agent_passes_ocf_tester(tmp_path: Path) -> None:
    require("ocf-tester", available=shutil.which("ocf-tester") is not None)
    require("root", available=os.getuid() == 0)
    node = FakeNode(tmp_path)
    # ocf-tester runs meta-data as the user "nobody", so the script must be world-readable.
    with tempfile.TemporaryDirectory() as directory:
        Path(directory).chmod(0o755)
        resource_agent = shutil.copy(RESOURCE_AGENT, directory)
        try:
            node.write_config(resources="t")
            node.region.resource = "t"
            node.start()
            result = subprocess.run(
                ["ocf-tester", "-n", "t", "-o", f"socket={node.socket}", resource_agent],
                env={"PATH": os.environ["PATH"], "HA_RSCTMP": str(tmp_path)},
                capture_output=True,
                text=True,
                check=False,
                timeout=60,
            )
        finally:
            node.close()
    assert result.returncode == 0, result.stdout + result.stderr
    assert "passed all tests" in result.stdout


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


def test_unit_passes_systemd_analyze_verify(tmp_path: Path) -> None:
    require("systemd-analyze", available=shutil.which("systemd-analyze") is not None)
    text = (ROOT / "node_agent/systemd/eip-agent.service").read_text()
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


def test_agent_imports_no_third_party_or_large_modules() -> None:
    code = (
        "import sys, eip_agent.__main__\n"
        "print([m for m in ('botocore', 'boto3', 'urllib3', 'asyncio', 'pathlib')"
        " if m in sys.modules])"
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
