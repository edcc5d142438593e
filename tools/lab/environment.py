"""The site of the proof: a real Pacemaker cluster in the sandbox, set up the classic way.

`stonith-enabled=false`, `no-quorum-policy=ignore`, `resource-stickiness=INFINITY`,
`migration-threshold=1`; the nodes have the agent's Debian package, and the agent runs unprivileged,
as its systemd unit lets it.
"""

from __future__ import annotations

import contextlib
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from tools.lab.cluster import page, sandbox
from tools.lab.cluster.network import AWS_ADDRESS, AWS_INTERFACE, aws_mac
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
_OCF = {"OCF_ROOT": "/usr/lib/ocf", "OCF_RESOURCE_INSTANCE": "eip"}
ALERT_AGENT = "/usr/lib/eip-agent/eip-agent-alert"
LINK_SETTLE_SECONDS = 15.0
"""A knet link that came up less than this ago notices a cut a second later than an older one."""
RESOURCE_DEFAULTS = {"migration-threshold": "1"}
STATE_FILE = "/run/resource-agents/eip-arbiter-eip.state"
_PACKAGE = "/var/tmp/eip-agent.deb"  # noqa: S108 - on a node's own disk
_FOLDERS = (
    "install -d -o eip-agent -g haclient -m 755 /run/eip-agent"
    " && install -d -o eip-agent -g haclient -m 750 /var/lib/eip-agent"
)


@dataclass(frozen=True)
class Environment:
    """A cluster, the AWS beside it, and what each node starts at boot (more may be added)."""

    cluster: RealCluster
    aws: AwsEmulator
    world: World
    at_boot: list[Callable[[RealCluster, str], None]]


@contextlib.contextmanager
def real_cluster(
    size: int = 2,
    *,
    token_ms: int = 1000,
    quorum: str = "",
    resources: Sequence[str] | None = None,
    overlays: Mapping[str, str] | None = None,
    tables: int = 3,
    layout: Layout = LAYOUTS["dual-stack"],
) -> Iterator[Environment]:
    """A cluster with nothing in it but nodes with a metadata service, and AWS beside it.

    `quorum`: as in `RealCluster`. `overlays`, `tables`: as in `World`. `layout`: how the nodes
    reach AWS. `resources`: what there is an Elastic IP for, if it is not what the layout says.
    """
    worlds: list[World] = []

    def metadata_service(cluster: RealCluster, name: str) -> None:
        metadata = worlds[0].nodes[name].metadata_file
        imds = [sys.executable, "-m", "tools.lab.emulator.imds", "--metadata", str(metadata)]
        cluster.spawn(name, imds, log="metadata.log", env={"PYTHONPATH": str(ROOT)})

    at_boot: list[Callable[[RealCluster, str], None]] = [metadata_service]

    def boot(cluster: RealCluster, name: str) -> None:
        for start in at_boot:
            start(cluster, name)

    cluster = RealCluster(
        size, token_ms=token_ms, quorum=quorum, defaults=RESOURCE_DEFAULTS, at_boot=boot
    )
    work = sandbox.STATE / "aws"
    parameters = {"EnableOverlayIps": "true"} if overlays else {}
    template = ROOT / "template.yaml"
    with AwsEmulator(template, work_dir=work, bind=AWS_ADDRESS, parameters=parameters) as aws:
        nodes = list(cluster.nodes)
        worlds.append(
            World(
                aws,
                work / "metadata",
                cluster_id=CLUSTER_ID,
                node_names=nodes,
                resources=layout.resources if resources is None else resources,
                overlays=overlays,
                tables=tables,
                macs={name: aws_mac(cluster.node(name).number) for name in nodes},
                layout=layout,
            )
        )
        worlds[0].subscribe_to_connectivity(
            lambda node, works: cluster.set_internet_access(node, enabled=works)
        )
        with contextlib.ExitStack() as stack:
            stack.callback(cluster.down)
            cluster.up()
            yield Environment(cluster, aws, worlds[0], at_boot)


@contextlib.contextmanager
def real_deployment(
    size: int = 2, *, token_ms: int = 1000, layout: Layout = LAYOUTS["dual-stack"]
) -> Iterator[Deployment]:
    """The same with the agent on every node, the resource, and a web page that it is for."""
    with real_cluster(size, token_ms=token_ms, layout=layout) as place:
        yield install(place)


def install(place: Environment, **more: str) -> Deployment:
    """Installs the agents and creates a resource for each address; several make one group.

    An overlay address has a second resource after its own: the address on the node itself.
    `more` are settings of the agent.
    """
    cluster, world = place.cluster, place.world
    install_agents(place, resources=" ".join(world.resources), **more)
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
            local = (f"ip={world.overlays[name].ip}", "cidr_netmask=32", f"nic={AWS_INTERFACE}")
            create = ("resource", "create", local_ip_resource(name), "ocf:heartbeat:IPaddr2")
            cluster.pcs(first, *create, *local, "meta", "multiple-active=stop_unexpected", *group)
    return as_deployment(place)


def local_ip_resource(resource: str) -> str:
    """The resource that is an overlay address on the node itself."""
    return f"{resource}-local"


def install_agents(place: Environment, **more: str) -> None:
    """Installs the agent's package on running nodes and starts it; Pacemaker is not asked.

    `more` are settings of the agent.
    """
    cluster = place.cluster
    cluster.install(_PACKAGE, build_package())
    for name in cluster.nodes:
        cluster.run(name, ["dpkg", "--no-triggers", "--install", _PACKAGE])
        settings = build_agent_config(place.aws, name, **more)
        cluster.node(name).install("/etc/eip-agent/eip-agent.conf", settings)
        boot_agent(cluster, name)
    place.at_boot.append(boot_agent)


def as_deployment(place: Environment) -> Deployment:
    """A place whose nodes have the agent, as a story sees it."""
    cluster = place.cluster
    return Deployment(
        aws=place.aws,
        world=place.world,
        cluster=cluster,
        mark=lambda node: _file_of(cluster, node, STATE_FILE),
        agent_log=lambda node: cluster.node(node).home / "log" / "eip-agent.log",
        monitor=lambda node: (
            cluster.run(node, [RESOURCE_AGENT_PATH, "monitor"], env=_OCF, check=False).returncode
        ),
        page=lambda node: page.fetch(cluster.address(node), seconds=0.2),
        rest_seconds=LINK_SETTLE_SECONDS,
    )


def boot_agent(
    cluster: RealCluster, name: str, *, env: Mapping[str, str] | None = None, with_page: bool = True
) -> None:
    """Starts on a node what systemd would: the agent as its own user, and the web page."""
    start_agent(cluster, name, env=env)
    if with_page:
        page.serve(cluster, name)


def start_agent(cluster: RealCluster, name: str, env: Mapping[str, str] | None = None) -> None:
    """Starts the agent as its systemd unit does, and waits until the process has its name."""
    cluster.run(name, ["sh", "-c", _FOLDERS])
    agent = cluster.spawn(
        name,
        ["/usr/bin/eip-agent", "run", "--config", "/etc/eip-agent/eip-agent.conf"],
        log="eip-agent.log",
        user=int(cluster.run(name, ["id", "-u", "eip-agent"]).stdout),
        env=env,
    )
    node = cluster.node(name)
    cluster.wait_until(lambda: not agent.running or bool(node.pids("eip-agent")), "its agent", 60)


def build_package() -> Path:
    """The Debian package of this checkout."""
    build = [sys.executable, str(ROOT / "node_agent/packaging/build.py"), "--only", "deb"]
    folder = str(sandbox.STATE / "packages")
    done = subprocess.run([*build, folder], check=True, capture_output=True, text=True)
    return Path(done.stdout.strip())


def _file_of(cluster: RealCluster, node: str, path: str) -> Path:
    """A file of a running node; one that cannot exist where the node has no power."""
    it = cluster.node(node)
    return it.path(path) if it.powered else Path("/nowhere")
