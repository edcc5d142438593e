"""The emulator's HTTP server, which parses requests, applies faults and records each call.

A `Dispatch` callback implements the operations. Like AWS, the server keeps connections alive.
Otherwise, connection setup would inflate the latencies that the lab measures.
"""

from __future__ import annotations

import contextlib
import dataclasses
import errno
import http.server
import select
import socket
import socketserver
import struct
import sys
import threading
import time
import traceback
import weakref
from typing import TYPE_CHECKING

from tools.lab.emulator.faults import FaultSwitch
from tools.lab.emulator.journal import Call, Journal
from tools.lab.emulator.signatures import verify_signature_age
from tools.lab.emulator.wire import (
    Reply,
    Request,
    WireError,
    build_error_reply,
    guess_protocol,
    parse_outcome,
    parse_request,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    Dispatch = Callable[[Request], Reply]

_POLL_SECONDS = 0.1
_RESET_ON_CLOSE = struct.pack("ii", 1, 0)


class PortError(Exception):
    """A requested port is unavailable. The message is intended for the user."""


@contextlib.contextmanager
def explain_bind_errors(bind: str, port: int) -> Iterator[None]:
    """Convert an OSError from binding a port to a PortError with a one-line message."""
    try:
        yield
    except OSError as error:
        reasons = {errno.EADDRINUSE: "is in use already", errno.EACCES: "requires root"}
        reason = reasons.get(error.errno or 0, f"is unavailable: {error.strerror}")
        raise PortError(f"port {port} of {bind} {reason}; choose another one") from error


class Server(socketserver.ThreadingMixIn, http.server.HTTPServer):
    """Serves AWS API calls on one address until `close()`."""

    daemon_threads = True
    block_on_close = False
    request_queue_size = 128

    def __init__(
        self, bind: str, port: int, dispatch: Dispatch, journal: Journal, faults: FaultSwitch
    ) -> None:
        with explain_bind_errors(bind, port):
            super().__init__((bind, port), _Handler)
        self.dispatch = dispatch
        self.journal = journal
        self.faults = faults
        self.closing = threading.Event()
        self._connections = weakref.WeakSet[socket.socket]()
        self._thread = threading.Thread(
            target=self.serve_forever, args=(_POLL_SECONDS,), name="aws-emulator", daemon=True
        )

    def server_bind(self) -> None:
        """Bind without HTTPServer's reverse DNS lookup, which can hang if DNS is unavailable."""
        socketserver.TCPServer.server_bind(self)
        host, self.server_port = self.server_address[:2]
        self.server_name = str(host)

    @property
    def url(self) -> str:
        """The endpoint's URL."""
        return f"http://{self.server_name}:{self.server_port}"

    def start(self) -> None:
        """Start serving on a background thread."""
        self._thread.start()

    def close(self) -> None:
        """Stop serving, release all blocked calls, and close all connections."""
        self.closing.set()
        self.shutdown()
        self.server_close()
        # A node that has lost power never closes its connections, so their threads would not end.
        for connection in list(self._connections):
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)

    def get_request(self) -> tuple[socket.socket, object]:
        """Accept a connection, and record it for `close`."""
        connection, address = super().get_request()
        self._connections.add(connection)
        return connection, address

    def handle_error(self, request: object, client_address: object) -> None:
        """Print the exception, unless the client merely disconnected."""
        if not isinstance(sys.exc_info()[1], ConnectionError):
            super().handle_error(request, client_address)  # type: ignore[arg-type]


class _Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    wbufsize = -1  # Buffer the output, so that a response is sent in one packet.
    server: Server

    def log_message(self, *_args: object) -> None:
        """Suppress the access log, because the journal records every call."""

    def handle_expect_100(self) -> bool:
        """Send `100 Continue` immediately. S3 clients wait for it before they send the body."""
        super().handle_expect_100()
        self.wfile.flush()
        return True

    def _handle_request(self) -> None:
        arrived, wall = time.monotonic(), time.time()
        length = int(self.headers.get("Content-Length") or 0)
        if len(body := self.rfile.read(length)) < length:
            raise ConnectionAbortedError("the client disconnected before it sent the whole body")
        headers = {name.lower(): value for name, value in self.headers.items()}
        request: Request | None = None
        outcome = ""
        reply: Reply | None
        try:
            request = parse_request(self.command, self.path, headers, body)
            verify_signature_age(request, wall)
            reply, outcome = self._dispatch_with_faults(request)
        except WireError as error:
            protocol = request.protocol if request else guess_protocol(headers)
            reply = build_error_reply(protocol, error.code, error.message, error.status)
        except Exception:  # noqa: BLE001 - Any emulator bug must become an HTTP 500.
            text = traceback.format_exc()
            if not self.server.closing.is_set():  # Errors are expected during shutdown.
                print(f"emulator failed to handle {request}:\n{text}", file=sys.stderr)
            protocol = request.protocol if request else guess_protocol(headers)
            reply = build_error_reply(protocol, "EmulatorInternalError", text[-2000:], 500)
        call = Call(
            at=arrived,
            wall=wall,
            seconds=time.monotonic() - arrived,
            principal=request.principal if request else "?",
            service=request.service if request else "?",
            operation=request.operation if request else f"{self.command} {self.path}",
            outcome=outcome or (parse_outcome(reply) if reply else "?"),
        )
        self.server.journal.append(call)
        if reply is None:
            self._reset()
        else:
            self._send(reply)

    do_GET = do_POST = do_PUT = do_DELETE = do_HEAD = _handle_request  # noqa: N815 - http.server's names

    def _dispatch_with_faults(self, request: Request) -> tuple[Reply | None, str]:
        """Run a request, applying any fault that matches it.

        Returns:
            The reply, or None to reset the connection, and the outcome for the journal. An empty
            outcome means that it should be parsed from the reply.
        """
        fault = self.server.faults.take(
            request.principal, request.service, request.operation, request.resource
        )
        if fault is None:
            return self.server.dispatch(request), ""
        outcome = f"fault:{fault.mode}"
        if fault.mode == "slow":
            fault.ended.wait(fault.seconds)
            return self.server.dispatch(dataclasses.replace(request, is_delayed=True)), ""
        if fault.mode == "lost_reply":
            return None, f"{outcome}:{parse_outcome(self.server.dispatch(request))}"
        if fault.mode in {"error", "throttle"}:
            code, status = fault.get_error(request.service)
            reply = build_error_reply(request.protocol, code, "Injected fault.", status)
            if fault.retry_after_ms is not None:
                retry_header = {"x-amz-retry-after": str(fault.retry_after_ms)}
                reply = dataclasses.replace(reply, headers={**reply.headers, **retry_header})
            return reply, f"{outcome}:{code}"
        if fault.mode == "blackhole":
            self._hang(fault.ended)
        return None, outcome

    def _hang(self, ended: threading.Event) -> None:
        """Wait until the client gives up, the fault ends or the server closes."""
        poller = select.poll()
        poller.register(self.connection, select.POLLIN)
        while not ended.is_set() and not self.server.closing.is_set():
            if poller.poll(_POLL_SECONDS * 1000):
                with contextlib.suppress(ConnectionError):
                    if self.connection.recv(1, socket.MSG_PEEK):
                        time.sleep(_POLL_SECONDS)
                        continue
                return

    def _reset(self) -> None:
        self.close_connection = True
        self.connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET_ON_CLOSE)
        # socketserver would shut down gracefully. Closing the socket first sends a TCP reset.
        self.rfile.close()
        self.wfile.close()
        self.connection.close()
        raise ConnectionAbortedError("reset by a fault")  # Stop http.server from using it.

    def _send(self, reply: Reply) -> None:
        self.send_response(reply.status)
        for name, value in reply.headers.items():
            if name.lower() not in {"content-length", "date", "server", "connection"}:
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(reply.body)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(reply.body)
        self.wfile.flush()
