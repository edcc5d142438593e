"""A client outside AWS: this machine asks the nodes' web page by a public address."""

from __future__ import annotations

import contextlib
import ipaddress
import re
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException, HTTPSConnection

EVERY_SECONDS, PATIENCE_SECONDS = 0.1, 1.0
_NODE = re.compile(r"\bn[12]\b")


class Outside:
    """The internet as this machine has it. It takes no proxy, which would hide the gap.

    Args:
        address: This machine's public IPv4 address; by default AWS is asked for it.
    """

    def __init__(self, address: str = "") -> None:
        self._address, self._was_asked = address, bool(address)

    def address(self) -> str:
        """This machine's public IPv4 address; empty where it cannot be found out."""
        if not self._was_asked:
            self._was_asked = True
            said = _get(HTTPSConnection("checkip.amazonaws.com", timeout=10))
            with contextlib.suppress(ValueError):
                self._address = str(ipaddress.IPv4Address(said.strip()))
        return self._address

    def page(self, address: str, port: int = 80) -> str | None:
        """The node whose page answers there, over a new connection."""
        found = _NODE.search(_get(HTTPConnection(address, port, timeout=PATIENCE_SECONDS)))
        return found[0] if found else None


def _get(connection: HTTPConnection) -> str:
    try:
        connection.request("GET", "/")
        return connection.getresponse().read(4096).decode(errors="replace")
    except (OSError, HTTPException):
        return ""
    finally:
        connection.close()


@dataclass(frozen=True, slots=True)
class Answer:
    """A page that came: when, by `time.time()`, and from which node."""

    at: float
    node: str


@contextlib.contextmanager
def asking(outside: Outside, address: str) -> Iterator[list[Answer]]:
    """Asks ten times a second until the block ends; yields the answers, which grow meanwhile.

    No request waits for the one before: a lost packet would make the gap a second longer.
    """
    answers, ended = list[Answer](), threading.Event()

    def ask() -> None:
        if node := outside.page(address):
            answers.append(Answer(time.time(), node))

    with ThreadPoolExecutor(max_workers=int(3 * PATIENCE_SECONDS / EVERY_SECONDS)) as pool:

        def go_on() -> None:
            while not ended.wait(EVERY_SECONDS):
                pool.submit(ask)

        pool.submit(go_on)
        try:
            yield answers
        finally:
            ended.set()
