"""HTTP clients that reach an overlay IP through the routes of the emulated VPC.

Each route table has one client, which runs in its own network namespace. A real VPC delivers a
packet to the network interface that the route targets. Here, the node that owns that interface is
the client's next hop.
"""

from __future__ import annotations

import queue
import subprocess
import threading
from collections.abc import Mapping, Sequence

from tools.lab.cluster import network
from tools.lab.emulator.journal import Entry, Journal, Reroute

FIRST_HOST_NUMBER = 200
"""The host number of the first client's IP address. The nodes are numbered from 1."""


class Clients:
    """One client per route table. The clients apply every route change until they are closed.

    Args:
        tables: The IDs of the route tables.
        nodes: The node number for each network interface ID.
        journal: The emulator's journal, which provides both past and future route changes.
    """

    def __init__(self, tables: Sequence[str], nodes: Mapping[str, int], journal: Journal) -> None:
        self._nodes = dict(nodes)
        self._changes: queue.SimpleQueue[Entry | None] = queue.SimpleQueue()
        self._processes = {table: create_namespace() for table in tables}
        for number, process in enumerate(self._processes.values(), FIRST_HOST_NUMBER):
            network.connect_client(_get_link_name(number), number, process.pid)
        for entry in journal.reroutes():
            self._changes.put(entry)
        # The emulated EC2 API is blocked while subscribers run, so only queue the change here.
        journal.subscribe(self._changes.put)
        self._thread = threading.Thread(
            target=self._apply_route_changes, name="clients", daemon=True
        )
        self._thread.start()

    def _apply_route_changes(self) -> None:
        while entry := self._changes.get():
            if isinstance(entry, Reroute) and entry.table_id in self._processes:
                node = self._nodes.get(entry.to_interface)
                network.set_client_route(
                    self._processes[entry.table_id].pid, entry.destination, node
                )

    def fetch(self, address: str, port: int, seconds: float = 1.0) -> dict[str, str]:
        """Return the node that responds to each route table's client, or "" if none responds."""
        requests = {
            table: subprocess.Popen(
                [
                    *("nsenter", "-t", str(process.pid), "-n", "--"),
                    *("curl", "-s", "--max-time", str(seconds), f"http://{address}:{port}/"),
                ],
                stdout=subprocess.PIPE,
                text=True,
            )
            for table, process in self._processes.items()
        }
        return {table: curl.communicate()[0].strip() for table, curl in requests.items()}

    def close(self) -> None:
        """Stop the clients and remove their network links."""
        self._changes.put(None)
        self._thread.join()
        for number, process in enumerate(self._processes.values(), FIRST_HOST_NUMBER):
            network.disconnect_client(_get_link_name(number))
            process.kill()
            process.wait()


def _get_link_name(number: int) -> str:
    return f"client-{number}"


def create_namespace() -> subprocess.Popen[str]:
    """Start an idle process, and wait until it is in a new network namespace."""
    idle = ["sh", "-c", "echo && exec sleep infinity"]
    process = subprocess.Popen(["unshare", "--net", "--", *idle], stdout=subprocess.PIPE, text=True)
    if process.stdout is None or not process.stdout.readline():
        raise OSError("Cannot create a network namespace for a client")
    return process
