"""Follows the documented procedures that change a cluster, and checks the cluster afterward.

A test names each command as the page has it, so a page cannot change without its test.
"""

from __future__ import annotations

import contextlib
import re
import signal
import time
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from tests.cluster.harness import IP_RESOURCE
from tests.cluster.harness.alert_recorder import parse_alert
from tests.cluster.harness.cluster import Cluster
from tests.cluster.harness.terminal import Terminal, find_install_command
from tests.docs.pages import DOCS
from tools.lab.cluster.systemd_node import SystemdNode
from tools.lab.deployment import CLUSTER_ID
from tools.lab.emulator import seeding
from tools.lab.emulator.world import Address


class Procedure:
    """A section of a page, whose commands run with a cluster's own values.

    Args:
        cluster: The cluster.
        page: The page's path, relative to `docs/`.
        heading: The section's heading, at any level.
        values: The cluster's value for each example in the commands, such as an IP or `$TABLE`.
    """

    def __init__(
        self, cluster: Cluster, page: str, heading: str, values: Mapping[str, str] | None = None
    ) -> None:
        self.values = dict(values or {})
        self._terminal = Terminal(cluster.environment, cluster.log)
        sections = re.split(r"(?m)^#+ ", (DOCS / page).read_text())
        (self._text,) = (each for each in sections if each.startswith(f"{heading}\n"))

    def find(self, start: str) -> str:
        """Return the first code block or code span that begins with a text, with the values.

        To match a whole line, end the text with a newline.
        """
        matches = re.findall(r"(?s)```\w*\n(.*?)```|`([^`]+)`", self._text)
        snippets = (block.strip() or " ".join(span.split()) for block, span in matches)
        text = next((each for each in snippets if f"{each}\n".startswith(start)), "")
        assert text, f"The section has no command that begins with {start!r}"
        if not self.values:
            return text
        examples = "|".join(map(re.escape, self.values))
        return re.sub(rf"(?<!\w)({examples})(?!\w)", lambda match: self.values[match[0]], text)

    def run(self, start: str, options: str = "") -> str:
        """Run a documented command on the workstation, and return its output."""
        return self._terminal.run_on_workstation(f"{self.find(start)} {options}\n")

    def run_on_node(self, node: str, start: str, options: str = "") -> str:
        """Run a documented command as root on a node, and return its output."""
        return self._terminal.run_on_node(node, f"{self.find(start)} {options}")


def install_agents(cluster: Cluster, output_of_join: str, nodes: Sequence[str] = ()) -> None:
    """Paste the command of `join` on some nodes (default: all), and act as systemd would."""
    for node in nodes or cluster.nodes:
        cluster.machines.shell(node, find_install_command(output_of_join))
        if not isinstance(cluster.machines.node(node), SystemdNode):
            cluster.run("systemctl enable eip-agent.service", node)
            cluster.kill_agent(node, signal.SIGTERM)
            cluster.start_agent(node)


def add_cluster(cluster: Cluster, *options: str) -> None:
    """Run `join` for the client's IP and all nodes, and install the agents."""
    nodes = [f"--node={node.instance_id}" for node in cluster.world.nodes.values()]
    address = f"--address={cluster.client.network.address}"
    resource = f"--resource={cluster.followed_resource}"
    process = cluster.run_cli("join", CLUSTER_ID, address, resource, *nodes, *options, "--yes")
    assert process.returncode == 0
    install_agents(cluster, process.stdout)


def migrate(cluster: Cluster, *options: str, setup_options: str = "") -> None:
    """Add the cluster with these options of `join`, and replace its resource agent."""
    with cluster.expect_no_gap():
        add_cluster(cluster, *options)
        cluster.run(f"eip-agent setup --yes {setup_options}", cluster.active)
        cluster.has_arbiter = True
        cluster.wait_until_ready()
        cluster.run_reconciler()


def leave(cluster: Cluster, options: str = "", *, pause_seconds: float = 0) -> str:
    """Follow steps 2 and 3 of "Remove a cluster", and return the active node's output."""
    page = Procedure(cluster, "leave.md", "Remove a cluster")
    nodes = sorted(cluster.nodes, key=lambda node: node != cluster.active)
    with cluster.expect_no_gap():
        cluster.has_arbiter = False
        outputs = [
            page.run_on_node(each, "sudo eip-agent setup --leave\n", options) for each in nodes
        ]
        cluster.observe(pause_seconds)
        page.run("eip-arbiter leave")
        cluster.wait_until_ready()
    return outputs[0]


def allocate_ip(cluster: Cluster, resource: str = IP_RESOURCE) -> Address:
    """Allocate an Elastic IP without tags."""
    return Address(resource, *seeding.allocate_address(cluster.aws, {}))


def release_ip(cluster: Cluster) -> None:
    """Disassociate and release the client's Elastic IP, as a cleanup script would."""
    ec2 = cluster.aws.client("ec2")
    (address,) = ec2.describe_addresses(PublicIps=[cluster.client.network.address])["Addresses"]
    ec2.disassociate_address(AssociationId=address["AssociationId"])
    ec2.release_address(AllocationId=address["AllocationId"])


def follow_new_ip(cluster: Cluster, address: Address) -> None:
    """Wait until EC2 has associated a new Elastic IP, and then point the client at that IP."""
    moves = cluster.aws.journal.moves
    cluster.wait(lambda: moves(allocation_id=address.allocation_id), "a node has the new IP")
    cluster.world.change_address(address)
    cluster.client.network.follow_new_address()
    cluster.wait_until_served()


@contextlib.contextmanager
def expect_no_restart(cluster: Cluster) -> Iterator[None]:
    """Require that Pacemaker neither starts the service nor promotes the database in a block."""
    before = cluster.count_restarts()
    yield
    cluster.wait_until_idle()
    assert cluster.count_restarts() == before


@contextlib.contextmanager
def expect_starts(cluster: Cluster, count: int, *, gap_seconds: float) -> Iterator[None]:
    """Require a number of starts of the service in a block, limited gaps, and no failed action."""
    since, before = time.monotonic(), cluster.count_restarts()
    yield
    cluster.observe(6)  # Instance metadata lags, so a restart can follow that late.
    cluster.wait_until_idle()
    gaps = cluster.measure_gaps(since)
    cluster.log(f"The gaps were {[round(each, 1) for each in gaps]} s")
    # `fence_aws` needs EC2 too.
    failed = [each for each in cluster.pacemaker.list_failed_actions() if "fence" not in each]
    assert (cluster.count_restarts() - before, failed) == (count, [])
    assert sum(gaps) <= gap_seconds


@contextlib.contextmanager
def expect_no_down(cluster: Cluster) -> Iterator[None]:
    """Require that no DOWN is sent during a block, or by the next check."""
    events: list[dict[str, Any]] = []
    cluster.aws.events.subscribe(lambda _bus, event: events.append(event))
    yield
    cluster.run_reconciler()
    alerts = filter(None, (parse_alert(event, 0) for event in events))
    assert [alert for alert in alerts if alert.change != "resolved"] == []


def lose_power(cluster: Cluster) -> None:
    """Power off the active node, and power it on again after the failover."""
    cluster.wait_until_ready()
    cluster.power_off(cluster.active)
    cluster.wait_until_served(*cluster.machines.powered_nodes)
    cluster.restore_aws()
    cluster.rejoin()
    cluster.wait_until_ready()


def move_with_resource_agent(cluster: Cluster) -> None:
    """Check that the original resource agent moves the IP again after `setup --leave`."""
    cluster.ban(cluster.active)
    cluster.wait_until_served(*(node for node in cluster.nodes if node != cluster.active))
    cluster.wait_until_idle()
    assert cluster.pacemaker.list_failed_actions() == []


def finish_chain(cluster: Cluster) -> str:
    """Fail over, leave, and move the IP without the arbiter. Return what `leave` returns."""
    lose_power(cluster)
    output = leave(cluster)
    move_with_resource_agent(cluster)
    return output
