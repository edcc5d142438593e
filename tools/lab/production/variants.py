"""The configurations of the production clusters, and how to start a cluster for each one."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from tools.lab.cluster.protocol import ClusterError
from tools.lab.deployment import OVERLAY_IP
from tools.lab.environment import Environment, install_agents, real_cluster
from tools.lab.production.client import Client
from tools.lab.production.client_network import ClientNetwork
from tools.lab.production.context import ProductionContext
from tools.lab.production.fencing import FENCE_AGENT, Fencing
from tools.lab.production.postgres import BIN_DIR, Postgres
from tools.lab.production.service import Service
from tools.lab.production.web import Nginx, SlowService
from tools.lab.solutions import RESOURCE, Awseip, AwsVpcMoveIp

FILE_BY_PACKAGE = {
    "awscli": Path("/usr/bin/aws"),
    "fence-agents": FENCE_AGENT,
    "nginx": Path("/usr/sbin/nginx"),
    "postgresql": BIN_DIR / "initdb",
    "python3-boto3": Path("/usr/lib/python3/dist-packages/boto3"),
    "resource-agents-paf": Path("/usr/lib/ocf/resource.d/heartbeat/pgsqlms"),
}


@dataclass(frozen=True)
class Variant:
    """The configuration of a cluster.

    Attributes:
        create_service: Returns the service, which is not installed yet.
        size: The number of nodes.
        token_ms: Corosync's token timeout. The default is Corosync's own.
        properties: The cluster properties that differ from those of `tools.lab.environment`.
        defaults: The resource defaults that differ from those of `tools.lab.environment`.
        has_fencing: True if the cluster uses `fence_aws`.
        has_overlay_ip: True for an overlay IP, and False for an Elastic IP.
        extra_ips: The resource names of additional Elastic IPs, which the client does not use.
        is_control: True if `awseip` or `aws-vpc-move-ip` manages the IP.
        placement: The `pcs` commands that place an `awseip` or `aws-vpc-move-ip` resource, which
            setup then converts. By default, setup creates and places the IP's resource.
        before_setup: Shell commands to run on a node before the IP's resource is created.
        after_setup: Shell commands to run on a node afterward.
    """

    create_service: Callable[[Environment], Service]
    size: int = 2
    token_ms: int = 3000
    properties: Mapping[str, str] = field(default_factory=dict)
    defaults: Mapping[str, str] = field(default_factory=dict)
    has_fencing: bool = False
    has_overlay_ip: bool = False
    extra_ips: Sequence[str] = ()
    is_control: bool = False
    placement: Sequence[str] = ()
    before_setup: Sequence[str] = ()
    after_setup: Sequence[str] = ()


WEB = Variant(Nginx)
POSTGRES = Variant(
    Postgres,
    token_ms=5000,
    properties={"no-quorum-policy": "stop"},
    defaults={"resource-stickiness": "10", "migration-threshold": "5"},  # As in PAF's guides.
    has_fencing=True,
)
OVERLAY = Variant(
    partial(SlowService, delay_seconds=5),
    defaults={"resource-stickiness": "1000", "migration-threshold": "3"},
    has_overlay_ip=True,
)
VARIANTS: Mapping[str, Variant] = {
    "web": WEB,
    "web-control": replace(WEB, is_control=True),
    "postgres": POSTGRES,
    "postgres-control": replace(POSTGRES, is_control=True),
    "overlay": OVERLAY,
    "overlay-control": replace(OVERLAY, is_control=True),
}
VARIANTS_WITH_ARBITER = [name for name, variant in VARIANTS.items() if not variant.is_control]


def find_missing_packages() -> list[str]:
    """Return the missing Debian packages that only the production clusters need."""
    return [package for package, file in FILE_BY_PACKAGE.items() if not file.exists()]


@contextlib.contextmanager
def start_cluster(variant: Variant) -> Iterator[ProductionContext]:
    """Start a cluster with its service, add the floating IP, and connect the client.

    Raises:
        ClusterError: A package is missing, or a step failed.
    """
    if missing := find_missing_packages():
        raise ClusterError(f"Missing: {', '.join(missing)}. Run: tools/install-packages.sh")
    with (
        real_cluster(
            variant.size,
            token_ms=variant.token_ms,
            properties=variant.properties,
            defaults=variant.defaults,
            resources=[*([] if variant.has_overlay_ip else [RESOURCE]), *variant.extra_ips],
            overlays={RESOURCE: OVERLAY_IP} if variant.has_overlay_ip else None,
            tables=variant.size,
        ) as environment,
        contextlib.closing(ClientNetwork(environment)) as network,
    ):
        service = variant.create_service(environment)
        client = Client(network, service)
        ctx = ProductionContext(
            environment, service, client, Fencing(environment), is_control=variant.is_control
        )
        _configure(ctx, variant)
        with client.run(), ctx.timeline.run_client(client.get_serving_node):
            yield ctx


def _configure(ctx: ProductionContext, variant: Variant) -> None:
    ctx.service.install()
    if variant.has_fencing:
        ctx.fencing.enable()
    for command in variant.before_setup:
        ctx.pacemaker.run(command)
    if not variant.is_control:
        install_agents(ctx.environment, resources=" ".join(ctx.world.resources))
    ctx.wait(lambda: _list_setup_nodes(ctx) and ctx.pacemaker.is_idle(), "the service runs")
    if variant.is_control or variant.placement:
        solution = AwsVpcMoveIp() if variant.has_overlay_ip else Awseip()
        _add_stock_ip(ctx, solution, variant.placement or _build_default_placement(ctx.service))
    if not variant.is_control:
        _run_setup(ctx, variant)
    for command in variant.after_setup:
        ctx.pacemaker.run(command)
    ctx.permanent_constraints = set(ctx.pacemaker.list_location_constraints())


def _list_setup_nodes(ctx: ProductionContext) -> list[str]:
    return [ctx.cluster.nodes[0]] if ctx.service.is_cloned else ctx.list_service_nodes()


def _run_setup(ctx: ProductionContext, variant: Variant) -> None:
    options = ""
    if variant.placement:
        ctx.pacemaker.run("crm_resource --wait")
    else:
        options = f"--with {ctx.service.top_resource}"
    (node,) = _list_setup_nodes(ctx)
    ctx.cluster.shell(node, f"eip-agent setup --yes {options}")


def _build_default_placement(service: Service) -> list[str]:
    """Return the `pcs` commands that place the IP's resource as `eip-agent setup` would."""
    top = service.top_resource
    if service.is_promotable:
        return [
            f"constraint colocation add {RESOURCE} with Promoted {top}",
            f"constraint order promote {top} then start {RESOURCE} symmetrical=false",
        ]
    if top != service.resource:
        return [f"resource group add {top} {RESOURCE} --before {service.resource}"]
    return [
        f"constraint colocation add {RESOURCE} with {top}",
        f"constraint order {RESOURCE} then {top}",
    ]


def _add_stock_ip(
    ctx: ProductionContext, solution: Awseip | AwsVpcMoveIp, commands: Sequence[str]
) -> None:
    """Create the IP's resource with default settings, and place it with `pcs` commands."""
    draft = "/run/draft.xml"
    ctx.pacemaker.run(f"cibadmin --query > {draft}")
    solution.create(ctx.environment, "-f", draft)
    for command in commands:
        ctx.pacemaker.run(f"pcs -f {draft} {command}")
    ctx.pacemaker.run(f"pcs cluster cib-push {draft} --config")
