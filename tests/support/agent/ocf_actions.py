"""Helpers that run the resource agent's start action."""

from __future__ import annotations

import subprocess
from pathlib import Path

from tests.support.agent.fake_node import FakeNode, wait_until


def start_agent_and_resource(node: FakeNode) -> FakeNode:
    """Start the agent and the resource, and wait until the resource is reported as started."""
    node.start()
    assert node.run_action("start").returncode == 0
    node.write_cluster(resource_state="Started")
    wait_until(
        lambda: node.region.reports[-1].resources["eip"].state == "started", "it is reported"
    )
    return node


def start_in_background(node: FakeNode, timeout_ms: int = 20_000) -> subprocess.Popen[str]:
    """Run the start action without waiting for its result."""
    environment = node.ocf_environment() | {"OCF_RESKEY_CRM_meta_timeout": str(timeout_ms)}
    agent = Path(__file__).parents[3] / "node_agent/ocf/eip"
    return subprocess.Popen([agent, "start"], env=environment, stderr=subprocess.PIPE, text=True)
