"""Reads the head of an HTTP/1 message from a socket, within a time limit and a size limit.

The parser accepts what `http.client` and curl accept: a line may end with a bare LF, the reason
phrase is optional, and interim (1xx) responses are skipped. `http.client` itself is not used,
because it limits the time of each read and not the time of the whole response.
"""

from __future__ import annotations

import re
import socket
import time
from http import HTTPStatus

_STATUS_LINE = re.compile(rb"[ \t]*HTTP/[0-9](?:\.[0-9]+)?[ \t]+([1-9][0-9][0-9])\s")


class HttpHeadReader:
    """Reads the head of one message.

    Each method raises `OSError` if the connection fails or a limit is reached.
    """

    def __init__(self, connection: socket.socket, timeout_seconds: float, max_bytes: int) -> None:
        self._connection, self._remaining_bytes = connection, max_bytes
        self._deadline = time.monotonic() + timeout_seconds
        self._buffer = b""

    def read_status(self) -> int | None:
        """Return the final status code as soon as it arrives, or None if the peer is not HTTP."""
        while True:
            while not (match := _STATUS_LINE.match(self._buffer)):
                if b"\n" in self._buffer:
                    return None
                self._receive()
            status = int(match[1])
            if status >= HTTPStatus.OK or status == HTTPStatus.SWITCHING_PROTOCOLS:
                return status
            self.skip_head()

    def read_line(self) -> str:
        """Consume the next line, and return it without its line ending."""
        while b"\n" not in self._buffer:
            self._receive()
        line, _, self._buffer = self._buffer.partition(b"\n")
        return line.removesuffix(b"\r").decode("latin-1")

    def skip_head(self) -> None:
        """Consume the remaining lines of the head, including the empty line that ends it."""
        while self.read_line():
            pass

    def _receive(self) -> None:
        remaining_seconds = self._deadline - time.monotonic()
        if remaining_seconds <= 0:
            raise socket.timeout("timed out")
        if self._remaining_bytes <= 0:
            raise OSError("the HTTP headers are too large")
        self._connection.settimeout(remaining_seconds)
        # The end of the stream also ends the current line.
        received = self._connection.recv(self._remaining_bytes) or b"\n"
        self._remaining_bytes -= len(received)
        self._buffer += received
