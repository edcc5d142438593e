"""The metrics over HTTP, for a collector on the same machine.

One thread answers one client after the other, on loopback only. A request has two seconds and 8 KB,
however it is sent, and no body is read: a hostile client can delay other clients, and nothing else.
"""

from __future__ import annotations

import contextlib
import socket
import time
from typing import Callable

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
            server = socket.create_server((LOOPBACK, port))
        except OSError as error:
            listening.failed(str(error.errno), str(error))
            time.sleep(_LISTEN_AGAIN_SECONDS)
            continue
        listening.succeeded()
        while True:
            # A client that hung up, or was too slow, is no news.
            with contextlib.suppress(OSError), server.accept()[0] as connection:
                connection.sendall(_answer(_read_head(connection), text))
            time.sleep(_PAUSE_SECONDS)


def _answer(request: bytes, text: Callable[[], bytes]) -> bytes:
    if request.startswith(b"GET /metrics "):
        status, body = "200 OK", text()
    else:
        status, body = (
            "404 Not Found" if request.startswith(b"GET ") else "501 Not Implemented",
            b"",
        )
    head = f"HTTP/1.0 {status}\r\nContent-Type: {CONTENT_TYPE}\r\nContent-Length: {len(body)}"
    return f"{head}\r\n\r\n".encode() + body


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
