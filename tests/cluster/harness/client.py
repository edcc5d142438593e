"""A client that sends ten numbered requests per second to the floating IP, and records them."""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from tests.cluster.harness.client_network import ClientNetwork
from tests.cluster.harness.history import Attempt
from tests.cluster.harness.services.base import ReadOnlyError, Service

_INTERVAL_SECONDS = 0.1


class Client:
    """Keeps one connection to the service, and reconnects after each failure.

    Only the client's thread appends to the record, so any thread may read it.
    """

    def __init__(self, network: ClientNetwork, service: Service) -> None:
        self.network = network
        self._service = service
        self._attempts: list[Attempt] = []
        self._stopped = threading.Event()

    @contextlib.contextmanager
    def run(self) -> Iterator[None]:
        """Send requests in the background."""
        with ThreadPoolExecutor(1, "client") as pool:
            sender = pool.submit(self._send_requests)
            try:
                yield
            finally:
                self._stopped.set()
                sender.result()

    def get_serving_node(self, since: float = 0.0) -> str | None:
        """Return the node that acknowledged the last request, if that ended after `since`."""
        last = self._attempts[-1] if self._attempts else None
        return last.node if last and last.at >= since else None

    def list_attempts(self, since: float) -> list[Attempt]:
        """Return the requests that ended at or after a `time.monotonic()` value."""
        return [attempt for attempt in self._attempts if attempt.at >= since]

    def _send_requests(self) -> None:
        self.network.enter()
        while not self._stopped.wait(_INTERVAL_SECONDS):
            try:
                self._use_one_connection()
            except OSError as error:
                self._record(None, is_refused=isinstance(error, ReadOnlyError))

    def _use_one_connection(self) -> None:
        with self._service.connect(self.network.address) as send:
            while not self._stopped.is_set():
                self._record(send(len(self._attempts)))
                time.sleep(_INTERVAL_SECONDS)

    def _record(self, node: str | None, *, is_refused: bool = False) -> None:
        self._attempts.append(Attempt(len(self._attempts), time.monotonic(), node, is_refused))
