"""A place where a story happens: the embedded AWS, the environment in it, and a cluster of agents.

`simulated_deployment` needs no root; `tools.lab.real_site` is the proof. Both run the same template, functions,
agent, resource agent and metadata service.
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

from tools.lab.cluster import page
from tools.lab.cluster.protocol import AwsBlockMode, Cluster, ClusterError
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.connectivity import LAYOUTS, Layout
from tools.lab.emulator.faults import Fault, Mode
from tools.lab.emulator.world import World
from tools.lab.simulated.cluster import SimulatedCluster

ROOT = Path(__file__).parents[2]
CLUSTER_ID = "web"
OVERLAY_IP = "10.99.0.10"
"""The overlay address of a cluster that has one."""
ARBITRATION_FUNCTIONS = ("Arbitration", "ArbitrationUrgent")
"""The functions that take reports in, by EventBridge and by the URL."""
START_TIMEOUT_SECONDS = 60
_STATUS_TRIES, _STATUS_PAUSE_SECONDS = 10, 0.5
AGENT_PATH = os.pathsep.join(
    [str(ROOT / "node_agent" / "src"), str(ROOT / "layers" / "contract" / "src")]
)
PAGE = Path(page.__file__).resolve()
RESOURCE_AGENT = ROOT / "node_agent" / "ocf" / "eip"


@dataclass(frozen=True)
class Deployment:
    """What a story works with.

    `mark(node)` is the resource agent's mark of a running resource, `monitor(node)` runs its
    monitor action there and gives the exit code, `page(node)` asks the node's web page who answers.
    `rest_seconds`: how long links must have been up before a fault is timed.
    """

    aws: AwsEmulator
    world: World
    cluster: Cluster
    mark: Callable[[str], Path]
    agent_log: Callable[[str], Path]
    monitor: Callable[[str], int]
    page: Callable[[str], str | None]
    rest_seconds: float

    def running_since(self, node: str) -> float | None:
        """When the resource was started there (`time.time()`), None where it does not run."""
        try:
            return self.mark(node).stat().st_mtime
        except OSError:
            return None

    def probe_client(self) -> str | None:
        """Who answers a client that calls the Elastic IP now; None while nobody does.

        The page is there on every node, as an nginx that is installed. It stands for a service that
        Pacemaker starts together with the resource, so where that does not run, nobody answers.
        """
        holder = self.world.holder()
        if holder is None or self.running_since(holder) is None:
            return None
        return self.page(holder)

    def running_on(self) -> list[str]:
        """The nodes on which the resource agent says that the resource runs."""
        return [node for node in self.cluster.nodes if self.running_since(node) is not None]


def get_status(aws: AwsEmulator) -> dict[str, Any]:
    """The operator's `status`; asked again, as a person would, where the table did not answer.

    Raises:
        ClusterError: it does not answer.
    """
    answer: dict[str, Any] = {}
    for _ in range(_STATUS_TRIES):
        answer = aws.invoke("Api", {"action": "status", "cluster": CLUSTER_ID}).result or {}
        if "addresses" in answer:
            return answer
        time.sleep(_STATUS_PAUSE_SECONDS)
    raise ClusterError(f"`status` does not answer: {answer}")


def fail_over(aws: AwsEmulator, target: str) -> str:
    """Orders a failover and waits for its end; gives what went wrong, if anything did."""
    order = {"action": "failover", "cluster": CLUSTER_ID, "target": target}
    while (answer := aws.invoke("Api", order).result or {}).get("outcome") == "accepted":
        order["request_id"] = answer["request"]
    return "" if answer.get("outcome") == "moved" else str(answer.get("message", answer))


def build_agent_config(aws: AwsEmulator, node: str, **more: str) -> str:
    """An agent's configuration file, as an operator would write it from the stack's outputs."""
    settings = {
        "cluster_id": CLUSTER_ID,
        "bus": aws.outputs["BusName"],
        "table": aws.outputs["TableName"],
        "function_url": aws.outputs["FunctionUrl"],
        "endpoint_url": aws.endpoint_url,
        "node_name": node,
        **more,
    }
    return "[agent]\n" + "".join(f"{key} = {value}\n" for key, value in settings.items())


def make_aws_blocker(aws: AwsEmulator) -> Callable[[str, AwsBlockMode | None], None]:
    """How a simulated node loses AWS: the embedded AWS itself does not answer it."""
    faults: dict[str, Fault] = {}

    def cut(node: str, how: AwsBlockMode | None) -> None:
        if node in faults:
            faults.pop(node).clear()
        if how is not None:
            mode: Mode = "blackhole" if how == "blackhole" else "refuse"
            faults[node] = aws.faults.set(mode, principal=node)

    return cut


def mute_by_faults(aws: AwsEmulator) -> Callable[[str, bool], None]:
    """How a simulated node's way goes and comes with its addresses: as in `make_aws_blocker`."""
    faults: dict[str, Fault] = {}

    def change(node: str, works: bool) -> None:
        if works and node in faults:
            faults.pop(node).clear()
        elif not works and node not in faults:
            faults[node] = aws.faults.set("blackhole", principal=node)

    return change


@contextlib.contextmanager
def simulated_deployment(
    folder: Path,
    *,
    token_ms: int = 1000,
    aws_port: int = 0,
    layout: Layout = LAYOUTS["dual-stack"],
    overlay: bool = False,
) -> Iterator[Deployment]:
    """A site on loopback, without root: the cluster is simulated, the rest is real.

    `overlay`: the resource has an overlay address in place of an Elastic IP.
    """
    nodes, work = ["n1", "n2"], folder / "aws"
    parameters = {"EnableOverlayIps": "true"} if overlay else {}
    template = ROOT / "template.yaml"
    with AwsEmulator(template, work_dir=work, port=aws_port, parameters=parameters) as aws:
        world = World(
            aws,
            folder / "metadata",
            cluster_id=CLUSTER_ID,
            node_names=nodes,
            resources=() if overlay else ("eip",),
            overlays={"eip": OVERLAY_IP} if overlay else None,
            layout=layout,
        )
        world.subscribe_to_connectivity(mute_by_faults(aws))
        pages = {node: _free_port() for node in nodes}
        cluster = build_simulated_cluster(folder, aws, world, pages, token_ms=token_ms)
        with contextlib.ExitStack() as stack:
            stack.callback(cluster.down)
            cluster.up()
            yield Deployment(
                aws=aws,
                world=world,
                cluster=cluster,
                mark=lambda node: cluster.node(node).folder / "run" / "eip-arbiter-eip.state",
                agent_log=lambda node: cluster.node(node).folder / "eip-agent.log",
                monitor=lambda node: cluster.run_resource_agent(node, "monitor"),
                page=lambda node: page.fetch("127.0.0.1", pages[node]),
                rest_seconds=0.0,
            )


def build_simulated_cluster(
    folder: Path,
    aws: AwsEmulator,
    world: World,
    pages: Mapping[str, int],
    *,
    token_ms: int = 1000,
    cluster_id: str = CLUSTER_ID,
) -> SimulatedCluster:
    """A cluster whose nodes run the real agent, its metadata service and a page, when they boot.

    Args:
        folder: Where the nodes' folders are made.
        aws: The AWS that their agents speak to.
        world: The instances that the nodes are, and the addresses, whose resources are one group.
        pages: The port of each node's page.
        token_ms: Corosync's token timeout.
        cluster_id: The value of the tag `eip-arbiter:cluster`.
    """
    ports = {node: _free_port() for node in pages}

    def boot(cluster: SimulatedCluster, name: str) -> None:
        node, metadata_port = cluster.node(name), ports[name]
        bins = node.folder / "bin"
        config = node.folder / "eip-agent.conf"
        config.write_text(
            build_agent_config(
                aws,
                name,
                cluster_id=cluster_id,
                resources=" ".join(world.resources),
                socket=str(node.folder / "run" / "agent.sock"),
                state_dir=str(node.folder / "state"),
                metadata_endpoint=f"http://127.0.0.1:{metadata_port}",
                corosync_cfgtool=str(bins / "corosync-cfgtool"),
            )
        )
        (node.folder / "state").mkdir(exist_ok=True)
        environment = {"PATH": os.environ["PATH"], "LANG": "C.UTF-8"}
        command_path = f"{bins}{os.pathsep}{environment['PATH']}"
        metadata = world.nodes[name].metadata_file
        imds = [sys.executable, "-m", "tools.lab.emulator.imds", "--metadata", str(metadata)]
        node.spawn(
            [*imds, "--bind", "127.0.0.1", "--port", str(metadata_port)],
            log="metadata.log",
            env={**environment, "PYTHONPATH": str(ROOT)},
        )
        node.spawn(
            [sys.executable, "-m", "eip_agent", "run", "--config", str(config)],
            log="eip-agent.log",
            env={**environment, "PATH": command_path, "PYTHONPATH": AGENT_PATH},
        )
        node.spawn(
            [sys.executable, str(PAGE), name, "127.0.0.1", str(pages[name])],
            log="page.log",
            env=environment,
        )

    return SimulatedCluster(
        folder / "nodes",
        resource_agent=[sys.executable, "-IS", str(RESOURCE_AGENT)],
        at_boot=boot,
        cut=make_aws_blocker(aws),
        resources=world.resources,
        token_ms=token_ms,
    )


def _free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])
