"""A real Pacemaker cluster in the sandbox, connected to the AWS emulator.

The cluster uses the common two-node settings: `stonith-enabled=false`, `no-quorum-policy=ignore`,
`resource-stickiness=INFINITY` and `migration-threshold=1`. The agent is installed from its Debian
package, and runs as an unprivileged user as it does under systemd.
"""

from __future__ import annotations

import contextlib
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from tools.lab.cluster import page, sandbox
from tools.lab.cluster.network import AWS_ADDRESS, get_aws_mac
from tools.lab.cluster.real import RealCluster
from tools.lab.deployment import (
    CLUSTER_ID,
    ROOT,
    START_TIMEOUT_SECONDS,
    Deployment,
    build_agent_config,
)
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.connectivity import LAYOUTS, Layout
from tools.lab.emulator.world import World

RESOURCE_AGENT_PATH = "/usr/lib/ocf/resource.d/eip-arbiter/eip"
_OCF_VARIABLES = {"OCF_ROOT": "/usr/lib/ocf", "OCF_RESOURCE_INSTANCE": "eip"}
ALERT_AGENT = "/usr/lib/eip-agent/eip-agent-alert"
LINK_SETTLE_SECONDS = 15.0
"""A knet link that has been up for less than this needs a second longer to detect a partition."""
RESOURCE_DEFAULTS = {"migration-threshold": "1"}
STATE_FILE = "/run/resource-agents/eip-arbiter-eip.state"
FAKE_SYSTEMCTL = """#!/bin/sh
# The lab's nodes do not run systemd, so this wrapper implements --now for the agent.
[ "$*" != "disable --now eip-agent" ] || { pkill -x eip-agent; set -- disable eip-agent; }
exec /usr/bin/systemctl "$@"
"""
_PACKAGE = "/var/tmp/eip-agent.deb"  # noqa: S108 - The path is on a node's private disk.
_CREATE_AGENT_FOLDERS = (
    "install -d -o eip-agent -g haclient -m 755 /run/eip-agent"
    " && install -d -o eip-agent -g haclient -m 750 /var/lib/eip-agent"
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


@contextlib.contextmanager
def real_cluster(
    size: int = 2,
    *,
    names: Sequence[str] = (),
    token_ms: int = 1000,
    properties: Mapping[str, str] | None = None,
    defaults: Mapping[str, str] | None = None,
    resources: Sequence[str] | None = None,
    overlays: Mapping[str, str] | None = None,
    tables: int = 3,
    layout: Layout = LAYOUTS["dual-stack"],
    minute_seconds: float = 60.0,
) -> Iterator[Environment]:
    """Start the AWS emulator and a cluster that has no agents and no resources yet.

    Args:
        size: The number of nodes.
        names: The name of each node. The default is `n1`, `n2` and so on.
        token_ms: Corosync's token timeout.
        properties: The cluster properties that differ from the common two-node settings.
        defaults: The resource defaults that differ from those settings.
        resources: The resources that get an Elastic IP. By default, the layout decides.
        overlays: The overlay IPs by resource name.
        tables: The number of route tables for each overlay IP.
        layout: How the nodes reach AWS.
        minute_seconds: The length of a minute in EventBridge schedules.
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
        names=names,
        token_ms=token_ms,
        properties=properties,
        defaults={**RESOURCE_DEFAULTS, **(defaults or {})},
        at_boot=boot,
    )
    work_dir = sandbox.STATE / "aws"
    parameters = {"EnableOverlayIps": "true"} if overlays else {}
    template = ROOT / "template.yaml"
    with AwsEmulator(
        template,
        work_dir=work_dir,
        bind=AWS_ADDRESS,
        parameters=parameters,
        minute_seconds=minute_seconds,
    ) as aws:
        nodes = list(cluster.nodes)
        worlds.append(
            World(
                aws,
                work_dir / "metadata",
                cluster_id=CLUSTER_ID,
                node_names=nodes,
                resources=layout.resources if resources is None else resources,
                overlays=overlays,
                tables=tables,
                macs={name: get_aws_mac(cluster.node(name).number) for name in nodes},
                layout=layout,
            )
        )
        worlds[0].subscribe_to_connectivity(
            lambda node, is_online: cluster.set_internet_access(node, enabled=is_online)
        )
        with contextlib.ExitStack() as stack:
            stack.callback(cluster.tear_down)
            cluster.boot_all()
            yield Environment(cluster, aws, worlds[0], at_boot)


@contextlib.contextmanager
def real_deployment(
    size: int = 2, *, token_ms: int = 1000, layout: Layout = LAYOUTS["dual-stack"]
) -> Iterator[Deployment]:
    """Start a real cluster with the agents, the IP resource and a web page on each node."""
    with real_cluster(size, token_ms=token_ms, layout=layout) as environment:
        yield install(environment)


def install(environment: Environment, **settings: str) -> Deployment:
    """Install the agents with the given settings, and create a resource for each floating IP.

    An overlay IP gets a second resource that adds the IP to the network interface. If there are
    several resources, they form one group.
    """
    cluster, world = environment.cluster, environment.world
    install_agents(environment, resources=" ".join(world.resources), **settings)
    first = cluster.nodes[0]
    cluster.pcs(first, "alert", "create", "id=eip-agent", f"path={ALERT_AGENT}")
    group = ("--group", "service") if len(world.resources) > 1 or world.overlays else ()
    for name in world.resources:
        cluster.pcs(
            first,
            *("resource", "create", name, "ocf:eip-arbiter:eip"),
            *("op", "start", f"timeout={START_TIMEOUT_SECONDS}s", "monitor", "interval=10s"),
            *("meta", "multiple-active=block", *group),
        )
        if name in world.overlays:
            local = (f"ip={world.overlays[name].ip}", "cidr_netmask=32", "nic=lo")
            create = ("resource", "create", local_ip_resource(name), "ocf:heartbeat:IPaddr2")
            cluster.pcs(first, *create, *local, "meta", "multiple-active=stop_unexpected", *group)
    if group:
        cluster.pcs(first, "resource", "meta", "service", "multiple-active=block")
    return as_deployment(environment)


def local_ip_resource(resource: str) -> str:
    """Return the name of the resource that adds an overlay IP to the node's interface."""
    return f"{resource}-local"


def install_agents(environment: Environment, **settings: str) -> None:
    """Install and start the agents with the given settings, without configuring Pacemaker."""
    cluster = environment.cluster
    cluster.install(_PACKAGE, build_package())
    for name in cluster.nodes:
        cluster.run(name, ["dpkg", "--no-triggers", "--install", _PACKAGE])
        config = build_agent_config(environment.aws, name, **settings)
        cluster.node(name).install("/etc/eip-agent/eip-agent.conf", config)
        boot_agent(cluster, name)
    environment.at_boot.append(boot_agent)


def as_deployment(environment: Environment) -> Deployment:
    """Return the `Deployment` interface for a real cluster."""
    cluster = environment.cluster
    return Deployment(
        aws=environment.aws,
        world=environment.world,
        cluster=cluster,
        state_file=lambda node: _resolve_node_path(cluster, node, STATE_FILE),
        agent_log=lambda node: cluster.node(node).home / "log" / "eip-agent.log",
        run_monitor=lambda node: (
            cluster.run(
                node, [RESOURCE_AGENT_PATH, "monitor"], env=_OCF_VARIABLES, check=False
            ).returncode
        ),
        fetch_page=lambda node: page.fetch(cluster.address(node), seconds=0.2),
        link_settle_seconds=LINK_SETTLE_SECONDS,
    )


def boot_agent(
    cluster: RealCluster, name: str, *, env: Mapping[str, str] | None = None, with_page: bool = True
) -> None:
    """Start the services that systemd would start on a node: the agent and the web page."""
    start_agent(cluster, name, env=env)
    if with_page:
        page.serve(cluster, name)


def start_agent(cluster: RealCluster, name: str, env: Mapping[str, str] | None = None) -> None:
    """Start the agent as its systemd unit does, and wait until it has set its process name."""
    cluster.run(name, ["sh", "-c", _CREATE_AGENT_FOLDERS])
    agent = cluster.spawn(
        name,
        ["/usr/bin/eip-agent", "run", "--config", "/etc/eip-agent/eip-agent.conf"],
        log="eip-agent.log",
        user=int(cluster.run(name, ["id", "-u", "eip-agent"]).stdout),
        env=env,
    )
    node = cluster.node(name)
    cluster.wait_until(
        lambda: not agent.is_running or bool(node.pids("eip-agent")), "the agent starts", 60
    )


def build_package() -> Path:
    """Build the Debian package from this checkout and return its path."""
    build = [sys.executable, str(ROOT / "node_agent/packaging/build.py"), "--only", "deb"]
    folder = str(sandbox.STATE / "packages")
    process = subprocess.run([*build, folder], check=True, capture_output=True, text=True)
    return Path(process.stdout.strip())


def _resolve_node_path(cluster: RealCluster, node: str, path: str) -> Path:
    """Return the host's path to a node's file, or a nonexistent path if the node is powered off."""
    return (
        cluster.node(node).path(path) if cluster.node(node).is_powered_on else Path("/nonexistent")
    )
