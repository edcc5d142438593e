"""The metrics over HTTP, for a collector on the same machine.

One thread answers one client after the other, on loopback only. A request has two seconds and 8 KB,
however it is sent, and no body is read: a hostile client can delay other clients, and nothing else.
"""

from __future__ import annotations

import contextlib
import socket
import time
from typing import Callable

from eip_agent.calls.http_head import HttpHeadReader
from eip_agent.calls.outcome import CallStatus

LOOPBACK = "127.0.0.1"
REQUEST_SECONDS, REQUEST_BYTES = 2.0, 8192
_LISTEN_AGAIN_SECONDS = 15.0
_PAUSE_SECONDS = 0.1
"""After each answer: a client in a loop must not take the processor from the agent's reports."""

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"


def serve(port: int, text: Callable[[], bytes], say: Callable[..., None]) -> None:
    """The thread; while something else has the port, it tries again and the agent works on."""
    listening = CallStatus(f"Listening on {LOOPBACK}:{port}", say)
    while True:
        try:
            server = socket.create_server((LOOPBACK, port))
        except OSError as error:
            listening.record_failure(str(error.errno), str(error))
            time.sleep(_LISTEN_AGAIN_SECONDS)
            continue
        listening.record_success()
        while True:
            # A client that hung up, or was too slow, is no news.
            with contextlib.suppress(OSError), server.accept()[0] as connection:
                reader = HttpHeadReader(connection, REQUEST_SECONDS, REQUEST_BYTES)
                request_line = reader.read_line()
                reader.skip_head()
                connection.settimeout(REQUEST_SECONDS)
                connection.sendall(_answer(request_line, text))
            time.sleep(_PAUSE_SECONDS)


def _answer(request_line: str, text: Callable[[], bytes]) -> bytes:
    method, target, *_ = [*request_line.split(), "", ""]
    if method == "GET" and target.partition("?")[0] == "/metrics":
        status, body = "200 OK", text()
    elif method == "GET":
        status, body = "404 Not Found", b""
    else:
        status, body = "501 Not Implemented", b""
    head = f"HTTP/1.0 {status}\r\nContent-Type: {CONTENT_TYPE}\r\nContent-Length: {len(body)}"
    return f"{head}\r\n\r\n".encode() + body
