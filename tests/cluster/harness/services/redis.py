"""Redis with asynchronous replication, managed by `ocf:heartbeat:redis`."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from tests.cluster.harness.services.base import ReadOnlyError, Send, open_socket
from tests.cluster.harness.services.database import AGENT_CLIENT, READ_ONLY_FILE, Database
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
include {read_only_file}
"""
_CONFIG_REPLY_LINES = 5


class Redis(Database):
    """A primary and a replica, with the operations that the resource agent recommends."""

    resource = "redis"
    top_resource = "redis-clone"
    server_process = "redis-server"
    client_program = "/usr/bin/redis-cli"
    read_only_setting = "replicaof no-such-master 6379\n"

    def install(self) -> None:
        """Configure Redis and create its clone."""
        self.prepare_nodes()
        for name in self.cluster.nodes:
            settings = _SETTINGS.format(node=name, read_only_file=READ_ONLY_FILE)
            self.cluster.node(name).install(_CONFIG_FILE, settings)
        self.cluster.shell(
            "n1",
            f"pcs resource create {self.resource} ocf:heartbeat:redis config={_CONFIG_FILE}"
            f" client_bin={AGENT_CLIENT} promotable notify=true interleave=true priority=1",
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
                reply = replies.readline()
                if reply.startswith(b"-READONLY"):
                    raise ReadOnlyError(f"number {number} was refused")
                if not reply.startswith(b":"):
                    raise ConnectionError(f"number {number} was not acknowledged")
                return node

            yield send

    def is_active(self, node: str) -> bool:
        """Return True if a node runs a primary."""
        return "role:master" in self._read_replication_state(node)

    def is_ready(self, standby: str, /) -> bool:
        """Return True if a replica is connected to the primary."""
        return "master_link_status:up" in self._read_replication_state(standby)

    def read_stored_numbers(self, node: str, /) -> set[int]:
        """Return the client's numbers on a primary or a replica."""
        return set(map(int, self.cluster.shell(node, "redis-cli smembers numbers").split()))

    def _read_replication_state(self, node: str) -> str:
        try:
            return self.cluster.shell(node, "redis-cli info replication")
        except ClusterError:
            return ""


class WritableRedis(Redis):
    """Redis with its default behavior: it starts as a writable primary."""

    read_only_setting = ""
