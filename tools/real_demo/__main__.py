"""Runs the demo's cluster in the sandbox, until `launcher` kills the sandbox.

The arguments are the variant's name, and a file descriptor that provides the host's ID of this
process.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
import threading

from tests.cluster.harness import IP_RESOURCE
from tests.cluster.harness.checks import Limits
from tests.cluster.harness.cluster import Cluster
from tests.cluster.harness.scenario import Case
from tests.cluster.harness.services import web
from tests.cluster.harness.stock_agents import POLICY_NAME
from tests.cluster.harness.variants import VARIANTS, start_cluster
from tools.lab.cluster import sandbox
from tools.lab.deployment import CLUSTER_ID
from tools.lab.mailbox import print_alerts
from tools.real_demo import shells
from tools.real_demo.commands import Commands

_INSTRUCTIONS = """
The cluster is ready. {active} runs the service, and {stock_agent} moves the IP {address}.
The arbiter's stack is deployed on an AWS emulator, and no node has the agent yet.

In a second terminal, open a shell on the workstation:

    sudo nsenter --target {pid} --mount --net --pid --root {workstation_shell}

That shell has `eip-arbiter`, `aws`, and these commands:

    {node_shell:<28}Open a root shell on a node, or add a command. Leave with `exit`.
    {power_off:<28}Cut a node's power.
    {power_on:<28}Boot the node again.
{client_line}
To migrate from {stock_agent}, follow docs/getting-started.md from step 3. Its first command is:

    eip-arbiter join {cluster_id} --address {address} --resource {resource} \\
        {node_options}

In step 6, the permissions of {stock_agent} are the inline policy `{policy}` of the role `{role}`.
The nodes run no systemd. Their `systemctl` is a fake for eip-agent, corosync and pacemaker.
Press Ctrl-C here to remove everything."""


def _make_host_read_only() -> None:
    """Protect the host's files from the demo and its root shells, in this mount namespace only."""
    command = ["findmnt", "--real", "--list", "--noheadings", "--output=TARGET"]
    for target in {"/", *subprocess.check_output(command, text=True).splitlines()}:
        # This fails for a mount that another mount hides, and that is therefore unreachable.
        remount = ["mount", "--no-mtab", "--options=remount,bind,ro", target]
        subprocess.run(remount, check=target == "/", capture_output=True)
    os.environ["TMPDIR"] = tempfile.mkdtemp(dir=sandbox.STATE)


def _format_instructions(cluster: Cluster, stock_agent: str, pid: str) -> str:
    address = cluster.client.network.address
    is_database = cluster.service.is_promotable
    client = f"curl {address}:{web.PORT}"
    return _INSTRUCTIONS.format(
        active=cluster.active,
        stock_agent=stock_agent,
        address=address,
        pid=pid,
        workstation_shell=shells.WORKSTATION_SHELL,
        node_shell=f"node-shell {cluster.active}",
        power_off=f"power-off {cluster.active}",
        power_on=f"power-on {cluster.active}",
        client_line="" if is_database else f"    {client:<28}Show which node serves clients.\n",
        cluster_id=CLUSTER_ID,
        resource=IP_RESOURCE,
        node_options=" ".join(f"--node {n.instance_id}" for n in cluster.world.nodes.values()),
        policy=POLICY_NAME,
        role=cluster.world.role,
    )


def main() -> None:
    """Start the cluster, print the instructions, and show what the client sees."""
    variant_name, pid_descriptor = sys.argv[1:]
    with os.fdopen(int(pid_descriptor)) as pipe:
        pid = pipe.readline().strip()
    print(f"Starting the cluster '{variant_name}', which takes about a minute.", flush=True)
    _make_host_read_only()
    variant = VARIANTS[variant_name]
    stock_agent = "aws-vpc-move-ip" if variant.has_overlay_ip else "awseip"
    with start_cluster(Case(variant_name, Limits(), migrates_from=stock_agent)) as cluster:
        cluster.world.add_internet_route(has_ipv6=variant.layout != "auto-assigned")
        Commands(cluster).serve(shells.SOCKET)
        shells.install(cluster)
        print(_format_instructions(cluster, stock_agent, pid), flush=True)
        cluster.timeline.start_section(
            "A client sends ten requests per second. Its changes and all alerts follow."
        )
        with print_alerts(cluster.aws):
            threading.Event().wait()


if __name__ == "__main__":
    main()
