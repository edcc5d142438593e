"""A real Corosync and Pacemaker cluster in the sandbox, with methods to inject faults.

The faults are real too: they kill processes, remove network links and drop packets.
"""

from __future__ import annotations

import shutil
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING
from xml.etree import ElementTree as ET

from tools.lab.cluster import config, network, sandbox
from tools.lab.cluster.node import Node
from tools.lab.cluster.protocol import ClusterError
from tools.lab.cluster.status import parse_crm_mon

if TYPE_CHECKING:
    import subprocess
    from collections.abc import Callable, Mapping, Sequence
    from pathlib import Path

    from tools.lab.cluster.processes import NodeProcess
    from tools.lab.cluster.protocol import AwsBlockMode
    from tools.lab.cluster.status import ClusterView

_MIN_POLL_SECONDS = 0.05
_MAX_POLL_SECONDS = 0.7
_POLL_BACKOFF_FACTOR = 8
"""The pause after each check, as a multiple of the time that the check took.

Running `crm_mon` continuously would use more CPU than the cluster itself, and would slow down the
other clusters on this machine.
"""


class RealCluster:
    """A Corosync and Pacemaker cluster. A sandbox can run one cluster at a time.

    Args:
        size: The number of nodes.
        token_ms: Corosync's token timeout. Debian's default is 3000.
        properties: Cluster properties to add to `config.CLUSTER_PROPERTIES`.
        defaults: Resource defaults to add to `config.RESOURCE_DEFAULTS`.
        has_quorum_device: True if the nodes run `corosync-qdevice`. The caller runs its server.
        at_boot: A function that starts a node's services, because the nodes do not run systemd.
            It is called after each boot, before Corosync starts.
        node_class: The kind of machine.
        transport: Corosync's transport.
    """

    def __init__(
        self,
        size: int = 2,
        *,
        token_ms: int = 1000,
        properties: Mapping[str, str] | None = None,
        defaults: Mapping[str, str] | None = None,
        has_quorum_device: bool = False,
        at_boot: Callable[[RealCluster, str], object] | None = None,
        node_class: type[Node] = Node,
        transport: str = "knet",
    ) -> None:
        if not sandbox.is_inside():
            raise ClusterError("A real cluster can only run in a sandbox")
        self._nodes = {
            f"n{number}": node_class(f"n{number}", number) for number in range(1, size + 1)
        }
        self.at_boot = at_boot
        self._has_quorum_device = has_quorum_device
        self._aws_blocks: dict[str, AwsBlockMode] = {}
        self._partitioned: set[str] = set()
        # Faults can run concurrently. A node must not boot or lose power during a network change.
        self._network_lock = threading.RLock()
        shutil.rmtree(sandbox.STATE / "nodes", ignore_errors=True)

        numbers = {name: node.number for name, node in self._nodes.items()}
        conf = config.build_corosync_conf(
            numbers, token_ms, has_quorum_device=has_quorum_device, transport=transport
        )
        cib = config.build_initial_cib(
            {**config.CLUSTER_PROPERTIES, **(properties or {})},
            {**config.RESOURCE_DEFAULTS, **(defaults or {})},
        )
        for node in self._nodes.values():
            node.create_disk(conf, cib)
        network.create_bridges()

    @property
    def nodes(self) -> Sequence[str]:
        """The node names, in the order of their node IDs."""
        return tuple(self._nodes)

    @property
    def powered_nodes(self) -> Sequence[str]:
        """The names of the nodes that are powered on."""
        return tuple(name for name, node in self._nodes.items() if node.is_powered_on)

    @property
    def nodes_without_aws(self) -> set[str]:
        """The names of the nodes for which `block_aws` is in effect."""
        return set(self._aws_blocks)

    def node(self, name: str) -> Node:
        """Return the node with this name."""
        return self._nodes[name]

    def address(self, node: str) -> str:
        """Return a node's IP address on the AWS network, where it serves clients."""
        return network.get_aws_address(self._nodes[node].number)

    def boot_all(self) -> float:
        """Boot all nodes, wait until they are online, and return the elapsed seconds."""
        started_at = time.monotonic()
        with ThreadPoolExecutor(len(self._nodes)) as pool:
            list(pool.map(self.power_on, self._nodes))
        self.wait_online()
        return time.monotonic() - started_at

    def tear_down(self) -> None:
        """Power off all nodes and remove the networks, so that another cluster can be created."""
        for name, node in self._nodes.items():
            self.restore_aws(name)
            if node.is_powered_on:
                node.power_off()
        network.remove_bridges()

    def start(self, node: str) -> None:
        """Start Corosync and then Pacemaker on a node that is powered on."""
        self._nodes[node].start_stack()
        if self._has_quorum_device:  # The daemon exits together with Corosync.
            self.run(node, ["mkdir", "-p", "/run/corosync-qdevice"])
            self.spawn(node, ["corosync-qdevice", "-f"], log="qdevice.out")

    def stop(self, node: str) -> None:
        """Stop Pacemaker and then Corosync cleanly, and wait for both to exit."""
        self._nodes[node].stop_stack()

    def power_off(self, node: str) -> None:
        """Simulate a power loss: disconnect a node and kill all of its processes."""
        with self._network_lock:
            self._nodes[node].power_off()

    def power_on(self, node: str) -> None:
        """Boot a node and start its services."""
        self.boot(node)
        self.start(node)

    def boot(self, node: str) -> None:
        """Boot a node and start its services, except for Corosync and Pacemaker."""
        with self._network_lock:
            self._nodes[node].boot()
            self._apply_partition()
        if self.at_boot is not None:
            self.at_boot(self, node)

    def partition(self, *nodes: str) -> None:
        """Block Corosync traffic between these nodes and the other nodes.

        A node stays on its side of the partition when it reboots.
        """
        with self._network_lock:
            self._partitioned.update(nodes)
            self._apply_partition()

    def heal(self) -> None:
        """End the partition."""
        with self._network_lock:
            self._partitioned.clear()
            self._apply_partition()

    def _apply_partition(self) -> None:
        powered = {self._nodes[name].number for name in self.powered_nodes}
        partitioned = {self._nodes[name].number for name in self._partitioned}
        network.move_to_bridge(sorted(powered - partitioned), network.RING_BRIDGE)
        network.move_to_bridge(sorted(powered & partitioned), network.PARTITION_BRIDGE)

    def block_aws(self, node: str, how: AwsBlockMode) -> None:
        """Block access to AWS from a node. Instance metadata stays reachable, as it does on EC2."""
        with self._network_lock:
            self.restore_aws(node)
            network.block_aws(self._nodes[node].number, how)
            self._aws_blocks[node] = how

    def restore_aws(self, node: str) -> None:
        """Restore access to AWS from a node."""
        with self._network_lock:
            how = self._aws_blocks.pop(node, None)
            if how is not None:
                network.restore_aws(self._nodes[node].number, how)

    def kill_corosync(self, node: str) -> None:
        """Kill only Corosync, with SIGKILL."""
        self._nodes[node].kill("corosync")

    def kill_pacemaker(self, node: str) -> None:
        """Kill all Pacemaker daemons with SIGKILL. The resources keep running."""
        self._nodes[node].kill("pacemaker")

    def restart_cluster_stack(self, node: str) -> None:
        """Kill any remaining Pacemaker and Corosync processes on a node, and start both again."""
        self.kill_pacemaker(node)
        self.kill_corosync(node)
        self.start(node)

    def freeze(self, node: str) -> None:
        """Suspend all processes of a node. Its kernel still responds on the network."""
        self._nodes[node].freeze()

    def thaw(self, node: str) -> None:
        """Resume the processes of a frozen node."""
        self._nodes[node].thaw()

    def run(
        self,
        node: str,
        argv: Sequence[str],
        *,
        env: Mapping[str, str] | None = None,
        user: int | None = None,
        check: bool = True,
        seconds: float = 60.0,
    ) -> subprocess.CompletedProcess[str]:
        """Run a command on a node and wait for it to exit. See `Node.run`."""
        return self._nodes[node].run(argv, env=env, user=user, check=check, seconds=seconds)

    def spawn(
        self,
        node: str,
        argv: Sequence[str],
        *,
        log: str,
        env: Mapping[str, str] | None = None,
        user: int | None = None,
    ) -> NodeProcess:
        """Start a long-running process on a node. See `Node.spawn`."""
        return self._nodes[node].spawn(argv, log=log, env=env, user=user)

    def install(self, path: str, content: Path | str, mode: int | None = None) -> None:
        """Write a file or copy a directory to every node. See `Node.install`."""
        for node in self._nodes.values():
            node.install(path, content, mode)

    def shell(self, node: str, script: str, seconds: float = 300.0) -> str:
        """Run a shell script as root on a node, and return its output without outer whitespace.

        Raises:
            ClusterError: A command in the script failed.
        """
        return self.run(node, ["sh", "-ec", script], seconds=seconds).stdout.strip()

    def pcs(self, node: str, *arguments: str) -> str:
        """Run `pcs` on a node and return its output."""
        return self.run(node, ["pcs", *arguments]).stdout

    def view(self, node: str) -> ClusterView | None:
        """Return the cluster status on a node, or None if Pacemaker does not respond."""
        if not self._nodes[node].is_powered_on:
            return None
        xml = self.run(node, ["crm_mon", "-1", "--inactive", "--output-as=xml"], check=False).stdout
        try:
            return parse_crm_mon(xml)
        except ET.ParseError:  # The output is incomplete if Pacemaker exits during the command.
            return None

    def started_on(self, resource: str) -> tuple[str, ...]:
        """Return the nodes that report running a resource locally. A split-brain has several."""
        views = {name: self.view(name) for name in self._nodes}
        return tuple(n for n, v in views.items() if v is not None and n in v.started_on(resource))

    def wait_online(self, *nodes: str, seconds: float = 60.0) -> float:
        """Wait until these nodes (default: all) see each other online and have elected a DC."""
        expected = set(nodes or self._nodes)

        def are_online() -> bool:
            views = map(self.view, expected)
            return all(v is not None and v.dc and expected <= set(v.online) for v in views)

        what = f"{' '.join(sorted(expected))} online"
        return self.wait_until(are_online, what, seconds)

    def wait_started(self, resource: str, *nodes: str, seconds: float = 60.0) -> float:
        """Wait until exactly these nodes report running the resource locally."""
        what = f"{resource} started on exactly {' '.join(nodes) or 'no node'}"
        return self.wait_until(lambda: self.started_on(resource) == nodes, what, seconds)

    def wait_until(
        self,
        condition: Callable[[], bool],
        what: str,
        seconds: float = 30.0,
    ) -> float:
        """Poll until a condition is true, and return the elapsed seconds.

        Raises:
            ClusterError: The wait timed out. The message includes `what`, which describes the
                condition, and the cluster status on each node.
        """
        started_at = checked_at = time.monotonic()
        while not condition():
            if time.monotonic() - started_at > seconds:
                views = "\n".join(f"  {name}: {self.view(name)}" for name in self._nodes)
                raise ClusterError(f"Timed out after {seconds} s waiting until: {what}\n{views}")
            pause = _POLL_BACKOFF_FACTOR * (time.monotonic() - checked_at)
            time.sleep(max(_MIN_POLL_SECONDS, min(pause, _MAX_POLL_SECONDS)))
            checked_at = time.monotonic()
        return time.monotonic() - started_at

    def save_logs(self, folder: Path) -> None:
        """Copy the logs of all nodes to a directory, so that they outlive the sandbox."""
        for name, node in self._nodes.items():
            shutil.copytree(node.home / "log", folder / name, dirs_exist_ok=True)
            for program in ("corosync", "pacemaker"):
                source = node.disk / "var/log" / program
                shutil.copytree(source, folder / name / program, dirs_exist_ok=True)
