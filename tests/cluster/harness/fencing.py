"""Fencing with the real `fence_aws`, which stops nodes through the emulated EC2 API."""

from __future__ import annotations

from functools import partial
from pathlib import Path

from tools.lab.emulator.power import Machine
from tools.lab.environment import Environment

FENCE_AGENT = Path("/usr/sbin/fence_aws")
_ORIGINAL = "/usr/local/lib/fence_aws"
# Debian 12's boto3 ignores AWS_ENDPOINT_URL, so a launcher sets the endpoint. The launcher also
# serves the metadata from a file, because importing boto3 can exceed Pacemaker's timeout for it.
# fence_aws runs as an IAM user. In the nodes' role, its ec2:DescribeInstances would hide the lack
# of that permission in the fallback's policy.
_LAUNCHER = """#!/usr/bin/python3
import functools, io, os, runpy, sys

request = "" if sys.argv[1:] else sys.stdin.read()
if "metadata" in request + " ".join(sys.argv):
    print(open("{original}.xml").read())
    sys.exit()
sys.stdin = io.StringIO(request)
os.environ.update(AWS_ACCESS_KEY_ID="{key}", AWS_SECRET_ACCESS_KEY="{secret}")

import boto3

boto3.resource = functools.partial(boto3.resource, endpoint_url="{endpoint_url}")
runpy.run_path("{original}", run_name="__main__")
"""
_FAKE_NETWORK_AGENT = """#!/bin/sh
case "$* $(cat)" in
*metadata*) cat {original}.xml ;;
*action=off*) exit {code} ;;
esac
"""
_BROKEN_AGENT = """#!/bin/sh
case "$* $(cat)" in
*metadata*) cat {original}.xml ;;
*) exit 1 ;;
esac
"""
_PROPERTIES = {
    # A fenced node stays off, because a former primary must be cloned before it rejoins.
    "stonith-action": "off",
    "stonith-timeout": "600s",
    # In a partition, the node with the primary wins, so the nodes do not fence each other.
    "priority-fencing-delay": "10s",
    "stonith-enabled": "true",
}
_STOP_TIMEOUT_SECONDS = 60.0


class Fencing:
    """Connects the nodes' power to the emulated EC2 API.

    Attributes:
        is_enabled: True if Pacemaker fences nodes.
        fenced: The nodes that EC2 has powered off, in order.
    """

    def __init__(self, environment: Environment) -> None:
        self._cluster, self._aws = environment.cluster, environment.aws
        self._world = environment.world
        self.is_enabled = False
        self.fenced: list[str] = []
        for node, instance_id in self._instance_ids.items():
            machine = Machine(partial(self._power_off, node), partial(self._cluster.power_on, node))
            self._aws.power.attach(instance_id, machine)

    @property
    def _instance_ids(self) -> dict[str, str]:
        """The current instance of each node. A scenario can replace an instance."""
        return {name: node.instance_id for name, node in self._world.nodes.items()}

    def enable(self, *, has_device_per_node: bool = False) -> None:
        """Create the device `fence`, or `fence-NODE` for each node, and enable fencing."""
        cluster = self._cluster
        cluster.install(_ORIGINAL, FENCE_AGENT)
        cluster.install(f"{_ORIGINAL}.xml", cluster.shell("n1", f"{_ORIGINAL} -o metadata"))
        self.install_agent()
        if has_device_per_node:
            for node, instance_id in self._instance_ids.items():
                self._create_device(f"fence-{node}", f"{node}:{instance_id}")
                cluster.shell("n1", f"pcs constraint location fence-{node} avoids {node}")
        else:
            self._create_device("fence", self._build_host_map())
        for name, value in _PROPERTIES.items():
            cluster.shell("n1", f"crm_attribute --name {name} --update {value}")
        self.is_enabled = True

    def _create_device(self, name: str, hosts: str) -> None:
        self._cluster.shell(
            "n1",
            f"pcs stonith create {name} fence_aws region={self._aws.region} 'pcmk_host_map={hosts}'"
            " power_timeout=600 op start timeout=600s monitor interval=300s timeout=60s",
        )

    def _build_host_map(self, **instance_ids: str) -> str:
        return ";".join(map(":".join, (self._instance_ids | instance_ids).items()))

    def set_host_map(self, **instance_ids: str) -> None:
        """Give the device `fence` these instance IDs by node name, and the right IDs otherwise."""
        hosts = self._build_host_map(**instance_ids)
        self._cluster.shell("n1", f"crm_resource --resource fence -p pcmk_host_map -v '{hosts}'")

    def install_agent(self) -> None:
        """Install the working fence agent on every node."""
        key, secret = self._aws.credentials("fence_aws")
        launcher = _LAUNCHER.format(
            original=_ORIGINAL, endpoint_url=self._aws.endpoint_url, key=key, secret=secret
        )
        self._cluster.install(str(FENCE_AGENT), launcher, 0o755)

    def break_agent(self) -> None:
        """Make every action of the fence agent fail, as it does with invalid credentials."""
        self._cluster.install(str(FENCE_AGENT), _BROKEN_AGENT.format(original=_ORIGINAL), 0o755)

    def use_network_fencing(self, survivor: str) -> None:
        """Replace the fence agent with a fake that, like `fence_aws_vpc_net`, leaves the power on.

        The fake only reports the result: `survivor` fences its peer, and the peer is too late. The
        scenario must disconnect the fenced node itself.
        """
        for node in self._cluster.nodes:
            script = _FAKE_NETWORK_AGENT.format(original=_ORIGINAL, code=int(node != survivor))
            self._cluster.node(node).install(str(FENCE_AGENT), script, 0o755)

    def power_on(self, node: str) -> None:
        """Boot a node if it is off. If the node is being fenced, wait for that to finish first."""
        instance_id = self._instance_ids[node]
        get_state = partial(self._aws.get_instance_state, instance_id)
        wait = partial(self._cluster.wait_until, seconds=_STOP_TIMEOUT_SECONDS)
        if get_state() != "running":
            wait(lambda: get_state() != "stopping", f"{node} has stopped")
            # fence_aws polls the state, and would keep waiting if it missed "stopped".
            wait(lambda: not self._is_fence_agent_running(), "fence_aws has exited")
            self._aws.client("ec2").start_instances(InstanceIds=[instance_id])
            wait(lambda: bool(self._cluster.node(node).pids("pacemaker-contr")), f"{node} boots")
        elif node not in self._cluster.powered_nodes:
            self._cluster.power_on(node)

    def _is_fence_agent_running(self) -> bool:
        return any(self._cluster.node(node).pids(FENCE_AGENT.name) for node in self._cluster.nodes)

    def _power_off(self, node: str) -> None:
        if node in self._cluster.powered_nodes:
            self._cluster.power_off(node)
        self.fenced.append(node)
