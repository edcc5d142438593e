"""Starts a variant's cluster, and judges each step by what the client experiences."""

from __future__ import annotations

import contextlib
import shlex
import subprocess
import time
from collections.abc import Iterator

from tools.lab.cluster.protocol import ClusterError
from tools.lab.environment import FAKE_SYSTEMCTL, Environment, real_cluster
from tools.lab.production.client import Client
from tools.lab.production.client_network import ClientNetwork
from tools.lab.production.context import ProductionContext
from tools.lab.production.fencing import Fencing
from tools.lab.production.service import Service
from tools.lab.production.variants import find_missing_packages
from tools.lab.scenarios.onboarding.variant import Variant

_TOKEN_MS = 3000  # Corosync's default


class OnboardingContext(ProductionContext):
    """A cluster that runs one scenario. Unlike its base class, it never repairs the cluster.

    `active` and `standby` are updated after each step.
    """

    def __init__(
        self, environment: Environment, service: Service, client: Client, variant: Variant
    ) -> None:
        super().__init__(environment, service, client, Fencing(environment), is_control=False)
        self.variant = variant
        self.is_reusable = False

    def wait_for_steady_state(self) -> str:
        """Wait until Pacemaker is idle and the client is served."""
        self.wait_until_idle()
        self.wait_until_served()
        return str(self.world.holder(self.variant.client_resource))

    @contextlib.contextmanager
    def step(self, name: str, max_downtime_seconds: float = 0.0) -> Iterator[None]:
        """Record the client's downtime from now until the cluster is steady after the block.

        A step that allows no downtime must not move the client's IP or restart the service either.
        """
        since, restarts = time.monotonic(), self.count_restarts()
        yield
        self.prepare()
        downtime = sum(self.measure_gaps(since), 0.0)
        self.record_with_limit(f"{name}_downtime_seconds", downtime, max_downtime_seconds)
        if not max_downtime_seconds:
            moves = self.world.moves(self.variant.client_resource, since)
            self.expect(not moves, f"the IP does not move in the step {name}")
            self.expect(self.count_restarts() == restarts, f"no restart in the step {name}")

    def run_agent_command(self, node: str, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run `eip-agent` as root, and add the command and its output to the timeline."""
        self.log(f"{node}# eip-agent {shlex.join(arguments)}")
        process = self.cluster.run(node, ["eip-agent", *arguments], check=False, seconds=600)
        lines = filter(None, (process.stdout + process.stderr).splitlines())
        self.log("\n            ".join([f"It exits with code {process.returncode}:", *lines]))
        return process

    def wait_until_status_agrees(self) -> None:
        """Wait until the status is OK, and names the node that serves the client."""

        def agrees() -> bool:
            status = self.call_api("status")
            nodes = {each["resource"]: each["active_node"] for each in status.get("addresses", ())}
            return (
                status.get("state") == "ok"
                and nodes == {name: self.world.holder(name) for name in self.world.resources}
                and nodes[self.variant.client_resource] == self.client.get_serving_node()
            )

        if self.try_wait(agrees) is None:
            status = self.call_api("status")
            raise ClusterError(f"The status is not OK, or disagrees with the client: {status}")


@contextlib.contextmanager
def start_cluster(variant: Variant) -> Iterator[OnboardingContext]:
    """Start a cluster that has none of EIP Arbiter's tags or software, and connect the client.

    Raises:
        ClusterError: A package is missing, or a step failed.
    """
    if missing := find_missing_packages():
        raise ClusterError(f"Missing: {', '.join(missing)}. Run: tools/install-packages.sh")
    with (
        real_cluster(
            names=variant.node_names,
            token_ms=_TOKEN_MS,
            properties=variant.properties,
            defaults=variant.defaults,
            resources=variant.elastic_ips,
            overlays=variant.overlay_ips,
            tables=len(variant.node_names),
        ) as environment,
        contextlib.closing(ClientNetwork(environment, variant.client_resource)) as network,
    ):
        environment.world.make_unmanaged()
        environment.cluster.install("/usr/local/bin/systemctl", FAKE_SYSTEMCTL, 0o755)
        # The installer keeps the settings that it finds.
        settings = f"[agent]\nendpoint_url = {environment.aws.endpoint_url}\n"
        environment.cluster.install("/etc/eip-agent/eip-agent.conf", settings)
        service = variant.build(environment)
        client = Client(network, service)
        ctx = OnboardingContext(environment, service, client, variant)
        with client.run(), ctx.timeline.run_client(client.get_serving_node):
            yield ctx
