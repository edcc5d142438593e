"""Creates the cluster that several prediction runs share."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from tools.lab.deployment import CLUSTER_ID, OVERLAY_IP, START_TIMEOUT_SECONDS
from tools.lab.emulator.connectivity import NO_LAG
from tools.lab.environment import ALERT_AGENT, Environment, install_agents, real_cluster
from tools.lab.random_faults.health import UnhealthyClusterError

GROUP = "web"
GROUP_MEMBER = "app"
"""The resource that shares `GROUP` with the IP, on clusters that have a group."""
POLL_SECONDS = 0.3
_HEALTHY_TIMEOUT_SECONDS = 120.0
_ACL_PERMISSIONS = (
    "read xpath /cib write xpath /cib/configuration/constraints write xpath /cib/status"
)
"""The agent's permissions, as documented in docs/nodes.md."""


@dataclass(frozen=True)
class ClusterSpec:
    """The initial configuration of a cluster.

    Attributes:
        size: The number of nodes.
        resource: The name of the IP's Pacemaker resource.
        group_position: "first" or "last" if the IP is in a group, and empty if it is not.
        quorum: Corosync's votequorum options. Empty for the defaults that `pcs` writes.
        acls: Pacemaker's ACLs are enabled.
        overlay: The IP is an overlay IP instead of an Elastic IP.
    """

    size: int
    resource: str
    group_position: str
    quorum: str
    acls: bool
    overlay: bool

    def __str__(self) -> str:
        address = f"{'overlay' if self.overlay else 'Elastic'} IP {self.resource}"
        group = f"{self.group_position} in its group" if self.group_position else ""
        return ", ".join(filter(None, (address, group, self.quorum, "ACLs" if self.acls else "")))


class PredictionLab:
    """A running cluster and its AWS emulator."""

    def __init__(self, spec: ClusterSpec, env: Environment) -> None:
        self.spec = spec
        self.cluster, self.aws, self.world = env.cluster, env.aws, env.world
        self.group_members = (GROUP_MEMBER,) if spec.group_position else ()
        self._saved_xml = ""

    def call_api(self, action: str, **parameters: object) -> Any:
        """Invoke the arbiter's API function and return its response."""
        return self.aws.invoke(
            "Api", {"action": action, "cluster": CLUSTER_ID, **parameters}
        ).result

    def get_holder(self) -> str | None:
        """Return the node that has the IP according to EC2."""
        return self.world.holder(self.spec.resource)

    def is_serving(self, node: str, services: Sequence[str]) -> bool:
        """Return True if the node has the IP and runs both the IP's resource and the services."""
        if self.get_holder() != node:  # Check EC2 first, because that needs no subprocess.
            return False
        view, resources = self.cluster.view(node), (self.spec.resource, *services)
        return view is not None and all(node in view.started_on(name) for name in resources)

    def wait_until_healthy(self) -> str:
        """Wait until a node is serving and `doctor` finds no problem, and return that node."""
        deadline = time.monotonic() + _HEALTHY_TIMEOUT_SECONDS
        while time.monotonic() < deadline:
            holder = self.get_holder()
            problem = f"no node is serving, and the IP is on {holder or 'no node'}"
            if holder and self.is_serving(holder, self.group_members):
                response = self.call_api("doctor")
                if response["outcome"] == "ok":
                    return holder
                problem = response["message"]
            time.sleep(POLL_SECONDS)
        raise UnhealthyClusterError(problem)

    def save_configuration(self) -> None:
        """Save the configuration section of the CIB."""
        self._saved_xml = self.cluster.run("n1", ["cibadmin", "-Q", "-o", "configuration"]).stdout

    def restore_configuration(self, node: str) -> None:
        """Wait for all nodes, restore the saved configuration, and clear all resource failures."""
        self.cluster.wait_online()
        replace = ["cibadmin", "--replace", "-o", "configuration", "--xml-text", self._saved_xml]
        self.cluster.run(node, replace)
        self.cluster.run(node, ["crm_resource", "--cleanup"], check=False)


@contextlib.contextmanager
def start_prediction_lab(spec: ClusterSpec) -> Iterator[PredictionLab]:
    """Start a cluster, install the product, and wait until the cluster is healthy."""
    with real_cluster(
        spec.size,
        token_ms=1000,
        quorum=spec.quorum,
        resources=() if spec.overlay else (spec.resource,),
        overlays={spec.resource: OVERLAY_IP} if spec.overlay else None,
        layout=NO_LAG,
    ) as env:
        install_agents(env, resources=spec.resource)
        for command in _list_pcs_commands(spec):
            env.cluster.pcs("n1", *command.split())
        lab = PredictionLab(spec, env)
        lab.wait_until_healthy()
        lab.save_configuration()
        yield lab


def _list_pcs_commands(spec: ClusterSpec) -> Iterator[str]:
    yield f"alert create id=eip-agent path={ALERT_AGENT}"
    yield (
        f"resource create {spec.resource} ocf:eip-arbiter:eip op start "
        f"timeout={START_TIMEOUT_SECONDS}s monitor interval=10s meta multiple-active=block"
    )
    if spec.group_position:
        members = [spec.resource, GROUP_MEMBER]
        if spec.group_position == "last":
            members.reverse()
        yield f"resource create {GROUP_MEMBER} ocf:pacemaker:Dummy"
        yield f"resource group add {GROUP} {' '.join(members)}"
    if spec.acls:
        yield f"acl role create eip-agent-role {_ACL_PERMISSIONS}"
        yield "acl user create eip-agent eip-agent-role"
        yield "acl enable"
