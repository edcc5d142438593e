"""The resource agent passes the OCF validation tools."""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from tests.support.agent.fake_node import RESOURCE_AGENT, FakeNode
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
