"""What MariaDB and Redis share: both start as a writable primary, unless a setting prevents it."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from tests.cluster.harness.services.base import Service
from tools.lab.cluster import network

AGENT_CLIENT = "/usr/local/bin/client-for-pacemaker"
"""The program through which the resource agent sends its commands to the server."""
READ_ONLY_FILE = "/etc/read-only.cnf"
"""The file with the setting from docs/databases.md. The server's configuration includes it."""
_PAUSE_FILE = "/run/pause-resource-agent"
_AGENT_CLIENT_SCRIPT = """\
#!/bin/sh
sleep {seconds}
while [ -e {pause_file} ] && pidof -q {server}; do sleep 0.2; done
exec {client} "$@"
"""


class Database(Service):
    """A database whose resource agent makes the server read-only only after it has started.

    Attributes:
        server_process: The name of the server's process.
        client_program: The path of the database's command-line client.
        read_only_setting: The configuration that makes the server start read-only.
    """

    is_promotable = True
    server_process: str
    client_program: str
    read_only_setting: str

    def prepare_nodes(self) -> None:
        """Install the shared files, and let a replica find the primary by its node name."""
        hosts = ["127.0.0.1 localhost\n"]
        for name in self.cluster.nodes:
            self.delay_resource_agent(name, 0)
            hosts.append(f"{network.get_ring_address(self.cluster.node(name).number)} {name}\n")
        self.cluster.install("/etc/hosts", "".join(hosts))
        self.cluster.install(READ_ONLY_FILE, self.read_only_setting)

    def remove_read_only_setting(self) -> None:
        """Make the server on every node accept writes from its next start."""
        self.cluster.install(READ_ONLY_FILE, "")

    def crash(self, node: str) -> None:
        """Kill the server on a node."""
        self.cluster.node(node).kill(self.server_process)

    def delay_resource_agent(self, node: str, seconds: float) -> None:
        """Delay each command that the resource agent sends to the server, as a busy node would."""
        script = _AGENT_CLIENT_SCRIPT.format(
            seconds=seconds,
            pause_file=_PAUSE_FILE,
            server=self.server_process,
            client=self.client_program,
        )
        self.cluster.node(node).install(AGENT_CLIENT, script, 0o755)

    @contextlib.contextmanager
    def pause_resource_agent(self, node: str) -> Iterator[None]:
        """Keep the resource agent's commands from reaching a running server during a block.

        The resource agent can still detect a crash and start a new server, but it cannot make that
        server read-only.
        """
        self.cluster.shell(node, f"touch {_PAUSE_FILE}")
        try:
            yield
        finally:
            self.cluster.shell(node, f"rm {_PAUSE_FILE}")
