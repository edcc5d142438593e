"""A real Pacemaker cluster in the sandbox, connected to the AWS emulator.

The cluster uses the common two-node settings: `stonith-enabled=false`, `no-quorum-policy=ignore`,
`resource-stickiness=INFINITY` and `migration-threshold=1`. The agent is installed from its Debian
package, and runs as an unprivileged user as it does under systemd.
"""

from __future__ import annotations

import contextlib
import functools
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from tools.lab.cluster import network, sandbox
from tools.lab.cluster.network import AWS_ADDRESS, get_aws_mac
from tools.lab.cluster.node import Node
from tools.lab.cluster.real import RealCluster
from tools.lab.deployment import CLUSTER_ID, ROOT, build_agent_config
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.connectivity import LAYOUTS, Layout
from tools.lab.emulator.world import World

RESOURCE_DEFAULTS = {"migration-threshold": "1"}
FAKE_SYSTEMCTL = """#!/bin/sh
# The lab's nodes do not run systemd, so this wrapper implements --now for the agent.
[ "$*" != "disable --now eip-agent" ] || { pkill -x eip-agent; set -- disable eip-agent; }
exec /usr/bin/systemctl "$@"
"""
_CUT_DELAY_SECONDS = 0.3
_PACKAGE = "/var/tmp/eip-agent.deb"  # noqa: S108 - The path is on a node's private disk.
_CREATE_DIRECTORIES = (
    "install -d -o eip-agent -g haclient -m 755 /run/eip-agent && "
    "install -d -o eip-agent -g haclient -m 700 /var/lib/eip-agent"
)


@dataclass(frozen=True)
class Environment:
    """A real cluster and its AWS emulator.

    Attributes:
        cluster: The nodes.
        aws: The AWS emulator.
        world: The cluster's instances and IPs in the emulator.
        at_boot: The functions that start a node's services when it boots. Callers may add more.
    """

    cluster: RealCluster
    aws: AwsEmulator
    world: World
    at_boot: list[Callable[[RealCluster, str], None]]


class PublicIpFilter:
    """Cuts the real connections of a node to AWS while the node has no working public IP."""

    def __init__(self, cluster: RealCluster, aws: AwsEmulator) -> None:
        self._cluster, self._scheduler = cluster, aws.scheduler
        self._lock, self._disconnected = threading.Lock(), set[str]()
        self._is_closed = False
        network.add_public_ip_chain()

    def close(self) -> None:
        """Remove the filter, and ignore the changes that are still scheduled."""
        with self._lock:
            self._is_closed = True
            network.remove_public_ip_chain()

    def set_connected(self, node: str, is_connected: bool) -> None:
        """Connect or disconnect a node after a delay that lets its pending EC2 call finish."""
        self._scheduler.run(
            _CUT_DELAY_SECONDS, lambda: self._apply(node, is_connected=is_connected)
        )

    def _apply(self, node: str, *, is_connected: bool) -> None:
        number = self._cluster.node(node).number
        with self._lock:
            if self._is_closed:
                return
            if is_connected and node in self._disconnected:
                self._disconnected.remove(node)
                network.regain_public_ip(number)
            elif not is_connected and node not in self._disconnected:
                self._disconnected.add(node)
                network.lose_public_ip(number)


@contextlib.contextmanager
def real_cluster(
    size: int = 2,
    *,
    token_ms: int = 1000,
    properties: Mapping[str, str] | None = None,
    defaults: Mapping[str, str] | None = None,
    has_quorum_device: bool = False,
    resources: Sequence[str] = ("eip",),
    uses_primary_private_ip: bool = True,
    overlays: Mapping[str, str] | None = None,
    tables: int = 3,
    layout: Layout = LAYOUTS["dual-stack"],
    node_class: type[Node] = Node,
    transport: str = "knet",
    source: Path = ROOT,
) -> Iterator[Environment]:
    """Start the AWS emulator and a cluster that has no agents and no resources yet.

    Args:
        size: The number of nodes.
        token_ms: Corosync's token timeout.
        properties: The cluster properties that differ from the common two-node settings.
        defaults: The resource defaults that differ from those settings.
        has_quorum_device: True if the nodes use a quorum server, which the caller must run.
        resources: The resources that get an Elastic IP.
        uses_primary_private_ip: False if the first Elastic IP maps to a secondary private IP.
        overlays: The overlay IPs by resource name.
        tables: The number of route tables for each overlay IP.
        layout: How the nodes reach AWS.
        node_class: The kind of machine.
        transport: Corosync's transport.
        source: The checkout from which the stack is deployed. The policies of another checkout than
            this one are not validated, so that a test can upgrade from any release.
    """
    worlds: list[World] = []

    def start_metadata_service(cluster: RealCluster, name: str) -> None:
        metadata = worlds[0].nodes[name].metadata_file
        imds = [sys.executable, "-m", "tools.lab.emulator.imds", "--metadata", str(metadata)]
        cluster.spawn(name, imds, log="metadata.log", env={"PYTHONPATH": str(ROOT)})

    at_boot: list[Callable[[RealCluster, str], None]] = [start_metadata_service]

    def boot(cluster: RealCluster, name: str) -> None:
        for start in at_boot:
            start(cluster, name)

    cluster = RealCluster(
        size,
        token_ms=token_ms,
        properties=properties,
        defaults={**RESOURCE_DEFAULTS, **(defaults or {})},
        has_quorum_device=has_quorum_device,
        at_boot=boot,
        node_class=node_class,
        transport=transport,
    )
    work_dir = sandbox.STATE / "aws"
    parameters = {"EnableOverlayIps": "true"} if overlays else {}
    template = source / "template.yaml"
    with AwsEmulator(
        template,
        work_dir=work_dir,
        bind=AWS_ADDRESS,
        parameters=parameters,
        validates_policies=source == ROOT,
    ) as aws:
        nodes = list(cluster.nodes)
        worlds.append(
            World(
                aws,
                work_dir / "metadata",
                cluster_id=CLUSTER_ID,
                node_names=nodes,
                resources=resources,
                uses_primary_private_ip=uses_primary_private_ip,
                overlays=overlays,
                tables=tables,
                macs={name: get_aws_mac(cluster.node(name).number) for name in nodes},
                layout=layout,
            )
        )
        with contextlib.ExitStack() as stack:
            stack.callback(cluster.tear_down)
            if layout.has_only_public_ipv4:
                public_ips = stack.enter_context(contextlib.closing(PublicIpFilter(cluster, aws)))
                worlds[0].connectivity_observers.append(public_ips.set_connected)
                at_boot.append(lambda _cluster, name: worlds[0].auto_ips.on_instance_started(name))
            cluster.boot_all()
            yield Environment(cluster, aws, worlds[0], at_boot)


def install_agents(environment: Environment, **settings: str) -> None:
    """Install and start the agents with the given settings, without configuring Pacemaker."""
    cluster = environment.cluster
    cluster.install(_PACKAGE, build_package())

    def install(name: str) -> None:
        cluster.run(name, ["dpkg", "--no-triggers", "--install", _PACKAGE])
        config = build_agent_config(environment.aws, name, **settings)
        cluster.node(name).install("/etc/eip-agent/eip-agent.conf", config)
        start_agent(cluster, name)

    with ThreadPoolExecutor(len(cluster.nodes)) as pool:
        list(pool.map(install, cluster.nodes))
    environment.at_boot.append(start_agent)


def start_agent(cluster: RealCluster, name: str, env: Mapping[str, str] | None = None) -> None:
    """Start the agent as its systemd unit does, and wait until it has set its process name."""
    cluster.run(name, ["sh", "-c", _CREATE_DIRECTORIES])
    agent = cluster.spawn(
        name,
        ["/usr/bin/eip-agent", "run", "--config", "/etc/eip-agent/eip-agent.conf"],
        log="eip-agent.log",
        user=int(cluster.run(name, ["id", "-u", "eip-agent"]).stdout),
        env=env,
    )
    node = cluster.node(name)
    cluster.wait_until(
        lambda: not agent.is_running or _has_agent_set_its_name(node), "the agent starts", 60
    )


def _has_agent_set_its_name(node: Node) -> bool:
    # The process has that name twice: as the launcher script, and after Python has started.
    for pid in node.pids("eip-agent"):
        with contextlib.suppress(OSError):  # The process may have just exited.
            is_python = b"eip-agent.pyz" in Path(f"/proc/{pid}/cmdline").read_bytes()
            if is_python and pid in node.pids("eip-agent"):
                return True
    return False


@functools.cache
def build_package(kind: str = "deb") -> Path:
    """Build the package ("deb") or the example's installer ("example"), and return its path."""
    build = [sys.executable, str(ROOT / "node_agent/packaging/build.py"), "--only", kind]
    folder = str(sandbox.STATE / "packages")
    process = subprocess.run([*build, folder], check=True, capture_output=True, text=True)
    return Path(process.stdout.strip())
