"""The network path from a client to the floating IP.

The client has its own network namespace, and sends its packets to the floating IP itself. Its next
hop is the node that has the IP in the emulated EC2, so a move breaks open connections. The packets
bypass the rules with which the modes `blackhole` and `refuse` block a node's access to AWS.
"""

from __future__ import annotations

import ctypes
import threading
from pathlib import Path

from tools.lab.cluster import network
from tools.lab.cluster.clients import FIRST_HOST_NUMBER, create_namespace
from tools.lab.cluster.real import RealCluster
from tools.lab.emulator.journal import Entry, Move, Reroute
from tools.lab.environment import Environment

_LINK = "client"
PUBLIC_ADDRESS = "198.51.100.7"
"""The source address of an Elastic IP's client. On AWS, each such client has a public address."""


class ClientNetwork:
    """A network namespace whose route to the floating IP follows EC2 until `close` is called.

    An overlay IP is reachable only while all of its route tables point to the same node, and that
    node has added the IP to an interface. Likewise, an Elastic IP on a secondary private IP is
    reachable only if the node has added that private IP.

    Attributes:
        address: The floating IP.
    """

    def __init__(self, environment: Environment) -> None:
        self._resource = resource = environment.world.resources[0]
        self._environment = environment
        self._lock = threading.Lock()
        self._namespace = create_namespace()
        network.connect_client(_LINK, FIRST_HOST_NUMBER, self._namespace.pid)
        self.address = self._find_address()
        if resource in environment.world.addresses:
            network.translate_client_source(self.pid, PUBLIC_ADDRESS)
            environment.at_boot.append(self._translate_elastic_ip)
            self._translate_on_all_nodes()
        self._target = self.address
        environment.aws.journal.subscribe(self._on_journal_entry)
        self._update_route()

    @property
    def pid(self) -> int:
        """The ID of a process in the namespace."""
        return self._namespace.pid

    def enter(self) -> None:
        """Move the calling thread into the namespace. Its future subprocesses inherit that."""
        with Path(f"/proc/{self._namespace.pid}/ns/net").open("rb") as namespace:
            if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), 0):
                raise OSError(ctypes.get_errno(), "Cannot enter the client's network namespace")

    def close(self) -> None:
        """Remove the namespace and its link."""
        self._environment.aws.journal.unsubscribe(self._on_journal_entry)
        with self._lock, self._namespace:
            network.disconnect_client(_LINK)
            self._namespace.kill()

    def follow_new_address(self) -> None:
        """Use the floating IP that the `World` has now, as a client does after a DNS update."""
        with self._lock:
            network.set_client_route(self.pid, self.address, None)
            self.address = self._find_address()
        if self._resource in self._environment.world.addresses:
            self._translate_on_all_nodes()
        self._update_route()

    def _find_address(self) -> str:
        world = self._environment.world
        overlay = world.overlays.get(self._resource)
        return overlay.ip if overlay else world.addresses[self._resource].public_ip

    def _translate_on_all_nodes(self) -> None:
        for node in self._environment.cluster.powered_nodes:
            self._translate_elastic_ip(self._environment.cluster, node)

    def _translate_elastic_ip(self, cluster: RealCluster, node: str) -> None:
        """Translate the Elastic IP to the node's private IP, as an internet gateway does."""
        instance = self._environment.world.nodes.get(node)
        private_ip = instance.private_ip if instance else cluster.address(node)
        # The operating system configures the private IPs of the other Elastic IPs.
        has_others = instance and len(self._environment.world.addresses) > 1
        for each in instance.private_ips if has_others else ():
            cluster.shell(node, f"ip address replace {each}/32 dev lo")
        cluster.shell(
            node,
            f"ip address replace {private_ip}/32 dev lo\n"
            f"ip route replace {PUBLIC_ADDRESS} via {network.get_aws_address(FIRST_HOST_NUMBER)}\n"
            f"iptables -w -t nat -A PREROUTING -d {self.address} -j DNAT --to {private_ip}",
        )

    def _on_journal_entry(self, entry: Entry) -> None:
        if isinstance(entry, Move | Reroute):  # A subscriber must not block the EC2 API.
            self._environment.aws.scheduler.run(0, self._update_route)

    def _update_route(self) -> None:
        world, pid = self._environment.world, self._namespace.pid
        with self._lock:
            if self._namespace.poll() is not None:
                return
            holder, target = world.holder(self._resource), self.address
            if holder and self._resource in world.addresses:
                private_ip = world.get_associated_private_ip(self._resource)
                if private_ip and private_ip != world.nodes[holder].private_ip:
                    target = private_ip
            number = self._environment.cluster.node(holder).number if holder else None
            for destination in {target, self.address}:
                network.set_client_route(pid, destination, number)
            if target != self._target:
                network.translate_client_traffic(pid, self.address, target)
                self._target = target
