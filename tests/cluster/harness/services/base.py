"""The interface between a service and the rest of the harness."""

from __future__ import annotations

import abc
import socket
from collections.abc import Callable
from contextlib import AbstractContextManager

from tools.lab.environment import Environment

# The kernel accepts connections and acknowledges packets even on a busy machine, so these two
# timeouts can be short. Only a response needs CPU time for the service.
CONNECT_TIMEOUT_SECONDS = 0.5
ACKNOWLEDGMENT_TIMEOUT_MS = 2000
RESPONSE_TIMEOUT_SECONDS = 10.0

Send = Callable[[int], str]
"""Sends a numbered request and returns the node that acknowledged it, or raises `OSError`."""


class ReadOnlyError(ConnectionError):
    """A database has received a write, and has refused it because it is read-only."""


class Service(abc.ABC):
    """A service that Pacemaker manages, and that clients reach through the floating IP.

    Attributes:
        resource: The ID of the primitive resource.
        top_resource: The ID of its group or clone, or of the primitive if it has neither.
        is_promotable: True if only the promoted instance of a clone serves clients.
        runs_on_all_nodes: True for a clone whose instances can all serve clients.
    """

    resource: str
    top_resource: str
    is_promotable = False
    runs_on_all_nodes = False

    def __init__(self, environment: Environment) -> None:
        self.environment = environment
        self.cluster = environment.cluster

    @abc.abstractmethod
    def install(self) -> None:
        """Prepare all nodes, and create the Pacemaker resources."""

    @abc.abstractmethod
    def connect(self, address: str) -> AbstractContextManager[Send]:
        """Open a client connection, or raise `OSError`."""

    @abc.abstractmethod
    def is_active(self, node: str) -> bool:
        """Return True if the service on a node would serve clients if the node had the IP."""

    @abc.abstractmethod
    def crash(self, node: str) -> None:
        """Kill the service's processes on a node."""

    def is_ready(self, _standby: str, /) -> bool:
        """Return True if the service could move to a standby node now."""
        return True

    def read_stored_numbers(self, _node: str, /) -> set[int] | None:
        """Return the request numbers that a node has stored, or None for a stateless service."""
        return None


def open_socket(address: str, port: int) -> socket.socket:
    """Open a TCP connection with the client's timeouts."""
    connection = socket.create_connection((address, port), CONNECT_TIMEOUT_SECONDS)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, ACKNOWLEDGMENT_TIMEOUT_MS)
    connection.settimeout(RESPONSE_TIMEOUT_SECONDS)
    return connection
