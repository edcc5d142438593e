"""What `test_upgrade.py` shares with other tests."""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests import ROOT
from tests.cluster.harness import IP_RESOURCE
from tests.cluster.harness.cluster import Cluster
from tests.cluster.harness.scenario import Case
from tests.cluster.harness.terminal import Terminal, find_install_command
from tests.cluster.harness.variants import VARIANTS, find_missing_packages, start_cluster
from tests.deploy.releases import OLDEST_VERSION
from tests.docs.pages import read_blocks, split_commands
from tests.support.prerequisites import require
from tests.support.stack_updates import update_stack
from tools.lab.cluster.systemd_node import SystemdNode
from tools.lab.deployment import CLUSTER_ID

ALERTS = ("Problem Opened", "Address Moved")
"""The types of the events that cause an email, unless they only end an earlier alert."""


@pytest.fixture
def cluster(case: Case, previous: Path, outcomes: object) -> Iterator[Cluster]:  # noqa: ARG001 - for the hook
    """Start a cluster with a stock agent, next to a stack of the previous release."""
    missing = find_missing_packages(VARIANTS[case.variant])
    require(f"{', '.join(missing)}. Run: tools/install-packages.sh", available=not missing)
    with start_cluster(case, source=previous) as running_cluster:
        if read_version(previous) == OLDEST_VERSION:
            # That release's CLI neither pages through interfaces nor waits for a new bucket.
            running_cluster.aws.is_account_large = running_cluster.aws.s3.new_buckets_lag = False
        yield running_cluster


def run_cli(cluster: Cluster, source: Path, command: str) -> str:
    """Run a command with the CLI of the checkout `source`, and return its output."""
    paths = os.pathsep.join(str(source / path) for path in ("cli/src", "layers/contract/python"))
    terminal = Terminal(cluster.environment, cluster.log, cluster.client.network)
    return terminal.run_on_workstation(f"{command}\n", PYTHONPATH=paths)


def find_documented_command(heading: str, start: str) -> str:
    blocks = read_blocks("upgrade.md", heading)
    commands = [command for block in blocks for command in split_commands(block.text)]
    (command,) = (command for command in commands if command.startswith(start))
    return command


def deploy(cluster: Cluster, source: Path, **parameters: str) -> None:
    """Update the stack in place to the code of a checkout."""
    cluster.log(f"The stack is updated from {source}")
    aws = cluster.aws
    parameters["EnableOverlayIps"] = aws.stack.parameters["EnableOverlayIps"]
    update_stack(aws, parameters, source)
    assert source / "layers/core/python" in aws.functions.get("Arbitration").spec.layers


def read_version(checkout: Path) -> str:
    return re.findall(r"(?m)^version: (.*)", (checkout / "galaxy.yml").read_text())[0]


def install_agent(cluster: Cluster, node: str, command: str, version: str) -> None:
    """Run an install command on a node, and wait until the arbiter sees the agent's version."""
    Terminal(cluster.environment, cluster.log).run_on_node(node, command)
    # Without systemd, the installer neither enables nor restarts the agent.
    if not isinstance(cluster.machines.node(node), SystemdNode):
        cluster.run("systemctl enable eip-agent.service; pkill -x eip-agent || true", node)
        cluster.wait(lambda: not cluster.machines.node(node).pids("eip-agent"), "the agent exits")
        cluster.start_agent(node)
    cluster.wait(lambda: read_versions(cluster).get(node, "").startswith(version), "it reports")


def read_versions(cluster: Cluster) -> dict[str, str]:
    nodes = cluster.read_status().get("nodes", ())
    return {node["node"]: node.get("agent_version", "") for node in nodes}


@contextlib.contextmanager
def expect_no_gap_and_no_alert(cluster: Cluster, events: list[Any]) -> Iterator[None]:
    """Require that neither clients nor operators notice a block, and that the status stays ok."""
    cluster.run_reconciler()  # It may still have to send the news of an earlier failover.
    events.clear()
    with cluster.expect_no_gap():
        yield
        cluster.observe()
        cluster.run_reconciler()
        assert cluster.read_status()["state"] == "ok"
    assert [event for event in events if event["detail-type"] in ALERTS] == []


def fail_over(cluster: Cluster) -> None:
    """Let the active node fail, and bring it back as the standby node."""
    node = cluster.active
    if isinstance(cluster.machines.node(node), SystemdNode):  # Such a node cannot boot again.
        cluster.stop_corosync(node)
        cluster.wait_until_served(cluster.standby)
        cluster.machines.start(node)
    else:
        cluster.power_off(node)
        cluster.wait_until_served(cluster.standby)
        cluster.rejoin()
    cluster.wait_until_ready()
    assert cluster.standby == node


def set_up_previous_release(cluster: Cluster, previous: Path) -> None:
    nodes = " ".join(f"--node {node.instance_id}" for node in cluster.world.nodes.values())
    first_join = f"eip-arbiter join {CLUSTER_ID} --address 203.0.113.1 --resource {IP_RESOURCE}"
    install_old = find_install_command(run_cli(cluster, previous, f"{first_join} {nodes}"))
    for node in cluster.nodes:
        install_agent(cluster, node, install_old, read_version(previous))
    cluster.run_setup(cluster.active)
    cluster.wait_until_ready()


def find_upgrade_command(cluster: Cluster) -> str:
    """Run the documented `join`, and return the command that upgrades a node's agent."""
    join = find_documented_command("Install a new release", "eip-arbiter join")
    return find_install_command(run_cli(cluster, ROOT, join))


def roll_back_agents(cluster: Cluster, previous: Path) -> None:
    save = find_documented_command("Roll back", "eip-arbiter join")
    run_cli(cluster, previous, f"cd {previous}; {save}")
    cluster.machines.install("/usr/local/eip-agent.sh", previous / "eip-agent.sh")
    downgrade = find_documented_command("Roll back", "sudo sh")
    for node in cluster.nodes:
        install_agent(cluster, node, f"cd /usr/local; {downgrade}", read_version(previous))
