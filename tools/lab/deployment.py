"""A complete local deployment: the stack in the AWS emulator, and a cluster that runs the agents.

`simulated_deployment` simulates Pacemaker and needs no root. It runs the real template, functions
and agent. `tools.lab.environment` starts a real Pacemaker instead.
"""

from __future__ import annotations

import contextlib
import os
import socket
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tools.lab.cluster.protocol import AwsBlockMode, ClusterError
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.connectivity import LAYOUTS
from tools.lab.emulator.faults import Fault, Mode
from tools.lab.emulator.world import World
from tools.lab.simulated import page
from tools.lab.simulated.cluster import SimulatedCluster
from tools.lab.simulated.node import LAUNCHER

ROOT = Path(__file__).parents[2]
CLUSTER_ID = "web"
OVERLAY_IP = "10.99.0.10"
_STATUS_ATTEMPTS, _STATUS_PAUSE_SECONDS = 10, 0.5
AGENT_PATH = os.pathsep.join(
    [str(ROOT / "node_agent" / "src"), str(ROOT / "layers" / "contract" / "python")]
)
PAGE = Path(page.__file__).resolve()


@dataclass(frozen=True)
class Deployment:
    """A running deployment with a simulated cluster.

    Attributes:
        aws: The AWS emulator.
        world: The cluster's instances and IPs in the emulator.
        cluster: The nodes.
        agent_log: Returns the log file of a node's agent.
        fetch_page: Requests a node's web page and returns the name of the node that responds.
    """

    aws: AwsEmulator
    world: World
    cluster: SimulatedCluster
    agent_log: Callable[[str], Path]
    fetch_page: Callable[[str], str | None]

    def probe_client(self) -> str | None:
        """Return the node that responds to a client of the Elastic IP, or None.

        The web page runs on every node, but it represents the followed resource. A node therefore
        counts as responding only while the simulated Pacemaker runs that resource there.
        """
        holder = self.world.holder()
        if holder is None or self.cluster.running_since(holder) is None:
            return None
        return self.fetch_page(holder)

    def running_on(self) -> list[str]:
        """Return the nodes on which the followed resource runs."""
        return [node for node in self.cluster.nodes if self.cluster.running_since(node) is not None]


def get_status(aws: AwsEmulator) -> dict[str, Any]:
    """Return the API's `status` response, and retry after a timeout or a DynamoDB error.

    Raises:
        ClusterError: All attempts failed.
        RuntimeError: The function crashed.
    """
    response: dict[str, Any] = {}
    for _ in range(_STATUS_ATTEMPTS):
        invocation = aws.invoke("Api", {"action": "status", "cluster": CLUSTER_ID})
        if invocation.error and invocation.error.get("errorType") == "Sandbox.Timedout":
            response = invocation.error  # A busy machine can cause this.
        else:
            response = invocation.result or {}
        if "addresses" in response:
            return response
        time.sleep(_STATUS_PAUSE_SECONDS)
    raise ClusterError(f"the status request failed: {response}")


def fail_over(aws: AwsEmulator, target: str) -> str:
    """Request a failover and wait for it. Return the error message, or an empty string."""
    request = {"action": "failover", "cluster": CLUSTER_ID, "target": target}
    while (response := aws.invoke("Api", request).result or {}).get("outcome") == "accepted":
        request["request_id"] = response["request"]
    return "" if response.get("outcome") == "moved" else str(response.get("message", response))


def build_agent_config(aws: AwsEmulator, node: str, **overrides: str) -> str:
    """Return an agent's configuration file, based on the stack's outputs."""
    settings = {
        "cluster_id": CLUSTER_ID,
        "bus": aws.outputs["BusName"],
        "table": aws.outputs["TableName"],
        "function_url": aws.outputs["FunctionUrl"],
        "endpoint_url": aws.endpoint_url,
        "node_name": node,
        **overrides,
    }
    return "[agent]\n" + "".join(f"{key} = {value}\n" for key, value in settings.items())


def make_aws_blocker(aws: AwsEmulator) -> Callable[[str, AwsBlockMode | None], None]:
    """Return a function that blocks a simulated node's AWS calls, or unblocks them for None.

    Simulated nodes have no network of their own, so the emulator refuses or ignores the calls.
    """
    faults: dict[str, Fault] = {}

    def set_aws_block(node: str, block_mode: AwsBlockMode | None) -> None:
        if node in faults:
            faults.pop(node).clear()
        if block_mode is not None:
            mode: Mode = "blackhole" if block_mode == "blackhole" else "refuse"
            faults[node] = aws.faults.set(mode, principal=node)

    return set_aws_block


@contextlib.contextmanager
def simulated_deployment(folder: Path, *, aws_port: int = 0) -> Iterator[Deployment]:
    """Start a deployment with a simulated two-node cluster on the loopback interface."""
    nodes = ["n1", "n2"]
    with AwsEmulator(ROOT / "template.yaml", work_dir=folder / "aws", port=aws_port) as aws:
        world = World(
            aws,
            folder / "metadata",
            cluster_id=CLUSTER_ID,
            node_names=nodes,
            resources=("eip",),
            layout=LAYOUTS["dual-stack"],
        )
        world.enable_fallback()
        pages = {node: find_free_port() for node in nodes}
        cluster = build_simulated_cluster(folder, aws, world, pages)
        with contextlib.ExitStack() as stack:
            stack.callback(cluster.tear_down)
            cluster.boot_all()
            yield Deployment(
                aws=aws,
                world=world,
                cluster=cluster,
                agent_log=lambda node: cluster.node(node).folder / "eip-agent.log",
                fetch_page=lambda node: page.fetch("127.0.0.1", pages[node]),
            )


def build_simulated_cluster(
    folder: Path,
    aws: AwsEmulator,
    world: World,
    pages: Mapping[str, int],
    *,
    token_ms: int = 1000,
    cluster_id: str = CLUSTER_ID,
    has_fallback: bool = True,
) -> SimulatedCluster:
    """Build a cluster whose nodes start the agent, a metadata service and a web page at boot.

    Args:
        folder: The parent of the nodes' folders.
        aws: The emulator that the agents report to.
        world: The nodes' instances and the floating IPs. The followed resources form one group.
        pages: The port of each node's web page.
        token_ms: Corosync's token timeout.
        cluster_id: The value of the tag `eip-arbiter:cluster`.
        has_fallback: True if the agents' fallback is on. The caller must add its permissions.
    """
    ports = {node: find_free_port() for node in pages}

    def boot(cluster: SimulatedCluster, name: str) -> None:
        node, metadata_port = cluster.node(name), ports[name]
        node.config.write_text(
            build_agent_config(
                aws,
                name,
                cluster_id=cluster_id,
                resources=" ".join(world.resources),
                run_dir=str(node.run_dir),
                state_dir=str(node.state_dir),
                fallback="on" if has_fallback else "off",
                metadata_endpoint=f"http://127.0.0.1:{metadata_port}",
            )
        )
        environment = {"PATH": os.environ["PATH"], "LANG": "C.UTF-8"}
        metadata = world.nodes[name].metadata_file
        imds = [sys.executable, "-m", "tools.lab.emulator.imds", "--metadata", str(metadata)]
        node.spawn(
            [*imds, "--bind", "127.0.0.1", "--port", str(metadata_port)],
            log="metadata.log",
            env={**environment, "PYTHONPATH": str(ROOT)},
        )
        node.spawn(
            [sys.executable, str(LAUNCHER), str(node.config)],
            log="eip-agent.log",
            env={**environment, "PYTHONPATH": AGENT_PATH},
        )
        node.spawn(
            [sys.executable, str(PAGE), name, "127.0.0.1", str(pages[name])],
            log="page.log",
            env=environment,
        )

    return SimulatedCluster(
        folder / "nodes",
        at_boot=boot,
        cut=make_aws_blocker(aws),
        resources=world.resources,
        token_ms=token_ms,
    )


def find_free_port() -> int:
    """Return an unused loopback TCP port for a server that sets SO_REUSEADDR.

    A closed connection leaves the port in TIME_WAIT, so for a minute the kernel gives it to no
    other caller.
    """
    with (
        socket.create_server(("127.0.0.1", 0)) as server,
        socket.create_connection(server.getsockname()),
    ):
        server.accept()[0].close()
        return int(server.getsockname()[1])
