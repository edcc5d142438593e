"""The metrics over HTTP, for a collector on the same machine.

One thread answers one client after the other, on loopback only. A request has two seconds and 8 KB,
however it is sent, and no body is read: a hostile client can delay other clients, and nothing else.
"""

from __future__ import annotations

import io
import socket
import socketserver
import time
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from typing import Any, Callable

from eip_agent.calls.outcome import Outcome

LOOPBACK = "127.0.0.1"
REQUEST_SECONDS, REQUEST_BYTES = 2.0, 8192
_LISTEN_AGAIN_SECONDS = 15.0
_PAUSE_SECONDS = 0.1
"""After each answer: a client in a loop must not take the processor from the agent's reports."""

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"


def serve(port: int, text: Callable[[], bytes], say: Callable[..., None]) -> None:
    """The thread; while something else has the port, it tries again and the agent works on."""
    listening = Outcome(f"Listening on {LOOPBACK}:{port}", say)
    while True:
        try:
            server = _Server(port, text)
        except OSError as error:
            listening.failed(str(error.errno), str(error))
            time.sleep(_LISTEN_AGAIN_SECONDS)
            continue
        listening.succeeded()
        while True:
            server.handle_request()
            time.sleep(_PAUSE_SECONDS)


class _Server(socketserver.TCPServer):
    """Not `http.server.HTTPServer`, which looks up its own name and may wait for a resolver."""

    allow_reuse_address = True

    def __init__(self, port: int, text: Callable[[], bytes]) -> None:
        self.text = text
        super().__init__((LOOPBACK, port), _Handler)

    def handle_error(self, request: Any, client_address: Any) -> None:
        """A client that hung up, or was too slow, is no news."""


class _Handler(BaseHTTPRequestHandler):
    server: _Server
    server_version, sys_version = "eip-agent", ""

    def setup(self) -> None:
        super().setup()
        self.rfile = io.BytesIO(_read_head(self.connection))

    def do_GET(self) -> None:
        """Answers `/metrics`."""
        if self.path != "/metrics":
            self.send_error(HTTPStatus.NOT_FOUND)
            return
        body = self.server.text()
        self.send_response(HTTPStatus.OK)
        self.send_header("Content-Type", CONTENT_TYPE)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:  # noqa: A002 - its base's name
        """Keeps quiet: a scrape every 15 s is no news."""


def _read_head(connection: socket.socket) -> bytes:
    """The request up to its empty line.

    Raises:
        OSError: it took too long, in whatever parts it came.
    """
    deadline, head = time.monotonic() + REQUEST_SECONDS, b""
    while b"\r\n\r\n" not in head and len(head) < REQUEST_BYTES:
        left = deadline - time.monotonic()
        if left <= 0:
            raise TimeoutError
        connection.settimeout(left)
        part = connection.recv(REQUEST_BYTES - len(head))
        if not part:
            break
        head += part
    connection.settimeout(REQUEST_SECONDS)
    return head
