"""Redis with asynchronous replication, managed by `ocf:heartbeat:redis`."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from tests.cluster.harness.services.base import Send, Service, open_socket
from tools.lab.cluster import network
from tools.lab.cluster.protocol import ClusterError

_PORT = 6379
_CONFIG_FILE = "/etc/redis/lab.conf"
# A client reads `syslog-ident` to learn which node it is connected to.
_SETTINGS = """\
protected-mode no
dir /var/lib/redis
logfile /var/log/redis/lab.log
appendonly yes
appendfsync always
repl-diskless-sync-delay 0
syslog-ident {node}
"""
_AGENT_CLIENT = "/usr/local/bin/redis-cli-for-pacemaker"
_AGENT_CLIENT_SCRIPT = '#!/bin/sh\nsleep {seconds}\nexec /usr/bin/redis-cli "$@"\n'
_CONFIG_REPLY_LINES = 5


class Redis(Service):
    """A primary and a replica, with the operations that the resource agent recommends."""

    resource = "redis"
    top_resource = "redis-clone"
    is_promotable = True

    def install(self) -> None:
        """Configure Redis and create its clone."""
        # A replica connects to the primary by its node name.
        hosts = ["127.0.0.1 localhost\n"]
        for name in self.cluster.nodes:
            node = self.cluster.node(name)
            node.install(_CONFIG_FILE, _SETTINGS.format(node=name))
            self.delay_resource_agent(name, 0)
            hosts.append(f"{network.get_ring_address(node.number)} {name}\n")
        self.cluster.install("/etc/hosts", "".join(hosts))
        self.cluster.shell(
            "n1",
            f"pcs resource create {self.resource} ocf:heartbeat:redis config={_CONFIG_FILE}"
            f" client_bin={_AGENT_CLIENT} promotable notify=true interleave=true priority=1",
        )

    @contextlib.contextmanager
    def connect(self, address: str) -> Iterator[Send]:
        """Open a connection on which each request adds a number to a set."""
        with open_socket(address, _PORT) as connection, connection.makefile("rb") as replies:
            connection.sendall(b"CONFIG GET syslog-ident\r\n")
            lines = [replies.readline() for _ in range(_CONFIG_REPLY_LINES)]
            node = lines[-1].decode().strip()

            def send(number: int) -> str:
                connection.sendall(b"SADD numbers %d\r\n" % number)
                if not replies.readline().startswith(b":"):
                    raise ConnectionError(f"number {number} was not acknowledged")
                return node

            yield send

    def is_active(self, node: str) -> bool:
        """Return True if a node runs a primary."""
        return "role:master" in self._read_replication_state(node)

    def is_ready(self, standby: str, /) -> bool:
        """Return True if a replica is connected to the primary."""
        return "master_link_status:up" in self._read_replication_state(standby)

    def crash(self, node: str) -> None:
        """Kill the server on a node."""
        self.cluster.node(node).kill("redis-server")

    def read_stored_numbers(self, node: str, /) -> set[int]:
        """Return the client's numbers on a primary or a replica."""
        return set(map(int, self.cluster.shell(node, "redis-cli smembers numbers").split()))

    def delay_resource_agent(self, node: str, seconds: float) -> None:
        """Delay each command that the resource agent sends to Redis, as a busy node would."""
        script = _AGENT_CLIENT_SCRIPT.format(seconds=seconds)
        self.cluster.node(node).install(_AGENT_CLIENT, script, 0o755)

    def _read_replication_state(self, node: str) -> str:
        try:
            return self.cluster.shell(node, "redis-cli info replication")
        except ClusterError:
            return ""
