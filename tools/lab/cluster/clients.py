"""Clients of an overlay address: one for each route table, whose packets go where it says.

Each is a network of its own beside the nodes. A VPC would carry the packet to the interface that
the route names; here that interface's node is the next hop.
"""

from __future__ import annotations

import queue
import subprocess
import threading
from collections.abc import Mapping, Sequence

from tools.lab.cluster import network
from tools.lab.emulator.journal import Entry, Journal, Reroute

FIRST_NUMBER = 200
"""Their numbers on the network; the nodes' own begin at 1."""


class Clients:
    """They follow all changes of routes until they are closed.

    Args:
        tables: The route tables: one client for each.
        nodes: By interface id, a node's number on the network.
        journal: What tells of the routes, those that there are included.
    """

    def __init__(self, tables: Sequence[str], nodes: Mapping[str, int], journal: Journal) -> None:
        self._nodes = dict(nodes)
        self._changes: queue.SimpleQueue[Entry | None] = queue.SimpleQueue()
        self._processes = {table: _network() for table in tables}
        for number, process in enumerate(self._processes.values(), FIRST_NUMBER):
            network.plug_in_client(_name(number), number, process.pid)
        for entry in journal.reroutes():
            self._changes.put(entry)
        # EC2 stands still while its journal is told: nothing may be done there.
        journal.subscribe(self._changes.put)
        self._following = threading.Thread(target=self._follow, name="clients", daemon=True)
        self._following.start()

    def _follow(self) -> None:
        while entry := self._changes.get():
            if isinstance(entry, Reroute) and entry.table_id in self._processes:
                node = self._nodes.get(entry.to_interface)
                network.lead(self._processes[entry.table_id].pid, entry.destination, node)

    def ask(self, address: str, port: int, seconds: float = 1.0) -> dict[str, str]:
        """By route table, who answers its client at an address; "" for nobody."""
        asking = {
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
        return {table: each.communicate()[0].strip() for table, each in asking.items()}

    def close(self) -> None:
        """Ends them, and takes their links away."""
        self._changes.put(None)
        self._following.join()
        for number, process in enumerate(self._processes.values(), FIRST_NUMBER):
            network.pull_out_client(_name(number))
            process.kill()
            process.wait()


def _name(number: int) -> str:
    return f"client-{number}"


def _network() -> subprocess.Popen[str]:
    """A process that has a network of its own by now."""
    idle = ["sh", "-c", "echo && exec sleep infinity"]
    process = subprocess.Popen(["unshare", "--net", "--", *idle], stdout=subprocess.PIPE, text=True)
    if process.stdout is None or not process.stdout.readline():
        raise OSError("a client got no network of its own")
    return process
