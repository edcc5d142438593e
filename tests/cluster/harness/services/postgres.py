"""PostgreSQL with asynchronous streaming replication, managed by PAF (`ocf:heartbeat:pgsqlms`).

Replication uses the Corosync network, so a partition interrupts both.
"""

from __future__ import annotations

import contextlib
import os
import select
import shlex
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

from tests.cluster.harness.services.base import (
    ACKNOWLEDGMENT_TIMEOUT_MS,
    RESPONSE_TIMEOUT_SECONDS,
    Send,
    Service,
    open_socket,
)
from tools.lab.cluster import network
from tools.lab.cluster.protocol import ClusterError
from tools.lab.cluster.real import RealCluster

BIN_DIR = max(Path("/usr/lib/postgresql").glob("*/bin"), default=Path("/usr/lib/postgresql/bin"))
_DATA_DIR = "/var/lib/postgresql/lab"
_SOCKET_DIR = "/var/lib/postgresql"
_PORT = 5432
_PSQL = (str(BIN_DIR / "psql"), "--no-psqlrc", "--quiet", "--no-align", "--tuples-only")
_SETTINGS = f"""
listen_addresses = '*'
unix_socket_directories = '{_SOCKET_DIR}'
logging_collector = on
shared_buffers = 16MB
wal_keep_size = 64MB
wal_retrieve_retry_interval = 1s
"""
_ACCESS_RULES = """
host all all all trust
host replication all all trust
"""
_OPERATIONS = (
    "start timeout=60s stop timeout=60s promote timeout=60s demote timeout=120s notify timeout=60s"
    " monitor interval=15s timeout=60s role=Promoted"
    " monitor interval=16s timeout=60s role=Unpromoted"
)
_STALL_RULE = f"INPUT {network.match_ring_traffic()} -p tcp --sport {_PORT} -j DROP"


class Postgres(Service):
    """A primary, initially on n1, and a replica on each other node."""

    resource = "db"
    top_resource = "db-clone"
    is_promotable = True

    def install(self) -> None:
        """Create the database and its replicas, and hand them over to Pacemaker."""
        primary, *replicas = self.cluster.nodes
        self._run_as_postgres(
            primary,
            f"initdb --no-sync --auth=trust --wal-segsize=1\n"
            f"echo {shlex.quote(_SETTINGS)} >> $PGDATA/postgresql.conf\n"
            f"echo {shlex.quote(_ACCESS_RULES)} >> $PGDATA/pg_hba.conf",
        )
        self._write_node_settings(primary)
        self._run_as_postgres(primary, "pg_ctl --log=start.log start")
        self.query(primary, "CREATE TABLE numbers (number integer)")
        for replica in replicas:
            self._clone(replica, primary)
        # PAF first promotes the instance that was shut down as a primary.
        self._run_as_postgres(primary, "pg_ctl stop")
        self.cluster.shell(
            primary,
            f"pcs resource create {self.resource} ocf:heartbeat:pgsqlms bindir={BIN_DIR}"
            f" pgdata={_DATA_DIR} pghost={_SOCKET_DIR} op {_OPERATIONS}"
            " promotable notify=true priority=1",
        )
        self.environment.at_boot.append(self._clone_from_primary)

    @contextlib.contextmanager
    def connect(self, address: str) -> Iterator[Send]:
        """Start a `psql` session in which each request commits one row."""
        open_socket(address, _PORT).close()  # This fails faster and costs less than psql.
        target = f"host={address} user=postgres tcp_user_timeout={ACKNOWLEDGMENT_TIMEOUT_MS}"
        with subprocess.Popen(
            [*_PSQL, "--set=ON_ERROR_STOP=1", f"--port={_PORT}", target],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            bufsize=0,
        ) as psql:
            try:
                yield lambda number: _insert_row(psql, number)
            finally:
                psql.kill()

    def query(self, node: str, statement: str) -> str:
        """Run an SQL statement on a node and return its rows, or raise `ClusterError`."""
        command = [*_PSQL, f"--command={statement}", f"host={_SOCKET_DIR} user=postgres"]
        return self.cluster.run(node, command).stdout.strip()

    def is_active(self, node: str) -> bool:
        """Return True if a node runs a primary."""
        return self._is_true(node, "SELECT NOT pg_is_in_recovery()")

    def is_ready(self, standby: str, /) -> bool:
        """Return True if a replica is streaming, and PAF's score permits its promotion."""
        return self._is_streaming(standby) and self.read_score(standby) > 1

    def read_score(self, node: str) -> int:
        """Return a node's promotion score. PAF forbids a promotion with a negative score."""
        command = f"crm_attribute -N {node} -n master-{self.resource} -l forever -Gq -d 0"
        return int(self.cluster.shell(node, command))

    def read_stored_numbers(self, node: str, /) -> set[int]:
        """Return the client's rows on a primary or a replica."""
        return set(map(int, self.query(node, "SELECT number FROM numbers").split()))

    def crash(self, node: str) -> None:
        """Kill all PostgreSQL processes on a node."""
        self.cluster.node(node).kill("postgres")

    def stall_replication(self, replica: str) -> None:
        """Drop the packets that carry WAL to a replica.

        The primary lists the replica as streaming until `wal_sender_timeout` expires after 60 s.
        A demotion waits for the replica until then, or until `disconnect_replicas` is called.
        """
        self.cluster.shell(replica, f"iptables -w -I {_STALL_RULE}")

    def disconnect_replicas(self, primary: str) -> None:
        """End a primary's WAL senders now, as `wal_sender_timeout` would later."""

        def have_exited() -> bool:
            # If its socket is full, a sender blocks while it reports the first signal to the
            # replica. Only another signal ends that wait.
            pids = list(filter(_is_wal_sender, self.cluster.node(primary).pids("postgres")))
            for pid in pids:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGTERM)
            return not pids

        self.cluster.wait_until(have_exited, "the WAL senders have exited")

    def _is_streaming(self, replica: str) -> bool:
        statement = (
            "SELECT bool_or(state = 'streaming') FROM pg_stat_replication"
            f" WHERE application_name = '{replica}'"
        )
        return any(self._is_true(peer, statement) for peer in self._list_peers(replica))

    def _is_true(self, node: str, statement: str) -> bool:
        try:
            return self.query(node, statement) == "t"
        except ClusterError:
            return False

    def _list_peers(self, node: str) -> list[str]:
        return [peer for peer in self.cluster.nodes if peer != node]

    def _clone_from_primary(self, _cluster: RealCluster, node: str) -> None:
        """Clone the primary, if there is one. A crashed primary must not rejoin with its data."""
        if primary := next(filter(self.is_active, self._list_peers(node)), None):
            self._clone(node, primary)

    def _clone(self, replica: str, primary: str) -> None:
        self._run_as_postgres(
            replica,
            "rm -rf $PGDATA\n"
            f"pg_basebackup --host={self.cluster.address(primary)} --pgdata=$PGDATA"
            " --checkpoint=fast --no-sync\n"
            "touch $PGDATA/standby.signal",
        )
        self._write_node_settings(replica)
        # PAF treats a base backup as a crashed primary until the backup has run as a replica.
        self._run_as_postgres(replica, "pg_ctl --log=start.log start; pg_ctl stop")

    def _write_node_settings(self, node: str) -> None:
        numbers = [self.cluster.node(peer).number for peer in self._list_peers(node)]
        hosts = ",".join(map(network.get_ring_address, numbers))
        settings = (
            f"cluster_name = '{node}'\n"
            f"primary_conninfo = 'host={hosts} application_name={node}"
            f" target_session_attrs=primary tcp_user_timeout={ACKNOWLEDGMENT_TIMEOUT_MS}'"
        )
        self._run_as_postgres(node, f"echo {shlex.quote(settings)} > $PGDATA/postgresql.auto.conf")

    def _run_as_postgres(self, node: str, script: str) -> None:
        script = f"cd ~postgres; export PATH={BIN_DIR}:$PATH PGDATA={_DATA_DIR}\n{script}"
        self.cluster.shell(node, f"runuser -u postgres -- sh -ec {shlex.quote(script)}")


def _is_wal_sender(pid: int) -> bool:
    try:
        return b"walsender" in Path(f"/proc/{pid}/cmdline").read_bytes()
    except FileNotFoundError, ProcessLookupError:
        return False


def _insert_row(psql: subprocess.Popen[bytes], number: int) -> str:
    """Commit a row and return the server's node. psql prints the result only after the commit."""
    statement = f"INSERT INTO numbers VALUES ({number}) RETURNING current_setting('cluster_name');"
    if psql.stdin and psql.stdout:
        psql.stdin.write(f"{statement}\n".encode())
        poller = select.poll()  # Unlike `select`, this accepts descriptors above 1023.
        poller.register(psql.stdout, select.POLLIN)
        readable = poller.poll(1000 * RESPONSE_TIMEOUT_SECONDS)
        if readable and (line := psql.stdout.readline()):
            return line.decode().strip()
    raise ConnectionError(f"row {number} was not acknowledged")
