"""The doctor before Pacemaker's real tools, which read a CIB from a file and need no cluster."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest
from eip_agent.tools.doctor.findings import Finding
from eip_agent.tools.doctor.main import examine
from needs import needed

from support.agent.doctor_samples import SAMPLES
from support.agent.fake_commands import FakeCommands
from support.agent.offline_cluster import listed

_TOOLS = ("cibadmin", "crm_mon", "crm_simulate", "crm_resource", "crm_verify", "crm_attribute")
_ELSEWHERE = ("Agent", "Service", "Corosync", "Corosync token", "Metadata service")
"""What a test's machine says of itself."""


class Doctored:
    """One node's doctor, and the CIB that its tools read."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self._folder, self._monkeypatch = folder, monkeypatch
        for tool in _TOOLS:
            needed(tool, there=shutil.which(tool) is not None)
        (folder / "shadow").mkdir()
        monkeypatch.setenv("CIB_shadow_dir", str(folder / "shadow"))
        self.commands = FakeCommands(folder, monkeypatch)
        self.commands.install("crm_node", "exit 102")
        self.commands.install("corosync-quorumtool", f"cat {SAMPLES}/quorumtool.txt")
        self.fencer("fence")

    def finds(
        self, cib: str, node: str = "n2", resources: str = "eip", **settings: object
    ) -> list[Finding]:
        """All that the doctor on a node says of Pacemaker."""
        path = self._folder / "cib.xml"
        path.write_text(cib)
        self._monkeypatch.setenv("CIB_file", str(path))
        values = {
            "cluster_id": "web",
            "bus": "bus",
            "table": "table",
            "region": "eu-central-1",
            "node_name": node,
            "resources": resources,
            "metadata_endpoint": "http://127.0.0.1:1",
            "endpoint_url": "http://127.0.0.1:1",
            **settings,
        }
        lines = [f"{name} = {value}" for name, value in values.items()]
        config = self._folder / "agent.conf"
        config.write_text("[agent]\n" + "\n".join(lines) + "\n")
        return [f for f in examine(str(config), None) if f.check not in _ELSEWHERE]

    def fencer(self, devices: str) -> None:
        """The devices that this node's fencer has for each node."""
        self.commands.install("stonith_admin", f"cat <<'END'\n{listed(devices)}\nEND")


def lines(findings: list[Finding]) -> str:
    """The findings that ask for something, as a test may search them."""
    return "\n".join(
        f"{f.level}: {f.check}: {f.found} -> {f.todo}"
        for f in findings
        if f.level in ("warning", "failure")
    )
