"""Operations that several of the real cluster tests share."""

from __future__ import annotations

import json
import signal
from typing import Any

from tools.lab.cluster.real import RealCluster
from tools.lab.deployment import get_status
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.journal import Move, Reroute
from tools.lab.environment import Environment
from tools.lab.mailbox import run_cli_process
from tools.lab.solutions import EipArbiter

AGENT_CONFIG = "/etc/eip-agent/eip-agent.conf"
APP_STATE_FILE = "/run/resource-agents/Dummy-app.state"
"""The file that the Dummy resource `app` creates each time it starts."""


def run_cli_json(aws: AwsEmulator, *arguments: str) -> tuple[int, Any]:
    """Run `eip-arbiter --json`, and return its exit code and parsed output."""
    result = run_cli_process(aws, "--json", *arguments)
    assert result.stdout, result.stderr
    return result.returncode, json.loads(result.stdout)


def get_peer(node: str) -> str:
    """Return the other node of a two-node cluster."""
    return "n2" if node == "n1" else "n1"


def get_active_and_standby(cluster: RealCluster, resource: str = "eip") -> tuple[str, str]:
    """Return the only node that runs a resource, and the other node."""
    (active,) = cluster.started_on(resource)
    return active, get_peer(active)


def wait_until_running(cluster: RealCluster, resource: str, seconds: float = 200) -> None:
    """Wait until exactly one node runs a resource."""
    cluster.wait_until(
        lambda: len(cluster.started_on(resource)) == 1, f"{resource} runs on one node", seconds
    )


def wait_until_steady(env: Environment) -> tuple[str, str]:
    """Wait until the cluster serves `eip` without problems. Return the active and standby nodes."""

    def is_steady() -> bool:
        if not is_serving(env):
            return False
        # A restarted node is a cluster member before it reports that its Pacemaker is online.
        states = [node["pacemaker"] for node in get_status(env.aws)["nodes"]]
        return states == ["online", "online"] and EipArbiter().is_steady(env)

    env.cluster.wait_until(is_steady, "the cluster is steady", 120)
    active = str(env.world.holder())
    return active, get_peer(active)


def is_serving(env: Environment) -> bool:
    """Return True if `eip` runs on the node that has the Elastic IP, and on no other node."""
    return env.cluster.started_on("eip") == (env.world.holder(),)


def is_stopped_after_failed_start(cluster: RealCluster, resource_id: str, node: str) -> bool:
    """Return True if a resource failed to start on the node, and Pacemaker has since stopped it."""
    view = cluster.view(node)
    if view is None or (resource := view.resource(resource_id)) is None:
        return False
    failures = {(failure.operation, failure.node) for failure in view.failures}
    return (f"{resource_id}_start_0", node) in failures and node not in resource.running_on


def stop_agent(cluster: RealCluster, node: str) -> None:
    """Stop a node's agent with SIGTERM, as systemd does."""
    cluster.node(node).kill("eip-agent", signal.SIGTERM)
    assert not cluster.node(node).pids("eip-agent"), "the agent did not exit"


def read_cib(cluster: RealCluster, section: str, node: str = "n1") -> str:
    """Return a section of Pacemaker's configuration as XML."""
    return cluster.run(node, ["cibadmin", "--query", "--scope", section]).stdout


def list_ip_changes(env: Environment) -> list[Move | Reroute]:
    """Return every EC2 call so far that changed the target of an Elastic IP or a route."""
    entries: list[Move | Reroute] = [*env.aws.journal.moves(), *env.aws.journal.reroutes()]
    return [entry for entry in entries if entry.from_interface != entry.to_interface]


def get_app_start_id(cluster: RealCluster, node: str) -> tuple[int, int]:
    """Return a value that changes whenever the resource `app` restarts on a node."""
    status = cluster.node(node).path(APP_STATE_FILE).stat()
    return status.st_ino, status.st_mtime_ns
