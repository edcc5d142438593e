"""MariaDB with asynchronous replication, managed by `ocf:heartbeat:mysql`."""

from __future__ import annotations

import contextlib
import select
import subprocess
from collections.abc import Iterator

from tests.cluster.harness.services.base import (
    RESPONSE_TIMEOUT_SECONDS,
    ReadOnlyError,
    Send,
    open_socket,
)
from tests.cluster.harness.services.database import AGENT_CLIENT, READ_ONLY_FILE, Database
from tools.lab.cluster.protocol import ClusterError

_SERVER = "/usr/sbin/mariadbd"
_CLIENT = ("/usr/bin/mariadb", "--no-defaults", "--batch")
_PORT = 3306
_CONFIG_FILE = "/etc/mysql/lab.cnf"
_DATA_DIR = "/var/lib/mysql-lab"
_SETTINGS = """\
[mysqld]
server_id={number}
log_bin=binlog
relay_log=relay
skip_name_resolve
innodb_buffer_pool_size=16M
innodb_log_file_size=8M
innodb_use_native_aio=0
!include {read_only_file}
"""
_SCHEMA_FILE = "/etc/mysql/lab.sql"
# The client's user has no global privilege, so `read_only` applies to it.
_SCHEMA = """\
FLUSH PRIVILEGES;
CREATE DATABASE lab;
CREATE TABLE lab.numbers (number integer);
CREATE USER client;
GRANT ALL ON lab.* TO client;
CREATE USER pacemaker IDENTIFIED BY 'lab';
GRANT ALL ON *.* TO pacemaker;
"""
_READ_ONLY_ERROR = b"ERROR 1290 "  # ER_OPTION_PREVENTS_STATEMENT


class MariaDb(Database):
    """A primary and a replica, with the operations that the resource agent recommends."""

    resource = "db"
    top_resource = "db-clone"
    server_process = "mariadbd"
    client_program = _CLIENT[0]
    read_only_setting = "[mysqld]\nread_only=1\n"

    def install(self) -> None:
        """Create the same empty database on each node, and create its clone."""
        self.prepare_nodes()
        self.cluster.install(_SCHEMA_FILE, _SCHEMA)
        for name in self.cluster.nodes:
            node = self.cluster.node(name)
            settings = _SETTINGS.format(number=node.number, read_only_file=READ_ONLY_FILE)
            node.install(_CONFIG_FILE, settings)
            self.cluster.shell(
                name,
                f"mariadb-install-db --defaults-file={_CONFIG_FILE} --datadir={_DATA_DIR}"
                f" --user=mysql --skip-test-db --skip-log-bin --extra-file={_SCHEMA_FILE}",
            )
        # The default binary, mysqld_safe, would restart a crashed server before Pacemaker does.
        self.cluster.shell(
            "n1",
            f"pcs resource create {self.resource} ocf:heartbeat:mysql binary={_SERVER}"
            f" client_binary={AGENT_CLIENT} config={_CONFIG_FILE} datadir={_DATA_DIR}"
            f" log={_DATA_DIR}/error.log replication_user=pacemaker replication_passwd=lab"
            " promotable notify=true priority=1",
        )

    @contextlib.contextmanager
    def connect(self, address: str) -> Iterator[Send]:
        """Start a `mariadb` session in which each request commits one row."""
        open_socket(address, _PORT).close()  # This fails faster and costs less than the program.
        options = ["--skip-column-names", "--skip-reconnect", "--skip-print-query-on-error"]
        with subprocess.Popen(
            [*_CLIENT, *options, "--unbuffered", f"--host={address}", "--user=client"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            bufsize=0,
        ) as session:
            try:
                yield lambda number: self._insert_row(session, number)
            finally:
                session.kill()

    def is_active(self, node: str) -> bool:
        """Return True if a node runs a writable server."""
        return self._contains(node, "SELECT IF(@@read_only, 'replica', 'primary')", "primary")

    def is_ready(self, standby: str, /) -> bool:
        """Return True if a replica receives and applies the primary's changes."""
        return self._contains(standby, "SHOW STATUS LIKE 'Slave_running'", "ON")

    def read_stored_numbers(self, node: str, /) -> set[int]:
        """Return the client's rows on a primary or a replica."""
        return set(map(int, self._query(node, "SELECT number FROM lab.numbers")))

    def _query(self, node: str, statement: str) -> list[str]:
        command = [*_CLIENT, "--skip-column-names", f"--execute={statement}"]
        return self.cluster.run(node, command).stdout.split()

    def _contains(self, node: str, statement: str, value: str) -> bool:
        try:
            return value in self._query(node, statement)
        except ClusterError:
            return False

    def _insert_row(self, session: subprocess.Popen[bytes], number: int) -> str:
        """Commit a row and return the server's node. The session ends at the first error."""
        statements = f"INSERT INTO lab.numbers SET number = {number}; SELECT @@hostname;\n"
        if session.stdin and session.stdout:
            session.stdin.write(statements.encode())
            poller = select.poll()  # Unlike `select`, this accepts descriptors above 1023.
            poller.register(session.stdout, select.POLLIN)
            if poller.poll(1000 * RESPONSE_TIMEOUT_SECONDS):
                line = session.stdout.readline()
                if line.startswith(_READ_ONLY_ERROR):
                    raise ReadOnlyError(f"row {number} was refused")
                if (node := line.decode().strip()) in self.cluster.nodes:
                    return node
        raise ConnectionError(f"row {number} was not acknowledged")


class WritableMariaDb(MariaDb):
    """MariaDB with its default behavior: it accepts writes from its start."""

    read_only_setting = ""
