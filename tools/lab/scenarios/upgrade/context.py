"""Starts a production cluster with the previous release, which comes from the Git history."""

from __future__ import annotations

import contextlib
import json
import signal
import subprocess
from collections.abc import Iterator

from tools.lab.cluster import sandbox
from tools.lab.cluster.network import AWS_INTERFACE
from tools.lab.cluster.protocol import ClusterError
from tools.lab.deployment import CLUSTER_ID, OVERLAY_IP, ROOT
from tools.lab.environment import real_cluster, start_agent
from tools.lab.production.client import Client
from tools.lab.production.client_network import ClientNetwork
from tools.lab.production.context import ProductionContext
from tools.lab.production.fencing import Fencing
from tools.lab.production.variants import Variant, find_missing_packages
from tools.lab.scenarios.onboarding.steps import require_success
from tools.lab.solutions import RESOURCE

OLD_VERSION, OLD_COMMIT = "0.3.0", "42ffccb5"
OLD_SOURCE = sandbox.STATE / "previous-release"


class UpgradeContext(ProductionContext):
    """A cluster whose stack, CLI and agents can each have the previous or the current version.

    Attributes:
        state: The last step of the upgrade or the rollback that has been completed.
    """

    state = "baseline"

    def join(self, *options: str) -> str:
        """Run `eip-arbiter join`, and return the command that installs the agent on a node."""
        output = require_success(self.run_cli("join", CLUSTER_ID, *options, "--yes", "--json"))
        return str(json.loads(output)["line"])

    def install_agent(self, node: str, command: str) -> None:
        """Run an installer, and restart the agent as the installer would with systemd."""
        self.cluster.shell(node, command)
        self.cluster.shell(node, "systemctl enable eip-agent.service")
        self.restart_agent(node)
        version = self.cluster.shell(node, "eip-agent --version").split()[-1]
        is_old = self.cli_source == OLD_SOURCE
        self.expect((version == OLD_VERSION) == is_old, f"{node} has the CLI's version")
        self.wait(lambda: self.get_agent_version(node) == version, f"{node} reports {version}")

    def restart_agent(self, node: str) -> None:
        """Stop a node's agent cleanly, and start it again."""
        self.cluster.node(node).kill("eip-agent", signal.SIGTERM)
        self.start_agent(node)

    def get_agent_version(self, node: str) -> str | None:
        """Return the version in a node's last report, or None if it is unknown."""
        nodes = self.call_api("status").get("nodes", ())
        return next((n.get("agent_version") for n in nodes if n["node"] == node), None)


@contextlib.contextmanager
def start_cluster(variant: Variant) -> Iterator[UpgradeContext]:
    """Start a cluster, run `join` and `setup` of the previous release, and connect the client.

    Raises:
        ClusterError: A package or the release's commit is missing, or a step failed.
    """
    if missing := find_missing_packages():
        raise ClusterError(f"Missing: {', '.join(missing)}. Run: tools/install-packages.sh")
    _extract_old_source()
    with (
        real_cluster(
            token_ms=variant.token_ms,
            properties=variant.properties,
            defaults=variant.defaults,
            resources=[] if variant.has_overlay_ip else [RESOURCE],
            overlays={RESOURCE: OVERLAY_IP} if variant.has_overlay_ip else None,
            tables=variant.size,
            template=OLD_SOURCE / "template.yaml",
        ) as environment,
        contextlib.closing(ClientNetwork(environment)) as network,
    ):
        environment.world.make_unmanaged()
        service = variant.create_service(environment)
        client = Client(network, service)
        ctx = UpgradeContext(environment, service, client, Fencing(environment), is_control=False)
        ctx.cli_source = OLD_SOURCE
        service.install()
        if variant.has_fencing:
            ctx.fencing.enable()
        _set_up(ctx)
        with client.run(), ctx.timeline.run_client(client.get_serving_node):
            yield ctx


def _extract_old_source() -> None:
    # The lab runs as root, and Git would distrust a checkout that belongs to another user.
    command = ["git", "-c", f"safe.directory={ROOT}", "archive", OLD_COMMIT]
    archive = subprocess.run(command, cwd=ROOT, capture_output=True, check=False)
    if archive.returncode:
        raise ClusterError(
            f"Cannot read version {OLD_VERSION} from the Git history: "
            f"{archive.stderr.decode().strip()}. Run: git fetch --unshallow"
        )
    OLD_SOURCE.mkdir(exist_ok=True)
    subprocess.run(["tar", "--extract"], cwd=OLD_SOURCE, input=archive.stdout, check=True)


def _set_up(ctx: UpgradeContext) -> None:
    # The installer keeps the settings that it finds.
    settings = f"[agent]\nendpoint_url = {ctx.aws.endpoint_url}\n"
    ctx.cluster.install("/etc/eip-agent/eip-agent.conf", settings)
    world = ctx.world
    ip = OVERLAY_IP if world.overlays else world.addresses[RESOURCE].public_ip
    nodes = [f"--node={node.instance_id}" for node in world.nodes.values()]
    tables = [f"--route-table={table}" for each in world.overlays.values() for table in each.tables]
    command = ctx.join(f"--address={ip}", f"--resource={RESOURCE}", *nodes, *tables)
    for node in ctx.cluster.nodes:
        ctx.install_agent(node, command)
    ctx.environment.at_boot.append(start_agent)
    ctx.wait(lambda: ctx.list_service_nodes() and ctx.pacemaker.is_idle(), "the service runs")
    (node,) = ctx.list_service_nodes()
    options = ["--yes", "--with", ctx.service.top_resource]
    if world.overlays:  # The previous release cannot detect the interface of a lab node.
        options += [f"--option=nic={AWS_INTERFACE}", f"--option=ip={ip}"]
    require_success(ctx.run_agent_command(node, "setup", *options))
    ctx.permanent_constraints = set(ctx.pacemaker.list_location_constraints())
