"""The kinds of clusters that scenarios run on, and how to start one."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from tests.cluster.harness import IP_RESOURCE
from tests.cluster.harness.client import Client
from tests.cluster.harness.client_network import ClientNetwork
from tests.cluster.harness.cluster import Cluster
from tests.cluster.harness.fencing import FENCE_AGENT
from tests.cluster.harness.scenario import Case
from tests.cluster.harness.services.base import Service
from tests.cluster.harness.services.postgres import BIN_DIR, Postgres
from tests.cluster.harness.services.redis import Redis
from tests.cluster.harness.services.web import Nginx, SlowService, UnmanagedNginx
from tests.cluster.harness.stock_agents import STOCK_AGENTS
from tools.lab.deployment import OVERLAY_IP
from tools.lab.emulator.connectivity import LAYOUTS
from tools.lab.environment import FAKE_SYSTEMCTL, Environment, install_agents, real_cluster

FILE_BY_PACKAGE = {
    "awscli": Path("/usr/bin/aws"),
    "fence-agents": FENCE_AGENT,
    "nginx": Path("/usr/sbin/nginx"),
    "postgresql": BIN_DIR / "initdb",
    "python3-boto3": Path("/usr/lib/python3/dist-packages/boto3"),
    "redis-server": Path("/usr/bin/redis-server"),
    "resource-agents-paf": Path("/usr/lib/ocf/resource.d/heartbeat/pgsqlms"),
}
EC2_SECONDS = 1.0
"""The duration of every emulated EC2 call that moves or releases an IP."""


@dataclass(frozen=True)
class Variant:
    """The configuration of a cluster.

    The defaults are those of the reference setup: two nodes, `stonith-enabled=false`,
    `no-quorum-policy=ignore`, `resource-stickiness=INFINITY` and `migration-threshold=1`.

    Attributes:
        create_service: Returns the service, which is not installed yet.
        size: The number of nodes.
        token_ms: Corosync's token timeout. The default is Corosync's own.
        properties: The cluster properties that differ from the reference setup.
        defaults: The resource defaults that differ from the reference setup.
        layout: How the nodes reach AWS, as a key of the emulator's `LAYOUTS`.
        has_fencing: True if the cluster uses `fence_aws`.
        has_overlay_ip: True for an overlay IP, and False for an Elastic IP.
        extra_ips: The resource IDs of additional Elastic IPs, which the client does not use.
        extra_resources: The `pcs` commands that add resources before the IP is added.
        placement: The `pcs` commands that place the resource of a stock agent, as in a control.
        is_migrated: True if `setup` converts a stock agent's resource, instead of creating one.
    """

    create_service: Callable[[Environment], Service]
    size: int = 2
    token_ms: int = 3000
    properties: Mapping[str, str] = field(default_factory=dict)
    defaults: Mapping[str, str] = field(default_factory=dict)
    layout: str = "dual-stack"
    has_fencing: bool = False
    has_overlay_ip: bool = False
    extra_ips: Sequence[str] = ()
    extra_resources: Sequence[str] = ()
    placement: Sequence[str] = ()
    is_migrated: bool = False


_Fenced = partial(Variant, has_fencing=True, token_ms=5000, properties={"no-quorum-policy": "stop"})
_WEB = Variant(
    Nginx,
    defaults={"migration-threshold": "INFINITY"},  # Pacemaker's default
    placement=["resource group add website eip --before nginx"],
)
_SLOW_NOTIFICATIONS = "ocf:pacemaker:Stateful notify_delay=2 op notify timeout=60"
_SLOW_GROUP = Variant(partial(SlowService, group="service"), defaults={"migration-threshold": "5"})

VARIANTS: Mapping[str, Variant] = {
    "reference": Variant(UnmanagedNginx),
    "web": _WEB,
    "postgres": _Fenced(
        Postgres,
        defaults={"resource-stickiness": "10", "migration-threshold": "5"},  # As in PAF's guides.
        placement=[
            "constraint colocation add eip with Promoted db-clone",
            "constraint order promote db-clone then start eip symmetrical=false",
        ],
    ),
    "redis": _Fenced(
        Redis,
        defaults={"resource-stickiness": "100", "migration-threshold": "INFINITY"},
        placement=[
            "constraint colocation add eip with Promoted redis-clone",
            "constraint order promote redis-clone then start eip",
        ],
        is_migrated=True,
    ),
    "overlay": Variant(
        partial(SlowService, delay_seconds=5),
        defaults={"resource-stickiness": "1000", "migration-threshold": "3"},
        has_overlay_ip=True,
        placement=["constraint colocation add eip with app", "constraint order eip then app"],
    ),
    # The group follows the promoted instance of a clone whose notifications are slow.
    "three-nodes": replace(
        _SLOW_GROUP,
        size=3,
        properties={"no-quorum-policy": "stop"},
        extra_resources=[
            f"resource create db {_SLOW_NOTIFICATIONS} promotable notify=true",
            "constraint colocation add service with Promoted db-clone",
            "constraint order promote db-clone then start service",
        ],
    ),
    "two-ips": replace(_SLOW_GROUP, extra_ips=["eip2"]),
    # No node has a public IPv4 address of its own. The emulator models the effect of that layout on
    # instance metadata and on each node's access to AWS, but the lab's packets still use IPv4.
    "ipv6-only": replace(_WEB, layout="private"),
}


def find_missing_packages() -> list[str]:
    """Return the missing Debian packages that the variants need in addition to Pacemaker."""
    return [package for package, file in FILE_BY_PACKAGE.items() if not file.exists()]


@contextlib.contextmanager
def start_cluster(case: Case) -> Iterator[Cluster]:
    """Start a case's cluster with its service and client, and wait until it is ready.

    Raises:
        ClusterError: A step failed.
    """
    variant = VARIANTS[case.variant]
    with (
        real_cluster(
            variant.size,
            token_ms=variant.token_ms,
            properties=variant.properties,
            defaults=variant.defaults,
            layout=LAYOUTS[variant.layout],
            resources=[*([] if variant.has_overlay_ip else [IP_RESOURCE]), *variant.extra_ips],
            overlays={IP_RESOURCE: OVERLAY_IP} if variant.has_overlay_ip else None,
            tables=variant.size,
        ) as environment,
        contextlib.closing(ClientNetwork(environment)) as network,
    ):
        aws = environment.aws
        aws.latencies = replace(
            aws.latencies, associate_seconds=(EC2_SECONDS,), other_move_seconds=EC2_SECONDS
        )
        service = variant.create_service(environment)
        cluster = Cluster(environment, service, Client(network, service))
        cluster.is_control = case.is_control
        _configure(cluster, variant, case)
        with cluster.client.run(), cluster.timeline.run_client(cluster.client.get_serving_node):
            cluster.wait_until_ready()
            yield cluster


def _configure(cluster: Cluster, variant: Variant, case: Case) -> None:
    uses_arbiter = not (case.is_control or case.migrates_from)
    if case.active_node == "n1":  # Pacemaker prefers n1 if the scores are equal.
        _install_service(cluster, variant)
    else:
        cluster.set_standby_mode("n1", "on")
        _install_service(cluster, variant)
        cluster.set_standby_mode("n1", "off")
    if not uses_arbiter or variant.is_migrated:
        default_agent = "aws-vpc-move-ip" if variant.has_overlay_ip else "awseip"
        _add_stock_ip(cluster, case.migrates_from or default_agent, variant.placement)
    if uses_arbiter:
        install_agents(cluster.environment, resources=" ".join(cluster.world.resources))
        _run_setup(cluster, variant)
    if case.migrates_from:
        _remove_traces_of_arbiter(cluster.environment)


def _install_service(cluster: Cluster, variant: Variant) -> None:
    cluster.service.install()
    if variant.has_fencing:
        cluster.fencing.enable()
    for command in variant.extra_resources:
        cluster.run(f"pcs {command}")
    if cluster.service.top_resource != IP_RESOURCE:
        cluster.wait(cluster.list_service_nodes, "the service runs")
    cluster.wait_until_idle()


def _add_stock_ip(cluster: Cluster, agent: str, placement: Sequence[str]) -> None:
    """Create and place the IP's resource in one change, so that it starts on the right node."""
    draft, arguments = "/run/draft.xml", STOCK_AGENTS[agent](cluster.environment)
    cluster.run(f"cibadmin --query > {draft}")
    for command in (f"resource create {IP_RESOURCE} {arguments}", *placement):
        cluster.run(f"pcs -f {draft} {command}")
    cluster.run(f"pcs cluster cib-push {draft} --config --wait")


def _run_setup(cluster: Cluster, variant: Variant) -> None:
    service = cluster.service
    is_standalone = service.top_resource == IP_RESOURCE
    options = "" if variant.is_migrated or is_standalone else f"--with {service.top_resource}"
    node = cluster.nodes[0] if is_standalone else cluster.list_service_nodes()[0]
    cluster.run_setup(node, options)


def _remove_traces_of_arbiter(environment: Environment) -> None:
    """Remove the tags that the emulator has added, and prepare the nodes for the installer."""
    environment.world.make_unmanaged()
    environment.cluster.install("/usr/local/bin/systemctl", FAKE_SYSTEMCTL, 0o755)
    # The installer keeps the settings that it finds.
    settings = f"[agent]\nendpoint_url = {environment.aws.endpoint_url}\n"
    environment.cluster.install("/etc/eip-agent/eip-agent.conf", settings)
