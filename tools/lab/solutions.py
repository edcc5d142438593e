"""The failover solutions that the lab compares, and how to install each one on a cluster.

`ocf:heartbeat:Dummy` manages no IP. It shows the time that Pacemaker itself needs, which is the
lower bound for all solutions. `ocf:heartbeat:awseip` and `ocf:heartbeat:aws-vpc-move-ip` are the
established resource agents. They run unmodified, with Debian's AWS CLI.
"""

from __future__ import annotations

import resource
import statistics

from tools.lab.cluster.network import AWS_INTERFACE
from tools.lab.deployment import get_status
from tools.lab.environment import RESOURCE_AGENT_PATH, Environment, install, local_ip_resource

RESOURCE = "eip"
_MONITOR_SAMPLES = 5
_MAX_REPORT_AGE_MS = 15_000
"""A node reports every 10 s. An older report means that the node has not reconnected yet."""
_FOLDER = "/etc/eip-arbiter-baseline"
_OCF_RESOURCES = "/usr/lib/ocf/resource.d/"


class Solution:
    """A resource agent and the setup that it requires.

    Attributes:
        name: The name in result tables.
        agent_path: The path of the resource agent on a node.
        has_address: True if the resource manages a floating IP.
        is_baseline: True if the solution is only measured for comparison, and has no limits.
        needs_cleanup: True if failed operations remain until an operator cleans them up.
        takeover_timeout_seconds: The time after which a takeover is considered to have failed.
        last_resource: The resource that Pacemaker starts last, which completes the service.
    """

    name: str
    agent_path: str
    has_address = True
    is_baseline = True
    needs_cleanup = True
    takeover_timeout_seconds = 30.0
    last_resource = RESOURCE

    def install(self, environment: Environment) -> None:
        """Set up the solution on a healthy cluster that has no resources."""
        self.create(environment, "meta", "migration-threshold=INFINITY")  # Pacemaker's default

    def create(self, environment: Environment, *arguments: str) -> None:
        """Create the resource, with optional additional arguments for `pcs resource create`."""
        options = [f"{name}={value}" for name, value in self._build_parameters(environment).items()]
        provider, _, kind = self.agent_path.removeprefix(_OCF_RESOURCES).partition("/")
        command = ("resource", "create", RESOURCE, f"ocf:{provider}:{kind}", *options, *arguments)
        environment.cluster.pcs("n1", *command)

    def is_steady(self, _environment: Environment) -> bool:
        """Return True if the solution has finished reacting to the last fault."""
        return True

    def measure_monitor_cpu(self, environment: Environment, holder: str) -> float:
        """Return the median CPU seconds of one monitor operation, including its subprocesses."""
        variables = {
            f"OCF_RESKEY_{name}": value
            for name, value in self._build_parameters(environment).items()
        }
        variables |= {"OCF_ROOT": "/usr/lib/ocf", "OCF_RESOURCE_INSTANCE": RESOURCE}

        def measure_once() -> float:
            before = resource.getrusage(resource.RUSAGE_CHILDREN)
            environment.cluster.run(holder, [self.agent_path, "monitor"], env=variables)
            after = resource.getrusage(resource.RUSAGE_CHILDREN)
            return after.ru_utime - before.ru_utime + after.ru_stime - before.ru_stime

        return round(statistics.median(measure_once() for _ in range(_MONITOR_SAMPLES)), 4)

    def _build_parameters(self, _environment: Environment) -> dict[str, str]:
        """Return the resource's instance parameters."""
        return {}


class Dummy(Solution):
    """`ocf:heartbeat:Dummy`, which only creates and deletes a state file."""

    name = "Dummy"
    agent_path = f"{_OCF_RESOURCES}heartbeat/Dummy"
    has_address = False


class _AwsCliSolution(Solution):
    """A solution whose resource agent runs the AWS CLI on the node."""

    def create(self, environment: Environment, *arguments: str) -> None:
        """Configure the AWS CLI on the nodes, then create the resource."""
        self.prepare(environment)
        super().create(environment, *arguments)

    def prepare(self, environment: Environment) -> dict[str, str]:
        """Point the nodes' AWS CLI at the emulator, and return the resource's parameters.

        Debian's AWS CLI 2.9 ignores AWS_ENDPOINT_URL, so a wrapper passes the URL as an option.
        These resource agents always pass `--profile default`, which requires a configuration file.
        """
        cluster, aws = environment.cluster, environment.aws
        cluster.install(
            f"{_FOLDER}/aws",
            "#!/bin/sh\n"
            f"export AWS_CONFIG_FILE={_FOLDER}/config\n"
            f'exec /usr/bin/aws --endpoint-url "{aws.endpoint_url}" "$@"\n',
            mode=0o755,
        )
        for name in cluster.nodes:
            key, secret = aws.credentials(environment.world.nodes[name].principal)
            cluster.node(name).install(
                f"{_FOLDER}/config",
                f"[default]\nregion = {aws.region}\n"
                f"aws_access_key_id = {key}\naws_secret_access_key = {secret}\n",
            )
        return self._build_parameters(environment)


class Awseip(_AwsCliSolution):
    """`ocf:heartbeat:awseip` with default settings."""

    name = "awseip"
    agent_path = f"{_OCF_RESOURCES}heartbeat/awseip"

    def _build_parameters(self, environment: Environment) -> dict[str, str]:
        address = environment.world.addresses[RESOURCE]
        return {
            "awscli": f"{_FOLDER}/aws",
            "elastic_ip": address.public_ip,
            "allocation_id": address.allocation_id,
        }


class AwsVpcMoveIp(_AwsCliSolution):
    """`ocf:heartbeat:aws-vpc-move-ip`, which manages both the routes and the local IP."""

    name = "aws-vpc-move-ip"
    agent_path = f"{_OCF_RESOURCES}heartbeat/aws-vpc-move-ip"
    # This resource agent updates one route table at a time, and sleeps for a second after each.
    takeover_timeout_seconds = 120.0

    def create(self, environment: Environment, *arguments: str) -> None:
        """Create the resource with its documented timeouts, which ten route tables require."""
        timeouts = "op start timeout=180s stop timeout=180s monitor interval=60s timeout=60s"
        super().create(environment, *timeouts.split(), *arguments)

    def _build_parameters(self, environment: Environment) -> dict[str, str]:
        overlay = environment.world.overlays[RESOURCE]
        return {
            "awscli": f"{_FOLDER}/aws",
            "ip": overlay.ip,
            "routing_table": ",".join(overlay.tables),
            "interface": AWS_INTERFACE,
        }


class EipArbiter(Solution):
    """This project: the agent package, the resource agent and the control plane."""

    name = "EIP Arbiter"
    agent_path = RESOURCE_AGENT_PATH
    is_baseline = False
    needs_cleanup = False

    def install(self, environment: Environment) -> None:
        """Install the agents, and create the alert and the resource."""
        install(environment)
        if RESOURCE in environment.world.overlays:
            self.last_resource = local_ip_resource(RESOURCE)

    def is_steady(self, environment: Environment) -> bool:
        """Return True if all nodes report a healthy cluster and Pacemaker lists no failure."""
        status = get_status(environment.aws)
        views = [environment.cluster.view(name) for name in environment.cluster.nodes]
        return (
            not any(address["split_brain"] for address in status["addresses"])
            and not any(node["suspects"] for node in status["nodes"])
            and all(
                node["report_age_ms"] is not None and node["report_age_ms"] < _MAX_REPORT_AGE_MS
                for node in status["nodes"]
            )
            and all(view is not None and not view.failures for view in views)
        )
