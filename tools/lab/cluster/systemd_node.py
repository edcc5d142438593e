"""A cluster node that boots a real systemd, for tests in which the user starts every service."""

from __future__ import annotations

import contextlib

from tools.lab.cluster import network
from tools.lab.cluster.node import BASE_IMAGE, SHARED, Node
from tools.lab.cluster.processes import get_pid_namespace
from tools.lab.cluster.protocol import ClusterError
from tools.lab.systemd_container import SystemdContainer


class SystemdNode(Node):
    """A node whose disk is a copy of the host's, and is lost when the node is powered off.

    Attributes:
        prepare: A shell script that runs on the disk before systemd starts.
    """

    can_reboot = False

    def __init__(self, name: str, number: int) -> None:
        super().__init__(name, number)
        self.prepare = ""
        self._cleanup = contextlib.ExitStack()

    def create_disk(self, _corosync_conf: str, _cib: str) -> None:
        """Create only the directory for logs, because this node starts without a cluster."""
        (self.home / "log").mkdir(parents=True)

    @property
    def is_powered_on(self) -> bool:
        """True from `boot` until `power_off`."""
        return self._pid is not None

    def boot(self) -> None:
        """Boot systemd, and connect the node to the lab's networks."""
        if self.is_powered_on:
            raise ClusterError(f"{self.name} is already powered on")
        # The container's own network drops all packets, which would make each DNS query time out.
        prepare = f"ip link delete uplink\n{self.prepare}"
        BASE_IMAGE.mkdir(parents=True, exist_ok=True)
        container = SystemdContainer(self.home / "container", [], prepare, shared=SHARED)
        self._pid = self._cleanup.enter_context(container).find_init_pid()
        self._namespace = get_pid_namespace(self._pid) or ""
        network.connect_node(self.number, self._pid)

    def power_off(self) -> None:
        """Disconnect the node, and destroy its container."""
        network.disconnect_node(self.number)
        self._destroy()

    def _destroy(self) -> None:
        self._cleanup.close()
        self._pid = None
